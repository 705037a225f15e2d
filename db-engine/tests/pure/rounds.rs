//! Properties of move scheduling, including comparisons with the optimal number of rounds.

use std::collections::BTreeSet;

use db_engine::placement::ReplicaMove;
use db_engine::placement::layout::{Group, Layout, LayoutMember, RegionKind, Replica};
use db_engine::placement::rounds::{Rounds, space_dependencies};
use proptest::prelude::*;

use crate::config::proptest_config;

const MEMBERS: u32 = 8;

const ROOM: [u64; MEMBERS as usize] = [u64::MAX / 2; MEMBERS as usize];

fn moves(ends: Vec<(u32, u32, u32)>) -> Vec<ReplicaMove> {
    let all = (0..).zip(ends.into_iter().filter(|(from, to, _)| from != to));
    all.map(|(group, (from, to, bytes))| ReplicaMove { group, from, to, bytes: bytes.into() })
        .collect()
}

/// Moves between any members.
fn any() -> impl Strategy<Value = Vec<ReplicaMove>> {
    prop::collection::vec((0..MEMBERS, 0..MEMBERS, 1..9_u32), 0..60).prop_map(moves)
}

/// Moves from old members to new ones.
fn moves_to_new_members() -> impl Strategy<Value = Vec<ReplicaMove>> {
    prop::collection::vec((0..5_u32, 5..MEMBERS, 1..9_u32), 0..60).prop_map(moves)
}

/// A layout in which each member holds the replicas that it sends, and has `room` bytes free.
fn layout(moves: &[ReplicaMove], room: &[u64]) -> Layout {
    let mut layout = Layout::new((0..).zip(room).map(|(at, _)| LayoutMember::plain(at)).collect());
    for transfer in moves {
        let group = Group { kind: RegionKind::Data, database: 0, leader: None };
        layout.push(group, &[Replica { member: transfer.from, bytes: transfer.bytes }]).unwrap();
    }
    for ((member, held), room) in (0..).zip(layout.bytes_per_member()).zip(room) {
        layout.set_capacity(member, held + room);
    }
    layout
}

/// Checks every limit, and returns the number of moves that start without enough space. Such a
/// move must run alone, at a time when no remaining move has space.
fn check(moves: &[ReplicaMove], room: &[u64], at_once: u32, schedule: &Rounds) -> usize {
    let mut all: Vec<usize> = schedule.rounds.concat();
    all.sort_unstable();
    assert_eq!(all, (0..moves.len()).collect::<Vec<_>>(), "each move runs once");
    assert!(schedule.rounds.len() >= schedule.bound);
    let mut room: Vec<i128> = room.iter().map(|bytes| i128::from(*bytes)).collect();
    let mut overfills = 0;
    for (at, round) in schedule.rounds.iter().enumerate() {
        assert!(!round.is_empty());
        let transfers = || round.iter().map(|index| moves[*index]);
        for (member, _) in (0..).zip(&room) {
            let count = transfers().filter(|one| one.from == member || one.to == member).count();
            assert!(count <= at_once as usize, "{member} in {round:?}");
        }
        let groups: BTreeSet<u32> = transfers().map(|one| one.group).collect();
        assert_eq!(groups.len(), round.len(), "one replica of a group at a time");
        let mut remaining = schedule.rounds[at..].iter().flatten().map(|index| moves[*index]);
        let is_stuck = remaining.all(|one| i128::from(one.bytes) > room[one.to as usize]);
        for one in transfers() {
            room[one.to as usize] -= i128::from(one.bytes);
            assert!(room[one.to as usize] >= 0 || is_stuck && round.len() == 1, "{one:?}");
        }
        transfers().for_each(|one| room[one.from as usize] += i128::from(one.bytes));
        overfills += usize::from(is_stuck);
    }
    overfills
}

/// Schedules moves that must all find space.
fn schedule(moves: &[ReplicaMove], room: &[u64], at_once: u32) -> Rounds {
    let schedule = Rounds::concurrent(&layout(moves, room), moves, at_once);
    assert_eq!(check(moves, room, at_once, &schedule), 0);
    schedule
}

fn in_order(moves: &[ReplicaMove], room: &[u64]) -> Rounds {
    Rounds::sequential(&layout(moves, room), moves, (0..moves.len()).collect())
}

