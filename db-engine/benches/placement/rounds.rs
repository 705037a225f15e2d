//! Benchmarks `Rounds::concurrent` against a first-fit schedule.

use std::collections::BTreeSet;

use db_engine::placement::ReplicaMove;
use db_engine::placement::rounds::Rounds;

use crate::instance::Instance;
use crate::meter::{Random, timed};

/// Name, old members, new members and moves.
const TO_NEW: [(&str, u32, u32, u32); 3] = [
    ("100 + 10, 2,700 moves", 100, 10, 2_700),
    ("1,000 + 100, 27,000 moves", 1_000, 100, 27_000),
    ("10,000 + 1,000, 270,000 moves", 10_000, 1_000, 270_000),
];
const BETWEEN: [(&str, u32, u32); 2] = [
    ("1,000, between any, 27,000 moves", 1_000, 27_000),
    ("10,000, between any, 270,000", 10_000, 270_000),
];

pub(super) fn report() {
    println!("Rounds, one transfer at a time for each member; rounds / bound and CPU milliseconds");
    println!("{:<36} {:>9} {:>8} {:>9} {:>8}", "instance", "ours", "ms", "first fit", "ms");
    for (name, old, new, count) in TO_NEW {
        let mut random = Random(u64::from(count));
        print_row(name, old + new, &moves(&mut random, count, 0..old, old..old + new));
    }
    for (name, members, count) in BETWEEN {
        let mut random = Random(u64::from(count));
        print_row(name, members, &moves(&mut random, count, 0..members, 0..members));
    }
}

fn print_row(name: &str, members: u32, moves: &[ReplicaMove]) {
    // The scheduler reads only the free space and the number of groups from the layout.
    let groups = u32::try_from(moves.len()).unwrap_or(u32::MAX);
    let layout =
        Instance { old: members, new: 0, groups, sigma: 0.0, zones: 1, databases: 1 }.layout();
    let (found, took) = timed(|| Rounds::concurrent(&layout, moves, 1));
    let (naive, naive_took) = timed(|| first_fit_rounds(moves));
    let ratio = |rounds: usize| rounds as f64 / found.bound as f64;
    println!(
        "{name:<36} {:>9.4} {took:>8.0} {:>9.4} {naive_took:>8.0}",
        ratio(found.rounds.len()),
        ratio(naive)
    );
}

/// Puts each move in the first round in which both its members are free, and returns the round count.
fn first_fit_rounds(moves: &[ReplicaMove]) -> usize {
    let mut busy: BTreeSet<(u32, usize)> = BTreeSet::new();
    let mut round_count = 0;
    for transfer in moves {
        let free = |round: &usize| {
            !busy.contains(&(transfer.from, *round)) && !busy.contains(&(transfer.to, *round))
        };
        let round = (0..).find(free).unwrap_or_default();
        busy.extend([(transfer.from, round), (transfer.to, round)]);
        round_count = round_count.max(round + 1);
    }
    round_count
}

fn moves(
    random: &mut Random,
    count: u32,
    from: std::ops::Range<u32>,
    to: std::ops::Range<u32>,
) -> Vec<ReplicaMove> {
    let mut moves = Vec::new();
    // All members send and receive equally often, as in a rebalance.
    let (mut sources, mut targets) = (Vec::new(), Vec::new());
    while moves.len() < count as usize {
        let (source, target) = (
            random.draw(&mut sources, || from.clone().collect()),
            random.draw(&mut targets, || to.clone().collect()),
        );
        if source != target {
            let group = u32::try_from(moves.len()).unwrap_or_default();
            moves.push(ReplicaMove { group, from: source, to: target, bytes: 1 });
        }
    }
    moves
}
