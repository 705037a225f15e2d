//! Reading IoTDB's replica map from recorded responses and from the simulator.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::iotdb::regions::size;
use db_engine::placement::layout::MoveRole;
use db_engine::placement::replica_map::{Load, LoadError};
use db_engine::statement::{Answer, ResultTable};
use serde_json::json;

use super::removal::topology;

fn regions(rows: &[(i64, &str, i64, &str, &str)]) -> Answer {
    let columns = db_engine::iotdb::queries::REGIONS.columns;
    let row = |(id, kind, node, role, size): &(i64, &str, i64, &str, &str)| {
        vec![
            json!(id),
            json!(kind),
            json!("Running"),
            json!("root.sg1"),
            json!(3),
            json!(7),
            json!(node),
            json!("127.0.0.21"),
            json!(6767),
            json!("127.0.0.21"),
            json!(role),
            json!("2026-11-22T08:40:07.557"),
            json!(size),
        ]
    };
    let columns = columns.iter().map(|it| (*it).to_owned()).collect();
    Answer::ResultTable(ResultTable { columns, rows: rows.iter().map(row).collect() })
}

fn variables(interval: &str) -> Answer {
    let columns = vec!["Variable".to_owned(), "Value".to_owned()];
    let rows = vec![
        vec![json!("TimePartitionInterval"), json!(interval)],
        vec![json!("TimestampPrecision"), json!("ms")],
    ];
    Answer::ResultTable(ResultTable { columns, rows })
}

#[test]
fn reads_sizes_leaders_and_partitions() {
    let topology = topology(3);
    let ids: Vec<i64> = {
        let data = topology.members.values().filter(|it| it.kind == "DataNode");
        data.map(|it| it.id).collect()
    };
    let answers = [
        regions(&[
            (4, "DataRegion", ids[0], "Leader", "1.50 GB"),
            (4, "DataRegion", ids[2], "Follower", "1.25 GB"),
            (1, "SchemaRegion", ids[1], "Leader", ""),
        ]),
        regions(&[]),
        variables("604800000"),
    ];
    let replica_map = driver(EngineKind::Iotdb).read_replica_map(&answers, &topology).unwrap();
    assert_eq!(replica_map.groups, [1, 4]);
    assert!(replica_map.has_sizes);
    assert_eq!(
        replica_map.partitions.map(|it| (it.interval, it.written)),
        Some((604_800, 3)),
        "7 pairs of 3 slots"
    );
    let holders: Vec<u32> = replica_map.layout.holders(1).to_vec();
    assert_eq!(replica_map.layout.leader(1), Some(holders[0]));
    assert_eq!(replica_map.layout.bytes_per_member().iter().sum::<u64>(), 2_750_000_000);
    assert!(replica_map.layout.members().iter().all(|it| it.move_role == MoveRole::Balanced));
}

/// During a move, the target is already listed as a holder. Observed on IoTDB 2.0.5 during a removal.
#[test]
fn adding_replica_is_not_counted() {
    let topology = topology(3);
    let ids: Vec<i64> = {
        let data = topology.members.values().filter(|it| it.kind == "DataNode");
        data.map(|it| it.id).collect()
    };
    let mut response = regions(&[
        (0, "DataRegion", ids[0], "Leader", "1 GB"),
        (0, "DataRegion", ids[1], "Follower", "0 KB"),
    ]);
    let Answer::ResultTable(table) = &mut response else { panic!("{response:?}") };
    let status = table.columns.iter().position(|it| it == "Status").unwrap();
    table.rows[1][status] = json!("Adding");
    let answers = [response, regions(&[]), variables("604800000")];
    let replica_map = driver(EngineKind::Iotdb).read_replica_map(&answers, &topology).unwrap();
    assert_eq!(replica_map.layout.holders(0).len(), 1);
}

/// A replica on an unlisted DataNode means that a member joined or was removed between the queries.
#[test]
fn replica_on_unknown_member_is_an_error() {
    let response = |id| {
        let tree_regions = regions(&[(4, "DataRegion", id, "Leader", "1 GB")]);
        [tree_regions, regions(&[]), variables("604800000")]
    };
    let topology = topology(3);
    let known = topology.members.values().find(|it| it.kind == "DataNode").unwrap().id;
    let read = |id| driver(EngineKind::Iotdb).read_replica_map(&response(id), &topology);
    assert!(read(known).is_ok() && read(99).is_err());
}

#[test]
fn parses_iotdb_sizes() {
    // IoTDB 2.0.12 writes 44,063 bytes in these ways, in an English and in a German locale.
    assert_eq!(["44.06 KB", "44,06 KB"].map(size), [Some(44_060); 2]);
    assert_eq!(size("280 GB"), Some(280_000_000_000));
    assert_eq!(size("0 B"), Some(0));
    assert_eq!(["Unknown", "", "7", "1.x KB", "99999999999 PB"].map(size), [None; 5]);
}

