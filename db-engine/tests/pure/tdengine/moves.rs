//! Vgroup moves and splits: the statements and their completion conditions.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::cluster::{EngineKind, ScaleOut};
use db_engine::database_change::{DatabaseChange, DatabaseCondition};
use db_engine::drivers::driver;
use db_engine::engine::{GroupMove, Topology};
use db_engine::statement::{Answer, Statement};
use db_engine::tdengine::shows::VGROUPS;
use db_engine::tdengine::sim::TdengineSim;
use serde_json::{Value, json};

use super::moments::{answers, lines, td, topology_at};
use crate::tdengine_sim::{
    NOW, address, empty_sim, running_sim, running_sim_with_edition, start_member,
};

fn vgroup_move(group: i64, members: &[u32]) -> DatabaseChange {
    let then = members.iter().copied().map(td).collect();
    let (now, database, version) = (BTreeSet::new(), "meters", "3.3.7.5");
    let group_move = GroupMove { group, database, version, from: &now, to: &then };
    let mut changes = driver(EngineKind::Tdengine).move_group(&group_move, "it lacks some");
    assert_eq!(changes.len(), 1, "{changes:?}");
    changes.remove(0)
}

/// The four recorded dnodes, with one vgroup that has the given vnodes.
fn with_vnodes(group: i64, vnodes: &[Value]) -> Topology {
    let engine = driver(EngineKind::Tdengine);
    let survey = engine.info().topology_statements.clone();
    let mut answers = answers("moving", &survey);
    let at = survey.iter().position(|statement| statement.text == VGROUPS.text).unwrap();
    let Answer::ResultTable(table) = &mut answers[at] else { panic!("a table") };
    let vnode_cells = |at: usize| match vnodes.get(at) {
        Some(vnode) => [vnode[0].clone(), vnode[1].clone(), json!("0/0")],
        None => [Value::Null, Value::Null, Value::Null],
    };
    let head = [json!(group), json!("r"), json!(0)];
    let rest = (0..4).map(|_| json!(0));
    table.rows = vec![head.into_iter().chain((0..4).flat_map(vnode_cells)).chain(rest).collect()];
    engine.read_topology(&answers).unwrap()
}

/// During a move, a vgroup has an extra vnode, no leader, or a leader that is still catching up.
#[test]
fn move_completes_only_at_last_recorded_state() {
    let transitions = lines(include_str!("../recorded/tdengine-sim/transitions.jsonl"));
    let is_move = |it: &&Value| it["sql"].as_str().unwrap().starts_with("REDISTRIBUTE");
    let moves: Vec<&Value> = transitions.iter().filter(is_move).collect();
    assert!(moves.len() >= 2);
    for one in moves {
        let (group, states) = (one["vgroup"].as_i64().unwrap(), one["states"].as_array().unwrap());
        let held = |state: &Value| {
            let vnodes = state["vnodes"].as_array().unwrap();
            with_vnodes(group, vnodes).groups.remove(&group)
        };
        let holders = |state: &Value| -> BTreeSet<String> {
            let vnodes = state["vnodes"].as_array().unwrap().iter();
            vnodes.map(|it| td(u32::try_from(it[0].as_i64().unwrap()).unwrap() - 1)).collect()
        };
        let (before, after) = (holders(&states[0]), holders(states.last().unwrap()));
        assert_ne!(before, after, "{one}");
        assert_eq!(held(&states[0]), Some(before), "{one}");
        let there: Vec<bool> = states.iter().map(|it| held(it).as_ref() == Some(&after)).collect();
        let first = there.iter().position(|it| *it).unwrap();
        assert_eq!(first, states.len() - 1, "{one}");
    }
}

#[test]
fn vgroup_with_unknown_or_no_vnodes_has_no_location() {
    let vnode = |dnode: i64, role: &str| json!([dnode, role]);
    assert!(with_vnodes(4, &[vnode(9, "leader")]).groups.is_empty());
    assert!(with_vnodes(4, &[]).groups.is_empty());
    assert!(with_vnodes(4, &[vnode(1, "follower"), vnode(2, "dropping")]).groups.is_empty());
    assert_eq!(topology_at("moving").groups.keys().copied().collect::<Vec<i64>>(), [3, 4, 5, 6, 7]);
}

#[test]
fn move_condition_needs_exact_members_and_idle_cluster() {
    let mut topology = topology_at("moving");
    topology.busy.clear();
    let condition = |group, members: &[u32]| {
        vgroup_move(group, members).condition.check(&topology).map_err(|error| error.to_string())
    };
    assert_eq!(condition(4, &[3]), Ok(()));
    assert_eq!(condition(4, &[2]), Err("group 4 is still on td-3".to_owned()));
    assert_eq!(condition(3, &[0, 1]), Err("group 3 is still on td-0, td-1, td-2".to_owned()));
    assert!(condition(2, &[0, 1, 3]).unwrap_err().contains("still moving"));
    topology.busy.push("red-vgroup of r1".to_owned());
    assert!(
        vgroup_move(4, &[3])
            .condition
            .check(&topology)
            .unwrap_err()
            .to_string()
            .contains("red-vgroup")
    );
}

