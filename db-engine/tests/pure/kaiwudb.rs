//! KaiwuDB: parsing of recorded responses, removal checks, and the simulator's agreement with observed behavior.

mod bootstrap;
mod placement;
mod pools;
mod rpc;
mod settings;
mod csv;
mod split;
mod traps;

use std::collections::{BTreeMap, BTreeSet};

use db_engine::cluster::{ClusterSpec, DatabaseSpec, EngineKind, KaiwudbVariant, PoolSpec, Role};
use db_engine::drivers::driver;
use db_engine::engine::{MemberState, ResponseError, Topology, UpgradeError};
use db_engine::kaiwudb::dialect::kwdb::{CALLS, TABLES};
use db_engine::simulated::{DatabaseProcess, ProcessKind, Simulated};
use db_engine::statement::{Answer, ResultTable, Statement};
use serde_json::Value;

use crate::golden::{assert_golden, render_workload};
use crate::removal;

const KWDB_KIND: EngineKind = EngineKind::Kaiwudb(KaiwudbVariant::Kwdb);

const RECORDED: &str = include_str!("recorded/kaiwudb.jsonl");

fn line(label: &str) -> Value {
    let mut lines = RECORDED.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    lines.find(|line| line["what"] == label).unwrap()
}

/// A recorded table. The recorded nodes shared one address, so their ports are mapped to pod names.
fn table(label: &str) -> Answer {
    let line = line(label);
    let columns = serde_json::from_value(line["columns"].clone()).unwrap();
    let text = line["rows"].to_string();
    let text = (0..4).fold(text, |text, node| {
        text.replace(&format!("127.0.0.1:{}", 36257 + node), &format!("power-data-{node}.x:26257"))
    });
    Answer::ResultTable(ResultTable { columns, rows: serde_json::from_str(&text).unwrap() })
}

/// Decodes the recorded raw response to `node status`.
fn status(moment: &str) -> Answer {
    let hex = line(moment)["hex"].as_str().unwrap().to_owned();
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let message: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
    (CALLS.call("node status").unwrap().parse_response)(0, "", &message).unwrap()
}

fn topology(status: Answer) -> Topology {
    read_with("status", &status).unwrap()
}

/// Reads the recorded topology of four nodes, with one response replaced.
fn read_with(label: &str, other: &Answer) -> Result<Topology, ResponseError> {
    let all = [
        "status",
        "nodes",
        "cluster",
        "health",
        "upgrading",
        "zones",
        "settings",
        "databases",
        "replicas",
    ];
    let answers = all.map(|name| match name {
        _ if name == label => other.clone(),
        "status" => status("four nodes"),
        _ => table(name),
    });
    driver(KWDB_KIND).read_topology(&answers)
}

fn spec() -> ClusterSpec {
    ClusterSpec { version: "3.2.1".to_owned(), data_replication: 3, ..removal::spec() }
}

#[test]
fn reads_nodes_and_replica_counts() {
    let topology = topology(status("four nodes"));
    let members =
        topology.members.iter().map(|(address, it)| (address.as_str(), it.id, it.regions));
    let want = [
        ("power-data-0.x", 1, 51),
        ("power-data-1.x", 2, 50),
        ("power-data-2.x", 3, 51),
        ("power-data-3.x", 4, 40),
    ];
    assert_eq!(members.collect::<Vec<_>>(), want);
    assert!(topology.all_running() && topology.busy_reason().is_none());
    assert_eq!((topology.version.as_str(), topology.cluster_id.len()), ("3.2.1", 36));
    // System ranges default to five replicas but work with three, so that default is ignored.
    assert_eq!((topology.zone_replicas, topology.default_replicas), (3, 3));
}

/// The node metrics do not show the under-replication at this point.
#[test]
fn new_cluster_is_busy_while_under_replicated() {
    let topology = read_with("replicas", &table("replicas soon after init")).unwrap();
    assert_eq!(topology.busy_reason().as_deref(), Some("17 ranges are under-replicated"));
}

/// The node responds as long as its process runs, but is no longer part of the cluster.
#[test]
fn empty_decommissioned_node_is_not_a_member() {
    let topology = topology(status("one holds nothing any more"));
    assert!(!topology.members.contains_key("power-data-3.x"), "{topology:?}");
    assert_eq!(topology.members.len(), 3);
}

#[test]
fn upgrade_check_distinguishes_impossible_from_unprepared() {
    let engine = driver(KWDB_KIND);
    assert_eq!(engine.check_upgrade("3.2.1", "3.2.2", None), Ok(()));
    assert!(matches!(
        engine.check_upgrade("2.2.0", "3.2.1", None),
        Err(UpgradeError::Impossible(_))
    ));
    assert!(matches!(
        engine.check_upgrade("3.1.0", "3.2.1", None),
        Err(UpgradeError::NeedsPreparation(_))
    ));
}