/// The simulator reports its data in the recorded format, and a removed member's replicas move to the others.
#[test]
fn simulated_removal_keeps_all_replicas() {
    let (mut sim, address, now) = (super::sim::running_sim(), "dn-0", 60_000);
    super::sim::start_member(&mut sim, "dn-3", 600);
    let load = Load { databases: 2, groups: 20, bytes: 3 << 30, partitions: 4 };
    assert!(sim.load(load).is_ok());
    assert_eq!(sim.load(load), Err(LoadError::HasData));
    let engine = driver(EngineKind::Iotdb);
    let replica_map = |sim: &mut db_engine::iotdb::sim::IotdbSim, now| {
        let topology = super::sim::observe_topology(sim, address, now);
        let answers = engine.replica_map_statements(&topology);
        let answers = answers.iter().map(|it| sim.respond(address, it, now).unwrap());
        let answers: Vec<Answer> = answers.collect();
        (engine.read_replica_map(&answers, &topology).unwrap(), topology)
    };
    let (before, topology) = replica_map(&mut sim, now);
    assert_eq!(before.layout.group_count(), 22);
    let counted: u64 = topology.members.values().map(|it| it.regions).sum();
    assert_eq!(counted, before.layout.replica_count() as u64);
    let last = topology.members.values().map(|it| it.id).max().unwrap();
    let removal = db_engine::statement::Statement::change(format!("REMOVE DATANODE {last}"));
    assert_eq!(sim.respond(address, &removal, now), Some(Answer::Accepted));
    let (after, _) = replica_map(&mut sim, now + 60_000);
    assert_eq!(after.layout.replica_count(), before.layout.replica_count(), "no replica is lost");
    assert_eq!(after.members.len(), before.members.len() - 1);
}

/// The retention in one-week partitions, given the rows of `SHOW ALL TTL`.
fn retention(rules: &[(&str, &str)]) -> Option<u32> {
    let topology = topology(3);
    let id = topology.members.values().find(|it| it.kind == "DataNode").unwrap().id;
    let columns = db_engine::iotdb::queries::ALL_TTL.columns.iter().map(|it| (*it).to_owned());
    let rows = rules.iter().map(|(path, retention)| vec![json!(path), json!(retention)]).collect();
    let answers = [
        regions(&[(4, "DataRegion", id, "Leader", "1 GB")]),
        regions(&[]),
        variables("604800000"),
        Answer::ResultTable(ResultTable { columns: columns.collect(), rows }),
    ];
    let replica_map = driver(EngineKind::Iotdb).read_replica_map(&answers, &topology).unwrap();
    replica_map.partitions.unwrap().retained
}

/// The rule with the longest path applies, and a path inside a database can have a longer TTL than the database.
#[test]
fn retention_is_longest_applicable_ttl() {
    const WEEK: u64 = 604_800_000;
    let weeks = |weeks: u64| (weeks * WEEK).to_string();
    let (four, five, nine) = (weeks(4), (4 * WEEK + 1).to_string(), weeks(9));
    assert_eq!(retention(&[("root.**", "INF")]), None);
    assert_eq!(retention(&[("root.**", &four)]), Some(4));
    assert_eq!(
        retention(&[("root.**", &five)]),
        Some(5),
        "a partition is kept until its newest data expires"
    );
    assert_eq!(retention(&[("root.**", "INF"), ("root.sg1.**", &four)]), Some(4));
    assert_eq!(retention(&[("root.**", &four), ("root.sg1.d7", &nine)]), Some(9));
    assert_eq!(retention(&[("root.**", &four), ("root.sg1.d7", "INF")]), None);
    assert_eq!(
        retention(&[("root.**", &four), ("root.sg12.**", &nine)]),
        Some(4),
        "the TTL of a different database is ignored"
    );
    assert_eq!(retention(&[]), None);
}

/// If the replicas do not fit in one response, they are queried by holder, without gaps or duplicates.
#[test]
fn many_regions_are_read_in_batches() {
    let (mut sim, address, now) = (super::sim::running_sim(), "dn-0", 60_000);
    let load = Load { databases: 3, groups: 9_000, bytes: 1 << 20, partitions: 4 };
    assert!(sim.load(load).is_ok());
    let topology = super::sim::observe_topology(&mut sim, address, now);
    let engine = driver(EngineKind::Iotdb);
    let statements = engine.replica_map_statements(&topology);
    assert!(statements.len() > 3, "{statements:?}");
    let answers: Vec<Answer> =
        statements.iter().map(|it| sim.respond(address, it, now).unwrap()).collect();
    let replica_map = engine.read_replica_map(&answers, &topology).unwrap();
    let counted: u64 = topology.members.values().map(|it| it.regions).sum();
    assert_eq!(
        (replica_map.layout.group_count(), counted),
        (9_003, replica_map.layout.replica_count() as u64)
    );
    assert!(counted > 10_000, "{counted}");
    let unbatched =
        sim.respond(address, &db_engine::statement::Statement::read("SHOW REGIONS"), now);
    assert!(matches!(unbatched, Some(Answer::Refused { code: 708, .. })), "{unbatched:?}");
}

#[test]
fn simulator_adopts_observed_replicas() {
    let (mut sim, address, now) = (super::sim::running_sim(), "dn-0", 60_000);
    let engine = driver(EngineKind::Iotdb);
    let replica_map = |sim: &mut db_engine::iotdb::sim::IotdbSim| {
        let topology = super::sim::observe_topology(sim, address, now);
        let statements = engine.replica_map_statements(&topology);
        let answers = statements.iter().map(|it| sim.respond(address, it, now).unwrap());
        engine.read_replica_map(&answers.collect::<Vec<Answer>>(), &topology).unwrap()
    };
    let mut copy = sim.clone();
    assert!(sim.load(Load { databases: 2, groups: 20, bytes: 3 << 30, partitions: 4 }).is_ok());
    let observed = replica_map(&mut sim);
    copy.adopt_replicas(&observed);
    assert_eq!(replica_map(&mut copy), observed);
}
