//! Placement with unequal volumes and with databases that are restricted to some members, compared
//! with brute force.

use std::collections::BTreeSet;

use db_engine::placement::ReplicaMove;
use db_engine::placement::evacuate::evacuate_with_widest_separation;
use db_engine::placement::fill::{PlacementGoal, fill, has_underfilled_member};
use db_engine::placement::layout::{Group, Layout, LayoutMember, MoveRole, RegionKind, Replica};
use db_engine::placement::relocate::relocate;
use db_engine::placement::separate::separate;
use db_engine::placement::separation::Separation;
use db_engine::placement::separation_loss::FailureDomain;
use proptest::prelude::*;

use crate::config::proptest_config;
use crate::fill::{any_wanted, check_properties, layouts};

/// The planner's goal for unequal volumes.
const GOAL: PlacementGoal = PlacementGoal { separation: Separation::Members, tolerance: 50 };

fn with_volumes(sizes: &[u64]) -> Layout {
    let member = |(index, size): (u32, &u64)| LayoutMember {
        weight: *size,
        capacity: *size,
        ..LayoutMember::plain(index)
    };
    Layout::new((0..).zip(sizes).map(member).collect())
}

fn push(layout: &mut Layout, database: u32, bytes: u64, holders: &[u32]) {
    let replicas = Vec::from_iter(holders.iter().map(|member| Replica { member: *member, bytes }));
    layout.push(Group { kind: RegionKind::Data, database, leader: None }, &replicas).unwrap();
}

fn applied(layout: &Layout, moves: &[ReplicaMove]) -> Layout {
    let mut after = layout.clone();
    after.apply_moves(moves);
    after
}

fn rebalanced(layout: &Layout) -> Layout {
    applied(layout, &fill(layout, GOAL).unwrap().moves)
}

fn percents(layout: &Layout, held: &[u64]) -> Vec<f64> {
    let members = layout.members().iter().zip(held);
    members.map(|(member, held)| 100.0 * *held as f64 / member.weight as f64).collect()
}

fn fullest(percents: &[f64]) -> f64 {
    percents.iter().copied().fold(0.0, f64::max)
}

fn spread(percents: &[f64]) -> f64 {
    fullest(percents) - percents.iter().copied().fold(f64::MAX, f64::min)
}

/// Every load that whole replicas can give the members, within the restrictions and capacities.
fn all_loads(layout: &Layout) -> BTreeSet<Vec<u64>> {
    let count = layout.members().len();
    let mut loads = BTreeSet::from([vec![0; count]]);

    for group in layout.groups() {
        let bytes = layout.all_bytes()[layout.replicas(group).start];
        let mut next = BTreeSet::new();
        for set in 0_u32..1 << count {
            let chosen = Vec::from_iter(layout.member_indexes().filter(|at| set >> at & 1 == 1));
            let is_allowed = chosen.iter().all(|member| layout.allows(group, *member));
            if chosen.len() != layout.holders(group).len() || !is_allowed {
                continue;
            }

            for mut held in loads.iter().cloned() {
                chosen.iter().for_each(|member| held[*member as usize] += bytes);
                if chosen.iter().all(|at| held[*at as usize] <= layout.member(*at).capacity) {
                    next.insert(held);
                }
            }
        }
        loads = next;
    }
    loads
}

/// Four members whose volumes differ by a factor of 10. All data is on the two large ones.
fn unequal_volumes() -> impl Strategy<Value = Layout> {
    let last_size = prop::sample::select(vec![100_u64, 1000]);
    let groups = prop::collection::vec((1..12_u64, 1..3_usize), 4..10);
    (last_size, groups).prop_map(|(last_size, groups)| {
        let mut layout = with_volumes(&[1000, 1000, 100, last_size]);
        for (index, (tens, replicas)) in (0..).zip(groups) {
            push(&mut layout, index % 2, tens * 10, &[index % 2, 1 - index % 2][..replicas]);
        }
        layout
    })
}

/// Restricts the databases 0 and 1 to the members whose bits are set.
fn restricted(mut layout: Layout, masks: [u32; 2]) -> Layout {
    for (database, mask) in (0..).zip(masks) {
        let members = layout.member_indexes().filter(|member| mask >> member & 1 == 1).collect();
        layout.restrict(database, &members);
    }
    layout
}

