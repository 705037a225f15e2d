//! Pitfalls observed on a real KWDB 3.2.1, one test each.

use db_engine::engine::{DiagnosisStep, Request};
use db_engine::kaiwudb::compute;
use db_engine::kaiwudb::dialect::kwdb::KWDB;
use db_engine::kaiwudb::zones::Zone;
use db_engine::statement::sqlstate;
use db_engine::workload::ProbeCheck;

use super::*;

/// The seed node and the joined nodes return different errors (`01-init.jsonl`, t=25.451 and 25.459).
#[test]
fn both_second_init_errors_mean_success() {
    let engine = driver(KWDB_KIND);
    let Request::Grpc(init) =
        engine.request(&engine.info().bootstrap.statement().cloned().unwrap())
    else {
        panic!("a call")
    };
    for text in ["cluster has already been initialized", "already connected to cluster"] {
        assert_eq!((init.parse_response)(2, text, &[]), Ok(Answer::Accepted), "{text}");
    }
    assert!(matches!((init.parse_response)(2, "disk full", &[]), Ok(Answer::Refused { .. })));
}

/// IDs are assigned in join order, and an empty store at a known address gets a new ID.
#[test]
fn node_id_is_not_the_ordinal() {
    let mut sim = bootstrapped(3);
    sim.member_up(&process(4, "a"), 100_000);
    sim.member_up(&process(3, "a"), 101_000);
    let removal =
        |seen: &Topology| driver(KWDB_KIND).remove_member(&spec(), seen, "power-data-4.x");
    assert_eq!(removal(&observe(&mut sim, 300_000)).unwrap().text, "node decommission 4");
    sim.member_down("power-data-4.x", 301_000);
    sim.member_up(&process(4, "b"), 302_000);
    let seen = observe(&mut sim, 400_000);
    assert_eq!(seen.members["power-data-4.x"].id, 6);
    assert!(
        seen.out_of_sync[0].starts_with("node 4, which previously ran in power-data-4,"),
        "{seen:?}"
    );
}

/// Gossip soon reports 0 replicas for a killed node, while the range index still lists 41 on it.
#[test]
fn replica_count_ignores_gossip() {
    let Answer::ResultTable(killed) = status("one was killed") else { panic!("a table") };
    let Answer::ResultTable(mut all) = status("four nodes") else { panic!("a table") };
    all.rows[3] = killed.rows[0].clone();
    let seen = topology(Answer::ResultTable(all));
    let member = &seen.members["power-data-3.x"];
    assert_eq!((member.state, member.regions), (MemberState::Unknown, 41));
    let engine = driver(KWDB_KIND);
    assert!(engine.remove_member(&spec(), &seen, "power-data-0.x").is_err());
    let force_removal = engine.remove_lost_member(&spec(), &seen, "power-data-3.x").unwrap();
    assert_eq!(force_removal.text, "node decommission 4");
}

/// An empty version would look like a release that no upgrade can start from.
#[test]
fn version_is_known_while_no_node_is_live() {
    let Answer::ResultTable(mut all) = status("four nodes") else { panic!("a table") };
    let version = topology(Answer::ResultTable(all.clone())).version;
    let is_live = all.columns.iter().position(|column| column == "is_live").unwrap();
    for row in &mut all.rows {
        row[is_live] = false.into();
    }

    let seen = topology(Answer::ResultTable(all));
    assert!(seen.members.values().all(|member| member.state == MemberState::Unknown));
    assert!(!version.is_empty());
    assert_eq!(seen.version, version);
}

/// With three nodes, the decommission would stall and no metric would show why.
#[test]
fn removal_below_replication_factor_is_refused() {
    let engine = driver(KWDB_KIND);
    let mut seen = topology(status("four nodes"));
    let statement = engine.remove_member(&spec(), &seen, "power-data-3.x").unwrap();
    assert_eq!(statement.text, "node decommission 4");
    seen.members.remove("power-data-3.x");
    let refused = engine.remove_member(&spec(), &seen, "power-data-2.x").unwrap_err();
    assert!(
        refused
            .reason
            .contains("ranges have 3 replicas, but the number of storage members would drop to 2"),
        "{refused:?}"
    );
}

#[test]
fn decommissioned_store_returns_as_empty_node() {
    let mut sim = bootstrapped(4);
    observe(&mut sim, 200_000);
    let before = observe(&mut sim, 201_000).members["power-data-3.x"].regions;
    assert!(before > 30);
    send(&mut sim, 0, "node decommission 4", 201_000);
    let leaving = &observe(&mut sim, 203_000).members["power-data-3.x"];
    assert_eq!(leaving.state, MemberState::Leaving);
    assert!(!observe(&mut sim, 300_000).members.contains_key("power-data-3.x"));
    sim.member_down("power-data-3.x", 301_000);
    sim.member_up(&process(3, "a"), 302_000);
    assert!(sim.is_ready("power-data-3.x", 310_000), "all green");
    assert!(
        !observe(&mut sim, 400_000).members.contains_key("power-data-3.x"),
        "the node never rejoins"
    );
    assert_eq!(
        observe(&mut sim, 400_000).decommissioned,
        [("power-data-3.x".to_owned(), 4)].into()
    );
    // With an empty store, the member joins as a new node.
    sim.member_down("power-data-3.x", 401_000);
    sim.member_up(&process(3, "b"), 402_000);
    assert_eq!(observe(&mut sim, 500_000).members["power-data-3.x"].id, 5);
}

