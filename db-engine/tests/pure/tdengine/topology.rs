//! Parses recorded TDengine responses into a topology, and rejects unreliable responses.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::engine::{MemberState, ResponseError, Topology};
use db_engine::statement::{Answer, ResultTable};
use db_engine::tdengine::queries;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::moments::{STEADY, answers, td, topology_at, try_topology_at};
use crate::config::proptest_config;

/// One line per member, for comparisons.
fn summarize_members(topology: &Topology) -> Vec<String> {
    let member = |(address, it): (&String, &db_engine::engine::TopologyMember)| {
        let name = db_engine::engine::host(address);
        let most = it.regions_max.map_or_else(|| "?".to_owned(), |most| most.to_string());
        format!("{name}={} {:?}, {}, {}/{most}", it.id, it.state, it.status, it.regions)
    };
    topology.members.iter().map(member).collect()
}

#[test]
fn steady_cluster_parses() {
    let topology = topology_at(STEADY);
    assert_eq!(topology.cluster_id, "2776965155195219141");
    assert_eq!(topology.version, "3.3.7.5.alpha");
    let want = [
        "td-0=1 Running, ready, 3/16",
        "td-1=2 Running, ready, 3/16",
        "td-2=3 Running, ready, 4/16",
    ];
    assert_eq!(summarize_members(&topology), want);
    assert_eq!(topology.members.keys().next(), Some(&td(0)), "the address has no port");
    let voters = topology.voters.iter();
    let voters: Vec<_> = voters.map(|(_, it)| (it.is_leader, it.status.as_str())).collect();
    assert_eq!(voters, [(true, "leader, ready"), (false, "follower, ready")]);
    assert_eq!(topology.max_replicas(), 3);
    assert_eq!(topology.busy, [""; 0]);
}

#[test]
fn every_recorded_dnode_state_parses() {
    let last = |moment: &str| summarize_members(&topology_at(moment)).pop().unwrap();
    assert_eq!(last("joining"), "td-2=3 Unknown, offline (status not received), 0/?");
    assert_eq!(last("dropping"), "td-3=4 Leaving, dropping, 2/?");
    assert_eq!(last("wedged"), "td-3=4 Leaving, dropping* (status msg timeout), 1/?");
    assert_eq!(last("compute-only"), "td-4=7 Running, ready, 0/0");
    let killed = "td-2=3 Unknown, offline (status msg timeout), 4/?";
    assert_eq!(summarize_members(&topology_at("killed"))[2], killed);
    assert_eq!(queries::state("creating*"), MemberState::Unknown);
}

/// A dnode that is re-created on its old data stays `offline` permanently.
#[test]
fn dropped_dnode_cannot_rejoin_with_old_data() {
    let back = topology_at("not its data").members[&td(3)].clone();
    assert_eq!((back.state, back.id), (MemberState::Unknown, 5));
    assert_eq!(back.status, "offline (dnodeId not match)");
}

#[test]
fn addresses_are_reused_but_ids_are_not() {
    let id = |moment: &str| topology_at(moment).members[&td(3)].id;
    assert_eq!([id("dropping"), id("not its data"), id("killed")], [4, 5, 6]);
}

/// A new leader has received no heartbeats yet, so it reports every dnode as offline and without capacity.
#[test]
fn newly_elected_leader_is_not_trusted() {
    for moment in ["just leading", "nobody leads"] {
        let error = try_topology_at(moment).unwrap_err().to_string();
        assert!(error.contains("ins_mnodes` returned a missing or invalid `role`"), "{error}");
    }
}

/// The mnode still reports itself as the leader, so only its peers' states show the lost quorum.
#[test]
fn lost_quorum_shows_in_peer_states() {
    let topology = topology_at("majority lost");
    let offline = topology.voters.values().filter(|it| it.state != MemberState::Running).count();
    assert_eq!((topology.voters.len(), offline), (3, 2));
    assert!(topology.voters[&td(2)].is_leader);
}

#[test]
fn emptied_first_endpoint_bootstraps_new_cluster() {
    let new_cluster = topology_at("founded anew");
    assert_eq!(new_cluster.members.len(), 1);
    assert_ne!(new_cluster.cluster_id, topology_at(STEADY).cluster_id);
}

#[test]
fn running_operations_name_their_database() {
    assert_eq!(topology_at("dropping").busy, ["drop-dnode"]);
    assert_eq!(topology_at("replicas altered").busy, ["alter-db of a1"]);
}

fn steady_answers() -> Vec<Answer> {
    answers(STEADY, &driver(EngineKind::Tdengine).info().topology_statements)
}

