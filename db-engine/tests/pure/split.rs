//! Properties of group splitting: splits preserve the load, balance the members, and are never unnecessary.

use std::collections::BTreeMap;

use db_engine::placement::certificate::Optimality;
use db_engine::placement::fill::{PlacementGoal, fill};
use db_engine::placement::layout::{Group, Layout, LayoutMember, RegionKind, Replica};
use db_engine::placement::obstacle::BalanceObstacle;
use db_engine::placement::separation::{Separation, SeparationRule};
use db_engine::placement::split::{Split, split, split_by_size};
use proptest::prelude::*;

use crate::config::proptest_config;

const WANTED: PlacementGoal = PlacementGoal { separation: Separation::Members, tolerance: 100 };

/// A layout whose `old` members hold groups of two replicas, and whose `new` members are empty.
fn layout(old: u32, new: u32, groups: &[(u32, u64, u64)]) -> Layout {
    let mut layout = Layout::new((0..old + new).map(LayoutMember::plain).collect());
    for (first, load, bytes) in groups {
        let replica = |member| Replica { member, bytes: *bytes };
        let replicas = [replica(first % old), replica((first + 1) % old)];
        let group = Group { kind: RegionKind::Data, database: 0, load: *load, leader: None };
        layout.push(group, &replicas).unwrap();
    }
    layout
}

/// The write load of each member after a split.
fn loads(layout: &Layout, split: &Split) -> Vec<u64> {
    let mut loads = vec![0; layout.members().len()];
    for group in 0..u32::try_from(layout.group_count()).unwrap() {
        let load = layout.group(group).load;
        layout.holders(group).iter().for_each(|holder| loads[*holder as usize] += load);
    }
    for one in &split.moves {
        loads[one.from as usize] -= one.load;
        loads[one.to as usize] += one.load;
    }
    loads
}

/// Bytes on each member after a split.
fn held(layout: &Layout, split: &Split) -> Vec<u64> {
    let mut held = layout.bytes_per_member();
    for one in &split.moves {
        held[one.from as usize] = held[one.from as usize].saturating_sub(one.bytes);
        held[one.to as usize] += one.bytes;
    }
    held
}

/// The source and target members of the moves of each piece of a group.
fn piece_moves(split: &Split, group: u32, pieces: usize) -> Vec<Vec<(u32, u32)>> {
    let mut piece_moves = vec![Vec::new(); pieces];
    for one in split.moves.iter().filter(|one| one.group == group) {
        piece_moves[one.piece as usize].push((one.from, one.to));
    }
    piece_moves
}

/// Consumes from `pieces` the result of halving `load` recursively. Returns whether each cut separates pieces with different
/// moves.
fn is_each_cut_needed(load: u64, pieces: &mut &[(u64, Vec<(u32, u32)>)]) -> bool {
    let Some((first, rest)) = pieces.split_first() else { return false };
    if first.0 == load {
        *pieces = rest;
        return true;
    }
    let (half, before) = (load / 2, *pieces);
    let parts =
        half > 0 && is_each_cut_needed(load - half, pieces) && is_each_cut_needed(half, pieces);
    let taken = before.len() - pieces.len();
    parts && (taken != 2 || before[0].1 != before[1].1)
}

/// Asserts the invariants of every split.
fn check(layout: &Layout, wanted: PlacementGoal, result: &Split) {
    let rule = SeparationRule::for_moves(layout, wanted.separation);
    for group in layout.groups() {
        let load = layout.group(group).load;
        let cut = result.cuts.iter().find(|cut| cut.group == group);
        let loads = cut.map_or(vec![load], |cut| cut.pieces.clone());
        let piece_moves = piece_moves(result, group, loads.len());
        for piece_move in &piece_moves {
            let mut at = layout.all_holders().to_vec();
            for (from, to) in piece_move {
                let replica = layout.replicas(group).find(|it| layout.all_holders()[*it] == *from);
                let replica = replica.unwrap();
                assert_eq!(rule.conflict(layout, &at, group, replica, *to), None, "{result:?}");
                at[replica] = *to;
            }
        }
        let pieces: Vec<_> = loads.into_iter().zip(piece_moves).collect();
        let mut left = &pieces[..];
        assert!(is_each_cut_needed(load, &mut left) && left.is_empty(), "{group}: {result:?}");
    }
    let held = held(layout, result);
    for one in &result.moves {
        assert!(held[one.to as usize] <= layout.member(one.to).capacity, "{one:?} of {result:?}");
    }
}