fn restricted_layouts() -> impl Strategy<Value = Layout> {
    (layouts(12, 24), any::<[u32; 2]>(), any::<[u32; 2]>())
        .prop_map(|(layout, one, other)| restricted(layout, [one[0] | other[0], one[1] | other[1]]))
}

proptest! {
    #![proptest_config(proptest_config(800))]

    #[test]
    fn unequal_volumes_end_within_ten_points_if_the_groups_allow_it(layout in unequal_volumes()) {
        let loads = all_loads(&layout);
        let best = loads.iter().map(|held| spread(&percents(&layout, held))).fold(f64::MAX, f64::min);
        let found = percents(&layout, &rebalanced(&layout).bytes_per_member());

        prop_assert!(best > 10.0 || spread(&found) <= 10.0, "{found:?}, but {best} is possible");
    }

    #[test]
    fn relocation_fails_only_if_brute_force_finds_no_placement(
        sizes in prop::collection::vec(2..7_u64, 5),
        groups in prop::collection::vec(prop::collection::btree_set(0..5_u32, 1..4), 1..7),
        mask in 1..32_u32,
        young_bytes in 0..2_u64,
    ) {
        let mut layout = with_volumes(&sizes);
        for holders in &groups {
            push(&mut layout, 0, 1, &Vec::from_iter(holders.iter().copied()));
        }
        prop_assume!(layout.bytes_per_member().iter().zip(&sizes).all(|(held, size)| held <= size));
        let layout = restricted(layout, [mask, 0]);

        // Replicas that are in place stay, so brute force must keep them too.
        let possible = placements_that_keep_allowed_replicas(&layout, 0, &mut layout.bytes_per_member());
        let found = relocate(&layout, young_bytes);
        prop_assert_eq!(found.failures.is_empty(), possible, "{:?}", found);
    }

    #[test]
    fn relocation_moves_exactly_the_misplaced_replicas(
        layout in restricted_layouts(),
        young_bytes in 0..200_u64,
    ) {
        let found = relocate(&layout, young_bytes);
        let after = applied(&layout, &found.outcome.moves);

        for one in &found.outcome.moves {
            let is_draining = layout.member(one.from).move_role == MoveRole::Draining;
            prop_assert!(is_draining || !layout.allows(one.group, one.from), "{one:?}");
            prop_assert!(layout.allows(one.group, one.to), "{one:?}");
            prop_assert_eq!(layout.member(one.to).move_role, MoveRole::Balanced);
            let holders = BTreeSet::from_iter(after.holders(one.group));
            prop_assert_eq!(holders.len(), layout.holders(one.group).len());
            prop_assert!(after.bytes_per_member()[one.to as usize] <= layout.member(one.to).capacity);
        }

        for group in after.misplaced_groups() {
            let has_failed = found.failures.iter().any(|failure| failure.groups.contains(&group));
            let mut outside = after.holders(group).iter().filter(|at| !after.allows(group, **at));
            prop_assert!(has_failed || outside.all(|at| after.member(*at).move_role == MoveRole::Frozen));
        }
    }

    #[test]
    fn no_other_move_breaks_a_restriction(layout in restricted_layouts(), goal in any_wanted()) {
        check_properties(&layout, goal);

        let mut moves = separate(&layout, FailureDomain::Zone).outcome.moves;
        if let Ok((drained, _)) = evacuate_with_widest_separation(&layout, 100) {
            moves.extend(drained.moves);
        }
        for one in moves {
            prop_assert!(layout.allows(one.group, one.to), "{one:?}");
        }
    }

    #[test]
    fn fullest_member_is_near_the_optimum_under_restrictions(
        masks in [1..16_u32, 1..16_u32],
        counts in [0..60_u64, 0..60_u64, 0..60_u64],
        sizes in prop::collection::vec(prop::sample::select(vec![200_u64, 2000]), 4),
    ) {
        let mut layout = with_volumes(&sizes);
        for (database, (count, mask)) in (0..).zip(counts.into_iter().zip([masks[0], masks[1], 1])) {
            (0..count).for_each(|_| push(&mut layout, database, 1, &[mask.trailing_zeros()]));
        }
        let layout = restricted(layout, masks);

        // Some set of members must hold all databases that may use no other member.
        let optimum = (1..16_u32).map(|set| {
            let forced = counts.iter().zip([masks[0], masks[1], 15]).filter(|(_, mask)| mask & !set == 0);
            let room: u64 = (0..4).filter(|at| set >> at & 1 == 1).map(|at| sizes[at]).sum();
            100.0 * forced.map(|(count, _)| *count as f64).sum::<f64>() / room as f64
        });
        let optimum = optimum.fold(0.0, f64::max);

        // The tolerance is rounded up to a whole replica, which is half a point of a small volume.
        let found = percents(&layout, &rebalanced(&layout).bytes_per_member());
        prop_assert!(fullest(&found) <= optimum * 1.05 + 0.51, "{found:?}, optimum {optimum}");
    }
}