#[test]
fn dnode_addresses_resolve_to_ids() {
    let change = vgroup_move(2, &[0, 1, 3]);
    assert_eq!(
        change.condition,
        DatabaseCondition::ReplicasOn { group: 2, members: [0, 1, 3].map(td).into() }
    );
    let statement = topology_at("moving").with_ids(change.statement.as_ref().unwrap()).unwrap();
    assert_eq!(statement, Statement::long_running("REDISTRIBUTE VGROUP 2 DNODE 1 DNODE 2 DNODE 4"));
}

#[test]
fn split_requires_enterprise_edition() {
    let engine = driver(EngineKind::Tdengine);
    let check = |choice, observe_topology: Option<&Topology>| {
        engine.check_scale_out(choice, &BTreeMap::new(), observe_topology)
    };
    let community = topology_at("moving");
    assert_eq!(community.edition, "community");
    for choice in [ScaleOut::None, ScaleOut::Migrate] {
        assert!(check(choice, Some(&community)).is_ok());
    }
    let unsupported = check(ScaleOut::Split, Some(&community)).unwrap_err();
    assert!(
        unsupported.reason.contains("enterprise") && unsupported.help.contains("migrate"),
        "{unsupported:?}"
    );
    let official = Topology { edition: "official".to_owned(), ..community };
    assert!(check(ScaleOut::Split, Some(&official)).is_ok());
    assert!(check(ScaleOut::Split, None).is_ok(), "there is no vgroup to split");
}

fn observe_topology(sim: &mut TdengineSim, now_ms: u64) -> Topology {
    let engine = driver(EngineKind::Tdengine);
    let ask = |it: Statement| sim.respond(&address("td-0"), &it, now_ms).unwrap();
    engine
        .read_topology(
            &engine
                .info()
                .topology_statements
                .clone()
                .into_iter()
                .map(ask)
                .collect::<Vec<Answer>>(),
        )
        .unwrap()
}

#[test]
fn simulator_moves_vgroups() {
    let mut sim = running_sim();
    for (at, change) in [(NOW, vgroup_move(4, &[3])), (NOW + 30_000, vgroup_move(2, &[0, 1, 3]))] {
        let before = observe_topology(&mut sim, at);
        assert!(change.condition.check(&before).is_err());
        let statement = before.with_ids(change.statement.as_ref().unwrap()).unwrap();
        assert_eq!(sim.respond(&address("td-0"), &statement, at), Some(Answer::Accepted));
        assert!(
            change.condition.check(&observe_topology(&mut sim, at + 10_000)).is_err(),
            "the change is still in progress"
        );
        assert_eq!(change.condition.check(&observe_topology(&mut sim, at + 25_000)), Ok(()));
    }
}

/// According to TDengine's source, the halves get the next IDs and keep the original replica locations.
#[test]
fn simulator_splits_only_in_enterprise_edition() {
    let split = driver(EngineKind::Tdengine).split_group(2, String::new()).unwrap();
    let statement = split.statement.unwrap();
    for is_enterprise in [false, true] {
        let mut sim = running_sim_with_edition(is_enterprise);
        let before = observe_topology(&mut sim, NOW).groups;
        assert_eq!(sim.respond(&address("td-0"), &statement, NOW), Some(Answer::Accepted));
        let after = observe_topology(&mut sim, NOW + 60_000);
        assert_eq!(split.condition.check(&after).is_ok(), is_enterprise);
        let mut wanted = before.clone();
        if is_enterprise {
            let holders = wanted.remove(&2).unwrap();
            let last = *before.last_key_value().unwrap().0;
            wanted.extend([(last + 1, holders.clone()), (last + 2, holders)]);
        }
        assert_eq!(after.groups, wanted);
    }
}

/// Rehearsals of plans that move vgroups depend on this.
#[test]
fn resumed_simulator_keeps_vgroup_locations() {
    let there = observe_topology(&mut running_sim(), NOW);
    assert_eq!(there.groups.len(), 6);
    let mut copy = empty_sim();
    for name in ["td-0", "td-1", "td-2", "td-3"] {
        start_member(&mut copy, name, "first", 0);
    }
    copy.adopt_topology(&there, 120_000);
    let here = observe_topology(&mut copy, 120_000);
    assert_eq!((here.groups, here.databases), (there.groups, there.databases));
}
