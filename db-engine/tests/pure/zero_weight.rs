//! Members with zero weight receive only the replicas that fit nowhere else.

use db_engine::placement::evacuate::evacuate;
use db_engine::placement::fill::{PlacementGoal, fill};
use db_engine::placement::layout::{Group, Layout, LayoutMember, MoveRole, RegionKind, Replica};
use proptest::prelude::*;

use crate::config::proptest_config;

const PLAIN: Group = Group { kind: RegionKind::Data, database: 0, leader: None };

/// A layout from members as (weight, capacity) and single-replica groups as (member, size).
fn layout(members: &[(u64, u64)], groups: &[(u32, u64)]) -> Layout {
    let member = |(index, it): (u32, &(u64, u64))| {
        let (weight, room) = *it;
        LayoutMember { weight, capacity: room, ..LayoutMember::plain(index) }
    };
    let mut layout = Layout::new((0..).zip(members).map(member).collect());
    for (member, bytes) in groups {
        layout.push(PLAIN, &[Replica { member: *member, bytes: *bytes }]).unwrap();
    }
    layout
}

/// A draining member with four replicas, a member with capacity `room`, and an empty member with zero weight.
fn crowded(room: u64) -> Layout {
    let mut layout = layout(&[(1, 100), (1, room), (0, 100)], &[(0, 5), (0, 5), (0, 5), (0, 5)]);
    layout.set_move_role(0, MoveRole::Draining);
    layout
}

#[test]
fn zero_weight_members_take_overflow() {
    for (room, held) in [(100, [0, 20, 0]), (10, [0, 10, 10])] {
        let before = crowded(room);
        let filled = fill(&before, PlacementGoal::default()).unwrap().moves;
        for moves in [filled, evacuate(&before, PlacementGoal::default()).unwrap().moves] {
            let mut after = before.clone();
            after.apply_moves(&moves);
            assert_eq!(after.bytes_per_member(), held);
        }
    }
}

proptest! {
    #![proptest_config(proptest_config(128))]

    /// Placement fails only if the draining member's data fits nowhere, regardless of weights. An overfull member keeps its data.
    #[test]
    fn fails_only_if_drained_data_does_not_fit(
        members in prop::collection::vec((0..3_u64, 0..40_u64), 4),
        groups in prop::collection::vec((0..4_u32, 1..9_u64), 0..12),
    ) {
        let mut layout = layout(&members, &groups);
        prop_assert!(fill(&layout, PlacementGoal::default()).is_ok());
        layout.set_move_role(0, MoveRole::Draining);
        let held = layout.bytes_per_member();
        let left = members.iter().zip(&held).skip(1).map(|((_, room), held)| room.saturating_sub(*held));
        let found = fill(&layout, PlacementGoal::default());
        prop_assert_eq!(found.is_err(), held[0] > left.sum(), "{:?}", found);
    }
}