/// A full member receives no piece, however small, and causes no split.
#[test]
fn no_split_for_full_member() {
    let members = [u64::MAX, u64::MAX, 10]
        .map(|room| LayoutMember { capacity: room, ..LayoutMember::plain(0) });
    let members = (0..).zip(members).map(|(host, member)| LayoutMember { host, ..member });
    let mut layout = Layout::new(members.collect());
    for _ in 0..3 {
        let replicas = [0, 1].map(|member| Replica { member, bytes: 1 << 30 });
        let group = Group { kind: RegionKind::Data, database: 0, load: 64, leader: None };
        layout.push(group, &replicas).unwrap();
    }
    let result = split(&layout, WANTED, 50).unwrap();
    assert_eq!((result.cuts.len(), result.moves.len()), (0, 0), "{result:?}");
    // The member already has all the load that fits on it: none.
    assert_eq!(result.certificate.proof, Optimality::Optimal);
    let result = split_by_size(&layout, WANTED, 50).unwrap();
    assert_eq!((result.cuts.len(), result.moves.len()), (0, 0), "{result:?}");
    // The member has room for ten bytes, which does not justify a split.
    assert_eq!(result.certificate.outside, [2]);
    assert_eq!(result.certificate.obstacle.unwrap().worst.unwrap().full, 6);
}

/// A member with a replica of every piece can receive no more. Nothing is split, and the certificate gives the reason.
#[test]
fn no_split_for_member_with_every_piece() {
    let weighted = |place, weight| LayoutMember { weight, ..LayoutMember::plain(place) };
    let mut layout = Layout::new(vec![weighted(0, 1), weighted(1, 3)]);
    let replicas = [0, 1].map(|member| Replica { member, bytes: 1 << 20 });
    let group = Group { kind: RegionKind::Data, database: 0, load: 64, leader: None };
    layout.push(group, &replicas).unwrap();
    let result = split(&layout, WANTED, 50).unwrap();
    assert_eq!((result.cuts.len(), result.moves.len()), (0, 0), "{result:?}");
    let BalanceObstacle { proof, outside, worst } = result.certificate.obstacle.unwrap();
    let worst = worst.unwrap();
    assert_eq!((proof, outside), (Optimality::Impossible, 2));
    assert_eq!((worst.member, worst.conflicts.holders, worst.too_large), (0, 1, 0));
}

/// The fewest bytes to move for a balanced load if each unit of load can be placed independently, or `None` if no placement is
/// balanced. Enumerates all possible member loads, unit by unit.
fn least(layout: &Layout, tolerance: u64) -> Option<u64> {
    let count = layout.members().len();
    let mut all = BTreeMap::from([(vec![0_u64; count], 0_u64)]);
    let mut total = 0;
    for group in layout.groups() {
        let (load, holders) = (layout.group(group).load, layout.holders(group));
        let unit = |at: usize| layout.all_bytes()[layout.replicas(group).start + at] / load;
        let sets = (0..1_u32 << count).filter(|set| set.count_ones() as usize == holders.len());
        let sets: Vec<u32> = sets.collect();
        let departed = |set: u32| (0..holders.len()).filter(move |at| set >> holders[*at] & 1 == 0);
        for _ in 0..load {
            let mut next = BTreeMap::new();
            for (loads, bytes) in &all {
                for set in &sets {
                    let more = |(at, load): (usize, &u64)| load + u64::from(set >> at & 1);
                    let loads: Vec<u64> = loads.iter().enumerate().map(more).collect();
                    let bytes = bytes + departed(*set).map(unit).sum::<u64>();
                    let best = next.entry(loads).or_insert(bytes);
                    *best = bytes.min(*best);
                }
            }
            all = next;
        }
        total += load * holders.len() as u64;
    }
    let by = 1000 * count as u64;
    let (lo, hi) = (total * (1000 - tolerance) / by, (total * (1000 + tolerance)).div_ceil(by));
    let is_even = |loads: &[u64]| loads.iter().all(|load| (lo..=hi).contains(load));
    all.into_iter().filter(|(loads, _)| is_even(loads)).map(|it| it.1).min()
}

