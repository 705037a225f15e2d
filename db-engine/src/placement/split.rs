//! Chooses the region groups to split if whole groups cannot balance the data
//! (`scale_out = "split"`).
//!
//! A trial placement repeatedly takes the best move for the most unbalanced member. If a replica
//! fits only in part, its group is halved, as the engines do. Only the list of split groups is
//! kept: the next plan moves the halves, whose sizes are known by then.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::fill::{PlacementGoal, fill};
use super::layout::{Layout, MoveRole};
use super::packing::draft::PlacementDraft;
use super::separation::SeparationRule;
use super::shares::Shares;

/// A cut must move at least the source member's data divided by this value, because sizes
/// fluctuate by more than that.
const MIN_CUT_DIVISOR: u64 = 1000;

/// Returns the groups to split, in ascending order, for a placement with at most `max_cuts` cuts.
///
/// No group is split if [`fill`] balances whole groups. A group is split only if the trial
/// placement puts its pieces on different members, within their capacity and the separation rule.
///
/// Time: one rebalance, plus a scan of all replicas for each cut and each later move.
pub fn groups_to_split(layout: &Layout, goal: PlacementGoal, max_cuts: usize) -> Vec<u32> {
    let uniform = layout.with_uniform_sizes();
    let layout = uniform.as_ref().unwrap_or(layout);
    let shares = Shares::new(layout, &layout.bytes_per_member(), goal.separation, goal.tolerance);
    let (Ok(shares), Ok(filled)) = (shares, fill(layout, goal)) else { return Vec::new() };
    if filled.certificate.outside.is_empty() {
        return Vec::new();
    }
    let mut rebalanced = layout.clone();
    rebalanced.apply_moves(&filled.moves);
    let mut trials = vec![SplitTrial {
        violation: shares.total_violation(&rebalanced.bytes_per_member()),
        moved: filled.certificate.moved,
        groups: Vec::new(),
    }];
    let rule = SeparationRule::for_moves(layout, goal.separation);
    for priority in [MovePriority::FewestCuts, MovePriority::FewestBytes] {
        let placer = PiecePlacer { rule: &rule, shares: &shares, priority };
        let starts = [rebalanced.all_holders(), layout.all_holders()];
        trials.extend(starts.map(|start| placer.place(layout, start, max_cuts)));
    }
    let best =
        trials.into_iter().min_by_key(|trial| (trial.violation, trial.moved, trial.groups.len()));
    best.map(|trial| trial.groups).unwrap_or_default()
}

/// The result of a trial placement.
struct SplitTrial {
    /// The total bytes by which members are outside their limits.
    violation: u128,
    moved: u64,
    /// The groups to split.
    groups: Vec<u32>,
}

/// The primary criterion for ranking moves.
#[derive(Clone, Copy)]
enum MovePriority {
    FewestCuts,
    FewestBytes,
}

/// A possible move of one replica, or of a part of it.
struct CandidateMove {
    replica: usize,
    to: u32,
    /// The number of times that the replica must be halved before one part fits on the target.
    cuts: u32,
    /// -1 if the move cancels a planned move, 0 if it redirects one, and 1 if it adds one.
    extra_moves: i64,
    /// The bytes by which the move reduces the imbalance.
    gain: u64,
}

struct PiecePlacer<'a> {
    rule: &'a SeparationRule,
    shares: &'a Shares,
    priority: MovePriority,
}

