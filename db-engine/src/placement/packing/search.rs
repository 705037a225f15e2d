//! Local search that improves the packed placement when replicas are few and large.
//!
//! It uses threshold accepting (Dueck and Scheuer 1990), a form of annealing without logarithms: a
//! change is accepted if its cost is below a threshold that falls to zero. Integer arithmetic and a
//! fixed random sequence make the result deterministic.

use std::ops::RangeInclusive;

use crate::placement::layout::MoveRole;
use crate::placement::packing::draft::PlacementDraft;
use crate::placement::random::SplitMix;
use crate::placement::separation::SeparationRule;
use crate::placement::shares::{FEW_REPLICAS, SPREAD_FACTOR, Shares};

/// The search is skipped above this many replicas, because greedy placement is then within 0.1% of
/// the lower bound.
const MAX_REPLICAS: usize = 20_000;

/// The number of random changes tried per replica in one run. The total is clamped to `ATTEMPTS`.
const ATTEMPTS_PER_REPLICA: usize = 150;
const ATTEMPTS: RangeInclusive<usize> = 25_000..=500_000;

/// The maximum number of runs, each from the best placement so far. Many short runs miss the
/// optimum by less than a few long ones.
const RUNS: usize = 16;

/// The number of runs if no balance exists, and the search can only reduce the imbalance.
const RUNS_WITHOUT_BALANCE: usize = 4;

/// The number of extra runs for few replicas on unequal or restricted members.
const WIDE_RUNS: usize = 16;
const WIDE_ATTEMPTS: usize = 6_000;

/// The highest initial threshold of those runs, in average replicas on the smallest member.
const WIDE_THRESHOLD: i128 = 4 * SPREAD_FACTOR as i128;

/// The range of the penalty per byte of imbalance, in sixteenths of a moved byte. The penalty rises
/// while members are unbalanced and falls otherwise, which keeps the search near the feasible
/// boundary (strategic oscillation, Glover 1989).
const PENALTY: RangeInclusive<i128> = 12..=160;
const INITIAL_PENALTY: i128 = 40;

/// The number of attempted changes between adjustments of the penalty and the threshold.
const ATTEMPTS_PER_STAGE: usize = 200;

/// The search stops once the bytes moved are within `bound / GAP_DIVISOR` of their lower bound.
const GAP_DIVISOR: u64 = 200;

/// Reduces the imbalance, and then the bytes moved. The draft never gets worse. `bound` is a lower
/// bound on the bytes moved.
pub(crate) fn improve(
    draft: &mut PlacementDraft<'_>,
    rule: &SeparationRule,
    shares: &Shares,
    bound: u64,
) {
    let layout = draft.layout;
    if layout.replica_count() > MAX_REPLICAS {
        return;
    }
    let accepts = |member: &u32| layout.member(*member).move_role == MoveRole::Balanced;
    let targets: Vec<u32> = layout.member_indexes().filter(accepts).collect();
    let replicas: Vec<usize> =
        (0..layout.replica_count()).filter(|replica| is_movable(draft, *replica)).collect();
    if targets.is_empty() || replicas.is_empty() {
        return;
    }
    let total: u64 = replicas.iter().map(|replica| draft.bytes(*replica)).sum();
    let mean_size = i128::from(total / replicas.len() as u64);
    let attempts =
        (replicas.len() * ATTEMPTS_PER_REPLICA).clamp(*ATTEMPTS.start(), *ATTEMPTS.end());
    let runs = if shares.are_unreachable(layout) { RUNS_WITHOUT_BALANCE } else { RUNS };
    let good_enough = SearchScore { violation: 0, moved: bound + bound / GAP_DIVISOR };
    let score = SearchScore { violation: shares.total_violation(&draft.held), moved: draft.moved };
    let (random, penalty) = (SplitMix::default(), INITIAL_PENALTY);
    let mut search = LocalSearch { draft, rule, shares, targets, replicas, random, penalty, score };
    for run in 0..runs {
        if search.score <= good_enough {
            break;
        }
        search.run(attempts, mean_size >> (run % 2));
    }

    // A small member may have to trade one replica for several, and a restricted one may need a
    // chain of moves. Each single step looks worse, so only a higher threshold gets past it.
    let size_ratio = i128::from(shares.size_ratio());
    let is_uneven = size_ratio > 1 || layout.is_restricted();

    // A member that only sends loses its share with each trade, so the next pass would differ.
    let has_fixed_shares =
        layout.members().iter().all(|member| member.move_role != MoveRole::SourceOnly);
    if is_uneven && has_fixed_shares && layout.replica_count() <= FEW_REPLICAS {
        for run in 0..WIDE_RUNS {
            if search.score.violation == 0 {
                break;
            }
            search.run(WIDE_ATTEMPTS, (mean_size * size_ratio * WIDE_THRESHOLD) >> (run % 4 * 2));
        }
    }
}

fn is_movable(draft: &PlacementDraft<'_>, replica: usize) -> bool {
    draft.layout.member(draft.origin(replica)).move_role != MoveRole::Frozen
        && draft.bytes(replica) > 0
}

