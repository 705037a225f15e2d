//! Parses recorded IoTDB responses into a topology, and rejects unreliable responses.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::engine::{MemberState, ResponseError, Topology};
use db_engine::iotdb::queries;
use db_engine::statement::{Answer, ResultTable, Statement};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::config::proptest_config;
use crate::recorded;

/// The responses to the topology queries at a recorded moment.
fn answers_at(name: &str) -> Vec<Answer> {
    let engine = driver(EngineKind::Iotdb);
    let mut lines = recorded::survey();
    lines.extend(recorded::incidents());
    let lines: Vec<_> = lines.iter().filter(|line| line.text("moment") == name).collect();
    let answer = |statement: Statement| {
        lines.iter().find(|line| line.statement() == statement).map(|line| line.answer())
    };
    engine
        .info()
        .topology_statements
        .clone()
        .into_iter()
        .map(|statement| answer(statement).unwrap())
        .collect()
}

fn topology(name: &str) -> Topology {
    driver(EngineKind::Iotdb).read_topology(&answers_at(name)).unwrap()
}

/// One line per member, for comparisons: `address=id kind status state regions`.
fn summarize_members(topology: &Topology) -> Vec<String> {
    let member = |(address, member): (&String, &db_engine::engine::TopologyMember)| {
        let (id, kind, regions) = (member.id, &member.kind, member.regions);
        format!("{address}={id} {kind} {} {:?} {regions}", member.status, member.state)
    };
    topology.members.iter().map(member).collect()
}

#[test]
fn steady_cluster_parses() {
    let topology = topology("steady");
    assert_eq!(topology.cluster_id, "fdc9ea91-4f93-476b-a0c6-c8a12d2bfd7c");
    assert_eq!(topology.version, "2.0.1-beta");
    let want = [
        "127.0.0.10=0 ConfigNode Running Running 0",
        "127.0.0.21=1 DataNode Running Running 5",
        "127.0.0.22=2 DataNode Running Running 5",
        "127.0.0.23=3 DataNode Running Running 4",
    ];
    assert_eq!(summarize_members(&topology), want);
}

#[test]
fn region_counts_match_replica_list() {
    let topology = topology("steady");
    let lines = recorded::statements();
    let regions = lines.iter().find(|line| line.text("sql") == "SHOW REGIONS").unwrap().table();
    let address = regions.column("InternalAddress").unwrap();
    for (key, member) in &topology.members {
        let held = regions.rows.iter().filter(|row| row[address] == json!(key)).count();
        assert_eq!(member.regions, held as u64, "{key}");
    }
}

#[test]
fn every_recorded_member_state_parses() {
    let state = |name: &str, address: &str| topology(name).members[address].state;
    assert_eq!(state("joining", "127.0.0.21"), MemberState::Running);
    assert_eq!(state("joining", "127.0.0.22"), MemberState::Unknown);
    // An empty ReadOnly member counts as running, because compute nodes are ReadOnly by design.
    assert_eq!(state("read-only", "127.0.0.24"), MemberState::Running);
    assert!(topology("read-only").compute_members.contains("127.0.0.24"));
    assert_eq!(state("removing", "127.0.0.24"), MemberState::Leaving);
    assert_eq!(state("killed", "127.0.0.24"), MemberState::Unknown);
    assert_eq!(state("told to stop", "127.0.0.24"), MemberState::ReadOnly);
}

#[test]
fn members_are_keyed_by_address() {
    assert_eq!(topology("removing").members["127.0.0.24"].id, 4);
    assert!(!topology("removed").members.contains_key("127.0.0.24"));
    assert_eq!(topology("back under a new id").members["127.0.0.24"].id, 5);
}

#[test]
fn a_status_may_carry_a_reason() {
    assert_eq!(queries::state("ReadOnly(DiskFull)"), MemberState::ReadOnly);
    assert_eq!(queries::state("Removing"), MemberState::Leaving);
    assert_eq!(queries::state("Resting"), MemberState::Unknown);
}

#[test]
fn second_id_of_a_config_node_is_no_member() {
    let mut answers = answers_at("one of three DataNodes");
    let expected = queries::read(&answers).unwrap().members;
    let Answer::ResultTable(nodes) = &mut answers[0] else { panic!("a table") };
    let mut second = nodes.rows[0].clone();
    second[nodes.column("NodeID").unwrap()] = json!(99);
    nodes.rows.insert(0, second);
    assert_eq!(queries::read(&answers).unwrap().members, expected);
}

#[test]
fn port_distinguishes_members_on_one_address() {
    let mut answers = answers_at("one of three DataNodes");
    let Answer::ResultTable(nodes) = &mut answers[0] else { panic!("a table") };
    let address = nodes.column("InternalAddress").unwrap();
    for row in &mut nodes.rows {
        row[address] = json!("10.0.0.1");
    }
    let topology = queries::read(&answers).unwrap();
    let keys: Vec<_> = topology.members.keys().collect();
    assert_eq!(keys, ["10.0.0.1:10710", "10.0.0.1:10830"]);
}

