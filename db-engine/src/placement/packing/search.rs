//! Local search that improves the packed placement when replicas are few and large.
//!
//! It uses threshold accepting (Dueck and Scheuer 1990), a form of annealing without logarithms: a change is accepted if its cost
//! is below a threshold that falls to zero. Integer arithmetic and a fixed random sequence make the result deterministic.

use crate::placement::certificate::Optimality;
use crate::placement::layout::MoveRole;
use crate::placement::packing::draft::PlacementDraft;
use crate::placement::packing::exact::{is_ruled_out, neighbourhood, solve_layout};
use crate::placement::random::SplitMix;
use crate::placement::separation::SeparationRule;
use crate::placement::shares::Shares;

/// Local search is skipped above this many replicas, because greedy placement is then within 0.1% of the lower bound.
pub(crate) const MAX_REPLICAS: usize = 20_000;

/// The number of random changes tried per replica in one local search run. The total is clamped to `ATTEMPTS`.
const ATTEMPTS_PER_REPLICA: usize = 600;
const ATTEMPTS: std::ops::RangeInclusive<usize> = 100_000..=2_000_000;

/// The maximum number of local search runs. Each run starts from the best placement so far, with half the previous run's initial
/// threshold for accepting worse changes. That threshold resets every `COOLING_CYCLE` runs.
const RUNS: usize = 8;
const COOLING_CYCLE: usize = 4;

/// The range of the penalty per byte of imbalance, in sixteenths of a moved byte. The penalty rises while members are unbalanced
/// and falls otherwise, which keeps the search near the feasible boundary (strategic oscillation, Glover 1989).
const PENALTY: std::ops::RangeInclusive<i128> = 20..=320;
const INITIAL_PENALTY: i128 = 40;

/// The number of attempted changes after which the local search adjusts its penalty for imbalance.
const PENALTY_INTERVAL: usize = 200;

/// The number of local search runs before the exact search starts. Their result gives the exact search an upper bound.
const INITIAL_RUNS: usize = 2;

/// With at most this many replicas, local search is not resumed after the exact search, because it finds no improvement.
const FEW_REPLICAS: usize = 300;

/// The search stops once the bytes moved exceed their lower bound by at most the bound divided by this value.
const GAP_DIVISOR: u64 = 1000;

/// With many replicas, local search is slow, so it stops within `bound / LARGE_GAP_DIVISOR` bytes of the lower bound.
const LARGE_GAP_DIVISOR: u64 = 200;

/// The step budget for optimizing a few members at a time exactly.
const NEIGHBOURHOOD_STEPS: u64 = 40_000_000;

/// The step budget for finding any balanced placement before the exact search. A known solution lets that search prune more.
const FEASIBILITY_STEPS: u64 = 3_000_000;

/// Minimizes the bytes moved, with members within their limits or as close as possible. Runs the local search, then the exact
/// search. If that exceeds its budget, optimizes a few members at a time and resumes the local search. Priced layouts use only
/// the local search. `bound` is a lower bound on the bytes moved.
pub(crate) fn search(
    draft: &mut PlacementDraft<'_>,
    rule: &SeparationRule,
    shares: &Shares,
    bound: u64,
) -> Optimality {
    let is_ruled_out = is_ruled_out(draft.layout, shares);
    let enough = bound.saturating_add(bound / GAP_DIVISOR);
    let is_done = |draft: &PlacementDraft<'_>, most| {
        draft.moved <= most && shares.total_violation(&draft.held) == 0
    };
    let is_few = draft.planned.len() <= FEW_REPLICAS;
    let walk_goal = if is_few { enough } else { bound.saturating_add(bound / LARGE_GAP_DIVISOR) };
    walk(draft, rule, shares, walk_goal, 0..INITIAL_RUNS);
    if is_done(draft, bound) {
        return Optimality::Optimal;
    }
    if shares.total_violation(&draft.held) > 0 && !is_ruled_out {
        neighbourhood::improve(draft, rule, shares, u64::MAX, FEASIBILITY_STEPS);
    }
    let proof =
        if is_ruled_out { Optimality::Impossible } else { solve_layout(draft, rule, shares) };
    if proof == Optimality::BoundOnly && !is_done(draft, enough) {
        neighbourhood::improve(draft, rule, shares, enough, NEIGHBOURHOOD_STEPS);
        if !is_few {
            walk(draft, rule, shares, walk_goal, INITIAL_RUNS..RUNS);
        }
    }
    if is_done(draft, bound) { Optimality::Optimal } else { proof }
}

/// Runs the local search, and stops early once a feasible placement moves at most `enough`.
fn walk(
    draft: &mut PlacementDraft<'_>,
    rule: &SeparationRule,
    shares: &Shares,
    enough: u64,
    runs: std::ops::Range<usize>,
) {
    let targets: Vec<u32> = draft
        .layout
        .member_indexes()
        .filter(|index| draft.layout.member(*index).move_role == MoveRole::Balanced)
        .collect();
    let may_move = |replica: &usize| {
        draft.layout.member(draft.origin(*replica)).move_role != MoveRole::Frozen
            && draft.bytes(*replica) > 0
    };
    let replicas: Vec<usize> = (0..draft.planned.len()).filter(may_move).collect();
    if targets.is_empty() || replicas.is_empty() {
        return;
    }
    let mean = replicas.iter().map(|it| u128::from(draft.bytes(*it))).sum::<u128>()
        / replicas.len() as u128;

    let best = (shares.total_violation(&draft.held), draft.moved);
    let (at, draws, penalty) = (draft.planned.clone(), SplitMix::default(), INITIAL_PENALTY);
    let attempts =
        (replicas.len() * ATTEMPTS_PER_REPLICA).clamp(*ATTEMPTS.start(), *ATTEMPTS.end());
    let mut walk = LocalSearch { draft, rule, shares, targets, replicas, draws, penalty, best, at };
    for run in runs {
        if walk.best.0 == 0 && walk.best.1 <= enough {
            break;
        }
        walk.run(
            attempts,
            i128::try_from(mean).unwrap_or(i128::MAX) / (1 << (run % COOLING_CYCLE)),
        );
    }
}