/// The quality of a placement. Lower is better, and balance comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SearchScore {
    /// The total bytes by which members are outside their limits.
    violation: u128,
    moved: u64,
}

/// A change of the member that a replica is planned for.
#[derive(Clone, Copy)]
struct TargetChange {
    replica: usize,
    from: u32,
    to: u32,
}

struct LocalSearch<'a, 'b> {
    draft: &'a mut PlacementDraft<'b>,
    rule: &'a SeparationRule,
    shares: &'a Shares,
    /// The members that accept replicas.
    targets: Vec<u32>,
    /// The replicas that may move.
    replicas: Vec<usize>,
    random: SplitMix,
    penalty: i128,
    /// The score of `draft`.
    score: SearchScore,
}

impl LocalSearch<'_, '_> {
    /// Tries random changes under a falling threshold, and returns to the best placement found.
    fn run(&mut self, attempts: usize, initial_threshold: i128) {
        let (mut best_score, mut best) = (self.score, self.draft.planned.clone());
        let stages = (attempts / ATTEMPTS_PER_STAGE) as i128;
        for left in (0..stages).rev() {
            let is_balanced = self.score.violation == 0;
            let penalty = if is_balanced { self.penalty * 7 / 8 } else { self.penalty * 9 / 8 + 1 };
            self.penalty = penalty.clamp(*PENALTY.start(), *PENALTY.end());
            let threshold = initial_threshold * left / stages * left / stages;
            let mut moved = self.replicas.clone();
            moved.retain(|replica| self.draft.is_moved(*replica));
            for _ in 0..ATTEMPTS_PER_STAGE {
                // A factor between 0 and 2, mostly small, lets a few costly changes through.
                let factor = (self.random.below(1 << 16) as i128).pow(2);
                self.try_random_change(&moved, (threshold * factor) >> 31);
                if self.score < best_score {
                    best_score = self.score;
                    best.clone_from(&self.draft.planned);
                }
            }
        }
        self.draft.assign_all(&best);
        self.score = best_score;
    }

    /// Tries to relocate one replica, or to put a second replica in its place. Most improvements
    /// involve a replica that already moves, so the replicas in `moved` are drawn more often.
    fn try_random_change(&mut self, moved: &[usize], threshold: i128) {
        let moved = if moved.is_empty() { &self.replicas } else { moved };
        let pool = if self.random.below(2) == 0 { moved } else { &self.replicas };
        let replica = self.random.pick(pool);
        let (home, from) = (self.draft.origin(replica), self.draft.planned[replica]);
        let returns = from != home && self.random.below(2) == 0;
        let (successor, returns) = match self.random.below(5) {
            0 => {
                let to = if returns { home } else { self.random.pick(&self.targets) };
                return self.try_change(&[TargetChange { replica, from, to }], threshold);
            }
            1 => {
                let siblings = self.draft.layout.replicas(self.draft.layout.group_of(replica));
                (siblings.start + self.random.below(siblings.len()), true)
            }
            2 => (self.random.pick(moved), false),
            _ => (self.random.pick(&self.replicas), returns),
        };
        if is_movable(self.draft, successor) {
            let vacated = self.draft.planned[successor];
            let first = TargetChange { replica, from, to: if returns { home } else { vacated } };
            let second = TargetChange { replica: successor, from: vacated, to: from };
            self.try_change(&[first, second], threshold);
        }
    }

    /// Applies one or two changes if they are valid and cost at most `threshold`.
    fn try_change(&mut self, change: &[TargetChange], threshold: i128) {
        if change.iter().any(|step| step.from == step.to) {
            return;
        }
        let mut held_before = [0; 2];
        for (held, step) in held_before.iter_mut().zip(change) {
            *held = self.draft.held[step.to as usize];
        }
        let mut worse = -self.spread_violation();
        for step in change {
            worse -= self.violation(step.from) + self.violation(step.to);
            self.draft.assign(step.replica, step.to);
            worse += self.violation(step.from) + self.violation(step.to);
        }
        worse += self.spread_violation();

        let is_valid = |(step, before): (&TargetChange, u64)| {
            self.draft.can_move(self.rule, step.replica, step.to)
                && (self.draft.held[step.to as usize] <= before || self.draft.has_room(step.to, 0))
        };
        let moved = self.draft.moved;
        let cost = i128::from(moved) - i128::from(self.score.moved) + self.penalty * worse / 16;
        if cost <= threshold && change.iter().zip(held_before).all(is_valid) {
            let violation = self.score.violation.saturating_add_signed(worse);
            self.score = SearchScore { violation, moved };
        } else {
            change.iter().for_each(|step| self.draft.assign(step.replica, step.from));
        }
    }

    fn spread_violation(&self) -> i128 {
        self.shares.spread_violation(&self.draft.held).cast_signed()
    }

    fn violation(&self, member: u32) -> i128 {
        self.shares.violation(member as usize, self.draft.held[member as usize]).into()
    }
}
