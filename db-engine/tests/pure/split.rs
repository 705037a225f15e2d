//! Properties of group splitting: a group is split only if its halves can improve the balance.

use db_engine::placement::fill::{PlacementGoal, fill};
use db_engine::placement::layout::{Group, Layout, LayoutMember, MoveRole, RegionKind, Replica};
use db_engine::placement::separation::Separation;
use db_engine::placement::split::groups_to_split;
use proptest::prelude::*;

use crate::config::proptest_config;

const GOAL: PlacementGoal = PlacementGoal { separation: Separation::Members, tolerance: 100 };

const GIB: u64 = 1 << 30;

/// Identical members. Each group is `(holders, bytes)`.
fn layout(members: u32, groups: &[(Vec<u32>, u64)]) -> Layout {
    let mut layout = Layout::new((0..members).map(LayoutMember::plain).collect());
    for (holders, bytes) in groups {
        let replicas: Vec<Replica> =
            holders.iter().map(|member| Replica { member: *member, bytes: *bytes }).collect();
        let group = Group { kind: RegionKind::Data, database: 0, leader: None };
        layout.push(group, &replicas).unwrap();
    }
    layout
}

fn is_balanced(layout: &Layout, goal: PlacementGoal) -> bool {
    fill(layout, goal).is_ok_and(|found| found.certificate.outside.is_empty())
}

/// A single group cannot balance a new member until it is split.
#[test]
fn single_group_is_split_for_new_member() {
    let layout = layout(3, &[(vec![0, 1], GIB)]);
    assert!(!is_balanced(&layout, GOAL));
    assert_eq!(groups_to_split(&layout, GOAL, 8), [0]);
    assert_eq!(groups_to_split(&layout, GOAL, 0), [0; 0]);
}

/// Six replicas cannot balance four members, but twelve halves can.
#[test]
fn halves_balance_a_fourth_member() {
    let before = layout(4, &vec![(vec![0, 1, 2], 40 * GIB); 2]);
    assert_eq!(groups_to_split(&before, GOAL, 4), [0, 1]);
    assert!(is_balanced(&layout(4, &vec![(vec![0, 1, 2], 20 * GIB); 4]), GOAL));
}

#[test]
fn only_the_oversized_group_is_split() {
    let layout = layout(2, &[(vec![0], GIB), (vec![0], 20 * GIB), (vec![0], GIB)]);
    assert_eq!(groups_to_split(&layout, GOAL, 2), [1]);
}

/// The member has room for ten bytes, which does not justify a split.
#[test]
fn no_split_for_full_member() {
    let mut layout = layout(3, &vec![(vec![0, 1], GIB); 3]);
    layout.set_capacity(2, 10);
    assert_eq!(groups_to_split(&layout, GOAL, 50), [0; 0]);
}

/// A member with a replica of every piece can receive no more.
#[test]
fn no_split_for_member_with_every_piece() {
    let weighted = |index, weight| LayoutMember { weight, ..LayoutMember::plain(index) };
    let mut layout = Layout::new(vec![weighted(0, 1), weighted(1, 3)]);
    let replicas = [0, 1].map(|member| Replica { member, bytes: GIB });
    let group = Group { kind: RegionKind::Data, database: 0, leader: None };
    layout.push(group, &replicas).unwrap();
    assert!(is_balanced(&layout, GOAL), "no share exceeds one copy of the data");
    assert_eq!(groups_to_split(&layout, GOAL, 50), [0; 0]);
}

#[test]
fn no_split_on_unreachable_member() {
    let mut layout = layout(3, &[(vec![0], 9 * GIB), (vec![1], GIB)]);
    layout.set_move_role(0, MoveRole::Frozen);
    assert_eq!(groups_to_split(&layout, GOAL, 3), [1]);
}

#[test]
fn splits_are_independent_of_size_unit() {
    for unit in [1, 64, 1 << 20, 1 << 40] {
        let groups = [(0, 5570), (0, 970), (1, 610), (1, 430)];
        let groups = groups.map(|(member, size)| (vec![member], size * unit));
        assert!(groups_to_split(&layout(3, &groups), GOAL, 3).contains(&0), "{unit}");
        let groups =
            [(0, 557), (0, 977), (0, 706), (1, 617), (0, 345), (0, 957), (1, 432), (1, 109)];
        let groups = groups.map(|(member, size)| (vec![member], size * unit));
        let goal = PlacementGoal { tolerance: 30, ..GOAL };
        assert_eq!(groups_to_split(&layout(3, &groups), goal, 100), [0; 0], "{unit}");
    }
}

proptest! {
    #![proptest_config(proptest_config(128))]

    /// The members share a few hosts and zones, and have little free space.
    #[test]
    fn splits_are_needed_limited_and_deterministic(
        members in prop::collection::vec((0..4_u32, 0..3_u32, 0..30_000_u64), 3..6),
        groups in prop::collection::vec((0..6_u32, 1..4_u32, 1..9_000_u64), 1..7),
        separation in prop::sample::select(vec![Separation::Members, Separation::Hosts, Separation::Zones]),
        max_cuts in 0..8_usize,
    ) {
        let count = u32::try_from(members.len()).unwrap();
        let place = |(first, replicas, bytes): (u32, u32, u64)| {
            ((0..replicas).map(|at| (first + at) % count).collect(), bytes)
        };
        let mut layout = layout(count, &groups.into_iter().map(place).collect::<Vec<_>>());
        for (member, (host, zone, capacity)) in (0..).zip(members) {
            layout.set_location(member, zone * 10 + host, zone);
            layout.set_capacity(member, capacity);
        }
        let goal = PlacementGoal { separation, ..GOAL };
        let split = groups_to_split(&layout, goal, max_cuts);
        prop_assert!(split.len() <= max_cuts && split.is_sorted_by(|one, next| one < next));
        prop_assert!(split.is_empty() || !is_balanced(&layout, goal));
        // The halves of a group that every member holds could not move.
        prop_assert!(split.iter().all(|group| layout.holders(*group).len() < count as usize));
        prop_assert_eq!(groups_to_split(&layout, goal, max_cuts), split);
    }
}