#[test]
fn empty_missing_or_refused_response_is_an_error() {
    let complete = answers_at("steady");
    for at in 0..complete.len() {
        let mut empty = complete.clone();
        let Answer::ResultTable(table) = &mut empty[at] else { panic!("a table") };
        table.rows.clear();
        assert!(matches!(queries::read(&empty), Err(ResponseError::Empty { .. })), "{at}");

        let mut refused = complete.clone();
        refused[at] = Answer::Refused { code: 803, message: "no".to_owned() };
        assert!(
            matches!(queries::read(&refused), Err(ResponseError::Refused { code: 803, .. })),
            "{at}"
        );

        assert!(queries::read(&complete[..at]).is_err(), "only {at} responses");
    }
}

#[test]
fn missing_region_count_is_an_error() {
    let mut answers = answers_at("steady");
    let Answer::ResultTable(counts) = &mut answers[3] else { panic!("a table") };
    counts.rows.pop();
    let error = queries::read(&answers).unwrap_err();
    assert_eq!(error.to_string(), "`SHOW CLUSTER` returned a missing or invalid `NodeID` column");
}

fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        prop_oneof!["Running|DataNode|127\\.0\\.0\\.1", ".{0,8}"].prop_map(Value::from),
    ];
    leaf.prop_recursive(2, 8, 3, |inner| prop::collection::vec(inner, 0..3).prop_map(Value::from))
}

fn answer() -> impl Strategy<Value = Answer> {
    let names: Vec<&str> =
        [queries::CLUSTER_ID, queries::VERSION, queries::CLUSTER, queries::DATA_NODES]
            .iter()
            .flat_map(|show| show.columns.iter().copied())
            .collect();
    let columns = prop::collection::vec(prop::sample::select(names), 0..12);
    let rows = prop::collection::vec(prop::collection::vec(value(), 0..12), 0..4);
    let table = (columns, rows).prop_map(|(columns, rows)| {
        let columns = columns.into_iter().map(str::to_owned).collect();
        Answer::ResultTable(ResultTable { columns, rows })
    });
    prop_oneof![
        8 => table,
        1 => Just(Answer::Accepted),
        1 => (any::<i64>(), ".*").prop_map(|(code, message)| Answer::Refused { code, message }),
    ]
}

proptest! {
    #![proptest_config(proptest_config(256))]

    #[test]
    fn arbitrary_responses_never_panic(answers in prop::collection::vec(answer(), 0..6)) {
        let _ = queries::read(&answers);
    }

    #[test]
    fn corrupt_cell_never_panics(
        which in 0_usize..4, row in 0_usize..4, column in 0_usize..7, cell in value(),
    ) {
        let mut answers = answers_at("steady");
        if let Some(Answer::ResultTable(table)) = answers.get_mut(which)
            && let Some(old) = table.rows.get_mut(row).and_then(|row| row.get_mut(column))
        {
            *old = cell;
        }
        let _ = queries::read(&answers);
    }
}

#[test]
fn host_lookup_ignores_similar_names() {
    let mut topology = topology("steady");
    let member = topology.members.values().next().unwrap().clone();
    let addresses = ["data-1-0.data-1.svc", "data-1.data.svc", "data-10.data.svc", "data-2"];
    topology.members = addresses.map(|address| (address.to_owned(), member.clone())).into();
    let found = ["data-1", "data-2", "data", "data-1.data"]
        .map(|host| topology.on_host(host).map(|(address, _)| address.as_str()));
    assert_eq!(found, [Some("data-1.data.svc"), Some("data-2"), None, None]);
}

#[test]
fn a_lost_member_of_1_3_is_unknown_and_keeps_its_regions() {
    let topology = topology("1.3-lost-node");
    assert_eq!(topology.version, "1.3.6");
    let mut members = summarize_members(&topology);
    members.retain(|member| !member.contains("Running"));
    assert_eq!(members, ["db-data-2.db-data.old.svc.cluster.local=3 DataNode Unknown Unknown 5"]);
}

#[test]
fn responses_during_incidents_keep_their_meaning() {
    let summary = |line: &recorded::RecordedLine| match line.answer() {
        Answer::ResultTable(table) => format!("{} rows", table.rows.len()),
        Answer::Accepted => "accepted".to_owned(),
        Answer::Refused { code, .. } => code.to_string(),
    };
    for (moment, expected) in [
        ("read-only-storage-member", "5 rows"),
        ("recreated-series-1.3", "3 rows"),
        ("remove-datanode-1.3", "4 rows, accepted"),
        ("unreadable-table", "724, 724, 724, 724, 1 rows, 1 rows"),
        ("upgrade-1.3-unreadable-device", "724, 724"),
    ] {
        let mut lines = recorded::incidents();
        lines.retain(|line| line.text("moment") == moment);
        assert_eq!(Vec::from_iter(lines.iter().map(summary)).join(", "), expected, "{moment}");
    }
}
