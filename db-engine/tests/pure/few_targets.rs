//! Rebalancing onto few new members. Several old members hold the same group, and a new member can accept each group only once.

use db_engine::placement::fill::{PlacementGoal, PlacementOutcome, fill};
use db_engine::placement::layout::{Group, Layout, LayoutMember, RegionKind, Replica};
use db_engine::placement::separation::Separation;
use proptest::prelude::*;

use crate::config::proptest_config;

const PLAIN: Group = Group { kind: RegionKind::Data, database: 0, leader: None };

/// Large enough that the local search is skipped.
const GROUPS: u32 = 10_001;

/// Rebalances onto one new member. Each group starts on consecutive old members, and `size` maps its number to its size.
fn rebalance(
    old: u32,
    replicas: u32,
    size: impl Fn(u64) -> u64,
    tolerance: u32,
) -> PlacementOutcome {
    let mut layout = Layout::new((0..=old).map(LayoutMember::plain).collect());
    for group in 0..GROUPS {
        // Hash the first holder so that groups do not follow the member order.
        let first = group.wrapping_mul(2_654_435_761) >> 16;
        let bytes = size(u64::from(group));
        let replica = |offset| Replica { member: (first + offset) % old, bytes };
        layout.push(PLAIN, &(0..replicas).map(replica).collect::<Vec<_>>()).unwrap();
    }
    fill(&layout, PlacementGoal { separation: Separation::Members, tolerance }).unwrap()
}

#[test]
fn new_member_gets_its_share_despite_shared_groups() {
    for (old, replicas) in [(4, 2), (4, 3), (8, 3), (10, 3), (20, 3), (30, 3)] {
        let equal = rebalance(old, replicas, |_| 8, 10).certificate;
        assert!(equal.outside.is_empty(), "{old} with {replicas}: {equal:?}");
        assert_eq!(equal.moved, equal.bound);
        let sized = rebalance(old, replicas, |group| 1 + group * 7919 % 1000, 10).certificate;
        assert!(sized.outside.is_empty(), "{old} with {replicas}: {sized:?}");
    }
}

proptest! {
    #![proptest_config(proptest_config(8))]

    #[test]
    fn new_member_gets_its_share_for_any_sizes(old in 4..40_u32, replicas in 2..4_u32, max_size in 1..5000_u64) {
        let found = rebalance(old, replicas, |group| 1 + group * group % max_size, 10).certificate;
        prop_assert!(found.outside.is_empty(), "{:?}", found);
    }
}
