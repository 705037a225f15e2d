//! Splits region groups to balance future writes (`scale_out = "split"`).
//!
//! The balanced quantity is load, and the cost of a move is bytes. Each group starts as one piece, and a cut halves a piece, as
//! the engines do. Pieces are placed like replicas in a rebalance. If whole groups cannot balance the load, a piece is cut when a
//! part of it would bring a member closer to its share. A cut is undone if both halves end on the same members.
//!
//! Some engines leave old data in place and assign only new series to new groups. No bytes move then, and the `spread` module
//! places the new groups.

mod bound;
mod pieces;
mod greedy;

use bound::SplitBound;
use greedy::{MovePriority, PiecePlacement, PiecePlacer};
use pieces::{Piece, Pieces};

use super::ReplicaMove;
use super::certificate::{Certificate, InsufficientCapacity, Optimality};
use super::fill::{PlacementGoal, fill};
use super::layout::{Group, Layout, Replica};
use super::obstacle::BalanceObstacle;
use super::separation::SeparationRule;
use super::shares::{CapacityShortfall, Shares};
use crate::placement::to_u32;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    /// The region groups to split, sorted by group index.
    pub cuts: Vec<Cut>,
    /// The moves of whole region groups and of their pieces, sorted by group and piece.
    pub moves: Vec<PieceMove>,
    /// How close the split is to optimal. Shares and limits are in units of write load; `bound` and `moved` are in bytes. Any
    /// solution that balances all members moves at least `bound` bytes.
    pub certificate: Certificate,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    pub group: u32,
    /// The write load of each piece that the region group is split into, in order. Pieces result from repeated halving.
    pub pieces: Vec<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PieceMove {
    pub group: u32,
    /// The piece's index within the group, or 0 if the group is not cut.
    pub piece: u32,
    pub from: u32,
    pub to: u32,
    pub load: u64,
    pub bytes: u64,
}

/// Chooses at most `max_cuts` cuts, and the moves that give each member its share of the load.
///
/// A share is proportional to weight, and capped at the highest load that fits in the member's capacity. The halves of each cut
/// go to different members, subject to replica separation and disk space. Cutting stops when no useful part would carry 0.1% of
/// its source's load. The certificate then names the obstacle.
///
/// Bound: if each unit of load could be placed independently, load would flow from members through groups to other members, at
/// the cost of its bytes. No member receives more than a group's whole load. The optimum is a min-cost flow (Busacker and Gowen
/// 1960), and cuts and moves can realize any such flow (McNaughton 1959). The certificate's bound is therefore exact if groups
/// can be cut anywhere, space suffices, and neither hosts nor zones are separated. Otherwise it is still a lower bound. Above
/// 200,000 group-member pairs, or at the step limit, the bound lets a member hold several replicas of a group and can be
/// arbitrarily low. [`Optimality::Impossible`] means that no cuts can satisfy the limits.
///
/// No approximation factor is guaranteed: halving, the cut limit and greedy placement can each add bytes. Groups are not cut if
/// whole groups balance the load, even if cutting would move 90% less.
///
/// Time: one rebalance, plus a scan of all replicas for each cut and each later move.
///
/// # Errors
/// No member can accept the load of the departing members. The error's amounts are load, not bytes.
pub fn split(
    layout: &Layout,
    wanted: PlacementGoal,
    max_cuts: usize,
) -> Result<Split, InsufficientCapacity> {
    let rule = SeparationRule::for_moves(layout, wanted.separation);
    let uncut = Pieces::uncut(layout, wanted, max_cuts);
    let loads = uncut.loads();
    let shares =
        Shares::new(&loads, &loads.bytes_per_member(), wanted.separation, wanted.tolerance);
    let shares = shares.map_err(|CapacityShortfall { needed, available: there }| {
        InsufficientCapacity { needed, available: there }
    })?;
    let filled = fill(&loads, wanted)?;
    let placer = |priority| PiecePlacer { rule: &rule, shares: &shares, priority };
    let filled = placer(MovePriority::FewestCuts).place_uncut(uncut.clone(), &filled.moves);
    let bound = SplitBound::new(&loads, &shares);
    let mut candidates = Vec::new();
    if filled.violation > 0 {
        for priority in [MovePriority::FewestCuts, MovePriority::FewestBytes] {
            let starts = [filled.pieces.clone(), uncut.clone()];
            candidates.extend(starts.map(|from| placer(priority).place_with_cuts(from, max_cuts)));
        }
    }
    let key = |it: &PiecePlacement<'_>| (it.violation, it.moved, it.pieces.all.len());
    // On a tie, keep the first candidate, which has the fewest cuts.
    let best = candidates
        .into_iter()
        .fold(filled, |best, it| if key(&it) < key(&best) { it } else { best });
    Ok(build_split(&best.pieces, &rule, &shares, &bound))
}