/// A drain request names no node, so it hits whichever node responds. tsinfra therefore never sends one: a node drains itself on
/// its pod's termination signal. The process must receive that signal directly, without a shell, and have time to act on it.
#[test]
fn drain_is_never_sent_through_the_service() {
    for text in ["node drain", "node drain 4", "node decommission"] {
        assert!(CALLS.call(text).is_none(), "`{text}` would affect the responding node");
    }
    for branch in KaiwudbVariant::ALL {
        let workload = driver(EngineKind::Kaiwudb(branch)).workload(&spec(), &pool());
        assert!(!workload.pre_stop.unwrap_or_default().concat().contains("drain"), "{branch:?}");
        assert_eq!((workload.command[1].as_str(), workload.grace_seconds), ("start", 300));
    }
}

/// `SHOW RANGES` and the `ranges` table query each range's lease, and hang while a range has no quorum. With a stuck node, even
/// `ranges_no_leases` hits the session timeout (`09-zones-and-compute-node.jsonl`, t=781.124).
#[test]
fn blocking_range_queries_are_avoided_and_timeout_is_error() {
    for branch in KaiwudbVariant::ALL {
        let engine = driver(EngineKind::Kaiwudb(branch));
        let mut statements = engine.info().topology_statements.clone();
        if let DiagnosisStep::Query(statement) = engine.diagnose_drain(4, &[]) {
            statements.push(statement);
        }
        for Statement { text, .. } in statements {
            let others = text.replace(".ranges_no_leases", "");
            assert!(
                !others.contains("_internal.ranges") && !text.contains("SHOW RANGES"),
                "{text}"
            );
        }
    }
    let message = "query execution canceled due to statement timeout".to_owned();
    let timeout = Answer::Refused { code: sqlstate("57014"), message };
    assert!(matches!(read_with("replicas", &timeout), Err(ResponseError::Refused { .. })));
}

fn zone(row: &[Value]) -> Zone<'_> {
    Zone { target: row[0].as_str().unwrap(), config: row[1].as_str().unwrap() }
}

