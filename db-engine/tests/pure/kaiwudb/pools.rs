//! The zone constraints that keep a database on its pools.

use db_engine::database_change::{DatabaseChange, DatabaseCondition};
use db_engine::engine::{TopologyMember, Unsupported};

use super::*;

fn address(node: u32) -> String {
    format!("power-data-{}.x", node - 1)
}

/// Four members, with the recorded zones and ranges of six nodes. `live` is on nodes 1 to 3, and
/// node 4 is the only member with replicas of `archive`.
fn recorded() -> Topology {
    let engine = driver(KWDB_KIND);
    let topology = read_with("zones", &table("zones with pools")).unwrap();
    assert_eq!(engine.detail_statements(&topology).len(), 2);

    let rows = Vec::from_iter((1..=4).map(|id: u32| vec![id.to_string().into(); 2]));
    let stores = ResultTable { columns: vec!["node_id".to_owned(), "store_id".to_owned()], rows };
    let responses = [Answer::ResultTable(stores), table("ranges of six nodes")];
    engine.read_details(&responses, topology).unwrap()
}

fn without_foreign_zones() -> Topology {
    let mut topology = recorded();
    topology.database_constraints.values_mut().for_each(|found| found.foreign_zone = None);
    topology
}

/// Nodes 1 to 3 are `hot`, and node 4 is `cold`.
fn declaring(databases: &[(&str, &str)]) -> ClusterSpec {
    let mut cluster = spec();
    cluster.storage_pools.insert("hot".to_owned(), (1..=3).map(address).collect());
    cluster.storage_pools.insert("cold".to_owned(), vec![address(4)]);

    for (name, pool) in databases {
        let pools = [(*pool).to_owned()].into();
        let database = DatabaseSpec { replicas: 3, pools, ..DatabaseSpec::default() };
        cluster.databases.insert((*name).to_owned(), database);
    }
    cluster
}

fn changes(
    cluster: &ClusterSpec,
    topology: &Topology,
) -> Result<Vec<DatabaseChange>, Vec<Unsupported>> {
    let mut all = driver(KWDB_KIND).pending_changes(cluster, &[], topology)?;
    all.retain(|change| matches!(change.condition, DatabaseCondition::PoolsExcluded { .. }));
    Ok(all)
}

fn statement(change: &DatabaseChange) -> &str {
    &change.statement.as_ref().unwrap().text
}

/// The server wraps a long list of constraints.
#[test]
fn recorded_constraints_and_holders_are_read() {
    let found = recorded().database_constraints;

    assert_eq!(Vec::from_iter(&found["archive"].excluded), ["hot"]);
    assert_eq!(found["live"].excluded.len(), 4);
    assert!(found["live"].excluded.contains("z"));
    assert_eq!(found["live"].holders, BTreeMap::from_iter((1..=3).map(|id| (address(id), 10))));
}

#[test]
fn cluster_without_constraints_lists_no_ranges() {
    assert!(driver(KWDB_KIND).detail_statements(&topology(status("four nodes"))).is_empty());
}

#[test]
fn placed_databases_need_no_change() {
    let cluster = declaring(&[("archive", "cold"), ("live", "hot")]);
    assert_eq!(changes(&cluster, &without_foreign_zones()).unwrap(), []);
}

#[test]
fn move_ends_only_when_the_other_pools_are_empty() {
    let (cluster, mut topology) =
        (declaring(&[("archive", "hot"), ("live", "hot")]), without_foreign_zones());
    let [change] = &changes(&cluster, &topology).unwrap()[..] else { panic!("one change") };
    assert_eq!(
        statement(change),
        "ALTER DATABASE \"archive\" CONFIGURE ZONE = 'constraints: [-role=compute, -pool-cold]'"
    );

    topology.database_constraints.get_mut("archive").unwrap().excluded = ["cold".to_owned()].into();
    let reason = change.condition.check(&topology).unwrap_err().to_string();
    assert_eq!(reason, "10 replicas of `archive` are still on other pools");

    // An interrupted apply leaves this state, and the next one waits again.
    assert_eq!(changes(&cluster, &topology).unwrap().len(), 1);

    topology.database_constraints.get_mut("archive").unwrap().holders.remove(&address(4));
    assert_eq!(change.condition.check(&topology), Ok(()));
}

#[test]
fn database_without_the_key_is_released() {
    let found = changes(&declaring(&[("live", "hot")]), &without_foreign_zones()).unwrap();
    assert_eq!(
        Vec::from_iter(found.iter().map(statement)),
        ["ALTER DATABASE \"archive\" CONFIGURE ZONE = 'constraints: [-role=compute]'"]
    );
}

/// The table `archive.r2` also has a zone, which only inherits the constraints.
#[test]
fn own_constraints_of_a_table_or_a_partition_are_refused() {
    let cluster = declaring(&[("archive", "cold"), ("live", "hot")]);
    let refused = changes(&cluster, &recorded()).unwrap_err();

    let zones = ["PARTITION p0 OF INDEX archive.public.r@primary", "TABLE live.public.r2"];
    assert_eq!(refused.len(), zones.len());
    for (refusal, zone) in refused.iter().zip(zones) {
        assert!(refusal.reason.contains(zone), "{refusal:?}");
    }
}

#[test]
fn decommission_is_refused_if_the_pools_have_no_other_member() {
    let (cluster, topology) = (declaring(&[("live", "hot")]), without_foreign_zones());
    let engine = driver(KWDB_KIND);

    let refusal = engine.remove_member(&cluster, &topology, &address(3)).unwrap_err();
    assert!(refusal.reason.ends_with("in its `pools` would drop to 2"), "{refusal:?}");
    assert!(engine.remove_member(&cluster, &topology, &address(4)).is_ok());
}

/// The ranges of a large archive must not count toward the share of a new member of another pool.
#[test]
fn new_member_is_compared_with_its_own_pool() {
    let mut topology = without_foreign_zones();
    topology.members.values_mut().for_each(|member| member.regions = 20);
    let cold = TopologyMember { regions: 1000, ..topology.members[&address(1)].clone() };
    topology.members.insert("power-cold-0.x".to_owned(), cold);

    let balanced = DatabaseCondition::Balanced { addresses: [address(4)].into() };
    assert_eq!(balanced.check(&topology), Ok(()));

    topology.members.get_mut(&address(4)).unwrap().regions = 2;
    assert!(balanced.check(&topology).is_err());
}