proptest! {
    #![proptest_config(proptest_config(256))]

    #[test]
    fn old_to_new_rounds_are_near_the_bound(moves in moves_to_new_members(), at_once in 1..5_u32) {
        let schedule = schedule(&moves, &ROOM, at_once);
        prop_assert!(schedule.rounds.len() <= schedule.bound + 1);
    }

    #[test]
    fn rounds_stay_below_twice_the_bound(moves in any(), at_once in 1..5_u32) {
        let schedule = schedule(&moves, &ROOM, at_once);
        prop_assert!(schedule.rounds.len() < 2 * schedule.bound.max(1));
    }

    #[test]
    fn group_moves_one_replica_at_a_time(mut moves in any(), at_once in 1..5_u32) {
        moves.iter_mut().for_each(|one| one.group %= 5);
        schedule(&moves, &ROOM, at_once);
    }

    #[test]
    fn capacity_is_exceeded_only_if_no_move_fits(
        moves in any(), at_once in 1..5_u32,
        room in prop::collection::vec(0..60_u64, MEMBERS as usize),
    ) {
        check(&moves, &room, at_once, &Rounds::concurrent(&layout(&moves, &room), &moves, at_once));
        check(&moves, &room, 1, &in_order(&moves, &room));
    }

    /// Each member has only the space that it needs in the end.
    #[test]
    fn moves_without_a_cycle_always_fit(mut moves in any(), at_once in 1..5_u32) {
        moves.retain(|one| one.from < one.to);
        (0..).zip(&mut moves).for_each(|(group, one)| one.group = group);
        let growth = |member: u32| {
            let received = moves.iter().filter(|one| one.to == member).map(|one| one.bytes);
            let sent = moves.iter().filter(|one| one.from == member).map(|one| one.bytes);
            received.sum::<u64>().saturating_sub(sent.sum())
        };
        let room: Vec<u64> = (0..MEMBERS).map(growth).collect();
        schedule(&moves, &room, at_once);
        prop_assert_eq!(check(&moves, &room, 1, &in_order(&moves, &room)), 0);
    }

    #[test]
    fn sequential_moves_keep_their_order_if_space_allows(moves in any()) {
        let order: Vec<usize> = (0..moves.len()).collect();
        prop_assert_eq!(in_order(&moves, &ROOM).rounds.concat(), order);
    }

    /// Compares with brute force, on graphs with odd cycles and groups with several moves.
    #[test]
    fn small_schedules_are_near_the_optimum(
        ends in prop::collection::vec((0..5_u32, 0..5_u32, Just(1_u32)), 1..9),
        groups in 2..9_u32,
    ) {
        let mut moves = moves(ends);
        moves.iter_mut().for_each(|one| one.group %= groups);
        let (schedule, fewest) = (schedule(&moves, &ROOM, 1), fewest_rounds(&moves, &mut Vec::new()));
        prop_assert!(schedule.bound <= fewest && schedule.rounds.len() <= fewest + 1);
    }

    /// Each group has two moves, and all members have equally many.
    #[test]
    fn two_moves_per_group_add_few_rounds(count in 50..400_u32) {
        let one = |index: u32| {
            let to = 20 + (index * 7 + index / 20) % 20;
            ReplicaMove { group: index / 2, from: index % 20, to, bytes: 1 }
        };
        let moves: Vec<ReplicaMove> = (0..count).map(one).collect();
        for (at_once, extra) in [(4, 1), (1, 2)] {
            let schedule = schedule(&moves, &[u64::MAX / 2; 40], at_once);
            prop_assert!(schedule.rounds.len() <= schedule.bound + extra);
        }
    }
}

/// The fewest rounds with one transfer per member, by brute force.
fn fewest_rounds(moves: &[ReplicaMove], rounds: &mut Vec<Vec<ReplicaMove>>) -> usize {
    let Some((first, rest)) = moves.split_first() else { return rounds.len() };
    let conflicts = |one: &ReplicaMove| {
        one.group == first.group
            || [one.from, one.to].iter().any(|member| [first.from, first.to].contains(member))
    };
    let mut least = usize::MAX;
    for index in 0..=rounds.len() {
        if index == rounds.len() {
            rounds.push(Vec::new());
        } else if rounds[index].iter().any(conflicts) {
            continue;
        }
        rounds[index].push(*first);
        least = least.min(fewest_rounds(rest, rounds));
        rounds[index].pop();
        rounds.retain(|round| !round.is_empty());
    }
    least
}

/// Member 1 holds 50 of 51 bytes. Its capacity would fit the incoming 40 bytes, but its free space
/// does not.
#[test]
fn nearly_full_member_sends_before_it_receives() {
    let (moves, room) = (moves(vec![(0, 1, 40), (1, 2, 50)]), [0, 1, 50]);
    for at_once in [1, 4] {
        assert_eq!(schedule(&moves, &room, at_once).rounds, [[1], [0]]);
    }
    assert_eq!(in_order(&moves, &room).rounds, [[1], [0]]);
    let dependencies =
        |room: &[u64]| space_dependencies(&layout(&moves, room), &moves, |index| [1, 0][index]);
    assert_eq!(dependencies(&room), [vec![1], vec![]]);
    assert!(dependencies(&[0, 40, 50]).concat().is_empty());
}

/// If two moves each need the other's space, one exceeds the capacity.
#[test]
fn swap_without_space_runs_one_move_at_a_time() {
    let moves = moves(vec![(0, 1, 5), (1, 0, 5)]);
    let stuck = Rounds::concurrent(&layout(&moves, &[4, 4]), &moves, 2);
    assert_eq!((stuck.rounds.len(), check(&moves, &[4, 4], 2, &stuck)), (2, 1));
    assert_eq!(schedule(&moves, &[5, 0], 2).rounds, [[1], [0]]);
}
