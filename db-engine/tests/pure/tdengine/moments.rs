//! Responses recorded from a real TDengine cluster at named moments.

use db_engine::cluster::{ClusterSpec, EngineKind};
use db_engine::drivers::driver;
use db_engine::engine::{ResponseError, Topology};
use db_engine::statement::{Answer, Statement};
use db_engine::tdengine::rest;
use serde_json::Value;

pub(crate) const STEADY: &str = "steady";

/// The address of a member.
pub(crate) fn td(ordinal: u32) -> String {
    format!("td-{ordinal}.taosd.tsdb.svc.cluster.local")
}

/// The spec of the recorded cluster.
pub(crate) fn spec() -> ClusterSpec {
    ClusterSpec {
        name: "history".to_owned(),
        version: "3.3.7.5".to_owned(),
        schema_replication: 3,
        data_replication: 3,
        settings: [].into(),
        voters: 3,
        compute_members: Vec::new(),
        storage_pools: [].into(),
        databases: [].into(),
        seed_host: td(0),
        clients: Default::default(),
        split_for: Vec::new(),
        is_insecure: false,
        serves_tls: false,
        durability: None,
        runs_collector: false,
        start_flags: Vec::new(),
    }
}

pub(crate) fn lines(file: &str) -> Vec<Value> {
    file.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// The recorded responses at `moment`. A statement that was not sent then gets the steady cluster's response.
pub(crate) fn answers(moment: &str, statements: &[Statement]) -> Vec<Answer> {
    let lines = lines(include_str!("../recorded/tdengine/moments.jsonl"));
    assert!(lines.iter().any(|line| line["moment"] == moment), "{moment}");
    let answer = |statement: &Statement| {
        let at = |moment: &str| {
            lines.iter().find(|line| line["moment"] == moment && line["sql"] == statement.text)
        };
        let line = at(moment).or_else(|| at(STEADY)).unwrap();
        rest::parse(200, line["answer"].to_string().as_bytes()).unwrap()
    };
    statements.iter().map(answer).collect()
}

pub(crate) fn try_topology_at(moment: &str) -> Result<Topology, ResponseError> {
    let engine = driver(EngineKind::Tdengine);
    engine.read_topology(&answers(moment, &engine.info().topology_statements))
}

pub(crate) fn topology_at(moment: &str) -> Topology {
    try_topology_at(moment).unwrap()
}

/// Sets the replica count of every database.
pub(crate) fn with_replicas(replicas: u32, mut topology: Topology) -> Topology {
    for database in topology.databases.values_mut() {
        database.replicas = replicas;
    }
    topology
}
