//! `durability`: the write-ahead log options of new and existing databases.

use db_engine::cluster::Durability::{self, Async, Sync};
use db_engine::cluster::{ClusterSpec, DatabaseSpec, EngineKind};
use db_engine::drivers::driver;

use super::moments::{STEADY, spec, td, topology_at};

/// The database statements and warnings for a stack that declares `r3`. `seen` is the mode of `r3`, if that database exists.
fn planned(wanted: Option<Durability>, seen: Option<Durability>) -> (Vec<String>, String) {
    let r3 = DatabaseSpec {
        pools: Default::default(),
        replicas: 3,
        groups: None,
        retention_days: None,
        is_relational: false,
        options: [].into(),
    };
    let databases = [("r3".to_owned(), r3)].into();
    let cluster = ClusterSpec { durability: wanted, databases, ..spec() };
    let mut topology = topology_at(STEADY);
    assert_eq!(topology.database_durability.remove("r3"), Some(Async), "as recorded");
    match seen {
        Some(seen) => drop(topology.database_durability.insert("r3".to_owned(), seen)),
        None => drop(topology.databases.remove("r3")),
    }
    let engine = driver(EngineKind::Tdengine);
    let changes = engine.pending_changes(&cluster, &[td(0)], &topology).unwrap();
    let changes = changes.into_iter().filter(|it| it.name.starts_with("database/"));
    let statements = changes.map(|it| it.statement.unwrap().text).collect();
    (statements, engine.warnings(&cluster, &topology).concat())
}

#[test]
fn a_new_database_is_sync_unless_the_stack_sets_async() {
    let sync = ["CREATE DATABASE `r3` REPLICA 3 WAL_LEVEL 2 WAL_FSYNC_PERIOD 0"];
    assert_eq!(planned(None, None).0, sync);
    assert_eq!(planned(Some(Sync), None).0, sync);
    let lax = ["CREATE DATABASE `r3` REPLICA 3 WAL_LEVEL 1 WAL_FSYNC_PERIOD 3000"];
    assert_eq!(planned(Some(Async), None).0, lax);
}

#[test]
fn without_the_key_a_database_keeps_its_mode() {
    assert_eq!(planned(None, Some(Sync)), (Vec::new(), String::new()));
    let (statements, warning) = planned(None, Some(Async));
    assert!(statements.is_empty() && warning.contains("data loss in `r3`, because"), "{warning}");
}

#[test]
fn the_key_alters_declared_databases_and_warns_about_others() {
    let (statements, warning) = planned(Some(Sync), Some(Async));
    assert_eq!(statements, ["ALTER DATABASE `r3` WAL_LEVEL 2 WAL_FSYNC_PERIOD 0"]);
    assert!(warning.contains("data loss in `r1`, because"), "{warning}");
    let (statements, warning) = planned(Some(Async), Some(Sync));
    assert_eq!(statements, ["ALTER DATABASE `r3` WAL_LEVEL 1 WAL_FSYNC_PERIOD 3000"]);
    assert!(warning.starts_with("after this apply"), "{warning}");
    assert_eq!(planned(Some(Async), Some(Async)), (Vec::new(), String::new()));
}