fn process(ordinal: u32, data: &str) -> DatabaseProcess {
    let address = format!("power-data-{ordinal}.x");
    let env = [("KWBASE_HOST".to_owned(), address.clone())].into();
    let image = "kwdb/kwdb:3.2.1".to_owned();
    DatabaseProcess {
        kind: ProcessKind::Node(KaiwudbVariant::Kwdb),
        address,
        data: data.to_owned(),
        image,
        env,
        arguments: Vec::new(),
    }
}

fn send(sim: &mut Simulated, ordinal: u32, text: &str, now_ms: u64) -> Option<Answer> {
    sim.answer(&format!("power-data-{ordinal}.x"), &Statement::change(text), now_ms)
}

fn observe(sim: &mut Simulated, now_ms: u64) -> Topology {
    let engine = driver(KWDB_KIND);
    let query = |it: Statement| sim.answer("power-data-0.x", &it, now_ms).unwrap();
    let answers: Vec<Answer> =
        engine.info().topology_statements.clone().into_iter().map(query).collect();
    engine.read_topology(&answers).unwrap()
}

fn bootstrapped(nodes: u32) -> Simulated {
    let mut sim = Simulated::new(&process(0, "a"), "an id", "");
    for ordinal in 0..nodes {
        sim.member_up(&process(ordinal, "a"), 0);
    }
    let waits = send(&mut sim, 1, "node status", 1_000);
    let engine = driver(KWDB_KIND);
    assert!(
        matches!(waits, Some(Answer::Refused { code: 14, message }) if engine.is_uninitialized_error(&message))
    );
    assert_eq!(send(&mut sim, 1, TABLES.cluster.text, 1_000), None, "SQL gets no response");
    assert!(!sim.is_ready("power-data-0.x", 1_000));
    assert_eq!(send(&mut sim, 0, "init", 2_000), Some(Answer::Accepted));
    sim
}

#[test]
fn init_bootstraps_and_replicates() {
    let mut sim = bootstrapped(3);
    assert!(observe(&mut sim, 4_000).busy_reason().is_some(), "all data is on the first node");
    let idle = observe(&mut sim, 120_000);
    assert_eq!(idle.busy_reason(), None);
    assert!(idle.members.values().all(|it| it.regions == 57), "{idle:?}");
    assert_eq!(
        send(&mut sim, 2, "init", 121_000),
        Some(Answer::Accepted),
        "a repeated `init` is not an error"
    );
}

#[test]
fn decommission_stalls_without_spare_node() {
    let mut sim = bootstrapped(3);
    observe(&mut sim, 120_000);
    send(&mut sim, 0, "node decommission 3", 121_000);
    let stalled = observe(&mut sim, 600_000);
    assert_eq!(stalled.members["power-data-2.x"].regions, 57);
    send(&mut sim, 0, "node recommission 3", 601_000);
    assert!(observe(&mut sim, 602_000).all_running());
}

fn pool() -> PoolSpec {
    PoolSpec {
        name: "data".to_owned(),
        role: Role::Mixed,
        domain: "power-data.plant.svc.cluster.local".to_owned(),
        memory_bytes: 8 << 30,
        cpu_milli: 4000,
        settings: BTreeMap::new(),
        separate_volumes: BTreeSet::new(),
    }
}

#[test]
fn workloads_match_golden_files() {
    let first = "power-data-0.power-data.plant.svc.cluster.local".to_owned();
    let cluster = ClusterSpec { seed_host: first, ..spec() };
    let pool = pool();
    for branch in KaiwudbVariant::ALL {
        let workload =
            |cluster: &ClusterSpec| driver(EngineKind::Kaiwudb(branch)).workload(cluster, &pool);
        let suffix =
            if branch.is_default() { String::new() } else { format!("-{}", branch.as_str()) };
        assert_golden(&format!("node{suffix}.txt"), &render_workload(&workload(&cluster)));
        let insecure = ClusterSpec { is_insecure: true, ..cluster.clone() };
        assert_golden(
            &format!("node{suffix}-insecure.txt"),
            &render_workload(&workload(&insecure)),
        );
    }
}

fn database(replicas: u32, keep_days: Option<u32>) -> DatabaseSpec {
    DatabaseSpec {
        pools: Default::default(),
        replicas,
        groups: None,
        retention_days: keep_days,
        is_relational: false,
        options: [].into(),
    }
}