/// Layouts whose groups have a few units of load, with a size per unit for each replica.
fn units() -> impl Strategy<Value = Layout> {
    let group = (1..5_u64, Just(vec![0_u32, 1, 2, 3]).prop_shuffle(), [1..40_u64, 1..40, 1..40]);
    let groups = prop::collection::vec((group, 1..4_usize), 1..5);
    (3..5_u32, groups).prop_map(|(members, groups)| {
        let mut layout = Layout::new((0..members).map(LayoutMember::plain).collect());
        for ((load, members_of, units), replicas) in groups {
            let here = members_of.into_iter().filter(|it| *it < members).zip(units);
            let replicas: Vec<Replica> = here
                .map(|(member, unit)| Replica { member, bytes: unit * load })
                .take(replicas)
                .collect();
            let group = Group { kind: RegionKind::Data, database: 0, load, leader: None };
            layout.push(group, &replicas).unwrap();
        }
        layout
    })
}

/// A single group cannot balance a new member until it is split.
#[test]
fn single_group_is_split_for_new_member() {
    let layout = layout(2, 1, &[(0, 1200, 600)]);
    let result = split(&layout, WANTED, 8).unwrap();
    let loads = loads(&layout, &result);
    assert!(loads.iter().all(|load| (720..=880).contains(load)), "{loads:?}");
    assert_eq!(result.cuts.len(), 1);
    assert_eq!(result.cuts[0].pieces.iter().sum::<u64>(), 1200);
}

#[test]
fn whole_groups_move_smallest_first_without_split() {
    // The loads are equal, but groups 1 and 5 hold far fewer bytes.
    let groups =
        [(0, 100, 900), (0, 100, 10), (0, 100, 900), (0, 100, 900), (0, 100, 900), (0, 100, 20)];
    let layout = layout(2, 1, &groups);
    let result = split(&layout, WANTED, 8).unwrap();
    assert!(result.cuts.is_empty());
    assert_eq!(loads(&layout, &result), [400, 400, 400]);
    assert!(result.moves.iter().filter(|one| [1, 5].contains(&one.group)).count() >= 2);
    assert!(result.certificate.moved >= result.certificate.bound);
}

#[test]
fn oversized_replicas_are_split() {
    let layout = layout(2, 1, &[(0, 1, 1 << 30)]);
    assert!(!fill(&layout, WANTED).unwrap().certificate.outside.is_empty());
    let result = split_by_size(&layout, WANTED, 8).unwrap();
    assert!(result.certificate.outside.is_empty());
    assert!(!result.cuts.is_empty());
}

