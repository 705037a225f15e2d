//! IoTDB member removal: the statements, the refusals and the simulator's behavior.

use std::collections::BTreeMap;

use db_engine::cluster::{ClusterSpec, EngineKind};
use db_engine::drivers::driver;
use db_engine::engine::{MemberState, Topology, TopologyMember};
use db_engine::iotdb::sim::{IotdbSim, Load};
use db_engine::statement::{Answer, Statement};

use crate::recorded;
use crate::sim::{observe_topology, running_sim, start_member};

pub(crate) fn spec() -> ClusterSpec {
    ClusterSpec {
        name: "history".to_owned(),
        version: "2.0.5".to_owned(),
        schema_replication: 3,
        data_replication: 2,
        settings: BTreeMap::new(),
        voters: 0,
        compute_members: Vec::new(),
        storage_pools: [].into(),
        databases: BTreeMap::new(),
        seed_host: "cn-0".to_owned(),
        clients: Default::default(),
        split_for: Vec::new(),
        is_insecure: false,
        serves_tls: false,
        durability: None,
        runs_collector: false,
        start_flags: Vec::new(),
    }
}

pub(crate) fn topology(data_nodes: i64) -> Topology {
    let member = |id, kind: &str| TopologyMember {
        id,
        kind: kind.to_owned(),
        state: MemberState::Running,
        status: "Running".to_owned(),
        regions: 2,
        regions_max: None,
        since: None,
    };
    let config = (0, "cn-0.x".to_owned(), "ConfigNode");
    let data = (1..=data_nodes).map(|id| (id, format!("dn-{id}.x"), "DataNode"));
    let all = std::iter::once(config).chain(data);
    Topology {
        cluster_id: "an id".to_owned(),
        version: "2.0.5".to_owned(),
        members: all.map(|(id, address, kind)| (address, member(id, kind))).collect(),
        ..Topology::default()
    }
}

fn removal_sql(spec: &ClusterSpec, topology: &Topology, address: &str) -> Result<String, String> {
    let result = driver(EngineKind::Iotdb).remove_member(spec, topology, address);
    result.map(|statement| statement.text).map_err(|unsupported| unsupported.reason)
}

#[test]
fn removal_uses_the_id_of_the_address() {
    assert_eq!(removal_sql(&spec(), &topology(4), "dn-4.x"), Ok("REMOVE DATANODE 4".to_owned()));
    let mut rejoined = topology(4);
    rejoined.members.get_mut("dn-4.x").unwrap().id = 9;
    assert_eq!(removal_sql(&spec(), &rejoined, "dn-4.x"), Ok("REMOVE DATANODE 9".to_owned()));
}

#[test]
fn unsafe_removal_is_refused() {
    let refused = |spec: &ClusterSpec, topology: &Topology, address: &str, why: &str| {
        let reason = removal_sql(spec, topology, address).unwrap_err();
        assert!(reason.contains(why), "{reason}");
    };
    refused(
        &spec(),
        &topology(3),
        "dn-3.x",
        "regions have 3 replicas, but the number of DataNodes would drop to 2",
    );
    refused(&spec(), &topology(4), "dn-7.x", "does not list a member");
    for state in [MemberState::Unknown, MemberState::ReadOnly, MemberState::Leaving] {
        for other in ["dn-1.x", "dn-4.x", "cn-0.x"] {
            if (state, other) == (MemberState::ReadOnly, "dn-4.x") {
                continue;
            }
            let mut unhealthy = topology(4);
            let member = unhealthy.members.get_mut(other).unwrap();
            (member.state, member.status) = (state, "Otherwise".to_owned());
            refused(&spec(), &unhealthy, "dn-4.x", "is Otherwise");
        }
    }
    for version in ["2.0.1-beta", "1.3.3", "2.0", ""] {
        let old = Topology { version: version.to_owned(), ..topology(4) };
        refused(&spec(), &old, "dn-4.x", "has no SQL statement to remove");
    }
    let simple = "org.apache.iotdb.consensus.simple.SimpleConsensus".to_owned();
    let settings = [("data_region_consensus_protocol_class".to_owned(), simple)].into();
    refused(&ClusterSpec { settings, ..spec() }, &topology(4), "dn-4.x", "SimpleConsensus");
}

/// In the recording, a dead ConfigNode is removed in 0.4 s if two of three run. A ConfigNode that is down blocks the removal of
/// any other.
#[test]
fn config_node_removal_needs_quorum_and_running_peers() {
    let three = || {
        let mut topology = topology(3);
        let voter = topology.members["cn-0.x"].clone();
        for id in [8, 9] {
            let more = TopologyMember { id, ..voter.clone() };
            topology.members.insert(format!("cn-{id}.x"), more);
        }
        topology
    };
    assert_eq!(removal_sql(&spec(), &three(), "cn-9.x"), Ok("REMOVE CONFIGNODE 9".to_owned()));
    let mut away = three();
    away.members.get_mut("cn-9.x").unwrap().state = MemberState::Unknown;
    assert_eq!(removal_sql(&spec(), &away, "cn-9.x"), Ok("REMOVE CONFIGNODE 9".to_owned()));
    let error = removal_sql(&spec(), &away, "cn-8.x").unwrap_err();
    assert!(error.contains("removing a ConfigNode requires all members to be running"), "{error}");
    away.members.remove("cn-8.x");
    let one_of_two = removal_sql(&spec(), &away, "cn-9.x").unwrap_err();
    assert!(one_of_two.contains("running ConfigNodes: 1 of 2"), "{one_of_two}");
}

