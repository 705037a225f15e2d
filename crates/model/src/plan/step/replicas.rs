//! Selects the replicas that must catch up before a step acts and before it completes (safety rule
//! 16).
//!
//! The selection is derived from the step, so the planner cannot omit it, and it also covers plans
//! that earlier releases saved.

use std::collections::BTreeSet;

use db_engine::database_change::DatabaseCondition;
use db_engine::engine::Topology;
use db_engine::topology::FollowerProgress;

use super::{Action, Expect, Step, StepId, StepName, Until};
use crate::backup::task::BackupTask;
use crate::plan::effect::WriteEffect;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupSelection<'a> {
    pub cluster: &'a str,
    pub selector: GroupSelector<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupSelector<'a> {
    /// The region groups that have a replica on a restarting member, given by its address.
    Restart(&'a String),
    /// The region groups that have a replica on a member that is being removed, given by its
    /// address.
    Removal(&'a String),
    /// One region group that is being moved, given by its ID.
    Move(i64),
    /// The region groups that have a replica on any of several members, given by their addresses.
    Members(&'a BTreeSet<String>),
    All,
}

impl Step {
    /// Returns whether this step, which has the given ID, is part of clearing stalled replication.
    pub fn clears_stall(&self, id: &StepId) -> bool {
        let Action::Execute { member, database, .. } = &self.action else { return false };
        let (cluster, pod) = (&database.cluster, &member.name);
        [
            StepName::RollWal(cluster),
            StepName::ResetWal(cluster),
            StepName::RollWalOn(cluster, pod),
            StepName::ResetWalOn(cluster, pod),
        ]
        .map(StepId::from)
        .contains(id)
    }

    /// Returns whether stalled replication would keep the step from starting or completing.
    pub fn waits_for_replicas(&self) -> bool {
        let reads_rows = self.action.backup().is_some_and(|action| {
            matches!(action.task, BackupTask::Survey { .. } | BackupTask::Cut { .. })
        });
        reads_rows || self.catch_up_before().is_some() || self.catch_up_after().is_some()
    }

    /// Returns the region groups whose replicas must be in sync before a step runs its action.
    pub fn catch_up_before(&self) -> Option<GroupSelection<'_>> {
        let is_statement = matches!(self.action, Action::Execute { .. });
        if let (
            Until::Database { cluster, fact: DatabaseCondition::ReplicasOn { group, .. } },
            true,
        ) = (&self.until, is_statement)
        {
            return Some(GroupSelection { cluster, selector: GroupSelector::Move(*group) });
        }
        self.expects.iter().find_map(|expect| match expect {
            Expect::OthersRunning { cluster, address, .. }
            | Expect::MemberLost { cluster, address, .. } => {
                let selector = if is_statement {
                    GroupSelector::Removal(address)
                } else {
                    GroupSelector::Restart(address)
                };
                Some(GroupSelection { cluster, selector })
            }
            _ => None,
        })
    }

    /// Returns the groups whose followers are read before a step acts. A follower can get stuck
    /// after the plan was made, and a lower replica count may keep only that follower.
    pub fn follower_check(&self) -> Option<GroupSelection<'_>> {
        if let Until::Database { cluster, fact: DatabaseCondition::DatabaseReady { .. } } =
            &self.until
            && self.effect.writes == WriteEffect::Interrupted
        {
            return Some(GroupSelection { cluster, selector: GroupSelector::All });
        }
        self.catch_up_before()
    }

    /// True if the step takes another replica of the follower's group away, so that the group's
    /// majority depends on the follower.
    pub fn relies_on(&self, follower: &FollowerProgress, topology: &Topology) -> bool {
        if let Until::Database { fact, .. } = &self.until
            && let DatabaseCondition::DatabaseReady { database, replicas, .. } = fact
        {
            // The database chooses which replicas remain.
            let current = topology.databases.get(database);
            let owner = topology.replicas.as_ref().and_then(|map| map.database_of(follower.group));
            return current.is_some_and(|current| current.replicas > *replicas)
                && owner.is_none_or(|owner| owner == database);
        }
        let Some(GroupSelection { selector, .. }) = self.catch_up_before() else { return false };
        match selector {
            GroupSelector::Restart(address) | GroupSelector::Removal(address) => {
                let holders = topology.groups.get(&follower.group);
                *address != follower.address
                    && holders.is_none_or(|holders| holders.contains(address))
            }
            GroupSelector::Move(group) => {
                let Until::Database { fact: DatabaseCondition::ReplicasOn { members, .. }, .. } =
                    &self.until
                else {
                    return false;
                };
                group == follower.group && members.contains(&follower.address)
            }
            GroupSelector::Members(_) | GroupSelector::All => false,
        }
    }

    /// Returns the region groups whose replicas must be in sync before a step counts as complete.
    pub fn catch_up_after(&self) -> Option<GroupSelection<'_>> {
        let (cluster, selector) = match &self.until {
            Until::MemberRejoined { cluster, address, .. } => {
                (cluster, GroupSelector::Restart(address))
            }
            Until::Joined { cluster, addresses, .. } => {
                (cluster, GroupSelector::Members(addresses))
            }
            Until::Database { cluster, fact: DatabaseCondition::Idle } => {
                (cluster, GroupSelector::All)
            }
            _ => return None,
        };
        Some(GroupSelection { cluster, selector })
    }
}

impl GroupSelection<'_> {
    /// True if the step copies a new replica, and then deletes an old one.
    pub fn moves_replicas(&self) -> bool {
        matches!(self.selector, GroupSelector::Move(_) | GroupSelector::Removal(_))
    }

    /// Returns the IDs of the selected groups that replicate asynchronously.
    pub fn groups(&self, topology: &Topology) -> Vec<i64> {
        let all = topology.data_groups.iter();
        match self.selector {
            GroupSelector::Move(id) => {
                topology.data_groups.get(&id).map(|_| id).into_iter().collect()
            }
            GroupSelector::Restart(address) | GroupSelector::Removal(address) => all
                .filter(|(_, group)| group.holders.contains(address))
                .map(|(id, _)| *id)
                .collect(),
            GroupSelector::Members(addresses) => all
                .filter(|(_, group)| !group.holders.is_disjoint(addresses))
                .map(|(id, _)| *id)
                .collect(),
            GroupSelector::All => all.map(|(id, _)| *id).collect(),
        }
    }

    /// Returns the addresses of the members whose replicas must be complete, because the step
    /// copies a new replica from one of them and then deletes an old replica. A member that is
    /// removed while it is down is not a source.
    pub fn copy_sources<'t>(&self, topology: &'t Topology) -> BTreeSet<&'t String> {
        let is_gone = |address: &String| {
            let member = topology.members.get(address);
            self.selector == GroupSelector::Removal(address)
                && member.is_none_or(|member| !member.is_reachable())
        };
        if !self.moves_replicas() {
            return BTreeSet::new();
        }
        let groups =
            self.groups(topology).into_iter().filter_map(|id| topology.data_groups.get(&id));
        groups.flat_map(|group| &group.holders).filter(|address| !is_gone(address)).collect()
    }
}
