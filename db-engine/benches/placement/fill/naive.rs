//! A greedy baseline that moves replicas from the fullest member to the emptiest.

use std::collections::BTreeSet;

use db_engine::placement::ReplicaMove;
use db_engine::placement::layout::Layout;
use db_engine::placement::separation::{Separation, SeparationRule};

use super::contest::{SolveError, run_with_timeout};
use super::judge::TargetShares;

const MOVES_PER_CLOCK_CHECK: usize = 1_000;

/// Repeatedly moves the fullest member's largest replica to the emptiest valid target. A move must keep the target at or below
/// its share, and the source at or above its lower limit. Stops when all members are within their limits or no move helps.
pub(crate) fn naive(layout: &Layout, apart: Separation) -> Result<Vec<ReplicaMove>, SolveError> {
    let mut pass = GreedyFill::new(layout, apart);
    let run_batch = || (0..MOVES_PER_CLOCK_CHECK).any(|_| !pass.step());
    let is_done = run_with_timeout(run_batch);
    let moves = pass.moves;
    is_done
        .map(|()| moves.clone())
        .ok_or_else(|| SolveError::Timeout(format!("{} moves", moves.len())))
}

struct GreedyFill<'a> {
    layout: &'a Layout,
    rule: SeparationRule,
    shares: TargetShares,
    held: Vec<u64>,
    holders: Vec<u32>,
    /// Each member's movable replicas, smallest first.
    movable: Vec<Vec<u32>>,
    /// The members of each partition, sorted by excess load.
    order: Vec<BTreeSet<(i64, u32)>>,
    /// Each member's index into `order`.
    partition: Vec<usize>,
    /// All members that can still send a replica, sorted by excess load.
    sources: BTreeSet<(i64, u32)>,
    moves: Vec<ReplicaMove>,
}

impl<'a> GreedyFill<'a> {
    fn new(layout: &'a Layout, apart: Separation) -> Self {
        let mut movable = vec![Vec::new(); layout.members().len()];
        for (replica, holder) in (0_u32..).zip(layout.all_holders()) {
            movable[*holder as usize].push(replica);
        }
        let size = |replica: &u32| (layout.all_bytes()[*replica as usize], *replica);
        movable.iter_mut().for_each(|movable| movable.sort_unstable_by_key(size));
        let (shares, held) = (TargetShares::new(layout, apart), layout.bytes_per_member());
        let over = held.iter().zip(&shares.even).map(|(held, even)| excess(*held, *even));
        let sources: BTreeSet<(i64, u32)> = over.zip(0..).collect();
        let mut partition = vec![0; held.len()];
        for (nth, members) in shares.partitions.iter().enumerate() {
            members.iter().for_each(|member| partition[*member as usize] = nth);
        }
        let mut order = vec![BTreeSet::new(); shares.partitions.len()];
        sources.iter().for_each(|source| {
            order[partition[source.1 as usize]].insert(*source);
        });
        let (rule, holders) =
            (SeparationRule::for_moves(layout, apart), layout.all_holders().to_vec());
        let moves = Vec::new();
        Self { layout, rule, shares, held, holders, movable, order, partition, sources, moves }
    }

    /// Makes at most one move. Returns whether work remains.
    fn step(&mut self) -> bool {
        let Some((_, from)) = self.sources.last().copied() else { return false };
        let lacks =
            |entry: &(i64, u32)| self.held[entry.1 as usize] < self.shares.lo[entry.1 as usize];
        let is_full = !self.order.iter().filter_map(BTreeSet::first).any(lacks);
        if is_full && self.held[from as usize] <= self.shares.hi[from as usize] {
            return false;
        }
        match self.largest(from) {
            Some((nth, to)) => self.send(from, nth, to),
            None => {
                self.sources.pop_last();
            }
        }
        true
    }

    /// The largest movable replica and its target.
    fn largest(&self, from: u32) -> Option<(usize, u32)> {
        let movable = &self.movable[from as usize];
        let size = |replica: &u32| self.layout.all_bytes()[*replica as usize];
        let spare = self.held[from as usize].saturating_sub(self.shares.lo[from as usize]);
        let least = size(movable.first()?);
        for (over, to) in &self.order[self.partition[from as usize]] {
            let most = spare.min(u64::try_from(-over).unwrap_or(0));
            if most < least {
                return None;
            }
            let fit = movable.partition_point(|replica| size(replica) <= most);
            let may_go = |nth: &usize| {
                let replica = movable[*nth] as usize;
                let group = self.layout.group_of(replica);
                self.rule.conflict(self.layout, &self.holders, group, replica, *to).is_none()
            };
            if let Some(nth) = (0..fit).rev().find(may_go) {
                return Some((nth, *to));
            }
        }
        None
    }

    fn send(&mut self, from: u32, nth: usize, to: u32) {
        let replica = self.movable[from as usize].remove(nth) as usize;
        let bytes = self.layout.all_bytes()[replica];
        self.holders[replica] = to;
        let left = self.held[from as usize] - bytes;
        self.set_load(from, left);
        self.set_load(to, self.held[to as usize] + bytes);
        self.moves.push(ReplicaMove { group: self.layout.group_of(replica), from, to, bytes });
    }

    fn set_load(&mut self, member: u32, bytes: u64) {
        let index = member as usize;
        let old = (excess(self.held[index], self.shares.even[index]), member);
        let new = (excess(bytes, self.shares.even[index]), member);
        self.held[index] = bytes;
        for set in [&mut self.order[self.partition[index]], &mut self.sources] {
            if set.remove(&old) {
                set.insert(new);
            }
        }
    }
}

fn excess(held: u64, even: u64) -> i64 {
    held as i64 - even as i64
}