pub(crate) fn send_sql(sim: &mut IotdbSim, sql: &str, now_ms: u64) -> Answer {
    sim.respond("dn-0", &Statement::change(sql), now_ms).unwrap()
}

/// The recorded removal of a running DataNode: the status becomes `Removing` immediately. After 25 s, the node is unlisted and
/// stops responding. Its process exits 19 s later, and a restart assigns a new ID.
#[test]
fn removed_member_exits_and_rejoins_with_new_id() {
    let mut sim = running_sim();
    start_member(&mut sim, "dn-3", 20_000);
    assert_eq!(send_sql(&mut sim, "REMOVE DATANODE 6", 30_000), Answer::Accepted);
    let leaving = observe_topology(&mut sim, "dn-0", 30_001).members["dn-3"].clone();
    assert_eq!((leaving.id, leaving.state), (6, MemberState::Leaving));
    assert!(matches!(send_sql(&mut sim, "REMOVE DATANODE 5", 31_000), Answer::Refused { .. }));
    assert!(sim.is_serving("dn-3", 54_999) && sim.has_joined("dn-3", 54_999));
    assert!(!sim.is_serving("dn-3", 55_000) && !sim.has_joined("dn-3", 55_000));
    assert!(!observe_topology(&mut sim, "dn-0", 55_000).members.contains_key("dn-3"));
    // Reporting the process as running does not make the node rejoin.
    start_member(&mut sim, "dn-3", 60_000);
    assert!(!sim.has_joined("dn-3", 60_000) && sim.is_removed("dn-3", 60_000));
    assert!(!sim.should_exit("dn-3", 73_999) && sim.should_exit("dn-3", 74_000));
    sim.member_down("dn-3", 74_000);
    assert!(!sim.has_pending_work());
    start_member(&mut sim, "dn-3", 75_000);
    assert_eq!(observe_topology(&mut sim, "dn-0", 90_000).members["dn-3"].id, 7);
}

/// In the recording, a ReadOnly DataNode hands over its regions. With a single replica, the node must be Running.
#[test]
fn read_only_member_can_be_removed() {
    let mut read_only = topology(4);
    read_only.members.get_mut("dn-4.x").unwrap().state = MemberState::ReadOnly;
    assert!(removal_sql(&spec(), &read_only, "dn-4.x").is_ok());
    let single = ClusterSpec { data_replication: 1, ..spec() };
    assert!(removal_sql(&single, &read_only, "dn-4.x").is_err());
}

/// Transient refusals are the recorded ones that cleared without intervention.
#[test]
fn transient_refusals_are_recognized() {
    let engine = driver(EngineKind::Iotdb);
    let is_transient = |line: &recorded::RecordedLine| match line.answer() {
        Answer::Refused { code, message } => engine.is_transient_error(code, &message),
        other => panic!("{other:?}"),
    };
    let transient: Vec<String> = recorded::removals()
        .iter()
        .filter(|line| is_transient(line))
        .map(|line| line.text("source").to_owned())
        .collect();
    let want = [
        "iotdb-2.0.7/04-restart-right-after-removal.jsonl t=508.028",
        "iotdb-2.0.7/07-remove-confignode.jsonl t=964.897",
        "iotdb-2.0.7/07c-one-removal-right-after-the-other.jsonl t=305.121",
        "iotdb-2.0.7/07c-one-removal-right-after-the-other.jsonl t=379.987",
    ];
    assert_eq!(transient, want);
    // Observed on 2.0.1-beta, when a migration was rolled back and retried.
    let moves = "Submit RegionMigrateProcedure failed, because another RegionMigrateProcedure of the same consensus \
                 group 7 is already in processing.";
    assert!(
        engine.is_transient_error(900, moves) && !engine.is_transient_error(900, "no such region")
    );
    // Observed on 2.0.1-beta, when removing the former leader of two ConfigNodes just after the election.
    let alone = "Remove ConfigNode failed because there is only one ConfigNode in current Cluster.";
    assert!(engine.is_transient_error(1001, alone));
}

