//! Rebalances members while moving as little data as possible. This implements
//! `scale_out = "migrate"`.
//!
//! The shares are found by bisection. Replicas are shed largest first, and packed largest first
//! onto the member with the largest deficit (Graham 1969). A lower bound is computed first, so each
//! result states its maximum distance from the optimum.

use super::ReplicaMove;
use super::certificate::Certificate;
use super::layout::{Layout, MoveRole};
use super::obstacle::BalanceObstacle;
use super::packing::draft::PlacementDraft;
use super::packing::quotas::TransferQuotas;
use super::packing::repair::{PackingRepair, insert_incoming};
use super::packing::replica_index::ReplicaIndex;
use super::packing::search;
use super::packing::shed::shed;
use super::packing::targets::{TargetAvailability, TargetQueue};
use super::separation::{Separation, SeparationRule};
pub use super::shares::InsufficientCapacity;
use super::shares::Shares;

/// The maximum number of extra rebalancing passes while some members still hold too much or too
/// little data.
const MAX_PASSES: usize = 16;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlacementGoal {
    pub separation: Separation,
    /// The allowed deviation from a member's share, in thousandths. A deviation of less than one
    /// replica is always allowed.
    pub tolerance: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementOutcome {
    /// The replica moves, sorted by region group.
    pub moves: Vec<ReplicaMove>,
    pub certificate: Certificate,
}

/// Computes moves that bring each member within the tolerance of its share, if possible. Every
/// result reduces the imbalance or is empty, and planning again after the moves yields no moves.
///
/// Time: sorting the source members' replicas, plus `moves × log members`, once per zone. Up to
/// about 20,000 replicas, a local search improves the result. [`Certificate::bound`] is a lower
/// bound on the bytes to move.
///
/// All replicas of a group count as its largest replica, also in the certificate. They hold the
/// same data, and size differences vanish with the next compaction or copy. Plans therefore ignore
/// such differences, and a target has room whichever replica is copied.
///
/// # Errors
/// [`InsufficientCapacity`] if the remaining members have no room for the replicas of draining
/// members.
pub fn fill(
    layout: &Layout,
    goal: PlacementGoal,
) -> Result<PlacementOutcome, InsufficientCapacity> {
    let uniform = layout.with_uniform_sizes();
    let layout = uniform.as_ref().unwrap_or(layout);
    let limits = FillLimits::new(layout, goal)?;
    let mut draft = fill_once(layout, &limits);
    if limits.shares.total_violation(&draft.held) > 0 || !FillLimits::are_stable(layout) {
        draft = fill_until_stable(layout, draft, goal, &limits);
    }
    let bound = limits.quotas.bound;
    let later = shares_after(layout, &draft, goal);
    let later = later.as_ref().unwrap_or(&limits.shares);
    let obstacle = BalanceObstacle::find(&draft, &limits.rule, &limits.shares, later, bound);
    let certificate = Certificate { obstacle, ..Certificate::new(&draft, &limits.shares, bound) };
    Ok(PlacementOutcome { moves: draft.moves(), certificate })
}

/// Returns the shares that the next plan finds, if the moves can change them.
fn shares_after(
    layout: &Layout,
    draft: &PlacementDraft<'_>,
    goal: PlacementGoal,
) -> Option<Shares> {
    if FillLimits::are_stable(layout) {
        return None;
    }

    let mut applied = layout.clone();
    applied.apply_moves(&draft.moves());
    Shares::new(&applied, &draft.held, goal.separation, goal.tolerance).ok()
}

/// True if a member that accepts replicas has fewer of them than its share. If false, any imbalance
/// comes from regions that grew unevenly.
pub fn has_underfilled_member(layout: &Layout) -> bool {
    // Every running member counts towards the shares, whether or not it accepts more replicas.
    let mut counted = layout.with_unit_sizes();
    for index in layout.member_indexes() {
        match layout.member(index).move_role {
            MoveRole::SourceOnly => counted.set_move_role(index, MoveRole::Balanced),
            MoveRole::Frozen => counted.set_move_role(index, MoveRole::Draining),
            MoveRole::Balanced | MoveRole::Draining => {}
        }
    }

    let counts = counted.bytes_per_member();
    let Ok(shares) = Shares::new(&counted, &counts, Separation::Members, 0) else { return false };
    let mut members = layout.members().iter().zip(counts).zip(shares.fair);
    members.any(|((member, count), share)| member.move_role == MoveRole::Balanced && count < share)
}

/// Each member's limits, and the bytes that it must send or receive.
struct FillLimits {
    rule: SeparationRule,
    shares: Shares,
    quotas: TransferQuotas,
}

impl FillLimits {
    fn new(layout: &Layout, goal: PlacementGoal) -> Result<Self, InsufficientCapacity> {
        let held = layout.bytes_per_member();
        let shares = Shares::new(layout, &held, goal.separation, goal.tolerance)?;
        let quotas = TransferQuotas::new(&held, &shares, layout.size_gcd());
        Ok(Self { rule: SeparationRule::for_moves(layout, goal.separation), shares, quotas })
    }

    /// True if moves cannot change any member's size limits. A read-only member's limits change:
    /// its share shrinks as it sends. So do those of a zone that a misplaced replica can leave.
    fn are_stable(layout: &Layout) -> bool {
        layout.misplaced_groups().next().is_none()
            && layout.members().iter().all(|member| member.move_role != MoveRole::SourceOnly)
    }
}

/// One rebalancing pass. Returns no moves unless they reduce the imbalance.
fn fill_once<'a>(layout: &'a Layout, limits: &FillLimits) -> PlacementDraft<'a> {
    let FillLimits { rule, shares, quotas } = limits;
    let mut draft = PlacementDraft::new(layout);
    if quotas.bound == 0 {
        return draft;
    }
    let before = shares.total_violation(&draft.held);
    let may_give = |member: u32| layout.member(member).move_role != MoveRole::Frozen;
    let residents = ReplicaIndex::new(layout, may_give);
    let mut arrived = vec![Vec::new(); layout.members().len()];
    shed_and_pack(&mut draft, limits, &residents, &mut arrived);
    PackingRepair { rule, shares, replica_index: &residents }.run(&mut draft, &mut arrived);
    search::improve(&mut draft, rule, shares, quotas.bound);
    let is_improved = shares.total_violation(&draft.held) < before;
    if is_improved { draft } else { PlacementDraft::new(layout) }
}

