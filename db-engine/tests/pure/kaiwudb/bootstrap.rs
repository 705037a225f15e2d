//! The topology of a cluster before and just after its bootstrap.

use std::collections::BTreeMap;

use db_engine::cluster::{EngineKind, KaiwudbVariant};
use db_engine::drivers::driver;
use db_engine::kaiwudb::dialect::kwdb::KWDB;
use db_engine::kaiwudb::queries::{read, topology_statements};
use db_engine::simulated::{DatabaseProcess, ProcessKind, Simulated};
use db_engine::statement::{Answer, Statement};

#[test]
fn every_dialect_reports_pending_bootstrap() {
    for branch in KaiwudbVariant::ALL {
        let engine = driver(EngineKind::Kaiwudb(branch));
        let process = DatabaseProcess {
            kind: ProcessKind::Node(branch),
            address: "power-data-0".to_owned(),
            data: "power-data-0".to_owned(),
            image: String::new(),
            env: BTreeMap::new(),
            arguments: Vec::new(),
        };
        let mut sim = Simulated::new(&process, "id", "");
        sim.member_up(&process, 0);
        let first = sim.answer("power-data-0", &engine.info().topology_statements[0], 0);
        let why = engine
            .read_topology(&[first.expect("a response")])
            .expect_err("the node is not initialized");
        assert!(engine.is_uninitialized_error(&why.to_string()), "{branch:?}: {why}");
    }
}

/// Lasting replication problems are reported as data loss, but these replicas are still being created.
#[test]
fn new_cluster_is_busy_without_data_loss() {
    let processes = ["power-data-0", "power-data-1", "power-data-2"].map(|name| DatabaseProcess {
        kind: ProcessKind::Node(KaiwudbVariant::Kwdb),
        address: name.to_owned(),
        data: name.to_owned(),
        image: "kwdb/kwdb:3.2.1".to_owned(),
        env: BTreeMap::new(),
        arguments: Vec::new(),
    });
    let mut sim = Simulated::new(&processes[0], "id", "");
    processes.iter().for_each(|process| sim.member_up(process, 0));
    let mut observe = |text: Option<&str>, now| {
        text.map(|text| sim.answer("power-data-0", &Statement::change(text), now));
        let query = topology_statements(&KWDB);
        let answers = query.iter().filter_map(|it| sim.answer("power-data-0", it, now));
        read(&KWDB, &answers.collect::<Vec<Answer>>()).expect("a view")
    };
    let bootstrapped = observe(Some("init"), 0);
    assert!(bootstrapped.busy_reason().is_some());
    assert!(
        bootstrapped.out_of_sync.is_empty() && bootstrapped.leaderless.is_empty(),
        "{bootstrapped:?}"
    );
    assert_eq!(observe(None, 3_600_000).busy_reason(), None);
}
