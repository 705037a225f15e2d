//! The balanced leader counts, compared with a search of every choice of leaders.

use std::collections::BTreeSet;

use db_engine::placement::layout::{Group, Layout, LayoutMember, MoveRole, RegionKind, Replica};
use db_engine::placement::leaders::balanced_counts;
use proptest::prelude::*;

use crate::config::proptest_config;

/// A layout in which the first holder of each group is its leader.
fn layout(roles: &[MoveRole], groups: impl IntoIterator<Item = Vec<u32>>) -> Layout {
    let member = |(index, &move_role)| LayoutMember { move_role, ..LayoutMember::plain(index) };
    let mut layout = Layout::new((0..).zip(roles).map(member).collect());
    for holders in groups {
        let replicas: Vec<Replica> =
            holders.iter().map(|&member| Replica { member, bytes: 1 }).collect();
        let group = Group { kind: RegionKind::Data, database: 0, leader: Some(holders[0]) };
        layout.push(group, &replicas).unwrap();
    }
    layout
}

/// The counts of every permitted choice of leaders.
fn possible_counts(layout: &Layout) -> BTreeSet<Vec<u32>> {
    let mut all = BTreeSet::from([vec![0; layout.members().len()]]);
    for group in layout.groups() {
        let rank = |member: &u32| match layout.member(*member).move_role {
            MoveRole::Balanced | MoveRole::SourceOnly => 0,
            MoveRole::Draining => 1,
            MoveRole::Frozen if layout.leader(group) == Some(*member) => 2,
            MoveRole::Frozen => 3,
        };
        let best = layout.holders(group).iter().map(rank).min();
        for counts in std::mem::take(&mut all) {
            for leader in layout.holders(group).iter().filter(|it| Some(rank(it)) == best) {
                let mut counts = counts.clone();
                counts[*leader as usize] += 1;
                all.insert(counts);
            }
        }
    }
    all
}

fn small_layout() -> impl Strategy<Value = Layout> {
    let other = vec![MoveRole::SourceOnly, MoveRole::Draining, MoveRole::Frozen];
    let role = prop_oneof![4 => Just(MoveRole::Balanced), 1 => prop::sample::select(other)];
    (3..7_u32).prop_flat_map(move |members| {
        let holders = prop::sample::subsequence((0..members).collect::<Vec<u32>>(), 1..=3);
        // Runs of equal groups mislead a greedy choice.
        let runs = prop::collection::vec((holders.prop_shuffle(), 1..5_usize), 0..8);
        (prop::collection::vec(role.clone(), members as usize), runs).prop_map(|(roles, runs)| {
            layout(&roles, runs.into_iter().flat_map(|(holders, count)| vec![holders; count]))
        })
    })
}

proptest! {
    #![proptest_config(proptest_config(1_000))]

    #[test]
    fn counts_are_possible_and_optimal(layout in small_layout()) {
        let (counts, possible) = (balanced_counts(&layout), possible_counts(&layout));
        let squares = |counts: &Vec<u32>| counts.iter().map(|it| it * it).sum::<u32>();
        prop_assert!(possible.contains(&counts), "{counts:?}");
        prop_assert_eq!(Some(squares(&counts)), possible.iter().map(squares).min());
    }
}

/// Each member shares groups only with its neighbours, so leaderships must pass along the chain.
#[test]
fn balances_a_long_chain() {
    let links = (0..999).flat_map(|member| vec![vec![member, member + 1]; 100]);
    let groups = links.chain(vec![vec![999]; 100]);
    assert_eq!(balanced_counts(&layout(&[MoveRole::Balanced; 1_000], groups)), [100; 1_000]);
}

#[test]
fn balances_around_overloaded_members() {
    let shared = (0..50_000).map(|group| vec![group % 10, 10 + group % 500]);
    let exclusive = (0..50_000).map(|group| vec![group % 10, (group + 1) % 10]);
    let counts = balanced_counts(&layout(&[MoveRole::Balanced; 510], shared.chain(exclusive)));
    assert_eq!((&counts[..10], &counts[10..]), (&[5_000; 10][..], &[100; 500][..]));
}
