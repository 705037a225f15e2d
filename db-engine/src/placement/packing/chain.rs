//! Augmenting paths: the shortest chain of moves that makes room for one more replica.
//!
//! The sets of members that a group's replicas may move to form a matroid: they are the sets that a
//! flow from the replicas through zones and hosts can reach (a gammoid; Perfect 1968). The sets
//! with enough room form another. A full placement is independent in both, and a shortest chain
//! enlarges or balances such a set (matroid intersection; Edmonds 1970, Lawler 1975).

use std::collections::{BTreeMap, VecDeque};

use crate::placement::layout::MoveRole;
use crate::placement::packing::draft::PlacementDraft;
use crate::placement::separation::{SeparationRule, TargetConflict};
use crate::placement::shares::Shares;

/// The largest product of members and placed replicas for which chains of moves are searched to
/// improve the balance. Above it, placing the largest replica first is even enough, and the search
/// would dominate the run time.
const MAX_EDGES: usize = 200_000;

/// A replica, its previous target and its new target.
type Reassignment = (usize, u32, u32);

/// Searches for chains of moves in which each replica displaces the next, among the replicas that
/// leave draining members.
pub(crate) struct ChainSearch<'a> {
    rule: &'a SeparationRule,
    shares: &'a Shares,
    /// The replicas assigned to each member.
    assigned: BTreeMap<u32, Vec<usize>>,
}

impl<'a> ChainSearch<'a> {
    pub(crate) fn new(rule: &'a SeparationRule, shares: &'a Shares) -> Self {
        Self { rule, shares, assigned: BTreeMap::new() }
    }

    pub(crate) fn record_move(&mut self, replica: usize, from: u32, to: u32) {
        if let Some(assigned) = self.assigned.get_mut(&from) {
            assigned.retain(|other| *other != replica);
        }
        self.assigned.entry(to).or_default().push(replica);
    }

