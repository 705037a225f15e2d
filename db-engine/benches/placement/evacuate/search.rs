//! IoTDB's target selection for removed members (`removeNodeReplicaSelect` of its greedy copyset allocator), implemented from its
//! description.
//!
//! Replicas with the fewest candidates go first, in batches of twelve. A depth-first search finds the assignment with the lowest
//! [`Cost`], and prunes only prefixes that are no better than the best so far. It ignores sizes and zones.

use db_engine::placement::ReplicaMove;
use db_engine::placement::layout::{Layout, MoveRole};
use db_engine::placement::separation::Separation;

use crate::fill::contest::{SolveError, run_with_timeout};
use crate::meter::Random;

const BATCH_SIZE: usize = 12;
const STEPS_PER_CLOCK_CHECK: usize = 1 << 20;

/// The most replicas on a member, the most replicas of one database on a member, and the groups that the targets share with the
/// remaining holders.
type Cost = (u32, u32, u64);

pub(super) fn search(layout: &Layout, _: Separation) -> Result<Vec<ReplicaMove>, SolveError> {
    let mut state = SearchState::new(layout);
    let order = state.order();
    let batches = order.len().div_ceil(BATCH_SIZE);
    let (mut left, mut done, mut seen) = (order.chunks(BATCH_SIZE), 0, 0_usize);
    let mut batch = left.next().map(|replicas| Batch::new(&state, replicas));
    let ended = run_with_timeout(|| {
        let Some(current) = &mut batch else { return true };
        seen += STEPS_PER_CLOCK_CHECK;
        if current.advance(&mut state) {
            state.apply(current);
            done += 1;
            batch = left.next().map(|replicas| Batch::new(&state, replicas));
        }
        batch.is_none()
    });
    let progress = || format!("{done} of {batches} batches, {} M steps", seen / 1_000_000);
    ended.map(|()| state.moves()).ok_or_else(|| SolveError::TimeoutInAllScenarios(progress()))
}

struct SearchState<'a> {
    layout: &'a Layout,
    holders_by_replica: Vec<u32>,
    counts: Vec<u32>,
    /// Replica counts, by database and then by member.
    per_database: Vec<Vec<u32>>,
    /// The number of groups that each pair of members shares, as a row-major matrix.
    shared: Vec<u32>,
    random: Random,
}

impl<'a> SearchState<'a> {
    fn new(layout: &'a Layout) -> Self {
        let members = layout.members().len();
        let groups = 0..u32::try_from(layout.group_count()).unwrap_or(u32::MAX);
        let databases = groups.clone().map(|group| layout.group(group).database as usize + 1).max();
        let mut per_database = vec![vec![0; members]; databases.unwrap_or(0)];
        let (mut counts, mut shared) = (vec![0; members], vec![0; members * members]);
        let stays = |member: &&u32| layout.member(**member).move_role == MoveRole::Balanced;
        for group in groups {
            for one in layout.holders(group).iter().filter(stays) {
                counts[*one as usize] += 1;
                per_database[layout.group(group).database as usize][*one as usize] += 1;
                for other in layout.holders(group).iter().filter(|holder| *holder != one) {
                    shared[*one as usize * members + *other as usize] += 1;
                }
            }
        }
        let holders_by_replica = layout.all_holders().to_vec();
        Self { layout, holders_by_replica, counts, per_database, shared, random: Random(1) }
    }

    /// The replicas to move, sorted by their number of candidates.
    fn order(&mut self) -> Vec<usize> {
        let leaves = |replica: &usize| {
            self.layout.member(self.holders_by_replica[*replica]).move_role == MoveRole::Draining
        };
        let mut all: Vec<usize> = (0..self.holders_by_replica.len()).filter(leaves).collect();
        all.sort_by_cached_key(|replica| self.candidates(*replica).len());
        all
    }

    fn candidates(&self, replica: usize) -> Vec<u32> {
        let group_replicas = self.layout.replicas(self.layout.group_of(replica));
        let holders = &self.holders_by_replica[group_replicas];
        let all = (0..).zip(self.layout.members());
        let takes = all.filter(|(index, member)| {
            member.move_role == MoveRole::Balanced && !holders.contains(index)
        });
        takes.map(|(index, _)| index).collect()
    }

    fn add(&mut self, replica: &DrainedReplica, to: u32) {
        self.counts[to as usize] += 1;
        self.per_database[replica.database][to as usize] += 1;
    }

    fn remove(&mut self, replica: &DrainedReplica, to: u32) {
        self.counts[to as usize] -= 1;
        self.per_database[replica.database][to as usize] -= 1;
    }

