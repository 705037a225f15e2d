//! Properties of draining members, compared with brute force on small instances.

use db_engine::placement::evacuate::{EvacuationError, evacuate};
use db_engine::placement::fill::PlacementGoal;
use db_engine::placement::layout::{Group, Layout, LayoutMember, MoveRole, RegionKind, Replica};
use db_engine::placement::separation::{Separation, SeparationRule};
use proptest::prelude::*;

use crate::config::proptest_config;

const PLAIN: Group = Group { kind: RegionKind::Data, database: 0, leader: None };

/// Members with equal capacity, assigned to zones round-robin. Each group is `(holders, bytes)`.
fn layout(members: u32, zones: u32, capacity: u64, groups: &[(Vec<u32>, u64)]) -> Layout {
    let plain =
        |place| LayoutMember { zone: place % zones, capacity, ..LayoutMember::plain(place) };
    let mut layout = Layout::new((0..members).map(plain).collect());
    for (holders, bytes) in groups {
        let replica = |member: &u32| Replica { member: *member, bytes: *bytes };
        layout.push(PLAIN, &holders.iter().map(replica).collect::<Vec<_>>()).unwrap();
    }
    layout
}

/// Groups with up to `max_replicas` replicas, on distinct members.
fn groups(
    members: u32,
    max_replicas: usize,
    count: usize,
    sizes: std::ops::Range<u64>,
) -> impl Strategy<Value = Vec<(Vec<u32>, u64)>> {
    let holders = Just((0..members).collect::<Vec<u32>>()).prop_shuffle();
    let group = (holders, 1..=max_replicas, sizes).prop_map(|(mut holders, count, bytes)| {
        holders.truncate(count);
        (holders, bytes)
    });
    prop::collection::vec(group, 0..=count)
}

/// Like [`layout`], but each member is `(host, zone, weight)`.
fn layout_with_hosts(
    members: &[(u32, u32, u64)],
    capacity: u64,
    groups: &[(Vec<u32>, u64)],
) -> Layout {
    let layout_with_hosts = |(place, it): (u32, &(u32, u32, u64))| {
        let (host, zone, weight) = *it;
        LayoutMember { host, zone, weight, capacity, ..LayoutMember::plain(place) }
    };
    let mut layout_with_hosts = Layout::new((0..).zip(members).map(layout_with_hosts).collect());
    for (holders, bytes) in groups {
        let replica = |member: &u32| Replica { member: *member, bytes: *bytes };
        layout_with_hosts.push(PLAIN, &holders.iter().map(replica).collect::<Vec<_>>()).unwrap();
    }
    layout_with_hosts
}

fn with_draining(mut layout: Layout, draining: &[u32]) -> Layout {
    draining.iter().for_each(|member| layout.set_move_role(*member, MoveRole::Draining));
    layout
}

/// The resulting bytes per member for every valid placement of the draining members' replicas.
fn brute_force(layout: &Layout, apart: Separation) -> Vec<Vec<u64>> {
    let rule = SeparationRule::for_moves(layout, apart);
    let is_draining = |replica: &usize| {
        layout.member(layout.all_holders()[*replica]).move_role == MoveRole::Draining
    };
    let draining: Vec<usize> = (0..layout.replica_count()).filter(is_draining).collect();
    let mut found = Vec::new();
    let mut at = layout.all_holders().to_vec();
    place(layout, &rule, &draining, &mut at, &mut layout.bytes_per_member(), &mut found);
    found
}

fn place(
    layout: &Layout,
    rule: &SeparationRule,
    draining: &[usize],
    at: &mut Vec<u32>,
    held: &mut Vec<u64>,
    found: &mut Vec<Vec<u64>>,
) {
    let Some((replica, left)) = draining.split_first() else {
        found.push(held.clone());
        return;
    };
    let bytes = layout.all_bytes()[*replica];
    let home = at[*replica];
    for to in 0..u32::try_from(layout.members().len()).unwrap() {
        let bar = rule.conflict(layout, at, layout.group_of(*replica), *replica, to);
        if bar.is_some() || held[to as usize] + bytes > layout.member(to).capacity {
            continue;
        }
        at[*replica] = to;
        held[home as usize] -= bytes;
        held[to as usize] += bytes;
        place(layout, rule, left, at, held, found);
        held[to as usize] -= bytes;
        held[home as usize] += bytes;
        at[*replica] = home;
    }
}

fn squares(held: &[u64]) -> u64 {
    held.iter().map(|held| held * held).sum()
}