/// Finds the cuts that allow rebalancing by size when whole replicas are too large.
///
/// This is [`split`] with each group's replica size, from [`Layout::with_uniform_sizes`], as its load. The loads in the result
/// are therefore sizes. The guarantee and time are those of [`split`], plus one pass over the replicas.
///
/// # Errors
/// See [`split`].
pub fn split_by_size(
    layout: &Layout,
    wanted: PlacementGoal,
    max_cuts: usize,
) -> Result<Split, InsufficientCapacity> {
    let uniform = layout.with_uniform_sizes();
    let sizes = uniform.as_ref().unwrap_or(layout).all_bytes();
    let mut by_size = Layout::new(layout.members().to_vec());
    for group in layout.groups() {
        let replicas = layout.replicas(group).zip(layout.holders(group));
        let replicas: Vec<Replica> = replicas
            .map(|(index, member)| Replica { member: *member, bytes: layout.all_bytes()[index] })
            .collect();
        // Loads and sizes have the same limit, so the push cannot fail.
        let load = sizes.get(layout.replicas(group).start).copied().unwrap_or(0);
        let pushed = by_size.push(Group { load, ..layout.group(group) }, &replicas);
        debug_assert!(pushed.is_ok());
    }
    split(&by_size, wanted, max_cuts)
}

fn build_split(
    pieces: &Pieces<'_>,
    rule: &SeparationRule,
    shares: &Shares,
    bound: &SplitBound,
) -> Split {
    let loads = pieces.loads();
    let draft = pieces.draft(&loads);
    let by_group = || pieces.all.chunk_by(|one, next| one.group == next.group);
    let cut = |of: &[Piece]| Cut {
        group: of[0].group,
        pieces: of.iter().map(|piece| piece.load).collect(),
    };
    let numbers: Vec<u32> = by_group().flat_map(|of| 0..to_u32(of.len())).collect();
    let piece_move = |one: ReplicaMove| {
        let piece = &pieces.all[one.group as usize];
        let holder = loads.holders(one.group).iter().position(|holder| *holder == one.from);
        let replica = loads.replicas(one.group).start + holder.unwrap_or(0);
        let (group, number) = (piece.group, numbers[one.group as usize]);
        let bytes = loads.price(replica);
        PieceMove { group, piece: number, from: one.from, to: one.to, load: piece.load, bytes }
    };
    let mut moves: Vec<PieceMove> = draft.moves().into_iter().map(piece_move).collect();
    moves.sort_unstable();
    let certificate = Certificate::new(&draft, shares, bound.bytes);
    let proof = if bound.is_possible { certificate.proof } else { Optimality::Impossible };
    let hindrance = BalanceObstacle::find(&draft, rule, shares, (bound.bytes, proof));
    Split {
        cuts: by_group().filter(|of| of.len() > 1).map(cut).collect(),
        moves,
        certificate: Certificate { proof, obstacle: hindrance, ..certificate },
    }
}
