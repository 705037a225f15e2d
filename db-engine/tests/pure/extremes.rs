//! Placement with extreme values: nothing overflows, and oversized input is rejected.

use db_engine::placement::ReplicaMove;
use db_engine::placement::evacuate::evacuate;
use db_engine::placement::fill::{PlacementGoal, fill};
use db_engine::placement::layout::{
    Group, InvalidGroup, Layout, LayoutMember, MAX_TOTAL, MoveRole, RegionKind, Replica,
};
use db_engine::placement::leaders::balanced_counts;
use db_engine::placement::rounds::Rounds;
use db_engine::placement::separation::Separation;
use db_engine::placement::split::groups_to_split;

const GROUP: Group = Group { kind: RegionKind::Data, database: 0, leader: None };

/// Identical members. Each group is `(replica count, bytes)` and is placed on the first members.
fn layout(members: u32, (weight, capacity): (u64, u64), groups: &[(u32, u64)]) -> Layout {
    let member = |index| LayoutMember { weight, capacity, ..LayoutMember::plain(index) };
    let mut layout = Layout::new((0..members).map(member).collect());
    for (holders, bytes) in groups {
        let replicas: Vec<Replica> =
            (0..*holders).map(|member| Replica { member, bytes: *bytes }).collect();
        layout.push(GROUP, &replicas).unwrap();
    }
    layout
}

/// Runs the placement algorithms with every separation level and several tolerances, with and without a draining member.
fn run_algorithms(layout: &Layout) {
    let mut draining = layout.clone();
    draining.set_move_role(0, MoveRole::Draining);
    for apart in [Separation::Members, Separation::Hosts, Separation::Zones] {
        for tolerance in [0, 100, 1_000, u32::MAX] {
            let wanted = PlacementGoal { separation: apart, tolerance };
            for layout in [layout, &draining] {
                let found = [fill(layout, wanted).ok(), evacuate(layout, wanted).ok()];
                for certificate in found.into_iter().flatten().map(|it| it.certificate) {
                    let is_inside = certificate.outside.is_empty();
                    assert!(!is_inside || certificate.moved >= certificate.bound);
                }
                assert!(groups_to_split(layout, wanted, 3).len() <= 3);
                drop(balanced_counts(layout));
            }
        }
    }
}

#[test]
fn extreme_values_do_not_overflow() {
    let (half, quarter) = (MAX_TOTAL / 2, MAX_TOTAL / 4);
    let members = [u64::MAX, 1, 0].map(|weight| [u64::MAX, MAX_TOTAL, 0].map(|it| (weight, it)));
    for &member in members.as_flattened().iter().step_by(crate::config::sample_stride()) {
        run_algorithms(&layout(3, member, &[(1, half), (1, half)]));
        run_algorithms(&layout(4, member, &[(2, quarter), (2, quarter)]));
        run_algorithms(&layout(3, member, &[(2, 0), (1, 0)]));
        run_algorithms(&layout(2, member, &[]));
    }
}

#[test]
fn oversized_total_is_rejected() {
    let mut layout = layout(2, (1, u64::MAX), &[(1, MAX_TOTAL)]);
    let push =
        |layout: &mut Layout, group, bytes| layout.push(group, &[Replica { member: 1, bytes }]);
    assert_eq!(push(&mut layout, GROUP, 1), Err(InvalidGroup::TotalTooLarge { group: 1 }));
    assert_eq!((layout.group_count(), push(&mut layout, GROUP, 0)), (1, Ok(())));
}

/// Weights as large as disk sizes in bytes are scaled down proportionally.
#[test]
fn large_weights_keep_their_proportion() {
    let weighted = |index: u32, weight| LayoutMember { weight, ..LayoutMember::plain(index) };
    let layout = Layout::new(vec![weighted(0, 3 << 60), weighted(1, 1 << 60), weighted(2, 1)]);
    let weights: Vec<u64> = layout.members().iter().map(|it| it.weight).collect();
    assert_eq!((weights[0], weights[2]), (3 * weights[1], 1));
    assert!(weights[1] > 1 << 30, "{weights:?}");
}

#[test]
fn new_members_get_distinct_hosts() {
    let last = LayoutMember { host: u32::MAX, ..LayoutMember::plain(0) };
    let layout =
        Layout::new(vec![last, LayoutMember::plain(0), LayoutMember::plain(2)]).with_new_members(2);
    let hosts: Vec<u32> = layout.members().iter().map(|it| it.host).collect();
    assert_eq!(hosts, [u32::MAX, 0, 2, 1, 3]);
}

#[test]
fn unlimited_concurrency_needs_one_round() {
    let one = |group, from, to| ReplicaMove { group, from, to, bytes: 1 };
    let moves = [one(0, 0, 1), one(1, 1, 0), one(2, 0, 1)];
    let found = Rounds::concurrent(&layout(2, (1, 9), &[(1, 1); 3]), &moves, u32::MAX);
    assert_eq!((found.bound, found.rounds.len()), (1, 1));
}
