//! Moves apart the replicas of groups that share a host or a zone.
//!
//! Each move takes a replica from a group's fullest failure domain to its emptiest, which balances
//! the group with the fewest moves. No move makes a group less even across hosts or across zones,
//! so an apply may stop after any move.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::ReplicaMove;
use super::certificate::Certificate;
use super::fill::PlacementOutcome;
use super::layout::{Layout, MoveRole};
use super::packing::draft::PlacementDraft;
use super::separation_loss::FailureDomain;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeparationRepair {
    /// The moves, sorted by group, and in execution order within a group.
    pub outcome: PlacementOutcome,
    /// The number of groups that the moves separate.
    pub groups: usize,
    /// The number of groups that stay closer together than necessary, because the suitable members
    /// lack space.
    pub without_room: usize,
}

/// Computes the moves that spread each group as evenly as possible across hosts, and across zones
/// too if `widest` is [`FailureDomain::Zone`]. A replica leaves the fullest member that qualifies,
/// for the emptiest. Groups on an unreachable or draining member are skipped.
///
/// Time: linear in the replicas, plus `zones × log members` per move while members have space.
pub fn separate(layout: &Layout, widest: FailureDomain) -> SeparationRepair {
    let mut repair = SeparationDraft::new(layout);
    let (mut moves, mut groups, mut without_room) = (Vec::new(), 0, 0);
    let can_send = |member: &u32| {
        matches!(layout.member(*member).move_role, MoveRole::Balanced | MoveRole::SourceOnly)
    };
    let domains = || FailureDomain::ALL.into_iter().rev().filter(|domain| *domain <= widest);
    for group in layout.groups().filter(|group| layout.holders(*group).iter().all(can_send)) {
        let before = moves.len();
        for domain in domains() {
            // The loop ends, because each replica moves at most once.
            while let Some((replica, to)) = repair.best_move(group, domain, true) {
                let (from, bytes) = (repair.draft.origin(replica), repair.draft.bytes(replica));
                moves.push(ReplicaMove { group, from, to, bytes });
                repair.assign(replica, to);
            }
        }
        groups += usize::from(moves.len() > before);
        without_room +=
            usize::from(domains().any(|domain| repair.best_move(group, domain, false).is_some()));
    }

    let certificate = Certificate::for_required_moves(layout, &moves);
    SeparationRepair { outcome: PlacementOutcome { moves, certificate }, groups, without_room }
}

struct SeparationDraft<'a> {
    draft: PlacementDraft<'a>,
    /// The members that accept replicas, by zone, each with its planned bytes and emptiest first.
    targets: BTreeMap<u32, BTreeSet<(u64, u32)>>,
}

/// The numbers of a group's other replicas in a member's zone and on its host.
type Neighbours = (usize, usize);

impl<'a> SeparationDraft<'a> {
    fn new(layout: &'a Layout) -> Self {
        let mut repair = Self { draft: PlacementDraft::new(layout), targets: BTreeMap::new() };
        layout.member_indexes().for_each(|member| repair.list(member));
        repair
    }

    fn list(&mut self, index: u32) {
        let member = self.draft.layout.member(index);
        if member.move_role == MoveRole::Balanced {
            self.targets
                .entry(member.zone)
                .or_default()
                .insert((self.draft.held[index as usize], index));
        }
    }

    fn assign(&mut self, replica: usize, to: u32) {
        let ends = [self.draft.origin(replica), to];
        for member in ends {
            if let Some(zone) = self.targets.get_mut(&self.draft.layout.member(member).zone) {
                zone.remove(&(self.draft.held[member as usize], member));
            }
        }
        self.draft.assign(replica, to);
        ends.into_iter().for_each(|member| self.list(member));
    }

    fn neighbours(&self, group: u32, replica: usize, member: u32) -> Neighbours {
        let layout = self.draft.layout;
        let count = |domain: FailureDomain| {
            let id = |member| domain.id_for(layout.member(member));
            let others = layout.replicas(group).filter(|other| *other != replica);
            others.filter(|other| id(self.draft.planned[*other]) == id(member)).count()
        };
        (count(FailureDomain::Zone), count(FailureDomain::Host))
    }

    /// Returns the replica and the target of the move that best balances a group across `domain`,
    /// if any move does.
    fn best_move(
        &self,
        group: u32,
        domain: FailureDomain,
        needs_room: bool,
    ) -> Option<(usize, u32)> {
        let unmoved =
            self.draft.layout.replicas(group).filter(|replica| !self.draft.is_moved(*replica));
        let sources = unmoved.filter_map(|replica| {
            let source = self.draft.origin(replica);
            let (in_zone, on_host) = self.neighbours(group, replica, source);
            // The target must have fewer neighbours in `domain`, and no more in the other kind of
            // domain.
            let (crowd, limits) = match domain {
                FailureDomain::Zone => (in_zone, (in_zone.checked_sub(1)?, on_host)),
                FailureDomain::Host => (on_host, (in_zone, on_host.checked_sub(1)?)),
            };
            Some((Reverse((crowd, on_host, self.draft.held[source as usize])), replica, limits))
        });
        let mut sources: Vec<_> = sources.collect();
        sources.sort_unstable();
        sources.into_iter().find_map(|(_, replica, limits)| {
            Some((replica, self.best_target(group, replica, limits, needs_room)?))
        })
    }

    /// Returns the member with the fewest neighbours within `limits`, and among those the emptiest.
    fn best_target(
        &self,
        group: u32,
        replica: usize,
        limits: Neighbours,
        needs_room: bool,
    ) -> Option<u32> {
        let layout = self.draft.layout;
        let mut best: Option<(Neighbours, u64, u32)> = None;
        for zone in self.targets.values() {
            for (held, member) in zone.iter().copied() {
                let (in_zone, on_host) = self.neighbours(group, replica, member);
                if in_zone > limits.0 {
                    break;
                }
                let is_holder = |other: usize| {
                    [self.draft.origin(other), self.draft.planned[other]].contains(&member)
                };
                let is_full = needs_room && !self.draft.has_room(member, self.draft.bytes(replica));
                let is_eligible =
                    layout.allows(group, member) && !layout.replicas(group).any(is_holder);
                if on_host > limits.1 || is_full || !is_eligible {
                    continue;
                }
                let candidate = ((in_zone, on_host), held, member);
                best = Some(best.map_or(candidate, |best| best.min(candidate)));
                if on_host == 0 {
                    break;
                }
            }
        }
        best.map(|(_, _, member)| member)
    }
}