/// Drains, and checks that the draining members end up empty, nothing else moves, and every target is valid.
fn checked_drain(before: &Layout, apart: Separation) -> Option<Layout> {
    let wanted = PlacementGoal { separation: apart, tolerance: 10 };
    let found = evacuate(before, wanted).ok()?;
    let mut after = before.clone();
    after.apply_moves(&found.moves);
    let held = after.bytes_per_member();
    let rule = SeparationRule::for_moves(before, apart);
    for (place, member) in before.members().iter().enumerate() {
        if member.move_role == MoveRole::Draining {
            assert_eq!(held[place], 0);
        }
        assert!(held[place] <= member.capacity.max(before.bytes_per_member()[place]));
    }
    for one in &found.moves {
        assert_eq!(
            before.member(one.from).move_role,
            MoveRole::Draining,
            "only replicas of draining members move"
        );
        let mut places = before.replicas(one.group);
        let replica = places.find(|it| before.all_holders()[*it] == one.from).unwrap();
        let at = after.all_holders();
        assert_eq!(rule.conflict(before, at, one.group, replica, one.to), None, "{one:?}");
    }
    let moved: u64 = found.moves.iter().map(|it| it.bytes).sum();
    assert_eq!((moved, moved), (found.certificate.moved, found.certificate.bound));
    assert_eq!(evacuate(&after, wanted).unwrap().moves, [], "no moves remain");
    assert_eq!(evacuate(before, wanted).unwrap(), found, "the same each time");
    Some(after)
}

fn arb_separation() -> impl Strategy<Value = Separation> {
    prop_oneof![Just(Separation::Members), Just(Separation::Hosts), Just(Separation::Zones)]
}

proptest! {
    #![proptest_config(proptest_config(512))]

    /// With one draining member and equal sizes, the result is optimal and is found whenever one exists.
    #[test]
    fn single_drain_with_equal_sizes_is_optimal(
        groups in groups(5, 3, 7, 1..2),
        capacity in 3..12_u64,
        zones in 1..4_u32,
        apart in arb_separation(),
    ) {
        let layout = with_draining(layout(5, zones, capacity, &groups), &[2]);
        let best = brute_force(&layout, apart).iter().map(|held| squares(held)).min();
        let found = checked_drain(&layout, apart).map(|after| squares(&after.bytes_per_member()));
        prop_assert_eq!(found, best);
    }

    /// With several draining members and mixed sizes, any result is valid.
    #[test]
    fn drain_result_is_valid(
        groups in groups(6, 3, 8, 1..9),
        capacity in 8..60_u64,
        zones in 1..4_u32,
        apart in arb_separation(),
        draining in prop::sample::subsequence((0..6_u32).collect::<Vec<_>>(), 1..4),
    ) {
        let layout = with_draining(layout(6, zones, capacity, &groups), &draining);
        if checked_drain(&layout, apart).is_some() {
            prop_assert!(!brute_force(&layout, apart).is_empty());
        }
    }

    /// With unlimited capacity, a placement is found whenever one exists.
    #[test]
    fn drain_is_complete_with_unlimited_capacity(
        groups in groups(6, 3, 6, 1..9),
        zones in 1..4_u32,
        apart in arb_separation(),
        draining in prop::sample::subsequence((0..6_u32).collect::<Vec<_>>(), 1..4),
    ) {
        let layout = with_draining(layout(6, zones, u64::MAX, &groups), &draining);
        let is_feasible = !brute_force(&layout, apart).is_empty();
        let found = evacuate(&layout, PlacementGoal { separation: apart, tolerance: 10 });
        prop_assert_eq!(checked_drain(&layout, apart).is_some(), is_feasible, "{:?} {:?}", found, &layout);
    }
}

/// The objective to minimize: the bytes on members with weight 0, then the weighted sum of squares. Weights are 0, 1 or 2.
fn imbalance(layout: &Layout, held: &[u64]) -> (u64, u64) {
    let all = || layout.members().iter().zip(held);
    let idle = all().filter(|(member, _)| member.weight == 0).map(|(_, held)| held).sum();
    let square = |(member, held): (&LayoutMember, &u64)| 2 * held * held / member.weight.max(1);
    (idle, all().map(square).sum())
}

fn fullest(layout: &Layout, held: &[u64]) -> u64 {
    let takes =
        layout.members().iter().zip(held).filter(|(it, _)| it.move_role == MoveRole::Balanced);
    takes.map(|(_, held)| *held).max().unwrap()
}

proptest! {
    #![proptest_config(proptest_config(4096))]

    /// With equal sizes, the result is optimal and is found whenever one exists, even with shared hosts and mixed or zero
    /// weights.
    #[test]
    fn drain_with_equal_sizes_is_optimal(
        members in prop::collection::vec((0..4_u32, 0..3_u64), 6),
        zones in 1..4_u32,
        groups in groups(6, 4, 5, 1..2),
        capacity in prop_oneof![2..8_u64, Just(u64::MAX)],
        apart in arb_separation(),
        draining in prop::sample::subsequence((0..6_u32).collect::<Vec<_>>(), 1..4),
    ) {
        let member = |(host, weight): &(u32, u64)| (*host, host % zones, *weight);
        let members: Vec<(u32, u32, u64)> = members.iter().map(member).collect();
        let layout = with_draining(layout_with_hosts(&members, capacity, &groups), &draining);
        let best = brute_force(&layout, apart).iter().map(|held| imbalance(&layout, held)).min();
        let found = checked_drain(&layout, apart).map(|after| imbalance(&layout, &after.bytes_per_member()));
        prop_assert_eq!(found, best);
    }
}

