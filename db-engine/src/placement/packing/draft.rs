//! A placement under construction: the planned member of each replica, and the resulting loads.

use crate::placement::ReplicaMove;
use crate::placement::layout::{Layout, MoveRole};
use crate::placement::separation::{SeparationRule, TargetConflict};

/// A layout with planned moves applied.
#[derive(Clone, Debug)]
pub(crate) struct PlacementDraft<'a> {
    pub(crate) layout: &'a Layout,
    /// The planned member of each replica, by replica index.
    pub(crate) planned: Vec<u32>,
    /// The planned bytes of each member, by member index.
    pub(crate) held: Vec<u64>,
    /// The total bytes of the planned moves.
    pub(crate) moved: u64,
}

impl<'a> PlacementDraft<'a> {
    /// A draft without moves.
    pub(crate) fn new(layout: &'a Layout) -> Self {
        Self {
            layout,
            planned: layout.all_holders().to_vec(),
            held: layout.bytes_per_member(),
            moved: 0,
        }
    }

    pub(crate) fn bytes(&self, replica: usize) -> u64 {
        self.layout.all_bytes()[replica]
    }

    /// The member that holds a replica before any move.
    pub(crate) fn origin(&self, replica: usize) -> u32 {
        self.layout.all_holders()[replica]
    }

    pub(crate) fn is_moved(&self, replica: usize) -> bool {
        self.planned[replica] != self.origin(replica)
    }

    /// True if a replica may be assigned to member `to`. Its original member is always allowed, unless that member is draining.
    pub(crate) fn can_move(&self, rule: &SeparationRule, replica: usize, to: u32) -> bool {
        if self.origin(replica) == to {
            return self.layout.member(to).move_role != MoveRole::Draining;
        }
        self.conflict(rule, replica, to).is_none()
    }

    pub(crate) fn conflict(
        &self,
        rule: &SeparationRule,
        replica: usize,
        to: u32,
    ) -> Option<TargetConflict> {
        rule.conflict(self.layout, &self.planned, self.layout.group_of(replica), replica, to)
    }

    /// Whether a member has room for `bytes` more.
    pub(crate) fn has_room(&self, member: u32, bytes: u64) -> bool {
        self.held[member as usize].saturating_add(bytes) <= self.layout.member(member).capacity
    }

    /// True if every planned move of a region group obeys the rule that keeps replicas on separate members, hosts or zones.
    pub(crate) fn is_valid(&self, rule: &SeparationRule, group: u32) -> bool {
        let mut moved = self.layout.replicas(group).filter(|index| self.is_moved(*index));
        moved.all(|index| self.conflict(rule, index, self.planned[index]).is_none())
    }

    /// Changes the member that a replica is planned for. Assigning the replica's original member cancels its move.
    pub(crate) fn assign(&mut self, replica: usize, to: u32) {
        let (bytes, from) = (self.bytes(replica), self.planned[replica]);

        if self.is_moved(replica) {
            self.moved -= bytes;
        }
        self.held[from as usize] = self.held[from as usize].saturating_sub(bytes);
        self.held[to as usize] = self.held[to as usize].saturating_add(bytes);
        self.planned[replica] = to;
        if self.is_moved(replica) {
            self.moved = self.moved.saturating_add(bytes);
        }
    }

    /// Plans each replica for the member at its index in `planned`.
    pub(crate) fn assign_all(&mut self, planned: &[u32]) {
        for (replica, to) in planned.iter().enumerate() {
            self.assign(replica, *to);
        }
    }

    /// The planned moves, in replica order.
    pub(crate) fn moves(&self) -> Vec<ReplicaMove> {
        let groups = self.layout.groups();
        let moved = || {
            groups
                .clone()
                .flat_map(|group| self.layout.replicas(group).map(move |replica| (group, replica)))
        };
        let count = (0..self.planned.len()).filter(|replica| self.is_moved(*replica)).count();
        let mut moves = Vec::with_capacity(count);
        moves.extend(moved().filter(|(_, replica)| self.is_moved(*replica)).map(
            |(group, replica)| ReplicaMove {
                group,
                from: self.origin(replica),
                to: self.planned[replica],
                bytes: self.bytes(replica),
            },
        ));
        moves
    }
}
