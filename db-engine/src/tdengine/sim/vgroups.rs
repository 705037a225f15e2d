//! The vgroups of a simulated cluster: the location and consensus role of each vnode.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::cluster::TdengineCluster;

/// A simulated vgroup (a replicated shard), as TDengine's `ins_vgroups` table reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Vgroup {
    pub(super) database: String,
    /// The vgroup's vnodes, in the order of the `v1` to `v4` columns of `ins_vgroups`.
    pub(super) vnodes: Vec<SimulatedVnode>,
    /// The dnode of the leader vnode.
    pub(super) leader: Option<i64>,
    /// Whether the leader has finished restoring its log.
    pub(super) restored: bool,
    /// The size of each replica, in bytes.
    pub(super) bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SimulatedVnode {
    pub(super) dnode: i64,
    /// The generation of the dnode's data directory when the vnode was created. A new, empty
    /// directory is a new generation.
    #[serde(rename = "life")]
    pub(super) generation: u32,
    pub(super) stage: VnodeStage,
    /// True if the vnode's log has diverged. It then stays a follower, and accepts no entry.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_stuck: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum VnodeStage {
    /// The vnode is being created, and is reported as offline.
    New,
    /// The vnode is copying data and cannot vote.
    Learner,
    Voter,
    /// The vnode is requesting votes.
    Candidate,
}

/// The move of a vnode between dnodes. `from` is 0 if a vnode is only added, and `to` is 0 if one
/// is only removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct VnodeMove {
    pub(super) vgroup: i64,
    pub(super) from: i64,
    pub(super) to: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum VgroupEvent {
    /// The vnode on the move's target dnode is added to the vgroup.
    Add,
    Learn,
    Vote,
    #[serde(rename = "Stand")]
    Campaign,
    VoteAll,
    #[serde(rename = "Unlead")]
    LoseLeader,
    /// The vnode on the move's source dnode becomes the leader and starts restoring its log.
    LeadFrom,
    /// The vnode on the move's target dnode becomes the leader and starts restoring its log.
    LeadTo,
    /// Any eligible vnode becomes the vgroup's leader and starts restoring its log.
    LeadAny,
    /// The vgroup's leader finishes restoring its log. If the vgroup has no leader, one is elected
    /// first.
    Restore,
    /// The vnode on the move's source dnode is removed.
    Remove,
    /// The vnode on the move's target dnode is reopened, and is reported as offline meanwhile.
    Reopen,
    /// The vgroup loses all its stored data.
    Wipe,
    /// The vnodes are sorted by dnode ID.
    Sort,
}

impl Vgroup {
    pub(super) fn holders(&self) -> impl Iterator<Item = i64> {
        self.vnodes.iter().map(|vnode| vnode.dnode)
    }

    fn set_stage(&mut self, dnode: i64, stage: VnodeStage) {
        let matching = self.vnodes.iter_mut().filter(|vnode| vnode.dnode == dnode);
        matching.for_each(|vnode| vnode.stage = stage);
    }
}

impl SimulatedVnode {
    pub(super) fn is_voter(&self) -> bool {
        matches!(self.stage, VnodeStage::Voter | VnodeStage::Candidate)
    }
}

impl TdengineCluster {
    pub(super) fn diverge_followers(&mut self, address: &str) {
        for vgroup in Arc::make_mut(&mut self.vgroups).values_mut() {
            for vnode in &mut vgroup.vnodes {
                let is_held =
                    self.dnodes.get(&vnode.dnode).is_some_and(|dnode| dnode.is_on(address));
                vnode.is_stuck |= is_held && vgroup.leader != Some(vnode.dnode);
            }
        }
    }

    pub(super) fn block_leaders(&mut self, address: &str) {
        for (id, vgroup) in Arc::make_mut(&mut self.vgroups) {
            let leader = vgroup.leader.and_then(|leader| self.dnodes.get(&leader));
            if vgroup.vnodes.len() > 1 && leader.is_some_and(|dnode| dnode.is_on(address)) {
                vgroup.restored = false;
                self.blocked_vgroups.insert(*id);
            }
        }
    }

    pub(super) fn unblock_vgroups_led_by(&mut self, dnode: i64) {
        let is_led =
            |id: &i64| self.vgroups.get(id).is_some_and(|vgroup| vgroup.leader == Some(dnode));
        let unblocked = Vec::from_iter(self.blocked_vgroups.extract_if(.., is_led));
        for id in unblocked {
            Arc::make_mut(&mut self.vgroups).entry(id).and_modify(|vgroup| vgroup.restored = true);
        }
    }

    /// Returns whether a vnode's dnode is running on the data directory that holds the vnode.
    pub(super) fn is_live(&self, vnode: &SimulatedVnode) -> bool {
        self.is_up(vnode.dnode, vnode.generation)
    }

    /// Returns the dnode of a vgroup's next leader: the first live voter, preferably not on
    /// `avoid`. `None` without a quorum.
    fn candidate(&self, vgroup: &Vgroup, avoid: i64) -> Option<i64> {
        let voters = vgroup.vnodes.iter().filter(|vnode| vnode.is_voter());
        let live: Vec<i64> = voters
            .clone()
            .filter(|vnode| self.is_live(vnode) && !vnode.is_stuck)
            .map(|vnode| vnode.dnode)
            .collect();
        let found = live.iter().find(|dnode| **dnode != avoid).or(live.first());
        found.filter(|_| live.len() * 2 > voters.count()).copied()
    }