proptest! {
    #![proptest_config(proptest_config(128))]

    /// The bound is the minimum to move if groups can be cut anywhere. Halving never moves less.
    #[test]
    fn bound_matches_brute_force(layout in units(), tolerance in 0..300_u32) {
        let best = least(&layout, tolerance.into());
        let result = split(&layout, PlacementGoal { tolerance, ..WANTED }, 20).unwrap().certificate;
        prop_assert_eq!(best.is_none(), result.proof == Optimality::Impossible);
        if let Some(best) = best {
            prop_assert_eq!(result.bound, best);
            prop_assert!(!result.outside.is_empty() || result.moved >= best);
        }
    }

    /// The members share a few hosts and zones, and have little free space.
    #[test]
    fn pieces_obey_placement_rules_and_cuts_are_needed(
        members in prop::collection::vec((0..4_u32, 0..3_u32, 0..3_u64, 0..30_000_u64), 3..6),
        groups in prop::collection::vec((0..6_u32, 1..4_u32, 1..5_000_u64, 1..9_000_u64), 1..7),
        apart in prop::sample::select(vec![Separation::Members, Separation::Hosts, Separation::Zones]),
    ) {
        let member = |(host, zone, weight, room)| LayoutMember {
            host: zone * 10 + host, zone, weight, capacity: room, ..LayoutMember::plain(0)
        };
        let count = u32::try_from(members.len()).unwrap();
        let members: Vec<LayoutMember> = members.into_iter().map(member).collect();
        let layout = |is_by_size: bool| {
            let mut layout = Layout::new(members.clone());
            for (first, replicas, load, bytes) in &groups {
                let replica = |at: u32| Replica { member: (first + at) % count, bytes: *bytes };
                let replicas: Vec<Replica> = (0..*replicas.min(&count)).map(replica).collect();
                let load = if is_by_size { *bytes } else { *load };
                let group = Group { kind: RegionKind::Data, database: 0, load, leader: None };
                layout.push(group, &replicas).unwrap();
            }
            layout
        };
        let wanted = PlacementGoal { separation: apart, ..WANTED };
        if let Ok(result) = split(&layout(false), wanted, 20) {
            check(&layout(false), wanted, &result);
        }
        if let Ok(result) = split_by_size(&layout(false), wanted, 20) {
            check(&layout(true), wanted, &result);
        }
    }

    #[test]
    fn splits_preserve_and_balance_load(
        groups in prop::collection::vec((0..4_u32, 64..5_000_u64, 1..9_000_u64), 1..10),
        new in 1..3_u32,
    ) {
        let layout = layout(4, new, &groups);
        let result = split(&layout, WANTED, 64).unwrap();
        for cut in &result.cuts {
            prop_assert_eq!(cut.pieces.iter().sum::<u64>(), layout.group(cut.group).load);
            prop_assert!(cut.pieces.len() > 1);
        }
        prop_assert!(result.certificate.moved >= result.certificate.bound, "{result:?}");
        let loads = loads(&layout, &result);
        let total: u64 = loads.iter().sum();
        prop_assert_eq!(total, groups.iter().map(|it| 2 * it.1).sum::<u64>());
        if result.certificate.outside.is_empty() {
            let share = total / loads.len() as u64;
            for load in &loads {
                prop_assert!(*load + 1 >= share * 9 / 10 && *load <= share * 11 / 10 + 2);
            }
        }
        prop_assert_eq!(split(&layout, WANTED, 64).unwrap(), result);
    }
}

/// Splits single-replica groups, given as (member, load). Returns the lowest and highest member load, and the number of split
/// groups.
fn split_summary(groups: &[(u32, u64)], bytes_per_unit: u64) -> (u64, u64, usize) {
    let mut layout = Layout::new((0..3).map(LayoutMember::plain).collect());
    for (member, load) in groups {
        let group = Group { kind: RegionKind::Data, database: 0, load: *load, leader: None };
        layout.push(group, &[Replica { member: *member, bytes: load * bytes_per_unit }]).unwrap();
    }
    let result = split(&layout, PlacementGoal { tolerance: 30, ..WANTED }, 100).unwrap();
    let loads = loads(&layout, &result);
    (*loads.iter().min().unwrap(), *loads.iter().max().unwrap(), result.cuts.len())
}

/// One unit of load can be a row per second, and come with a gigabyte of data.
#[test]
fn splits_are_independent_of_load_unit() {
    let groups = [(0, 557), (0, 977), (0, 706), (1, 617), (0, 345), (0, 957), (1, 432), (1, 109)];
    for bytes_per_unit in [1, 64, 1 << 20, 1 << 40] {
        let (least, most, cuts) = split_summary(&groups, bytes_per_unit);
        assert!(
            cuts == 0 && least >= 1520 && most <= 1614,
            "{bytes_per_unit}: {least} {most} {cuts}"
        );
    }
}