struct LocalSearch<'a, 'b> {
    draft: &'a mut PlacementDraft<'b>,
    rule: &'a SeparationRule,
    shares: &'a Shares,
    targets: Vec<u32>,
    replicas: Vec<usize>,
    draws: SplitMix,
    penalty: i128,
    /// The imbalance and the bytes moved of the best placement so far. `at` has each replica's member in that placement.
    best: (u128, u64),
    at: Vec<u32>,
}

impl LocalSearch<'_, '_> {
    fn run(&mut self, attempts: usize, initial_threshold: i128) {
        let mut violation = self.shares.total_violation(&self.draft.held);
        for step in 0..attempts {
            if step % PENALTY_INTERVAL == 0 {
                self.set_penalty(violation > 0);
            }
            let left = (attempts - step) as i128;
            let threshold = initial_threshold * left / attempts as i128 * left / attempts as i128;
            let change = if self.draws.below(2) == 0 { self.relocation() } else { self.exchange() };
            let Some(change) = change else { continue };
            let worse = self.attempt(&change, threshold);
            let Some(worse) = worse else { continue };
            violation = violation.saturating_add_signed(worse);
            let here = (violation, self.draft.moved);
            if here < self.best {
                self.best = here;
                self.at.clone_from(&self.draft.planned);
            }
        }
        for replica in 0..self.at.len() {
            let to = self.at[replica];
            if self.draft.planned[replica] != to {
                self.draft.assign(replica, to);
            }
        }
    }

    fn set_penalty(&mut self, is_outside: bool) {
        let next = if is_outside { self.penalty * 9 / 8 + 1 } else { self.penalty * 7 / 8 };
        self.penalty = next.clamp(*PENALTY.start(), *PENALTY.end());
    }

    /// Proposes moving one replica to a random member or back to its original holder.
    fn relocation(&mut self) -> Option<[(usize, u32); 2]> {
        let replica = self.random_replica();
        let home = self.draft.origin(replica);
        let to = if self.draft.is_moved(replica) && self.draws.below(2) == 0 {
            home
        } else {
            let at = self.draws.below(self.targets.len());
            self.targets[at]
        };
        (self.draft.planned[replica] != to).then_some([(replica, to); 2])
    }

    /// Proposes swapping two random replicas. A replica that has already moved may return to its original holder instead.
    fn exchange(&mut self) -> Option<[(usize, u32); 2]> {
        let (one, other) = (self.random_replica(), self.random_replica());
        let there = self.draft.planned[other];
        let to = if self.draft.is_moved(one) && self.draws.below(2) == 0 {
            self.draft.origin(one)
        } else {
            there
        };
        let ends = (self.draft.planned[one], to);
        (ends.0 != ends.1 && there != ends.0).then_some([(one, ends.1), (other, ends.0)])
    }

    /// Applies a move or swap if it is valid and costs at most `threshold`. Returns the resulting change in the imbalance.
    fn attempt(&mut self, change: &[(usize, u32); 2], threshold: i128) -> Option<i128> {
        let [first, second] = *change;
        let back =
            [(first.0, self.draft.planned[first.0]), (second.0, self.draft.planned[second.0])];
        let moved = self.draft.moved;
        let members = [first.1, second.1, back[0].1, back[1].1];
        let before = self.violation(members);
        let held = change.map(|(_, to)| self.draft.held[to as usize]);
        let count = if first == second { 1 } else { 2 };
        for (done, (replica, to)) in change.iter().take(count).enumerate() {
            if !self.draft.can_move(self.rule, *replica, *to) {
                self.undo(&back[..done]);
                return None;
            }
            self.draft.assign(*replica, *to);
        }
        let mut grown = change.iter().zip(held).take(count);
        if grown.any(|((_, to), before)| self.is_overfilled(*to, before)) {
            self.undo(&back[..count]);
            return None;
        }
        let worse = self.violation(members) - before;
        let outside = worse;
        let cost = i128::from(self.draft.moved) - i128::from(moved) + self.penalty * outside / 16;
        if cost > threshold {
            self.undo(&back[..count]);
            return None;
        }
        Some(worse)
    }

    /// True if a member now holds more than `before` bytes and also more than its capacity.
    fn is_overfilled(&self, member: u32, before: u64) -> bool {
        let held = self.draft.held[member as usize];
        held > before && held > self.draft.layout.member(member).capacity
    }

    fn undo(&mut self, back: &[(usize, u32)]) {
        for (replica, from) in back.iter().rev() {
            self.draft.assign(*replica, *from);
        }
    }

    /// The total bytes by which the given members are outside their size limits. A repeated member counts once.
    fn violation(&self, members: [u32; 4]) -> i128 {
        let is_first = |at: &usize| !members[..*at].contains(&members[*at]);
        let first = (0..members.len()).filter(is_first);
        let out = |index: usize| self.shares.violation(index, self.draft.held[index]);
        first.map(|at| i128::from(out(members[at] as usize))).sum()
    }

    fn random_replica(&mut self) -> usize {
        let at = self.draws.below(self.replicas.len());
        self.replicas[at]
    }
}
