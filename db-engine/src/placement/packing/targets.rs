//! Selects target members for replicas, largest deficit first.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::placement::layout::MoveRole;
use crate::placement::packing::draft::PlacementDraft;
use crate::placement::packing::quotas::TransferQuotas;
use crate::placement::separation::SeparationRule;
use crate::placement::to_u32;

/// With at most this many zones, each zone gets its own queue of target members, so a forbidden
/// zone is skipped in one step.
const MAX_ZONES: usize = 16;

/// With at most this many receiving members, a replica is selected for a move only if one of them
/// may take it. With more receiving members, nearly every replica has a valid target.
const FEW_TARGETS: usize = 8;

/// Tracks whether replicas still have a valid target when targets are few. Several sources may send
/// the same group, but each target accepts it only once.
pub(crate) struct TargetAvailability<'a> {
    rule: &'a SeparationRule,
    /// The members that receive replicas. Empty if there are more than [`FEW_TARGETS`] of them.
    targets: Vec<u32>,
    /// The number of replicas of each region group that are selected to move. Empty if `targets` is
    /// empty.
    selected: Vec<u8>,
    /// Whether any receiving member admits each class of groups, by class index.
    has_receiver: Vec<bool>,
}

impl<'a> TargetAvailability<'a> {
    pub(crate) fn new(
        draft: &PlacementDraft<'_>,
        rule: &'a SeparationRule,
        quotas: &TransferQuotas,
    ) -> Self {
        let accepts = |index: &u32| quotas.receive[*index as usize] > 0;
        let mut targets: Vec<u32> = draft.layout.member_indexes().filter(accepts).collect();
        let classes = draft.layout.classes();
        let has_receiver = classes
            .map(|class| targets.iter().any(|target| draft.layout.admits(class, *target)))
            .collect();

        if targets.len() > FEW_TARGETS {
            targets.clear();
        }
        let groups = if targets.is_empty() { 0 } else { draft.layout.group_count() };
        Self { rule, targets, selected: vec![0; groups], has_receiver }
    }

    /// True if some member can still take a replica after the other selected replicas of its region
    /// group are placed.
    pub(crate) fn has_target(&self, draft: &PlacementDraft<'_>, replica: u32) -> bool {
        let group = draft.layout.group_of(replica as usize);
        if draft.layout.is_restricted() && !self.has_receiver[draft.layout.class_of(group).index()]
        {
            return false;
        }

        let is_open = |to: &&u32| {
            self.rule
                .conflict(draft.layout, &draft.planned, group, replica as usize, **to)
                .is_none()
        };
        let taken = self.selected.get(group as usize).map_or(0, |selected| usize::from(*selected));
        self.targets.is_empty() || self.targets.iter().filter(is_open).count() > taken
    }

    /// Records that a replica was selected to move, which uses up one target member for its region
    /// group.
    pub(crate) fn select(&mut self, draft: &PlacementDraft<'_>, replica: u32) {
        let group = draft.layout.group_of(replica as usize) as usize;
        if let Some(selected) = self.selected.get_mut(group) {
            *selected = selected.saturating_add(1);
        }
    }
}

/// Target members ordered by deficit. The members of one queue admit the same groups, and are in
/// one zone if `is_by_zone`.
pub(crate) struct TargetQueue<'a> {
    rule: &'a SeparationRule,
    hi: &'a [u64],
    /// The index of each member's queue.
    queue: Vec<u32>,
    queues: Vec<BTreeSet<(Reverse<i128>, u32)>>,
    is_by_zone: bool,
    deficit: Vec<i128>,
    /// The largest gap, over all target members, between a member's free bytes and the bytes that
    /// it should still receive.
    slack: i128,
}

impl<'a> TargetQueue<'a> {
    /// Queues the members that can receive replicas. `deficit` has the bytes that each should
    /// receive, or `None` to omit it.
    pub(crate) fn new(
        draft: &PlacementDraft<'_>,
        rule: &'a SeparationRule,
        deficit: &[Option<i128>],
        hi: &'a [u64],
    ) -> Self {
        let members = draft.layout.members();
        let zones = BTreeSet::from_iter(members.iter().map(|member| member.zone));
        let is_by_zone = rule.separates_zones() && zones.len() <= MAX_ZONES;

        let mut numbers: BTreeMap<(u32, u32), u32> = BTreeMap::new();
        let mut queue = Vec::new();
        for (member, cell) in members.iter().zip(draft.layout.cells()) {
            let zone = if is_by_zone { member.zone } else { 0 };
            let next = to_u32(numbers.len());
            queue.push(*numbers.entry((zone, cell)).or_insert(next));
        }

        let mut sets = vec![BTreeSet::new(); numbers.len()];
        let mut slack = 0;
        for ((index, member), deficit) in (0..).zip(members).zip(deficit) {
            if let Some(deficit) = deficit.filter(|_| member.move_role == MoveRole::Balanced) {
                let most = i128::from(hi[index as usize]) - i128::from(draft.held[index as usize]);
                slack = slack.max(most - deficit);
                sets[queue[index as usize] as usize].insert((Reverse(deficit), index));
            }
        }
        let deficit = deficit.iter().map(|deficit| deficit.unwrap_or(0)).collect();
        Self { rule, hi, queue, queues: sets, is_by_zone, deficit, slack }
    }

    /// The valid target with the largest deficit and enough space, other than the replica's current
    /// target.
    pub(crate) fn best_target(&self, draft: &PlacementDraft<'_>, replica: usize) -> Option<u32> {
        let (group, bytes) = (draft.layout.group_of(replica), draft.bytes(replica));
        let accepts = |member: u32| {
            member != draft.planned[replica]
                && draft.held[member as usize].saturating_add(bytes) <= self.hi[member as usize]
                && self
                    .rule
                    .conflict(draft.layout, &draft.planned, group, replica, member)
                    .is_none()
        };
        let can_fit = |deficit: i128| deficit.saturating_add(self.slack) >= i128::from(bytes);
        let mut best: Option<(Reverse<i128>, u32)> = None;
        for queue in &self.queues {
            let Some((_, first)) = queue.first() else { continue };
            if !draft.layout.allows(group, *first) {
                continue;
            }
            if self.is_by_zone
                && self.rule.has_zone_conflict(draft.layout, &draft.planned, group, replica, *first)
            {
                continue;
            }
            let better = queue.iter().take_while(|entry| best.is_none_or(|best| **entry < best));
            let mut large = better.take_while(|(deficit, _)| can_fit(deficit.0));
            best = large.find(|(_, member)| accepts(*member)).copied().or(best);
        }
        best.map(|(_, member)| member)
    }

    pub(crate) fn add_bytes(&mut self, member: u32, bytes: u64) {
        self.shift(member, -i128::from(bytes));
    }

    pub(crate) fn remove_bytes(&mut self, member: u32, bytes: u64) {
        self.shift(member, i128::from(bytes));
    }

    fn shift(&mut self, member: u32, by: i128) {
        let queue = &mut self.queues[self.queue[member as usize] as usize];
        let deficit = &mut self.deficit[member as usize];
        let was_queued = queue.remove(&(Reverse(*deficit), member));
        *deficit += by;
        if was_queued {
            queue.insert((Reverse(*deficit), member));
        }
    }
}