/// Repeats passes on the result until nothing moves, so that planning again after an apply yields
/// no moves.
fn fill_until_stable<'a>(
    layout: &'a Layout,
    mut draft: PlacementDraft<'a>,
    goal: PlacementGoal,
    limits: &FillLimits,
) -> PlacementDraft<'a> {
    for _ in 0..MAX_PASSES {
        let mut applied = layout.clone();
        applied.apply_moves(&draft.moves());
        let Ok(next) = FillLimits::new(&applied, goal) else { break };
        let further = fill_once(&applied, &next);
        let Some(merged) = merge_drafts(layout, &further, &limits.rule) else { break };
        let (now, then) = (
            limits.shares.total_violation(&draft.held),
            limits.shares.total_violation(&merged.held),
        );
        if further.moved == 0 || FillLimits::are_stable(layout) && then >= now {
            break;
        }
        draft = merged;
    }
    draft
}

/// Combines two rebalancing passes into one set of moves. `None` if the combined moves violate the
/// separation rule.
fn merge_drafts<'a>(
    layout: &'a Layout,
    second: &PlacementDraft<'_>,
    rule: &SeparationRule,
) -> Option<PlacementDraft<'a>> {
    let mut draft = PlacementDraft::new(layout);
    for group in layout.groups() {
        let replicas = layout.replicas(group);
        if second.planned[replicas.clone()] == *layout.holders(group) {
            continue;
        }
        draft.assign_holders(group, &second.planned[replicas]);
        if !draft.is_valid(rule, group) {
            return None;
        }
    }
    Some(draft)
}

/// Sheds replicas from overloaded members and packs them onto underloaded ones.
fn shed_and_pack(
    draft: &mut PlacementDraft<'_>,
    limits: &FillLimits,
    residents: &ReplicaIndex,
    arrived: &mut [Vec<u32>],
) {
    let FillLimits { rule, shares, quotas } = limits;
    let mut shed_replicas: Vec<u32> = Vec::new();
    let mut availability = TargetAvailability::new(draft, rule, quotas);
    for partition in &shares.partitions {
        // If no replica was small enough, the remainder carries over to the next member.
        let mut over = 0;
        for member in partition.iter().filter(|member| quotas.send[**member as usize] > 0) {
            let (here, index) = (residents.on(*member), *member as usize);
            let least = shares.excess(index, draft.held[index]);
            let most = draft.held[index].saturating_sub(shares.lo[index]);
            let give = quotas.send[index].saturating_add(over).min(most);
            let chosen =
                shed(draft, here, give, least, |replica| availability.has_target(draft, replica));
            let bytes: u64 = chosen.iter().map(|at| draft.bytes(here[*at] as usize)).sum();
            over = quotas.send[index].saturating_add(over).saturating_sub(bytes);
            shed_replicas.extend(chosen.iter().map(|at| here[*at]));
            chosen.iter().for_each(|at| availability.select(draft, here[*at]));
        }
    }
    shed_replicas.sort_unstable_by_key(|replica| {
        (std::cmp::Reverse(draft.bytes(*replica as usize)), *replica)
    });
    let deficit: Vec<Option<i128>> =
        quotas.receive.iter().map(|take| (*take > 0).then_some(i128::from(*take))).collect();
    let mut targets = TargetQueue::new(draft, rule, &deficit, &shares.hi);
    for replica in shed_replicas {
        let replica = replica as usize;
        if let Some(to) = targets.best_target(draft, replica) {
            targets.add_bytes(to, draft.bytes(replica));
            draft.assign(replica, to);
            insert_incoming(draft, replica, &mut arrived[to as usize]);
        }
    }
}