    fn apply(&mut self, batch: &Batch) {
        let members = self.counts.len();
        for (replica, to) in batch.replicas.iter().zip(&batch.best_to) {
            self.add(replica, *to);
            self.holders_by_replica[replica.index] = *to;
            for other in &replica.others {
                self.shared[*to as usize * members + *other as usize] += 1;
                self.shared[*other as usize * members + *to as usize] += 1;
            }
        }
    }

    fn moves(&self) -> Vec<ReplicaMove> {
        let all = self.layout.all_holders().iter().zip(&self.holders_by_replica).enumerate();
        let moved = all.filter(|(_, (from, to))| from != to).map(|(replica, (from, to))| {
            let bytes = self.layout.all_bytes()[replica];
            ReplicaMove { group: self.layout.group_of(replica), from: *from, to: *to, bytes }
        });
        moved.collect()
    }
}

struct DrainedReplica {
    index: usize,
    group: u32,
    database: usize,
    candidates: Vec<u32>,
    /// The group's remaining holders.
    others: Vec<u32>,
}

/// A resumable depth-first search.
struct Batch {
    replicas: Vec<DrainedReplica>,
    /// The index of the next candidate at each depth.
    next: Vec<usize>,
    to: Vec<u32>,
    costs: Vec<Cost>,
    best: Cost,
    best_to: Vec<u32>,
}

impl Batch {
    fn new(state: &SearchState<'_>, indexes: &[usize]) -> Self {
        let layout = state.layout;
        let mut random = Random(state.random.0 + indexes[0] as u64);
        let leaving = |index: &usize| {
            let group = layout.group_of(*index);
            let mut left = state.candidates(*index);
            let count = left.len();
            let candidates = (0..count).map(|_| random.draw(&mut left, Vec::new)).collect();
            let holders = state.holders_by_replica[layout.replicas(group)].iter().copied();
            let others = holders
                .filter(|holder| layout.member(*holder).move_role == MoveRole::Balanced)
                .collect();
            let database = layout.group(group).database as usize;
            DrainedReplica { index: *index, group, database, candidates, others }
        };
        let replicas = indexes.iter().map(leaving).collect();
        let most = state.counts.iter().max().copied().unwrap_or(0);
        let per_database = state.per_database.iter().flatten().max().copied().unwrap_or(0);
        Self {
            replicas,
            next: vec![0],
            to: Vec::new(),
            costs: vec![(most, per_database, 0)],
            best: (u32::MAX, 0, 0),
            best_to: Vec::new(),
        }
    }

    /// Continues the search for a bounded number of steps. Returns whether it is complete.
    fn advance(&mut self, state: &mut SearchState<'_>) -> bool {
        for _ in 0..STEPS_PER_CLOCK_CHECK {
            let depth = self.to.len();
            let Some(next) = self.next.get_mut(depth) else { return true };
            let replica = &self.replicas[depth];
            let Some(to) = replica.candidates.get(*next).copied() else {
                self.next.pop();
                let Some(last) = self.to.pop() else { return true };
                self.costs.pop();
                state.remove(&self.replicas[depth - 1], last);
                continue;
            };
            *next += 1;
            let cost = self.cost(state, to);
            if cost >= self.best || self.is_taken(to) {
                continue;
            }
            if depth + 1 == self.replicas.len() {
                self.best = cost;
                self.best_to.clone_from(&self.to);
                self.best_to.push(to);
                continue;
            }
            state.add(replica, to);
            self.to.push(to);
            self.costs.push(cost);
            self.next.push(0);
        }
        false
    }

    /// The cost after assigning the next replica to `to`.
    fn cost(&self, state: &SearchState<'_>, to: u32) -> Cost {
        let (depth, members) = (self.to.len(), state.counts.len());
        let replica = &self.replicas[depth];
        let (most, per_database, pairs) = self.costs[depth];
        let shared = |other: &u32| u64::from(state.shared[to as usize * members + *other as usize]);
        (
            most.max(state.counts[to as usize] + 1),
            per_database.max(state.per_database[replica.database][to as usize] + 1),
            pairs + replica.others.iter().map(shared).sum::<u64>(),
        )
    }

    /// Whether another replica of the group is already assigned to `to`.
    fn is_taken(&self, to: u32) -> bool {
        let group = self.replicas[self.to.len()].group;
        let assigned = self.replicas.iter().zip(&self.to);
        assigned.into_iter().any(|(other, there)| other.group == group && *there == to)
    }
}
