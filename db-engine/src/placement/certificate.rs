//! Rates a rebalancing plan by the bytes moved, the lower bound on those bytes, and the remaining
//! imbalance.

use super::obstacle::BalanceObstacle;
use super::packing::draft::PlacementDraft;
use super::shares::Shares;
use crate::placement::layout::Layout;
use crate::placement::separation::Separation;
use crate::placement::{ReplicaMove, to_u32};

/// How close a set of replica moves comes to balancing the members with the fewest bytes moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// A lower bound on the bytes that must move to bring every member's load within its allowed
    /// range: the total excess or the total deficit of all members, whichever is larger.
    pub bound: u64,
    pub moved: u64,
    /// The load of the fullest member after the moves, in thousandths of that member's fair share.
    pub fullest: u64,
    /// The load of the emptiest member after the moves, in thousandths of that member's fair share.
    pub emptiest: u64,
    /// The indices of the members whose load is still outside its allowed range after the moves.
    pub outside: Vec<u32>,
    /// What prevented a perfect result. Set if members remain unbalanced or if more than `bound`
    /// bytes move.
    pub obstacle: Option<BalanceObstacle>,
}

impl Certificate {
    /// Rates moves that a rule requires. Balance is not their goal, so no member counts as out of
    /// bounds.
    pub(super) fn for_required_moves(layout: &Layout, moves: &[ReplicaMove]) -> Self {
        let mut after = layout.clone();
        after.apply_moves(moves);
        let draft = PlacementDraft::new(&after);
        let shares = Shares::new(&after, &draft.held, Separation::Members, 0).ok();
        let balance = shares.map(|shares| Self::new(&draft, &shares, 0));

        let moved = moves.iter().map(|one| one.bytes).sum();
        let (fullest, emptiest) = balance.map_or((0, 0), |found| (found.fullest, found.emptiest));
        Self { bound: moved, moved, fullest, emptiest, outside: Vec::new(), obstacle: None }
    }

    pub(super) fn new(draft: &PlacementDraft<'_>, shares: &Shares, bound: u64) -> Self {
        let (mut fullest, mut emptiest, mut outside) = (0, u64::MAX, Vec::new());
        for (index, held) in draft.held.iter().enumerate() {
            let share = shares.fair[index];
            if share > 0 {
                let thousandths = shares.fill_permille(index, *held);
                fullest = fullest.max(thousandths);
                emptiest = emptiest.min(thousandths);
            }
            if shares.violation(index, *held) > 0 {
                outside.push(to_u32(index));
            }
        }
        let emptiest = emptiest.min(fullest);
        Self { bound, moved: draft.moved, fullest, emptiest, outside, obstacle: None }
    }
}