    /// Places a replica that has no direct target, by displacing other replicas until the last one
    /// fits.
    pub(crate) fn place_by_displacing(
        &self,
        draft: &mut PlacementDraft<'_>,
        replica: usize,
    ) -> Option<Vec<Reassignment>> {
        let fits = |draft: &PlacementDraft<'_>, bytes: u64, to: u32| self.fits(draft, bytes, to);
        let can_displace = |draft: &PlacementDraft<'_>, bytes: u64, (other, at): (usize, u32)| {
            bytes <= draft.bytes(other) || self.fits(draft, bytes - draft.bytes(other), at)
        };
        let chain = self.shortest(draft, &[replica], can_displace, fits)?;
        let sent = self.assign_chain(draft, &chain)?;
        sent.iter().for_each(|(replica, _, to)| draft.assign(*replica, *to));
        if sent.iter().all(|(_, _, to)| self.fits(draft, 0, *to)) {
            return Some(sent);
        }
        // Replicas of one group swapped targets but differ in size, so undo the chain.
        sent.iter().for_each(|(replica, from, _)| draft.assign(*replica, *from));
        None
    }

    /// The members that could receive a replica if capacity were unlimited and the other moving
    /// replicas of its region group were rearranged. An empty result proves that the group's
    /// replicas cannot all be placed.
    pub(crate) fn possible_targets(
        &self,
        draft: &mut PlacementDraft<'_>,
        replica: usize,
    ) -> Vec<u32> {
        draft.layout.member_indexes().filter(|to| self.can_move(draft, replica, *to)).collect()
    }

    fn fits(&self, draft: &PlacementDraft<'_>, bytes: u64, to: u32) -> bool {
        draft.held[to as usize].saturating_add(bytes) <= self.shares.hi[to as usize]
    }

    /// Whether a replica may move to a member, if the moving replicas of its group may swap
    /// targets.
    fn can_move(&self, draft: &mut PlacementDraft<'_>, replica: usize, to: u32) -> bool {
        match draft.conflict(self.rule, replica, to) {
            None => true,
            Some(TargetConflict::Closed | TargetConflict::Restricted | TargetConflict::Holder) => {
                false
            }
            Some(TargetConflict::Host | TargetConflict::Zone) => {
                self.assign_targets(draft, &[(replica, to)]).is_some()
            }
        }
    }

    /// Assigns the moving replicas of a group to their targets, after applying the changes in
    /// `requested`.
    ///
    /// Tries the requested assignment first, then gives each replica its nearest target. A replica
    /// that stays on its host or in its zone uses the least of that domain's limit, so the nearest
    /// assignment is valid if any is.
    fn assign_targets(
        &self,
        draft: &mut PlacementDraft<'_>,
        requested: &[(usize, u32)],
    ) -> Option<Vec<Reassignment>> {
        let group = draft.layout.group_of(requested[0].0);
        let requested_target = |moving: usize| {
            requested.iter().find(|(replica, _)| *replica == moving).map(|request| request.1)
        };
        let all = draft.layout.replicas(group);
        let all: Vec<usize> = all
            .filter(|replica| draft.is_moved(*replica) || requested_target(*replica).is_some())
            .collect();
        let before: Vec<u32> = all.iter().map(|replica| draft.planned[*replica]).collect();
        let as_requested =
            all.iter().zip(&before).map(|(replica, at)| requested_target(*replica).unwrap_or(*at));
        let as_requested: Vec<u32> = as_requested.collect();
        let near = nearest(draft, &all, as_requested.clone());
        let found = [as_requested, near].into_iter().find(|targets| {
            all.iter().for_each(|replica| draft.planned[*replica] = draft.origin(*replica));
            all.iter().zip(targets).all(|(replica, to)| {
                let is_valid = draft.conflict(self.rule, *replica, *to).is_none();
                draft.planned[*replica] = *to;
                is_valid
            })
        });
        all.iter().zip(&before).for_each(|(replica, at)| draft.planned[*replica] = *at);
        let targets = all.into_iter().zip(before).zip(found?);
        Some(
            targets
                .map(|((replica, from), to)| (replica, from, to))
                .filter(|change| change.1 != change.2)
                .collect(),
        )
    }

    /// Adjusts a chain of moves so that it obeys the separation rule, by swapping targets among
    /// replicas of one region group.
    fn assign_chain(
        &self,
        draft: &mut PlacementDraft<'_>,
        chain: &[(usize, u32)],
    ) -> Option<Vec<Reassignment>> {
        let mut groups: BTreeMap<u32, Vec<(usize, u32)>> = BTreeMap::new();
        for one in chain {
            groups.entry(draft.layout.group_of(one.0)).or_default().push(*one);
        }
        let mut all = Vec::new();
        for sent in groups.values() {
            all.extend(self.assign_targets(draft, sent)?);
        }
        Some(all)
    }

    /// Applies chains of replica moves until no chain reduces the weighted sum of the members'
    /// squared loads.
    pub(crate) fn rebalance(&mut self, draft: &mut PlacementDraft<'_>) {
        let count: usize = self.assigned.values().map(Vec::len).sum();
        if count * draft.held.len() > MAX_EDGES {
            return;
        }
        let mut is_better = true;
        while is_better {
            is_better = false;
            let mut sources: Vec<u32> = self.assigned.keys().copied().collect();
            sources.sort_by(|one, other| compare_loads(draft, *other, *one).then(one.cmp(other)));
            for source in sources {
                while let Some(sent) = self.improving_chain(draft, source) {
                    for (replica, from, to) in sent {
                        draft.assign(replica, to);
                        self.record_move(replica, from, to);
                    }
                    is_better = true;
                }
            }
        }
    }

    /// Finds a chain of moves that takes one replica off `source` and improves the balance. All
    /// replicas in the chain have the same size, so the members in between keep their load.
    fn improving_chain(
        &self,
        draft: &mut PlacementDraft<'_>,
        source: u32,
    ) -> Option<Vec<Reassignment>> {
        let relieves = |draft: &PlacementDraft<'_>, bytes: u64, to: u32| {
            self.fits(draft, bytes, to) && improves_balance(draft, bytes, source, to)
        };
        let assigned = self.assigned.get(&source)?;
        let least = assigned.iter().map(|replica| draft.bytes(*replica)).min()?;
        let can_improve =
            draft.layout.member_indexes().any(|to| improves_balance(draft, least, source, to));
        if !can_improve {
            return None;
        }
        let is_same_size =
            |draft: &PlacementDraft<'_>, bytes: u64, (other, _)| bytes == draft.bytes(other);
        let chain = self.shortest(draft, assigned, is_same_size, relieves)?;
        let bytes = draft.bytes(chain[0].0);
        let sent = self.assign_chain(draft, &chain)?;
        sent.iter().all(|(replica, ..)| draft.bytes(*replica) == bytes).then_some(sent)
    }

    /// Breadth-first search for the shortest chain from one of the replicas in `first` to a member
    /// that satisfies `is_goal`. Returns each replica with its target. `can_displace` decides
    /// whether that many bytes may replace a replica on a member.
    fn shortest(
        &self,
        draft: &mut PlacementDraft<'_>,
        first: &[usize],
        can_displace: impl Fn(&PlacementDraft<'_>, u64, (usize, u32)) -> bool,
        is_goal: impl Fn(&PlacementDraft<'_>, u64, u32) -> bool,
    ) -> Option<Vec<(usize, u32)>> {
        let start = draft.planned[*first.first()?];
        // The replica through which each member was reached.
        let mut reached_by: BTreeMap<u32, usize> = BTreeMap::new();
        let mut next: VecDeque<usize> = first.iter().copied().collect();
        while let Some(replica) = next.pop_front() {
            let bytes = draft.bytes(replica);
            for to in draft.layout.member_indexes() {
                if to == start || reached_by.contains_key(&to) || !self.can_move(draft, replica, to)
                {
                    continue;
                }
                reached_by.insert(to, replica);
                if is_goal(draft, bytes, to) {
                    return Some(trace(draft, &reached_by, start, to));
                }
                let assigned = self.assigned.get(&to).into_iter().flatten();
                next.extend(
                    assigned.filter(|other| can_displace(draft, bytes, (**other, to))).copied(),
                );
            }
        }
        None
    }
}

/// Reconstructs the chain from `start` to `end`, last move first.
fn trace(
    draft: &PlacementDraft<'_>,
    reached_by: &BTreeMap<u32, usize>,
    start: u32,
    end: u32,
) -> Vec<(usize, u32)> {
    let (mut chain, mut to) = (Vec::new(), end);
    while to != start {
        let replica = reached_by[&to];
        chain.push((replica, to));
        to = draft.planned[replica];
    }
    chain
}

/// Reorders the targets so that as many replicas as possible stay on their host, and as many of the
/// rest as possible stay in their zone.
fn nearest(draft: &PlacementDraft<'_>, all: &[usize], mut targets: Vec<u32>) -> Vec<u32> {
    let distance = |replica: usize, to: u32| {
        let (home, to) = (draft.layout.member(draft.origin(replica)), draft.layout.member(to));
        if home.host == to.host { 0 } else { 1 + u8::from(home.zone != to.zone) }
    };
    for near in 0..2 {
        for (one, replica) in all.iter().enumerate() {
            let is_free = |slot: &usize| distance(all[*slot], targets[*slot]) > near;
            let other = (0..all.len())
                .filter(is_free)
                .find(|slot| distance(*replica, targets[*slot]) == near);
            if let Some(other) = other.filter(|_| is_free(&one)) {
                targets.swap(one, other);
            }
        }
    }
    targets
}

/// True if moving `bytes` between two members reduces the weighted sum of squared loads. Moving
/// data from a member with zero weight to a member with positive weight always counts as a
/// reduction.
fn improves_balance(draft: &PlacementDraft<'_>, bytes: u64, from: u32, to: u32) -> bool {
    let ((high, high_weight), (low, low_weight)) = (load(draft, from), load(draft, to));
    let bytes = u128::from(bytes);
    draft.layout.member(to).move_role == MoveRole::Balanced
        && match (high_weight, low_weight) {
            (0, 0) => low + bytes < high,
            _ => {
                let after = (2 * low + bytes).saturating_mul(high_weight);
                after < (2 * high).saturating_sub(bytes).saturating_mul(low_weight)
            }
        }
}

/// Compares members by load per weight. Members with zero weight count as the fullest.
fn compare_loads(draft: &PlacementDraft<'_>, one: u32, other: u32) -> std::cmp::Ordering {
    let ((here, here_weight), (there, there_weight)) = (load(draft, one), load(draft, other));
    match (here_weight, there_weight) {
        (0, 0) => here.cmp(&there),
        _ => here.saturating_mul(there_weight).cmp(&there.saturating_mul(here_weight)),
    }
}

/// A member's planned bytes and its weight.
fn load(draft: &PlacementDraft<'_>, member: u32) -> (u128, u128) {
    (u128::from(draft.held[member as usize]), u128::from(draft.layout.member(member).weight))
}
