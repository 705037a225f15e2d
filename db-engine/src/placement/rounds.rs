//! Schedules moves in rounds, within each member's concurrency limit and free space.
//!
//! Each round greedily takes the moves that fit. A move frees space on its source only when its
//! round ends. If no remaining move has space, the next move runs alone anyway, and relies on the
//! reserve that a member's capacity excludes. That cannot happen if the final placement fits and
//! the moves form no cycle among the members.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};

use super::ReplicaMove;
use super::layout::Layout;
use super::random::SplitMix;

/// The maximum number of attempts to shorten a schedule. More attempts rarely save a round.
const MAX_RETRIES: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rounds {
    /// The rounds of concurrent moves, each a list of indexes into the caller's moves. A round
    /// starts when the previous one ends.
    pub rounds: Vec<Vec<usize>>,
    /// A lower bound on the rounds, from the busiest member and the busiest group.
    pub bound: usize,
}

impl Rounds {
    /// Schedules up to `at_once` transfers per member, incoming and outgoing together, and one per
    /// group. `layout` is the state before the moves.
    ///
    /// The moves of the busiest members and groups go first. If the schedule exceeds the bound, its
    /// rounds are reordered and packed again (iterated greedy, Culberson 1992). Time: `rounds`
    /// sorts of the moves.
    pub fn concurrent(layout: &Layout, moves: &[ReplicaMove], at_once: u32) -> Self {
        let at_once = at_once.max(1) as usize;
        let initial = Scheduler::new(layout, moves, at_once);
        let bound = initial.bound();
        let mut best = initial.clone().pack((0..moves.len()).collect(), true);
        let mut random = SplitMix::default();
        for retry in 0..MAX_RETRIES {
            if best.rounds.len() == bound {
                break;
            }
            let mut reordered: Vec<&Vec<usize>> = best.rounds.iter().rev().collect();
            if retry % 2 == 1 {
                reordered.sort_by_cached_key(|_| random.below(1 << 30));
            }
            let order = reordered.into_iter().flatten().copied().collect();
            let next = initial.clone().pack(order, false);
            if (next.overfills, next.rounds.len()) <= (best.overfills, best.rounds.len()) {
                best = next;
            }
        }
        Self { rounds: best.rounds, bound }
    }

    /// Schedules one move at a time. `order` lists the indexes of all moves. A move runs later than
    /// listed only while its target lacks space.
    pub fn sequential(layout: &Layout, moves: &[ReplicaMove], order: Vec<usize>) -> Self {
        let mut scheduler = Scheduler::new(layout, moves, 1);
        let mut pending = VecDeque::from(order);
        while let Some(index) = pending
            .remove(pending.iter().position(|index| scheduler.has_space(*index)).unwrap_or(0))
        {
            scheduler.start(index);
            scheduler.finish(vec![index]);
        }
        Self { rounds: scheduler.rounds, bound: moves.len() }
    }
}

/// Returns the moves that must finish before each move, for a caller that does not wait for whole
/// rounds. If a member cannot hold all incoming replicas beside its current ones, a move to that
/// member follows the moves off it in earlier rounds. `round` gives the round of a move's index.
pub fn space_dependencies(
    layout: &Layout,
    moves: &[ReplicaMove],
    round: impl Fn(usize) -> u64,
) -> Vec<Vec<usize>> {
    let mut peak_bytes = layout.bytes_per_member();
    let mut outgoing = vec![Vec::new(); peak_bytes.len()];
    for (index, transfer) in moves.iter().enumerate() {
        let peak = &mut peak_bytes[transfer.to as usize];
        *peak = peak.saturating_add(transfer.bytes);
        outgoing[transfer.from as usize].push(index);
    }
    let dependencies = |(index, transfer): (usize, &ReplicaMove)| {
        if peak_bytes[transfer.to as usize] <= layout.member(transfer.to).capacity {
            return Vec::new();
        }
        let sends = outgoing[transfer.to as usize].iter().copied();
        sends.filter(|send| round(*send) < round(index)).collect()
    };
    moves.iter().enumerate().map(dependencies).collect()
}