proptest! {
    #![proptest_config(proptest_config(512))]

    /// With mixed sizes and no excluded targets, Lee's factor of 3/2 − 1/(2m) holds for m members.
    #[test]
    fn mixed_sizes_meet_lee_bound(
        groups in groups(6, 1, 8, 1..20),
        draining in prop::sample::subsequence((0..6_u32).collect::<Vec<_>>(), 1..4),
    ) {
        let layout = with_draining(layout(6, 1, u64::MAX, &groups), &draining);
        let held = checked_drain(&layout, Separation::Members).unwrap().bytes_per_member();
        let best = brute_force(&layout, Separation::Members);
        let best = best.iter().map(|held| fullest(&layout, held)).min().unwrap();
        let m = 6 - draining.len() as u64;
        prop_assert!(2 * m * fullest(&layout, &held) <= (3 * m - 1) * best, "{held:?}, {best}");
    }

    /// With mixed sizes and b of m members excluded for a replica, the factor is (2m − b − 1) / (m − b).
    #[test]
    fn mixed_sizes_meet_bound_with_excluded_targets(
        groups in groups(7, 3, 8, 1..20),
        zones in 1..4_u32,
        apart in arb_separation(),
    ) {
        let layout = with_draining(layout(7, zones, u64::MAX, &groups), &[0]);
        let rule = SeparationRule::for_moves(&layout, apart);
        let at = layout.all_holders();
        let barred = |it: usize| {
            let bar = |to: &u32| rule.conflict(&layout, at, layout.group_of(it), it, *to).is_some();
            (1..7).filter(bar).count() as u64
        };
        let b = (0..at.len()).filter(|it| at[*it] == 0).map(barred).max().unwrap_or(0);
        let best = brute_force(&layout, apart).iter().map(|held| fullest(&layout, held)).min();
        let found = checked_drain(&layout, apart).map(|after| fullest(&layout, &after.bytes_per_member()));
        prop_assert_eq!(found.is_some(), best.is_some());
        if let (Some(found), Some(best)) = (found, best) {
            prop_assert!(found * (6 - b) <= best * (11 - b), "{found}, {best}, {b}");
        }
    }
}

#[test]
fn no_valid_target_error_counts_exclusions() {
    let groups = [(vec![0, 1, 2], 5)];
    let layout = with_draining(layout(4, 4, 100, &groups), &[0]);
    let mut layout = layout;
    layout.set_move_role(3, MoveRole::Frozen);
    let found = evacuate(&layout, PlacementGoal::default()).unwrap_err();
    let EvacuationError::NoValidTarget { group: 0, from: 0, conflicts: bars } = found else {
        panic!("{found:?}")
    };
    assert_eq!((bars.holders, bars.closed), (2, 1));
}

#[test]
fn no_space_error_reports_largest_free_space() {
    let groups = [(vec![0], 50), (vec![1], 70), (vec![2], 80)];
    let layout = with_draining(layout(3, 1, 100, &groups), &[0]);
    let found = evacuate(&layout, PlacementGoal::default()).unwrap_err();
    let EvacuationError::TargetsFull { group: 0, from: 0, bytes: 50, full, max_free: 30, .. } =
        found
    else {
        panic!("{found:?}")
    };
    assert_eq!(full, [1, 2]);
}

#[test]
fn placed_replica_is_reassigned_to_make_space() {
    // The large replica first goes to the emptier member 1. The small replica then fits only if the large one moves on.
    let groups = [(vec![0], 20), (vec![0, 2], 12), (vec![1], 5)];
    let layout = with_draining(layout(3, 1, 32, &groups), &[0]);
    let after = checked_drain(&layout, Separation::Members).unwrap();
    assert_eq!(after.bytes_per_member(), [0, 17, 32]);
}

#[test]
fn replicas_share_a_host_if_hosts_are_few() {
    // With three replicas on two hosts, two may share a host. The replica on 0 can go only to 4; the replica on 1 can also go to
    // 2.
    let groups = [(vec![4, 1], 5), (vec![2], 5), (vec![2], 5), (vec![1, 3, 0], 5), (vec![2, 1], 5)];
    let hosts = [0, 1, 1, 1, 4];
    let layout = with_draining(
        layout_with_hosts(&hosts.map(|host| (host, 0, 1)), u64::MAX, &groups),
        &[0, 1],
    );
    assert!(checked_drain(&layout, Separation::Hosts).is_some());
}

#[test]
fn oversized_replica_fails_fast_with_many_zones() {
    let mut layout = layout(1_003, 1_003, 10, &[]);
    let replicas = [(0, 5), (1, 5), (2, 11)].map(|(member, bytes)| Replica { member, bytes });
    layout.push(PLAIN, &replicas).unwrap();
    let wanted = PlacementGoal { separation: Separation::Zones, tolerance: 10 };
    let found = evacuate(&with_draining(layout, &[0, 1, 2]), wanted).unwrap_err();
    let EvacuationError::TargetsFull { group: 0, from: 2, bytes: 11, full, max_free: 10, .. } =
        found
    else {
        panic!("{found:?}")
    };
    assert_eq!(full.len(), 1_000);
}