/// Sends each pending change and checks that it takes effect within an hour.
fn apply_due_changes(sim: &mut Simulated, cluster: &ClusterSpec, now_ms: u64) -> Vec<String> {
    let due = |topology: &Topology| driver(KWDB_KIND).pending_changes(cluster, &[], topology);
    let changes = due(&observe(sim, now_ms)).unwrap();
    let later = now_ms + 3_600_000;
    let sent = changes.into_iter().map(|change| {
        let text = change.statement.unwrap().text;
        assert_eq!(send(sim, 0, &text, later), Some(Answer::Accepted), "{text}");
        assert_eq!(change.condition.check(&observe(sim, later + 3_600_000)), Ok(()), "{text}");
        text
    });
    let sent = sent.collect();
    assert_eq!(due(&observe(sim, later + 3_600_000)), Ok(Vec::new()));
    sent
}

#[test]
fn system_databases_are_omitted() {
    let databases = topology(status("four nodes")).databases;
    let read = databases.iter().map(|(name, it)| (name.as_str(), it.is_relational, it.keep_days));
    let want = [
        ("assets", true, None),
        ("d", true, None),
        ("order", false, Some(30)),
        ("plainly", false, None),
    ];
    assert_eq!(read.collect::<Vec<_>>(), want);
    assert!(databases.values().all(|it| it.replicas == 3 && it.inherits_replicas));
}

#[test]
fn declared_databases_are_created_and_updated() {
    let mut sim = bootstrapped(5);
    observe(&mut sim, 120_000);
    let databases = [
        ("assets".to_owned(), DatabaseSpec { is_relational: true, ..database(3, None) }),
        ("order".to_owned(), database(5, Some(90))),
    ];
    let mut cluster = ClusterSpec { databases: databases.into(), ..spec() };
    let sent = apply_due_changes(&mut sim, &cluster, 200_000);
    assert_eq!(
        sent,
        [
            "SET CLUSTER SETTING diagnostics.reporting.enabled = false",
            "CREATE DATABASE \"assets\"",
            "CREATE TS DATABASE \"order\" RETENTIONS 90d",
            "ALTER DATABASE \"order\" CONFIGURE ZONE USING num_replicas = 5",
        ]
    );
    cluster.databases.insert("order".to_owned(), database(5, Some(30)));
    let sent = apply_due_changes(&mut sim, &cluster, 20_000_000);
    assert_eq!(sent, ["ALTER TS DATABASE \"order\" SET RETENTIONS = 30d"]);
    // A database without its own replica count follows the default.
    cluster
        .databases
        .insert("assets".to_owned(), DatabaseSpec { is_relational: true, ..database(5, None) });
    cluster.data_replication = 5;
    let sent = apply_due_changes(&mut sim, &cluster, 40_000_000);
    assert_eq!(sent, ["ALTER RANGE default CONFIGURE ZONE USING num_replicas = 5"]);
}

#[test]
fn replica_reduction_and_kind_change_are_refused() {
    let mut sim = bootstrapped(5);
    observe(&mut sim, 120_000);
    let databases = [("meters".to_owned(), database(5, None))];
    let mut cluster = ClusterSpec { databases: databases.into(), ..spec() };
    apply_due_changes(&mut sim, &cluster, 200_000);
    cluster.databases.insert("meters".to_owned(), database(3, None));
    let due = |cluster: &ClusterSpec, sim: &mut Simulated| {
        let topology = observe(sim, 20_000_000);
        driver(KWDB_KIND).pending_changes(cluster, &[], &topology).unwrap_err().remove(0).reason
    };
    assert!(due(&cluster, &mut sim).contains("has 5 replicas, and tsinfra does not reduce"));
    let relational = DatabaseSpec { is_relational: true, ..database(5, None) };
    cluster.databases.insert("meters".to_owned(), relational);
    assert!(due(&cluster, &mut sim).contains("exists as a time-series database"));
    // Only four members would remain.
    let topology = observe(&mut sim, 20_000_000);
    let removal = driver(KWDB_KIND).remove_member(&spec(), &topology, "power-data-4.x");
    assert!(
        removal
            .unwrap_err()
            .reason
            .contains("ranges have 5 replicas, but the number of storage members would drop to 4")
    );
}

/// A real KWDB rejected `::INT` for the 2,994,636,664 bytes in its stores, with code 22003.
#[test]
fn health_query_casts_its_sums_to_64_bits() {
    let casts = TABLES.health.text.split("::").filter(|rest| rest.starts_with("INT"));
    assert_eq!(Vec::from_iter(casts.map(|rest| &rest[..4])), ["INT8"; 4]);
}