/// Each refusal is reproduced on a cluster that matches the recorded one, except for names, ports and IDs.
#[test]
fn removal_refusals_match_recording() {
    let recorded = |sql: &str, fragment: &str| {
        let lines = recorded::removals();
        let is_match = |line: &&recorded::RecordedLine| {
            line.text("sql") == sql && line.fields["answer"].to_string().contains(fragment)
        };
        lines.iter().find(is_match).unwrap().answer()
    };
    let mut sim = running_sim();
    for line in recorded::removals().iter().take(9) {
        assert_eq!(sim.respond("dn-0", &line.statement(), 20_000), Some(line.answer()));
    }
    let too_few = recorded("REMOVE DATANODE 5", "availableDataNodeSize: 3");
    assert_eq!(send_sql(&mut sim, "REMOVE DATANODE 5", 20_000), too_few);
    for address in ["dn-3", "dn-4"] {
        start_member(&mut sim, address, 20_000);
    }
    assert_eq!(send_sql(&mut sim, "REMOVE DATANODE 6", 30_000), Answer::Accepted);
    // The bracketed text is the other node's location, which differs.
    let parts = |answer: Answer| {
        let Answer::Refused { code, message } = answer else { panic!("{answer:?}") };
        let (before, rest) = message.split_once('[').unwrap();
        let after = rest.split_once(']').unwrap().1.split_once('[').unwrap().0;
        (code, before.to_owned(), after.to_owned())
    };
    let other = recorded("REMOVE DATANODE 6", "another RemoveDataNodesProcedure");
    assert_eq!(parts(send_sql(&mut sim, "REMOVE DATANODE 5", 31_000)), parts(other));
    assert_eq!(
        send_sql(&mut sim, "REMOVE DATANODE 5", 56_000),
        Answer::Accepted,
        "the member is already removed"
    );
    let read = sim.respond("dn-0", &Statement::read("REMOVE DATANODE 5"), 20_000);
    assert!(matches!(read, Some(Answer::Refused { code: 301, .. })));
}

/// Each region needs another running replica.
#[test]
fn removal_is_refused_while_another_replica_is_down() {
    let mut sim = running_sim();
    start_member(&mut sim, "dn-3", 20_000);
    start_member(&mut sim, "dn-4", 20_000);
    assert!(sim.load(Load { databases: 4, groups: 20, bytes: 1, partitions: 1 }).is_ok());
    sim.member_down("dn-2", 40_000);
    let refused = send_sql(&mut sim, "REMOVE DATANODE 4", 50_000);
    let why = "the remove operation cannot be performed for security reasons. Please check the status of the node 5";
    assert!(matches!(&refused, Answer::Refused { code: 1006, message } if message.contains(why)));
}

/// In the recording, the only possible target is killed 2 s into the removal. The node stays `Removing` while the target is down,
/// then returns to `Running`. A retry succeeds.
#[test]
fn removal_fails_silently_without_a_target() {
    let mut sim = running_sim();
    assert!(sim.load(Load { databases: 2, groups: 12, bytes: 1, partitions: 1 }).is_ok());
    start_member(&mut sim, "dn-3", 20_000);
    assert_eq!(send_sql(&mut sim, "REMOVE DATANODE 5", 40_000), Answer::Accepted);
    sim.member_down("dn-3", 42_000);
    let state =
        |sim: &mut IotdbSim, now_ms| observe_topology(sim, "dn-0", now_ms).members["dn-2"].state;
    assert_eq!(state(&mut sim, 270_000), MemberState::Leaving);
    start_member(&mut sim, "dn-3", 272_000);
    assert_eq!(state(&mut sim, 290_000), MemberState::Leaving);
    assert_eq!(state(&mut sim, 300_000), MemberState::Running);
    assert_eq!(send_sql(&mut sim, "REMOVE DATANODE 5", 374_000), Answer::Accepted);
    assert!(!observe_topology(&mut sim, "dn-0", 413_000).members.contains_key("dn-2"));
}

/// A resumed simulator keeps the observed IDs, reuses none, and completes running removals.
#[test]
fn simulator_resumes_from_observed_topology() {
    let mut sim = running_sim();
    let mut seen = observe_topology(&mut sim, "dn-0", 20_000);
    seen.cluster_id = "seen elsewhere".to_owned();
    seen.members.get_mut("dn-1").unwrap().id = 17;
    let leaving = seen.members.get_mut("dn-2").unwrap();
    (leaving.id, leaving.state) = (12, MemberState::Leaving);
    let mut other = running_sim();
    start_member(&mut other, "dn-3", 20_000);
    other.adopt_topology(&seen, 30_000);
    let now = observe_topology(&mut other, "dn-0", 30_001);
    assert_eq!(now.cluster_id, "seen elsewhere");
    let id = |name: &str| now.members[name].id;
    assert_eq!((id("cn-0"), id("dn-0"), id("dn-1"), id("dn-2"), id("dn-3")), (0, 3, 17, 12, 18));
    assert_eq!(now.members["dn-2"].state, MemberState::Leaving);
    start_member(&mut other, "dn-4", 30_002);
    assert_eq!(observe_topology(&mut other, "dn-0", 40_000).members["dn-4"].id, 19);
    assert!(!other.has_joined("dn-2", 55_000));
}