/// System ranges with five replicas would wait forever for a fifth node, because compute nodes accept no replicas.
#[test]
fn compute_nodes_reduce_system_replicas_to_three() {
    let Answer::ResultTable(zones) = table("zones that keep off") else { panic!("a table") };
    let zones: Vec<Zone<'_>> = zones.rows.iter().map(|row| zone(row)).collect();
    let open = |zones: &[Zone<'_>]| compute::unconstrained_zones(&KWDB, "3.2.1", zones).len();
    assert_eq!((open(&zones), open(&zones[1..])), (0, 1));

    let mut sim = bootstrapped(3);
    observe(&mut sim, 120_000);
    for node in 3..5 {
        let mut process = process(node, "a");
        process.env.insert("KWBASE_LOCALITY".to_owned(), "role=compute".to_owned());
        sim.member_up(&process, 121_000);
    }
    let seen = observe(&mut sim, 300_000);
    assert!(
        seen.members["power-data-3.x"].regions > 0 && seen.compute_members.is_empty(),
        "{seen:?}"
    );
    let queriers = vec!["power-data-3.x".to_owned(), "power-data-4.x".to_owned()];
    let cluster = ClusterSpec { compute_members: queriers, ..spec() };
    let change = compute::exclude_compute_nodes(&KWDB.zones, &cluster, &seen).unwrap();
    let text = change.statement.unwrap().text;
    let without_fewer = text.split("; ").filter(|one| !one.contains("num_replicas"));
    let without_fewer = without_fewer.collect::<Vec<&str>>().join("; ");
    let mut stuck = sim.clone();
    send(&mut stuck, 0, &without_fewer, 301_000);
    assert!(observe(&mut stuck, 3_600_000).busy_reason().unwrap().contains("under-replicated"));
    send(&mut sim, 0, &text, 301_000);
    let seen = observe(&mut sim, 3_600_000);
    assert_eq!(seen.busy_reason(), None);
    assert_eq!(seen.compute_members.iter().map(|it| seen.members[it].regions).sum::<u64>(), 0);
    assert!(
        change.condition.check(&seen).is_ok()
            && compute::exclude_compute_nodes(&KWDB.zones, &cluster, &seen).is_none()
    );
    // A compute node can be removed although only three storage nodes remain.
    let removal = driver(KWDB_KIND).remove_member(&cluster, &seen, "power-data-4.x");
    assert_eq!(removal.unwrap().text, "node decommission 5");
}

/// A real cluster accepted these statements (`09-zones-and-compute-node.jsonl`, t=678.528 to 678.774).
#[test]
fn system_replicas_are_restored_without_compute_nodes() {
    let (engine, mut sim) = (driver(KWDB_KIND), bootstrapped(3));
    let open = observe(&mut sim, 120_000);
    assert_eq!(engine.remove_constraints(&spec(), &open), None);
    let computes = ClusterSpec { compute_members: vec!["power-query-0.x".to_owned()], ..spec() };
    let exclude_compute_nodes = |cluster| {
        compute::exclude_compute_nodes(&KWDB.zones, cluster, &open).unwrap().statement.unwrap()
    };
    let of_five = ClusterSpec { data_replication: 5, ..computes.clone() };
    assert!(!exclude_compute_nodes(&of_five).text.contains("num_replicas"));

    send(&mut sim, 0, &exclude_compute_nodes(&computes).text, 121_000);
    let closed = observe(&mut sim, 200_000);
    assert_eq!(engine.remove_constraints(&computes, &closed), None);
    let lifted = engine.remove_constraints(&spec(), &closed).unwrap();
    let text = lifted.statement.unwrap().text;
    let statements: Vec<&str> = text.split("; ").collect();
    assert_eq!(
        (statements.len(), statements[0], statements[4]),
        (
            12,
            "ALTER RANGE meta CONFIGURE ZONE USING num_replicas = 5",
            "ALTER RANGE default CONFIGURE ZONE = 'constraints: []'"
        )
    );
    assert!(lifted.condition.check(&closed).is_err());
    send(&mut sim, 0, &text, 201_000);
    let seen = observe(&mut sim, 300_000);
    assert_eq!((lifted.condition.check(&seen), seen.open_zones), (Ok(()), open.open_zones));
}

/// A zone on a time-series table disables the zones of its partitions, so tsinfra never configures a zone on a user table.
#[test]
fn user_tables_never_get_a_zone() {
    let Answer::ResultTable(mut zones) = table("zones") else { panic!("a table") };
    for target in ["TABLE meters.public.load", "PARTITION p0 OF INDEX meters.public.volts@primary"]
    {
        zones.rows.push(vec![target.into(), zones.rows[0][1].clone()]);
    }
    let mut seen = read_with("zones", &Answer::ResultTable(zones)).unwrap();
    // This node has not joined yet.
    seen.members.get_mut("power-data-3.x").unwrap().id = -1;
    let cluster = ClusterSpec {
        data_replication: 5,
        compute_members: vec!["power-query-0.x".to_owned()],
        split_for: vec!["power-data-3.x".to_owned()],
        databases: [("meters".to_owned(), database(7, None))].into(),
        ..spec()
    };
    let due = driver(KWDB_KIND).pending_changes(&cluster, &[], &seen).unwrap();
    let statements: Vec<String> = due.into_iter().map(|it| it.statement.unwrap().text).collect();
    let statements = statements.join("; ");
    for expected in ["num_replicas = 5", "num_replicas = 7", "-role=compute", "range_max_bytes"] {
        assert!(statements.contains(expected), "{expected}: {statements}");
    }
    let harmless = ["ALTER RANGE ", "ALTER DATABASE ", "ALTER TABLE system."];
    for text in statements.split("; ").filter(|text| text.contains("CONFIGURE ZONE")) {
        assert!(harmless.iter().any(|start| text.starts_with(start)), "{text}");
    }
}

/// Before init, SQL is accepted but never answered, while a gRPC call fails immediately (`01-init.jsonl`, t=8.531).
#[test]
fn uninitialized_cluster_is_detected_without_sql() {
    let engine = driver(KWDB_KIND);
    for first in
        [engine.info().liveness_probe.clone(), engine.info().topology_statements.clone().remove(0)]
    {
        let Request::Grpc(call) = engine.request(&first) else { panic!("`{}` is SQL", first.text) };
        let text = format!("node waiting for init; {} not available", call.path);
        let why =
            engine.read_topology(&[(call.parse_response)(14, &text, &[]).unwrap()]).unwrap_err();
        assert!(engine.is_uninitialized_error(&why.to_string()), "{why}");
    }
}

/// After a restart, a node briefly reports that it is waiting for initialization (`08-drain-and-kill.jsonl`, t=509.187). Only the
/// readiness probe uses that endpoint. `planner::kaiwudb_pools` tests that no plan bootstraps the cluster again.
#[test]
fn readiness_503_causes_no_bootstrap_or_restart() {
    let engine = driver(KWDB_KIND);
    assert!(!engine.is_uninitialized_error("node is waiting for cluster initialization"));
    let workload = engine.workload(&spec(), &pool());
    for probe in [workload.startup, workload.liveness] {
        assert!(matches!(probe.check, ProbeCheck::Http { path: "/health", .. }), "{probe:?}");
    }
}
