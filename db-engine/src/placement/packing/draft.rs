//! A placement under construction: the planned member of each replica, and the resulting loads.

use crate::placement::ReplicaMove;
use crate::placement::layout::{Layout, LayoutMember, MoveRole};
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

    /// True if a replica may be assigned to member `to`. Its original member is always allowed,
    /// unless that member is draining.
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

    /// True if every planned move of a region group obeys the rule that keeps replicas on separate
    /// members, hosts or zones.
    pub(crate) fn is_valid(&self, rule: &SeparationRule, group: u32) -> bool {
        let mut moved = self.layout.replicas(group).filter(|index| self.is_moved(*index));
        moved.all(|index| self.conflict(rule, index, self.planned[index]).is_none())
    }

    /// Changes the member that a replica is planned for. Assigning the replica's original member
    /// cancels its move.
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

    /// Assigns a group with equal-sized replicas to `holders`. Existing holders keep their replica.
    /// New holders receive one from the same host if possible, then from the same zone, so that no
    /// order of the moves reduces separation below that of the start or the end.
    pub(crate) fn assign_holders(&mut self, group: u32, holders: &[u32]) {
        let layout = self.layout;
        let origins = layout.holders(group);
        let mut incoming: Vec<u32> =
            holders.iter().filter(|holder| !origins.contains(holder)).copied().collect();
        incoming.sort_unstable();
        let mut outgoing: Vec<usize> = Vec::new();
        for (replica, origin) in layout.replicas(group).zip(origins) {
            if holders.contains(origin) {
                self.assign(replica, *origin);
            } else {
                outgoing.push(replica);
            }
        }
        let preferences: [fn(&LayoutMember, &LayoutMember) -> bool; 3] = [
            |from, to| from.host == to.host && from.zone == to.zone,
            |from, to| from.zone == to.zone,
            |_, _| true,
        ];
        for is_near in preferences {
            outgoing.retain(|replica| {
                let from = layout.member(self.origin(*replica));
                let at = incoming.iter().position(|to| is_near(from, layout.member(*to)));
                if let Some(at) = at {
                    self.assign(*replica, incoming.remove(at));
                }
                at.is_none()
            });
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
