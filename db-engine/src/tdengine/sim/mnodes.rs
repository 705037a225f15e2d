//! The mnodes of a simulated cluster: membership, leader election and quorum.

use serde::{Deserialize, Serialize};

use super::cluster::{ClusterEvent, TdengineCluster};
use crate::engine::StopDelay;

pub(super) const MNODES_MAX: usize = 3;

/// The duration of an election after the leader exits. Recorded: 5.4 s after a graceful stop, and
/// 14 s after a kill.
pub(super) const ELECT_MS: u64 = 5_400;

/// The time until a new election replaces an mnode leader that sends no heartbeats. Observed on
/// 3.3.6.6: 4.8 s.
const REELECT_MS: u64 = 4_800;

/// The time that a restarted mnode needs to rejoin. Recorded: 1.1 to 1.7 s.
pub(super) const JOIN_MS: u64 = 1_500;

/// A row of `ins_mnodes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mnode {
    pub(super) created_ms: u64,
    pub(super) role_ms: u64,
    /// The generation of the data directory on which the mnode was created.
    #[serde(rename = "life")]
    pub(super) generation: u32,
    pub(super) stage: MnodeStage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum MnodeStage {
    /// The mnode is copying the metadata and cannot vote.
    Creating,
    /// The mnode can vote, but has sent no heartbeat yet.
    #[serde(rename = "Made")]
    Created,
    /// The mnode is a full member.
    Ready,
    Dropping,
}

impl TdengineCluster {
    /// Returns whether the mnodes have a working leader. Without one, the cluster does not respond.
    pub(super) fn has_leader(&self) -> bool {
        self.leader.is_some() && !self.is_stuck
    }

    /// True if the pod of stopped dnode `id` keeps running, under the given stop delay, because an
    /// mnode election is pending.
    pub(super) fn needs_dns_name(&self, id: i64, delay: StopDelay) -> bool {
        let is_due = match delay {
            StopDelay::None => false,
            StopDelay::FirstElection => self.leader.is_none(),
            StopDelay::StableLeader => {
                self.leader.is_none()
                    || self.events.iter().any(|(_, due)| *due == ClusterEvent::Reelection)
            }
        };
        is_due && self.mnodes.contains_key(&id) && self.has_quorum()
    }

    pub(super) fn other_mnode_endpoints(&self, id: i64) -> impl Iterator<Item = &str> {
        let others = self.mnodes.keys().filter(move |other| **other != id);
        others.filter_map(|other| Some(&*self.dnodes.get(other)?.endpoint))
    }

    /// Returns whether the mnodes have the leader and the quorum that a change requires.
    pub(super) fn can_change(&self) -> bool {
        self.has_leader() && self.has_quorum()
    }

    pub(super) fn has_quorum(&self) -> bool {
        let voters =
            self.mnodes.values().filter(|mnode| mnode.stage != MnodeStage::Creating).count();
        self.running_voters().count() * 2 > voters
    }

    pub(super) fn running_voters(&self) -> impl Iterator<Item = i64> {
        let votes = |(id, mnode): &(&i64, &Mnode)| {
            mnode.stage != MnodeStage::Creating && self.is_up(**id, mnode.generation)
        };
        self.mnodes.iter().filter(votes).map(|(id, _)| *id)
    }

    /// Elects a leader if the mnodes have none and have a quorum.
    ///
    /// The newest running mnode wins, as in one recording; a real cluster can elect any. The
    /// previous leader returns as a follower. That was recorded with three mnodes and is assumed
    /// with two, where no election can happen in between. An mnode that lacks heartbeat timers wins
    /// first, which is the worst case (2 of 5 real runs).
    pub(super) fn choose_leader(&mut self, now_ms: u64) {
        if self.leader.is_none() && self.has_quorum() {
            let is_not_previous = |id: &i64| self.previous_leader != Some(*id);
            let newest = self
                .running_voters()
                .filter(is_not_previous)
                .last()
                .or_else(|| self.running_voters().last());
            let lacks_timers =
                |id: &i64| self.without_heartbeats.contains(id) && is_not_previous(id);
            let unstable = self.running_voters().find(lacks_timers).filter(|id| Some(*id) < newest);
            if unstable.is_some() {
                self.events.insert((now_ms + REELECT_MS, ClusterEvent::Reelection));
            }
            self.leader = unstable.or(newest);
            self.elected_ms = now_ms;
            let elected = self.leader.and_then(|id| self.mnodes.get_mut(&id));
            elected.into_iter().for_each(|mnode| mnode.role_ms = now_ms);
        }
    }

    /// Replaces a leader that sends no heartbeats.
    pub(super) fn reelect(&mut self, now_ms: u64) {
        let is_unstable = self.leader.is_some_and(|id| self.without_heartbeats.contains(&id));
        if is_unstable && self.can_change() {
            self.previous_leader = self.leader.take();
            self.choose_leader(now_ms);
        }
    }

    /// Removes an mnode, and schedules an election if that mnode became the leader after its
    /// removal was accepted.
    pub(super) fn remove_mnode(&mut self, id: i64, now_ms: u64) {
        self.mnodes.remove(&id);
        self.without_heartbeats.remove(&id);
        if self.leader == Some(id) {
            (self.leader, self.is_stuck) = (None, false);
            self.events.insert((now_ms + ELECT_MS, ClusterEvent::Mnodes));
        }
    }

    pub(super) fn mnode_role_and_status(
        &self,
        id: i64,
        now_ms: u64,
    ) -> (&'static str, &'static str) {
        let (Some(mnode), Some(dnode)) = (self.mnodes.get(&id), self.dnodes.get(&id)) else {
            return ("offline", "offline");
        };
        let is_reachable =
            dnode.is_online(self.elected_ms, now_ms) && dnode.generation == mnode.generation;
        let role = match mnode.stage {
            // A leader is reported as such even before its first heartbeat (recorded).
            _ if self.leader == Some(id) => "leader",
            MnodeStage::Creating | MnodeStage::Created => "offline",
            _ if is_reachable => "follower",
            _ => "offline",
        };
        let status = match mnode.stage {
            MnodeStage::Creating => "creating",
            MnodeStage::Dropping => "dropping",
            _ if is_reachable => "ready",
            _ => "offline",
        };
        (role, status)
    }
}
