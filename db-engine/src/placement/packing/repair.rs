//! Moves single replicas to or from the members that still hold too much or too little data after
//! the greedy placement.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::placement::layout::{LayoutMember, MoveRole};
use crate::placement::packing::draft::PlacementDraft;
use crate::placement::packing::replica_index::ReplicaIndex;
use crate::placement::separation::SeparationRule;
use crate::placement::shares::Shares;
use crate::placement::to_u32;

/// The maximum number of members examined as the other end of a move, most spare bytes first.
/// Examining more rarely helps.
const MAX_MEMBERS_EXAMINED: usize = 96;

/// The maximum number of replicas tried per source member. If none of them can move, the rest
/// probably cannot either.
const MAX_REPLICAS_TRIED: usize = 24;

pub(crate) struct PackingRepair<'a> {
    pub(crate) rule: &'a SeparationRule,
    pub(crate) shares: &'a Shares,
    pub(crate) replica_index: &'a ReplicaIndex,
}

/// Members ordered by the bytes that they can give away, most first.
type DonorQueue = BTreeSet<(Reverse<u64>, u32)>;

/// A candidate move, ordered by: extra bytes moved, then the gap between replica size and target
/// deficit, then replica index.
type RepairCandidate = (i128, u128, usize);

impl PackingRepair<'_> {
    /// Brings members within their limits, as far as single moves can. A member with a deficit
    /// pulls the cheapest replica that covers it, or else the largest. A member with an excess
    /// pushes a replica to a member with space.
    pub(crate) fn run(&self, draft: &mut PlacementDraft<'_>, arrived: &mut [Vec<u32>]) {
        let mut spare: BTreeMap<u32, DonorQueue> = BTreeMap::new();
        for (index, member) in draft.layout.members().iter().enumerate() {
            let queue = spare.entry(self.zone_key(member)).or_default();
            queue.insert((Reverse(self.spare(draft, index)), to_u32(index)));
        }
        let under: Vec<usize> =
            (0..draft.held.len()).filter(|member| self.deficit(draft, *member) > 0).collect();
        for index in under {
            while self.deficit(draft, index) > 0 && self.pull(draft, index, arrived, &mut spare) {}
        }
        let over: Vec<usize> =
            (0..draft.held.len()).filter(|member| self.excess(draft, *member) > 0).collect();
        for index in over {
            while self.excess(draft, index) > 0 && self.push(draft, index, arrived) {}
        }
    }

    /// The member's zone, or 0 if zones are ignored.
    fn zone_key(&self, member: &LayoutMember) -> u32 {
        if self.rule.separates_zones() { member.zone } else { 0 }
    }

    fn deficit(&self, draft: &PlacementDraft<'_>, index: usize) -> u64 {
        self.shares.deficit(index, draft.held[index])
    }

    fn excess(&self, draft: &PlacementDraft<'_>, index: usize) -> u64 {
        self.shares.excess(index, draft.held[index])
    }

    /// The bytes that a member can send before it holds less than its allowed minimum.
    fn spare(&self, draft: &PlacementDraft<'_>, index: usize) -> u64 {
        match draft.layout.members()[index].move_role {
            MoveRole::Frozen => 0,
            _ => draft.held[index].saturating_sub(self.shares.lo[index]),
        }
    }

    fn pull(
        &self,
        draft: &mut PlacementDraft<'_>,
        index: usize,
        arrived: &mut [Vec<u32>],
        spare: &mut BTreeMap<u32, DonorQueue>,
    ) -> bool {
        let deficit = self.deficit(draft, index);
        let per_zone = MAX_MEMBERS_EXAMINED.div_ceil(spare.len());
        let own = self.zone_key(&draft.layout.members()[index]);
        // The zone rule never blocks a move within a zone, so examine more donors there.
        let zone_donors = |(zone, spare): (&u32, &'_ DonorQueue)| {
            let most = if *zone == own { MAX_MEMBERS_EXAMINED } else { per_zone };
            spare.iter().take(most).copied().collect::<Vec<_>>()
        };
        let zones_are_isolated = self.shares.partitions.len() > 1;
        let is_open = |(zone, _): &(&u32, &DonorQueue)| !zones_are_isolated || **zone == own;
        let donors = spare
            .iter()
            .filter(is_open)
            .flat_map(zone_donors)
            .filter(|(_, donor)| *donor as usize != index);
        let candidates = donors.filter_map(|(spare, donor)| {
            let own = self.best_candidate(
                draft,
                self.replica_index.on(donor),
                donor,
                index,
                deficit,
                spare.0,
            );
            let incoming = self.best_candidate(
                draft,
                &arrived[donor as usize],
                donor,
                index,
                deficit,
                spare.0,
            );
            own.into_iter().chain(incoming).min()
        });
        let Some((_, _, replica)) = candidates.min() else { return false };
        let from = draft.planned[replica] as usize;
        let before =
            [from, index].map(|member| (Reverse(self.spare(draft, member)), to_u32(member)));
        reassign(draft, replica, to_u32(index), arrived);
        let after =
            [from, index].map(|member| (Reverse(self.spare(draft, member)), to_u32(member)));
        for (before, after) in before.iter().zip(after) {
            let zone = self.zone_key(draft.layout.member(after.1));
            let queue = spare.entry(zone).or_default();
            queue.remove(before);
            queue.insert(after);
        }
        true
    }

    /// Selects the smallest of a donor's replicas that covers `deficit`, or else the largest.
    /// `replicas` is sorted by size, and `spare` is the most that the donor can send.
    fn best_candidate(
        &self,
        draft: &PlacementDraft<'_>,
        replicas: &[u32],
        donor: u32,
        index: usize,
        deficit: u64,
        spare: u64,
    ) -> Option<RepairCandidate> {
        let most = spare.min(self.shares.hi[index].saturating_sub(draft.held[index]));
        let bytes = |replica: &u32| draft.bytes(*replica as usize);
        let is_on_donor = |replica: &&u32| draft.planned[**replica as usize] == donor;
        let fits = |replica: &&u32| {
            (1..=most).contains(&bytes(replica))
                && draft.can_move(self.rule, **replica as usize, to_u32(index))
        };
        let enough = replicas.partition_point(|replica| bytes(replica) >= deficit);
        let after = replicas.partition_point(|replica| bytes(replica) > most);
        let large = replicas[after.min(enough)..enough]
            .iter()
            .rev()
            .filter(is_on_donor)
            .take(MAX_REPLICAS_TRIED)
            .find(fits);
        let best = large.or_else(|| {
            replicas[enough..].iter().filter(is_on_donor).take(MAX_REPLICAS_TRIED).find(fits)
        })?;
        let (replica, bytes) = (*best as usize, i128::from(bytes(best)));
        let more = if draft.origin(replica) == to_u32(index) {
            -bytes
        } else if draft.is_moved(replica) {
            0
        } else {
            bytes
        };
        // The remaining deficit needs further moves of at least that size.
        let missing = (i128::from(deficit) - bytes).max(0);
        Some((more + 4 * missing, (i128::from(deficit) - bytes).unsigned_abs(), replica))
    }

    fn push(&self, draft: &mut PlacementDraft<'_>, index: usize, arrived: &mut [Vec<u32>]) -> bool {
        let excess = self.excess(draft, index);
        let own = self.replica_index.on(to_u32(index)).iter().chain(&arrived[index]);
        let here = own
            .map(|replica| *replica as usize)
            .filter(|replica| draft.planned[*replica] as usize == index);
        let mut replicas: Vec<usize> = here.collect();
        let spare = self.spare(draft, index);
        replicas.retain(|replica| draft.bytes(*replica) <= spare && draft.bytes(*replica) > 0);
        replicas.sort_unstable_by_key(|replica| {
            let bytes = draft.bytes(*replica);
            (bytes < excess, excess.abs_diff(bytes), *replica)
        });
        let mut targets: Vec<(Reverse<u64>, usize)> = (0..draft.held.len())
            .filter(|member| *member != index)
            .map(|member| {
                (Reverse(self.shares.hi[member].saturating_sub(draft.held[member])), member)
            })
            .filter(|(room, member)| {
                room.0 > 0 && draft.layout.members()[*member].move_role == MoveRole::Balanced
            })
            .collect();
        targets.sort_unstable();
        for replica in replicas {
            let fits = |room: u64| room >= draft.bytes(replica);
            let mut all =
                targets.iter().take(MAX_MEMBERS_EXAMINED).filter(|(room, _)| fits(room.0));
            let to = all.find(|(_, to)| draft.can_move(self.rule, replica, to_u32(*to)));
            if let Some((_, to)) = to {
                reassign(draft, replica, to_u32(*to), arrived);
                return true;
            }
        }
        false
    }
}

/// Reassigns a replica and updates the lists of incoming replicas.
fn reassign(draft: &mut PlacementDraft<'_>, replica: usize, to: u32, arrived: &mut [Vec<u32>]) {
    let (from, own) = (draft.planned[replica] as usize, to_u32(replica));
    arrived[from].retain(|other| *other != own);
    draft.assign(replica, to);
    if draft.is_moved(replica) {
        insert_incoming(draft, replica, &mut arrived[to as usize]);
    }
}

/// Inserts a replica into a member's incoming list, which is sorted largest first.
pub(crate) fn insert_incoming(draft: &PlacementDraft<'_>, replica: usize, arrived: &mut Vec<u32>) {
    let bytes = draft.bytes(replica);
    let index = arrived.partition_point(|other| draft.bytes(*other as usize) >= bytes);
    arrived.insert(index, to_u32(replica));
}