    pub(super) fn apply_vgroup_event(&mut self, step: VnodeMove, event: VgroupEvent) {
        let Some(old) = self.vgroups.get(&step.vgroup) else { return };
        let any = self.candidate(old, step.from);
        let generation = self.dnodes.get(&step.to).map_or(0, |dnode| dnode.generation);
        let Some(vgroup) = Arc::make_mut(&mut self.vgroups).get_mut(&step.vgroup) else { return };
        match event {
            VgroupEvent::Add => {
                vgroup.vnodes.push(SimulatedVnode {
                    dnode: step.to,
                    generation,
                    stage: VnodeStage::New,
                    is_stuck: false,
                });
            }
            VgroupEvent::Learn => vgroup.set_stage(step.to, VnodeStage::Learner),
            VgroupEvent::Vote => vgroup.set_stage(step.to, VnodeStage::Voter),
            VgroupEvent::Campaign => vgroup.set_stage(step.to, VnodeStage::Candidate),
            VgroupEvent::Reopen => vgroup.set_stage(step.to, VnodeStage::New),
            VgroupEvent::VoteAll => {
                vgroup.vnodes.iter_mut().for_each(|vnode| vnode.stage = VnodeStage::Voter)
            }
            VgroupEvent::LoseLeader => vgroup.leader = None,
            VgroupEvent::LeadFrom => (vgroup.leader, vgroup.restored) = (Some(step.from), false),
            VgroupEvent::LeadTo => {
                vgroup.set_stage(step.to, VnodeStage::Voter);
                (vgroup.leader, vgroup.restored) = (Some(step.to), false);
            }
            VgroupEvent::LeadAny => (vgroup.leader, vgroup.restored) = (any, false),
            VgroupEvent::Restore => {
                (vgroup.leader, vgroup.restored) = (vgroup.leader.or(any), true);
            }
            VgroupEvent::Remove => {
                let at = vgroup.vnodes.iter().position(|vnode| vnode.dnode == step.from);
                // The last vnode takes the freed slot (recorded).
                at.map(|at| vgroup.vnodes.swap_remove(at));
                if vgroup.leader == Some(step.from) {
                    vgroup.leader = any.filter(|other| *other != step.from);
                }
            }
            VgroupEvent::Wipe => vgroup.bytes = 0,
            VgroupEvent::Sort => vgroup.vnodes.sort_by_key(|vnode| vnode.dnode),
        }
    }

    /// Replaces a vgroup with two halves, which both get new IDs.
    pub(super) fn split_vgroup(&mut self, id: i64) {
        let vgroups = Arc::make_mut(&mut self.vgroups);
        let Some(original) = vgroups.remove(&id) else { return };
        let is_single = original.vnodes.len() == 2;
        for half in 0..2 {
            let mut vnodes = original.vnodes.clone();
            if is_single {
                vnodes = vec![vnodes[half]];
            }
            let leader = vnodes.first().map(|vnode| vnode.dnode);
            let bytes = original.bytes / 2;
            self.last_vgroup += 1;
            let new_vgroup = Vgroup { vnodes, leader, restored: true, bytes, ..original.clone() };
            vgroups.insert(self.last_vgroup, new_vgroup);
        }
    }

    /// Elects a leader in each vgroup that has lost its leader and has a quorum.
    pub(super) fn elect_vgroup_leaders(&mut self) {
        let is_moving = self.transactions.values().any(|transaction| !transaction.ended);
        let needs_leader = |vgroup: &Vgroup| match vgroup.leader {
            Some(leader) => {
                !vgroup.vnodes.iter().any(|vnode| vnode.dnode == leader && self.is_live(vnode))
            }
            None => !is_moving,
        };
        let leaderless = self.vgroups.iter().filter(|(_, vgroup)| needs_leader(vgroup));
        let chosen = leaderless.filter_map(|(id, vgroup)| Some((*id, self.candidate(vgroup, 0)?)));
        let chosen: Vec<(i64, i64)> = chosen.collect();
        if chosen.is_empty() {
            return;
        }
        let vgroups = Arc::make_mut(&mut self.vgroups);
        for (id, leader) in chosen {
            if let Some(vgroup) = vgroups.get_mut(&id) {
                (vgroup.leader, vgroup.restored) = (Some(leader), true);
            }
            // Only the former leader was waiting for a follower.
            self.blocked_vgroups.remove(&id);
        }
    }

    /// Returns a vnode's role, as the `vN_status` columns report it.
    pub(super) fn role(
        &self,
        vgroup: &Vgroup,
        vnode: &SimulatedVnode,
        now_ms: u64,
    ) -> &'static str {
        let Some(dnode) = self.dnodes.get(&vnode.dnode) else { return "offline" };
        if dnode.dropping {
            return "dropping";
        }
        if !dnode.is_online(self.elected_ms, now_ms) || dnode.generation != vnode.generation {
            return "offline";
        }
        match vnode.stage {
            VnodeStage::New => "offline",
            VnodeStage::Learner => "learner",
            VnodeStage::Candidate => "candidate",
            VnodeStage::Voter if vgroup.leader != Some(vnode.dnode) => "follower",
            VnodeStage::Voter if vgroup.restored => "leader",
            VnodeStage::Voter => "leader**",
        }
    }
}