/// A move returns before the vgroup has a leader, and before its vnode is listed.
#[test]
fn just_moved_vgroup_is_not_idle() {
    let mut answers = steady_answers();
    let Answer::ResultTable(vgroups) = &mut answers[6] else { panic!("no vgroups") };
    let id = vgroups.rows[0][vgroups.column("vgroup_id").unwrap()].clone();
    for status in vgroups.rows[0].iter_mut().filter(|it| **it == "leader") {
        *status = json!("follower");
    }
    let Answer::ResultTable(vnodes) = &mut answers[7] else { panic!("no vnodes") };
    let column = vnodes.column("vgroup_id").unwrap();
    vnodes.rows.retain(|row| row[column] != id);
    let topology = queries::read(&answers).unwrap();
    assert_eq!(topology.busy_reason(), Some(format!("vgroup {id} has no leader")));
}

#[test]
fn empty_missing_or_refused_response_is_an_error() {
    let steady_answers = steady_answers();
    for at in 0..steady_answers.len() {
        let mut empty = steady_answers.clone();
        let Answer::ResultTable(table) = &mut empty[at] else { panic!("a table") };
        table.rows.clear();
        // The transaction, vgroup, vnode and qnode tables may be empty.
        assert_eq!(queries::read(&empty).is_ok(), at >= 5, "{at}");

        let mut refused = steady_answers.clone();
        refused[at] = Answer::Refused { code: 855, message: "no".to_owned() };
        assert!(
            matches!(queries::read(&refused), Err(ResponseError::Refused { code: 855, .. })),
            "{at}"
        );

        let mut accepted = steady_answers.clone();
        accepted[at] = Answer::Accepted;
        assert!(queries::read(&accepted).is_err(), "{at}");

        assert!(queries::read(&steady_answers[..at]).is_err(), "only {at} responses");
    }
}

/// A truncated result looks like a complete one.
#[test]
fn missing_mnode_host_is_an_error() {
    let mut answers = steady_answers();
    let Answer::ResultTable(dnodes) = &mut answers[2] else { panic!("a table") };
    dnodes.rows.truncate(1);
    let error = queries::read(&answers).unwrap_err().to_string();
    assert!(error.contains("ins_mnodes` returned a missing or invalid `endpoint`"), "{error}");
}

#[test]
fn columns_are_found_by_name() {
    let mut answers = steady_answers();
    for answer in &mut answers {
        let Answer::ResultTable(ResultTable { columns, rows }) = answer else { panic!("a table") };
        columns.push("machine_id".to_owned());
        columns.reverse();
        for row in rows {
            row.push(json!("of the enterprise edition"));
            row.reverse();
        }
    }
    assert_eq!(queries::read(&answers).unwrap(), topology_at(STEADY));
}

fn value() -> impl Strategy<Value = Value> {
    prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        prop_oneof!["ready|leader|td-1:6030|:", ".{0,8}"].prop_map(Value::from),
        Just(json!([1, {}])),
    ]
}

proptest! {
    #![proptest_config(proptest_config(256))]

    /// Parsing either fails, or yields a topology whose mnode leader is on a listed dnode.
    #[test]
    fn corrupt_cell_is_rejected_or_harmless(
        which in 0_usize..8, row in 0_usize..4, column in 0_usize..36, cell in value(),
    ) {
        let mut answers = steady_answers();
        if let Some(Answer::ResultTable(table)) = answers.get_mut(which)
            && let Some(old) = table.rows.get_mut(row).and_then(|row| row.get_mut(column))
        {
            *old = cell;
        }
        if let Ok(topology) = queries::read(&answers) {
            prop_assert!(topology.voters.values().any(|voter| voter.is_leader));
            prop_assert!(topology.voters.keys().all(|it| topology.members.contains_key(it)));
            prop_assert_eq!(topology.members.len(), 3);
        }
    }
}

#[test]
fn followers_of_a_leader_that_never_restores_name_that_leader() {
    let topology = topology_at("leader never restored");
    let followers = topology.followers.as_deref().unwrap();

    let waiting = followers.iter().filter(|follower| follower.waiting_leader.is_some());
    let waiting = Vec::from_iter(waiting.map(|follower| {
        (follower.group, follower.waiting_leader.clone(), follower.index, follower.leader_index)
    }));
    assert_eq!(waiting, vec![(8, Some(td(2)), 2120, 2186); 2]);
    assert_eq!(followers.iter().filter(|follower| follower.group == 8).count(), 2);
}