impl PiecePlacer<'_> {
    /// Moves and halves replicas while that improves the balance. `start` has each replica's
    /// initial target.
    fn place(&self, layout: &Layout, start: &[u32], max_cuts: usize) -> SplitTrial {
        let (mut pieces, mut planned) = (layout.clone(), start.to_vec());
        let mut piece_groups: Vec<u32> = layout.groups().collect();
        let mut cuts_left = max_cuts;
        loop {
            let mut draft = PlacementDraft::new(&pieces);
            draft.assign_all(&planned);
            let Some(piece) = self.move_until_cut(&mut draft, cuts_left) else {
                return SplitTrial {
                    violation: self.shares.total_violation(&draft.held),
                    moved: draft.moved,
                    groups: divided_groups(&draft, &piece_groups),
                };
            };
            // The new half inherits the targets and the group of the piece.
            planned = draft.planned;
            planned.extend_from_within(pieces.replicas(piece));
            piece_groups.push(piece_groups[piece as usize]);
            pieces.halve(piece);
            cuts_left -= 1;
        }
    }

    /// Applies the best moves until one requires a cut, and returns the piece to halve.
    fn move_until_cut(&self, draft: &mut PlacementDraft<'_>, cuts_left: usize) -> Option<u32> {
        // Every move reduces the violation, so the loop ends.
        while let Some(candidate) = self.best_move(draft, cuts_left) {
            if candidate.cuts > 0 {
                return Some(draft.layout.group_of(candidate.replica));
            }
            draft.assign(candidate.replica, candidate.to);
        }
        None
    }

    /// Returns the best move for the most unbalanced member that any move helps.
    fn best_move(&self, draft: &PlacementDraft<'_>, cuts_left: usize) -> Option<CandidateMove> {
        let violation =
            |member: &u32| self.shares.violation(*member as usize, draft.held[*member as usize]);
        let mut outside: Vec<u32> =
            draft.layout.member_indexes().filter(|member| violation(member) > 0).collect();
        outside.sort_by_key(|member| Reverse(violation(member)));
        outside.into_iter().find_map(|member| {
            let is_over = self.shares.excess(member as usize, draft.held[member as usize]) > 0;
            let replicas = (0..draft.planned.len())
                .filter(|replica| (draft.planned[*replica] == member) == is_over);
            let targets = if is_over { draft.layout.member_indexes() } else { member..member + 1 };
            let candidates = replicas.flat_map(|replica| {
                targets.clone().filter_map(move |to| self.candidate(draft, replica, to, cuts_left))
            });
            candidates.min_by_key(|candidate| {
                let cuts = i64::from(candidate.cuts);
                let cost = match self.priority {
                    MovePriority::FewestCuts => (cuts, candidate.extra_moves),
                    MovePriority::FewestBytes => (candidate.extra_moves, cuts),
                };
                (cost, Reverse(candidate.gain))
            })
        })
    }

    /// Proposes moving a replica, or a part of it, to member `to`. `None` if the move is invalid or
    /// would unbalance a member.
    fn candidate(
        &self,
        draft: &PlacementDraft<'_>,
        replica: usize,
        to: u32,
        cuts_left: usize,
    ) -> Option<CandidateMove> {
        let (bytes, home) = (draft.bytes(replica), draft.origin(replica));
        let (source, target) = (draft.planned[replica] as usize, to as usize);
        if source == target || draft.layout.member(home).move_role == MoveRole::Frozen {
            return None;
        }
        let spare = draft.held[source].saturating_sub(self.shares.lo[source]);
        let most = spare.min(self.shares.hi[target].saturating_sub(draft.held[target]));
        let mut allowed_cuts = (0..=bytes.checked_ilog2()?).take(cuts_left.saturating_add(1));
        let cuts = allowed_cuts.find(|cuts| bytes >> cuts <= most)?;
        let part = bytes >> cuts;
        let is_tiny = cuts > 0 && part < draft.held[source] / MIN_CUT_DIVISOR;
        if is_tiny || !draft.can_move(self.rule, replica, to) {
            return None;
        }
        let extra_moves = i64::from(to != home) - i64::from(draft.is_moved(replica));
        let excess = self.shares.excess(source, draft.held[source]).min(part);
        let deficit = self.shares.deficit(target, draft.held[target]).min(part);
        Some(CandidateMove { replica, to, cuts, extra_moves, gain: excess + deficit })
    }
}

/// The groups whose pieces are planned for different members. `piece_groups` has each piece's
/// group.
fn divided_groups(draft: &PlacementDraft<'_>, piece_groups: &[u32]) -> Vec<u32> {
    let mut holder_sets: BTreeMap<u32, BTreeSet<BTreeSet<u32>>> = BTreeMap::new();
    for (piece, group) in (0..).zip(piece_groups) {
        let holders = draft.planned[draft.layout.replicas(piece)].iter().copied().collect();
        holder_sets.entry(*group).or_default().insert(holders);
    }
    holder_sets.retain(|_, sets| sets.len() > 1);
    holder_sets.into_keys().collect()
}