/// A schedule under construction.
#[derive(Clone)]
struct Scheduler<'a> {
    moves: &'a [ReplicaMove],
    at_once: usize,
    /// Each member's capacity, less the replicas that it holds or is receiving.
    free_bytes: Vec<i128>,
    /// The number of unscheduled moves of each member, and of each group.
    member_moves: Vec<usize>,
    group_moves: Vec<usize>,
    rounds: Vec<Vec<usize>>,
    /// The number of moves that start without enough space.
    overfills: usize,
}

impl<'a> Scheduler<'a> {
    fn new(layout: &Layout, moves: &'a [ReplicaMove], at_once: usize) -> Self {
        let members = layout.members().iter().zip(layout.bytes_per_member());
        let free_bytes =
            members.map(|(member, held)| i128::from(member.capacity) - i128::from(held)).collect();
        let mut member_moves = vec![0; layout.members().len()];
        let mut group_moves = vec![0; layout.group_count()];
        for transfer in moves {
            member_moves[transfer.from as usize] += 1;
            member_moves[transfer.to as usize] += 1;
            group_moves[transfer.group as usize] += 1;
        }
        let (rounds, overfills) = (Vec::new(), 0);
        Self { moves, at_once, free_bytes, member_moves, group_moves, rounds, overfills }
    }

    fn bound(&self) -> usize {
        let members = self.member_moves.iter().map(|count| count.div_ceil(self.at_once));
        members.chain(self.group_moves.iter().copied()).max().unwrap_or(0)
    }

    /// Fills each round with the first moves of `pending` that fit.
    fn pack(mut self, mut pending: Vec<usize>, busiest_first: bool) -> Self {
        while !pending.is_empty() {
            if busiest_first {
                pending.sort_by_cached_key(|index| Reverse(self.backlog(*index)));
            }
            let mut transfers = vec![0; self.free_bytes.len()];
            let (mut round, mut groups) = (Vec::new(), BTreeSet::new());
            pending.retain(|index| {
                let ReplicaMove { group, from, to, .. } = self.moves[*index];
                let fits = transfers[from as usize] < self.at_once
                    && transfers[to as usize] < self.at_once
                    && self.has_space(*index)
                    && groups.insert(group);
                if fits {
                    transfers[from as usize] += 1;
                    transfers[to as usize] += 1;
                    self.start(*index);
                    round.push(*index);
                }
                !fits
            });
            if round.is_empty() {
                round.push(pending.remove(0));
                self.start(round[0]);
            }
            self.finish(round);
        }
        self
    }

    /// The unscheduled work of a move's source, target and group, in transfer slots.
    fn backlog(&self, index: usize) -> usize {
        let ReplicaMove { group, from, to, .. } = self.moves[index];
        let members = self.member_moves[from as usize] + self.member_moves[to as usize];
        self.group_moves[group as usize].saturating_mul(self.at_once).saturating_add(members)
    }

    fn has_space(&self, index: usize) -> bool {
        let ReplicaMove { to, bytes, .. } = self.moves[index];
        i128::from(bytes) <= self.free_bytes[to as usize]
    }

    fn start(&mut self, index: usize) {
        self.overfills += usize::from(!self.has_space(index));
        let ReplicaMove { to, bytes, .. } = self.moves[index];
        self.free_bytes[to as usize] -= i128::from(bytes);
    }

    fn finish(&mut self, round: Vec<usize>) {
        for index in &round {
            let ReplicaMove { group, from, to, bytes } = self.moves[*index];
            self.free_bytes[from as usize] += i128::from(bytes);
            self.member_moves[from as usize] -= 1;
            self.member_moves[to as usize] -= 1;
            self.group_moves[group as usize] -= 1;
        }
        self.rounds.push(round);
    }
}
