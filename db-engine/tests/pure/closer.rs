//! Properties of replica separation: which moves bring replicas closer together, and that placement avoids them.

use std::collections::BTreeSet;

use db_engine::placement::evacuate::{evacuate, evacuate_with_widest_separation};
use db_engine::placement::fill::{PlacementGoal, fill};
use db_engine::placement::layout::{Group, Layout, LayoutMember, MoveRole, RegionKind, Replica};
use db_engine::placement::separation::Separation;
use db_engine::placement::separation_loss::{FailureDomain, SeparationLoss, loses_separation};
use proptest::prelude::*;

use crate::config::proptest_config;

/// Members as `(host, zone)`, and groups as their holders. Each replica has 10 bytes.
fn layout(members: &[(u32, u32)], groups: &[Vec<u32>]) -> Layout {
    let member = |(index, (host, zone)): (u32, &(u32, u32))| LayoutMember {
        host: *host,
        zone: *zone,
        ..LayoutMember::plain(index)
    };
    let mut layout = Layout::new((0..).zip(members).map(member).collect());
    for holders in groups {
        let replicas = holders.iter().map(|member| Replica { member: *member, bytes: 10 });
        let group = Group { kind: RegionKind::Data, database: 0, leader: None };
        layout.push(group, &replicas.collect::<Vec<_>>()).unwrap();
    }
    layout
}

/// Four to eight members on up to six hosts in up to three zones, with groups of up to `most` replicas.
fn layouts(max_replicas: usize) -> impl Strategy<Value = Layout> {
    (prop::collection::vec(0_u32..6, 4..=8), 1_u32..=3).prop_flat_map(move |(hosts, zones)| {
        let members: Vec<(u32, u32)> = hosts.iter().map(|host| (*host, host % zones)).collect();
        let indexes: Vec<u32> = (0..).take(members.len()).collect();
        let group = prop::sample::subsequence(indexes, 1..=max_replicas);
        prop::collection::vec(group, 1..=10).prop_map(move |groups| layout(&members, &groups))
    })
}

fn domains(layout: &Layout, domain: FailureDomain, holders: &[u32]) -> Vec<u32> {
    holders.iter().map(|member| domain.id_for(layout.member(*member))).collect()
}

/// Every set of holders that a group can pass through while members are removed.
fn reachable(layout: &Layout, holders: &[u32], removed: &BTreeSet<u32>) -> Vec<Vec<u32>> {
    let mut all = Vec::new();
    for from in holders.iter().filter(|it| removed.contains(it)) {
        for to in
            layout.member_indexes().filter(|it| !holders.contains(it) && !removed.contains(it))
        {
            let next: Vec<u32> =
                holders.iter().map(|it| if it == from { to } else { *it }).collect();
            all.extend(reachable(layout, &next, removed));
            all.push(next);
        }
    }
    all
}

proptest! {
    #![proptest_config(proptest_config(300))]

    #[test]
    fn removal_risk_covers_every_possible_target(layout in layouts(4), count in 1_u32..=3) {
        let removed: BTreeSet<u32> = (0..count).collect();
        let found = SeparationLoss::from_removal(&layout, &removed);
        let mut possible = [0, 0];
        for group in layout.groups() {
            let holders = layout.holders(group);
            for (at, domain) in FailureDomain::ALL.into_iter().enumerate() {
                let now = domains(&layout, domain, holders);
                let mut ends = reachable(&layout, holders, &removed).into_iter();
                if ends.any(|end| loses_separation(&now, &domains(&layout, domain, &end))) {
                    prop_assert!(found.contains(group), "group {group}");
                    possible[at] += 1;
                }
            }
        }
        let reported = FailureDomain::ALL.map(|domain| found.count(domain));
        prop_assert!(reported[0] >= possible[0] && reported[1] >= possible[1]);
        prop_assert!(count > 1 || reported == possible, "{reported:?} {possible:?}");
    }

    #[test]
    fn drain_colocates_only_if_unavoidable(mut layout in layouts(4)) {
        layout.set_move_role(0, MoveRole::Draining);
        let any = evacuate(&layout, PlacementGoal::default());
        let Ok((found, _)) = evacuate_with_widest_separation(&layout, 100) else {
            prop_assert!(any.is_err());
            return Ok(());
        };
        prop_assert_eq!(found.moves.len(), any.unwrap().moves.len());
        let closer = SeparationLoss::from_moves(&layout, &found.moves);
        for group in layout.groups().filter(|group| closer.contains(*group)) {
            let holders = layout.holders(group);
            let keeps_apart = |end: &Vec<u32>| FailureDomain::ALL.into_iter().all(|domain| {
                !loses_separation(&domains(&layout, domain, holders), &domains(&layout, domain, end))
            });
            let better = reachable(&layout, holders, &[0].into()).into_iter().find(keeps_apart);
            prop_assert_eq!(better, None, "group {}: {:?}", group, found.moves);
        }
    }
}

proptest! {
    // Few cases, because each one searches for the optimum.
    #![proptest_config(proptest_config(30))]

    /// This also holds if some members accept nothing, so that all targets are in one zone.
    #[test]
    fn rebalance_keeps_up_to_three_replicas_apart(mut layout in layouts(3), source_only in 0_u32..4) {
        (0..source_only).for_each(|member| layout.set_move_role(member, MoveRole::SourceOnly));
        let found = fill(&layout, PlacementGoal { separation: Separation::widest(&layout), tolerance: 100 }).unwrap();
        prop_assert_eq!(SeparationLoss::from_moves(&layout, &found.moves), SeparationLoss::default());
    }
}

#[test]
fn full_zone_affects_only_overflowing_replicas() {
    let groups: Vec<Vec<u32>> = (0..200).map(|group| vec![0, 2 + group % 2]).collect();
    let mut layout = layout(&[(0, 0), (1, 0), (2, 1), (3, 1)], &groups);
    layout.set_move_role(0, MoveRole::Draining);
    layout.set_capacity(1, 500);
    let (found, apart) = evacuate_with_widest_separation(&layout, 100).unwrap();
    let closer = SeparationLoss::from_moves(&layout, &found.moves);
    assert_eq!((found.moves.len(), apart), (200, Separation::Hosts));
    assert_eq!(FailureDomain::ALL.map(|domain| closer.count(domain)), [0, 150]);
}

#[test]
fn new_placement_is_risky_only_with_shared_domain() {
    let count = |members: &[(u32, u32)]| {
        let closer = SeparationLoss::from_new_placement(&layout(members, &[vec![0, 1, 2]]), &[0]);
        FailureDomain::ALL.map(|domain| closer.count(domain))
    };
    assert_eq!(count(&[(0, 0), (1, 0), (2, 0), (3, 0)]), [0, 0]);
    assert_eq!(count(&[(0, 0), (1, 0), (2, 0), (0, 0)]), [1, 0]);
    assert_eq!(count(&[(0, 0), (1, 1), (2, 2), (3, 0)]), [0, 1]);
    assert_eq!(count(&[(0, 0), (0, 0), (0, 0), (0, 0)]), [0, 0]);
}
