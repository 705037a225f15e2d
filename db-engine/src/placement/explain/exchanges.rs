//! Pairs moves that compensate each other: swaps between two members, and members that both send
//! and receive.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::super::ReplicaMove;

/// Links each replica move to the moves that offset it, such as the other half of a swap. Links
/// index the sorted `moves`.
#[derive(Clone, Debug, Default)]
pub(super) struct Exchanges {
    moves: Vec<ReplicaMove>,
    /// For each move, a move in the opposite direction between the same two members, if any. The
    /// pairing is one-to-one.
    opposite: Vec<Option<usize>>,
    /// For each move, another move that brings a replica to its source member. `None` if that
    /// member loses data overall.
    to_source: Vec<Option<usize>>,
    /// For each move, another move that takes a replica from its target member. `None` if that
    /// member gains data overall.
    from_target: Vec<Option<usize>>,
}

/// A member's moves, largest first.
#[derive(Default)]
struct MemberMoves {
    outgoing: Vec<usize>,
    incoming: Vec<usize>,
}

impl Exchanges {
    /// Pairs the moves that offset each other, largest first, per member pair and per member. Time:
    /// one sort of the moves.
    pub(super) fn new(moves: &[ReplicaMove]) -> Self {
        let mut moves = moves.to_vec();
        moves.sort_unstable();
        let none = vec![None; moves.len()];
        let (mut opposite, mut to_source, mut from_target) = (none.clone(), none.clone(), none);
        let mut order: Vec<usize> = (0..moves.len()).collect();
        order.sort_by_key(|index| Reverse(moves[*index].bytes));
        let mut between: BTreeMap<(u32, u32), MemberMoves> = BTreeMap::new();
        let mut members: BTreeMap<u32, MemberMoves> = BTreeMap::new();
        for index in order {
            let ReplicaMove { from, to, .. } = moves[index];
            let both = between.entry((from.min(to), from.max(to))).or_default();
            if from < to {
                both.outgoing.push(index)
            } else {
                both.incoming.push(index)
            }
            members.entry(from).or_default().outgoing.push(index);
            members.entry(to).or_default().incoming.push(index);
        }
        for MemberMoves { outgoing, incoming } in between.values() {
            for (one, other) in outgoing.iter().zip(incoming) {
                (opposite[*one], opposite[*other]) = (Some(*other), Some(*one));
            }
        }
        for MemberMoves { outgoing, incoming } in members.values() {
            let sum =
                |of: &[usize]| of.iter().map(|index| u128::from(moves[*index].bytes)).sum::<u128>();
            let (sent, received) = (sum(outgoing), sum(incoming));
            if sent <= received {
                pair(outgoing, incoming, &opposite, &mut to_source);
            }
            if received <= sent {
                pair(incoming, outgoing, &opposite, &mut from_target);
            }
        }
        Self { moves, opposite, to_source, from_target }
    }

    /// Returns the moves that offset `one`: a move in the opposite direction, a move to its source,
    /// and a move from its target.
    pub(super) fn for_move(&self, one: ReplicaMove) -> [Option<ReplicaMove>; 3] {
        let Ok(index) = self.moves.binary_search(&one) else { return [None; 3] };
        [&self.opposite, &self.to_source, &self.from_target]
            .map(|of| of[index].map(|other| self.moves[other]))
    }

    /// The target of each move, in order and with duplicates.
    pub(super) fn targets(&self) -> impl Iterator<Item = u32> {
        self.moves.iter().map(|one| one.to)
    }

    pub(super) fn group_moves(&self, group: u32) -> &[ReplicaMove] {
        let start = self.moves.partition_point(|one| one.group < group);
        let end = self.moves.partition_point(|one| one.group <= group);
        &self.moves[start..end]
    }
}

/// Pairs each of `moves` with one of `others`, round-robin. A move is never paired with the other
/// half of its own swap.
fn pair(
    moves: &[usize],
    others: &[usize],
    opposite: &[Option<usize>],
    assigned: &mut [Option<usize>],
) {
    for (at, one) in moves.iter().enumerate() {
        let rotated = others.iter().cycle().skip(at % others.len().max(1)).take(others.len());
        assigned[*one] = rotated.copied().find(|other| opposite[*one] != Some(*other));
    }
}