fn placements_that_keep_allowed_replicas(layout: &Layout, group: u32, held: &mut [u64]) -> bool {
    if group as usize == layout.group_count() {
        return true;
    }
    let holders = layout.holders(group);
    let needed = holders.iter().filter(|holder| !layout.allows(group, **holder)).count();

    (0..32_u32).filter(|set| set.count_ones() as usize == needed).any(|set| {
        let targets = Vec::from_iter(layout.member_indexes().filter(|at| set >> at & 1 == 1));
        let is_valid = targets.iter().all(|target| {
            let has_room = held[*target as usize] < layout.member(*target).capacity;
            has_room && layout.allows(group, *target) && !holders.contains(target)
        });

        let mut next = held.to_vec();
        targets.iter().for_each(|target| next[*target as usize] += 1);
        is_valid && placements_that_keep_allowed_replicas(layout, group + 1, &mut next)
    })
}

#[test]
fn small_members_share_what_one_large_member_cannot_hold() {
    let mut layout = with_volumes(&[100, 100, 100, 5000]);
    (0..60).for_each(|_| push(&mut layout, 0, 1, &[0, 1]));

    let held = rebalanced(&layout).bytes_per_member();

    assert!(held[3] >= 57, "{held:?}");
    assert!(held[..3].iter().all(|held| (19..=21).contains(held)), "{held:?}");
}

/// With 120 groups, the first pool is already beyond its capacity.
#[test]
fn a_full_pool_does_not_keep_another_pool_from_balancing() {
    for groups in [80, 120] {
        let mut layout = with_volumes(&[100; 6]);
        (0..groups).for_each(|_| push(&mut layout, 0, 1, &[0, 1]));
        (0..20).for_each(|_| push(&mut layout, 1, 1, &[2, 3]));
        layout.restrict(0, &[0, 1].into());
        assert!(has_underfilled_member(&layout));

        let after = rebalanced(&layout);

        let held = after.bytes_per_member();
        assert_eq!(held[..2], [groups, groups]);
        assert!(held[2..].iter().all(|held| (9..=11).contains(held)), "{held:?}");
    }
}

#[test]
fn schema_groups_are_not_restricted() {
    let mut layout = with_volumes(&[100; 3]);
    let schema = Group { kind: RegionKind::Schema, database: 0, leader: None };
    layout.push(schema, &[Replica { member: 0, bytes: 1 }]).unwrap();
    push(&mut layout, 0, 1, &[0]);

    layout.restrict(0, &[2].into());

    assert_eq!(
        relocate(&layout, 0).outcome.moves,
        [ReplicaMove { group: 1, from: 0, to: 2, bytes: 1 }]
    );
}

#[test]
fn empty_groups_spread_evenly_although_one_member_is_the_emptiest() {
    let mut layout = with_volumes(&[100; 4]);
    push(&mut layout, 1, 30, &[1, 2]);
    (0..6).for_each(|_| push(&mut layout, 0, 0, &[0]));
    layout.restrict(0, &[1, 2, 3].into());

    let after = applied(&layout, &relocate(&layout, 1).outcome.moves);

    assert_eq!(after.counts(), [0, 3, 3, 2]);
}
