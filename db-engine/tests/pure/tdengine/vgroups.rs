//! Vnode locations, parsed from recorded responses.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::engine::ResponseError;
use db_engine::placement::layout::MoveRole;
use db_engine::placement::replica_map::ReplicaMap;
use db_engine::statement::Answer;

use super::moments::{STEADY, answers, td, topology_at};

fn replica_map(moment: &str) -> Result<ReplicaMap, ResponseError> {
    let engine = driver(EngineKind::Tdengine);
    engine.read_replica_map(
        &answers(moment, &engine.replica_map_statements(&topology_at(moment))),
        &topology_at(moment),
    )
}

#[test]
fn vnodes_parse_with_sizes_and_leaders() {
    let replica_map = replica_map(STEADY).unwrap();
    assert_eq!(replica_map.members, [td(0), td(1), td(2)]);
    assert_eq!(replica_map.groups, [2, 3, 4, 5, 6, 7]);
    assert_eq!(replica_map.databases, ["r1", "r3"]);
    assert!(replica_map.has_sizes);
    let placement =
        |at: u32| (replica_map.layout.holders(at).to_vec(), replica_map.layout.leader(at));
    assert_eq!(placement(0), (vec![0, 1, 2], Some(0)));
    assert_eq!(placement(1), (vec![0, 1, 2], Some(2)));
    assert_eq!(placement(2), (vec![2], Some(2)));
    // Vgroups 2, 3 and 5 have 97, 96 and 82 KiB.
    assert_eq!(replica_map.layout.bytes_per_member()[0], (97 + 96 + 82) * 1024);
}

/// Every topology includes the replica layout that plans query separately, except for the sizes.
#[test]
fn topology_includes_vgroup_layout() {
    let (replica_map, view) =
        (replica_map(STEADY).unwrap().layout, topology_at(STEADY).replicas.unwrap().layout.clone());
    assert_eq!(view.all_holders(), replica_map.all_holders());
    assert!(replica_map.groups().all(|at| view.leader(at) == replica_map.leader(at)));
}

#[test]
fn replica_count_matches_dnode_list() {
    let replica_map = replica_map(STEADY).unwrap();
    let counted: u64 = topology_at(STEADY).members.values().map(|it| it.regions).sum();
    assert_eq!(counted, replica_map.layout.replica_count() as u64);
}

/// A vgroup's fourth vnode slot is used only during a move.
#[test]
fn moving_vnode_is_listed_with_the_one_it_replaces() {
    let replica_map = replica_map("moving").unwrap();
    let most = (0..6).map(|at| replica_map.layout.holders(at).len()).max();
    assert_eq!(most, Some(4));
}

#[test]
fn compute_only_dnode_receives_no_replicas() {
    let (engine, mut topology) = (driver(EngineKind::Tdengine), topology_at(STEADY));
    let answers = answers(STEADY, &engine.replica_map_statements(&topology_at(STEADY)));
    topology.members.get_mut(&td(2)).unwrap().regions_max = Some(0);
    let replica_map = engine.read_replica_map(&answers, &topology).unwrap();
    let duties: Vec<MoveRole> =
        replica_map.layout.members().iter().map(|it| it.move_role).collect();
    assert_eq!(
        duties,
        [MoveRole::Balanced, MoveRole::Balanced, MoveRole::Draining],
        "the dnode is drained"
    );
    let compute = engine.read_replica_map(&answers, &topology_at("compute-only")).unwrap();
    assert!(!compute.members.contains(&td(4)));
}

#[test]
fn no_vgroups_is_empty_and_no_response_is_an_error() {
    let (engine, topology) = (driver(EngineKind::Tdengine), topology_at(STEADY));
    let mut answers = answers(STEADY, &engine.replica_map_statements(&topology_at(STEADY)));
    for answer in &mut answers {
        let Answer::ResultTable(table) = answer else { panic!("a table") };
        table.rows.clear();
    }
    assert_eq!(engine.read_replica_map(&answers, &topology).unwrap().groups, [0_i64; 0]);
    assert!(engine.read_replica_map(&answers[..1], &topology).is_err());
    assert!(engine.read_replica_map(&[], &topology).is_err());
}

/// The dnode joined or was removed between the two queries.
#[test]
fn vnode_on_unknown_dnode_is_an_error() {
    let (engine, mut topology) = (driver(EngineKind::Tdengine), topology_at(STEADY));
    topology.members.remove(&td(2));
    assert!(
        engine
            .read_replica_map(
                &answers(STEADY, &engine.replica_map_statements(&topology_at(STEADY))),
                &topology
            )
            .is_err()
    );
}
