//! An exact solver for layouts with few, large replicas. It finds the cheapest moves, or proves that no balance exists.
//!
//! [`patterns`] lists the sets of groups that each member can hold. [`prices`] computes a lower bound and prunes sets that cannot
//! improve the result, and [`branch`] searches the rest. This is set partitioning with a Lagrangian bound (Balas and Padberg
//! 1976). [`neighbourhood`] applies the solver to a few members at a time.

mod branch;
pub(crate) mod holders;
pub(crate) mod neighbourhood;
mod patterns;
mod prices;
mod problem;
mod budget;

use branch::SearchGoal;
use budget::SearchBudget;
use problem::PlacementProblem;

use crate::placement::certificate::Optimality;
use crate::placement::gcd;
use crate::placement::layout::{Layout, MoveRole};
use crate::placement::packing::draft::PlacementDraft;
use crate::placement::separation::SeparationRule;
use crate::placement::shares::Shares;

/// The exact search stops after this many steps, or after storing `MAX_SETS` candidate sets of region groups.
const MAX_STEPS: u64 = 16_000_000;
const MAX_SETS: u64 = 250_000;

/// The exact search skips layouts with more than this many replicas.
const MAX_REPLICAS: usize = 400;

/// Searches the whole layout. Returns [`Optimality::Optimal`], [`Optimality::Impossible`], or [`Optimality::BoundOnly`] if the
/// budget runs out. The draft never gets worse.
///
/// An optimal result moves the fewest bytes of all placements that [`SeparationRule::conflict`] allows and that bring all members
/// within their limits. Time: exponential in the worst case, but capped at a fixed number of steps.
pub(crate) fn solve_layout(
    draft: &mut PlacementDraft<'_>,
    rule: &SeparationRule,
    shares: &Shares,
) -> Optimality {
    let counts = |member: &u32| draft.layout.member(*member).move_role != MoveRole::Frozen;
    let members: Vec<u32> = draft.layout.member_indexes().filter(counts).collect();
    let has = |index: usize| draft.bytes(index) > 0 && counts(&draft.origin(index));
    let groups: Vec<u32> =
        draft.layout.groups().filter(|group| draft.layout.replicas(*group).any(has)).collect();
    if draft.planned.len() > MAX_REPLICAS {
        return Optimality::BoundOnly;
    }
    let Some(problem) = PlacementProblem::new(draft, rule, shares, &members, &groups) else {
        return Optimality::BoundOnly;
    };
    let is_balanced = shares.total_violation(&draft.held) == 0;
    let mut budget = SearchBudget::new(MAX_STEPS, MAX_SETS);
    let acceptance = if is_balanced { Acceptance::Cheaper } else { Acceptance::AnyBalanced };
    match try_improve(draft, rule, &problem, acceptance, &mut budget) {
        (_, false) => Optimality::BoundOnly,
        (is_better, true) if is_balanced || is_better => Optimality::Optimal,
        (_, true) => Optimality::Impossible,
    }
}

/// The condition that a newly found placement must meet to replace the current one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Acceptance {
    /// Accepts any balanced placement. Used when the current placement is unbalanced.
    AnyBalanced,
    /// Accepts a balanced placement that moves fewer bytes than the current placement.
    Cheaper,
    /// Accepts a balanced placement that moves no more bytes than the current placement.
    NoCostlier,
}

/// Replaces `draft` with a placement that meets `acceptance`. Returns two flags: one was found; the search was exhaustive.
fn try_improve(
    draft: &mut PlacementDraft<'_>,
    rule: &SeparationRule,
    problem: &PlacementProblem,
    acceptance: Acceptance,
    budget: &mut SearchBudget,
) -> (bool, bool) {
    let now: Vec<u64> = problem.bins.iter().map(|seat| seat.planned).collect();
    let moved = problem.moved(&now);
    let (sets, is_proven) = match acceptance {
        Acceptance::AnyBalanced => cheapest_unbounded(problem, budget),
        Acceptance::Cheaper => cheapest_below(problem, moved, budget),
        Acceptance::NoCostlier => cheapest_below(problem, moved + problem.grain, budget),
    };
    let Some(sets) = sets else { return (false, is_proven) };
    let before = draft.planned.clone();
    holders::apply_sets(draft, problem, &sets);
    if problem.groups.iter().all(|group| draft.is_valid(rule, *group)) {
        return (true, is_proven);
    }
    for (index, member) in before.into_iter().enumerate() {
        draft.assign(index, member);
    }
    (false, false)
}

/// Finds the cheapest placement that moves fewer than `less_than` bytes. The flag is true if the search was exhaustive.
fn cheapest_below(
    problem: &PlacementProblem,
    less_than: u64,
    budget: &mut SearchBudget,
) -> (Option<Vec<u64>>, bool) {
    let less_than = Some(less_than);
    let Some(lists) = patterns::list(problem, less_than, budget) else { return (None, false) };
    let (best, is_proven) = branch::solve(problem, SearchGoal::Cheapest, lists, less_than, budget);
    (best.sets, is_proven)
}

/// Finds any balanced placement, then searches for the cheapest one. The flag is true if the search was exhaustive.
fn cheapest_unbounded(
    problem: &PlacementProblem,
    budget: &mut SearchBudget,
) -> (Option<Vec<u64>>, bool) {
    let Some(lists) = patterns::list(problem, None, budget) else { return (None, false) };
    let (found, is_proven) = branch::solve(problem, SearchGoal::Any, lists, None, budget);
    let Some(known) = found.sets else { return (None, is_proven) };
    let (less, is_proven) = cheapest_below(problem, problem.moved(&known), budget);
    (Some(less.unwrap_or(known)), is_proven)
}

/// Whether the replica sizes alone make a balance impossible. Time: linear in the number of replicas.
///
/// That is the case if a replica exceeds every member's limit, or if no multiple of the sizes' common divisor fits the limits of
/// one member or of all members together.
pub(crate) fn is_ruled_out(layout: &Layout, shares: &Shares) -> bool {
    let duty = |member: u32| layout.member(member).move_role;
    let members =
        || (0..shares.hi.len()).filter(|it| layout.members()[*it].move_role != MoveRole::Frozen);
    let most = members().map(|member| shares.hi[member]).max().unwrap_or(0);
    let (mut unit, mut total) = (0, 0_u128);
    for (holder, bytes) in layout.all_holders().iter().zip(layout.all_bytes()) {
        if duty(*holder) == MoveRole::Frozen {
            continue;
        }
        if *bytes > most {
            return true;
        }
        unit = gcd(unit, *bytes);
        total += u128::from(*bytes);
    }
    if unit == 0 {
        return false;
    }
    let least = |member: usize| shares.lo[member].div_ceil(unit);
    let largest = |member: usize| shares.hi[member] / unit;
    let (mut lower, mut upper) = (0_u128, 0_u128);
    for member in members() {
        if least(member) > largest(member) {
            return true;
        }
        lower += u128::from(least(member));
        upper += u128::from(largest(member));
    }
    let pieces = total / u128::from(unit);
    pieces < lower || pieces > upper
}
