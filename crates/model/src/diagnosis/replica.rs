//! Diagnoses replicas from the database's own progress figures: the log indexes of Raft followers,
//! and the counters of asynchronous replication.

use std::collections::BTreeMap;

use db_engine::drivers::driver;
use db_engine::replication::followers::FollowerCondition;
use db_engine::replication::{Gauges, LinkState, ReplicationLink, ReplicationReport, links};
use db_engine::topology::{FollowerProgress, Topology, host};

use crate::k8s::object::{Kind, ObjectKey};
use crate::observed::replication::holders;
use crate::observed::{DatabaseScope, Observed};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaCondition {
    Current,
    CatchingUp,
    /// The replica is behind, and takes no new rows.
    Stuck,
    /// The replica's member is down.
    Absent,
    /// The progress figures should exist, but could not be read.
    Unknown,
    /// tsinfra has no source of progress figures. That alone is no reason for an alert.
    Unchecked,
}

/// The replicas that a condition applies to, and the figures that show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaEvidence<'a> {
    Follower(&'a FollowerProgress),
    /// All running Raft followers. `error` is that of a failed query.
    AllFollowers {
        error: Option<&'a str>,
    },
    /// One asynchronous replica, compared with one of its senders.
    Link(ReplicationLink<'a>),
    /// All replicas on a member, with the status that the database reports.
    Member {
        address: &'a str,
        status: &'a str,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiagnosedReplicas<'a> {
    pub condition: ReplicaCondition,
    pub evidence: ReplicaEvidence<'a>,
}

impl DiagnosedReplicas<'_> {
    /// Describes the condition of Raft followers as a clause, or returns `None` for other evidence.
    /// `term` is the engine's word for a group.
    pub fn describe_followers(&self, term: &str) -> Option<String> {
        Some(match (&self.evidence, self.condition) {
            (ReplicaEvidence::Follower(follower), ReplicaCondition::Stuck) => {
                follower.describe(term, FollowerCondition::Stuck)
            }
            (ReplicaEvidence::Follower(follower), _) => {
                follower.describe(term, FollowerCondition::CatchingUp)
            }
            (ReplicaEvidence::AllFollowers { error: Some(error) }, _) => {
                format!("the log indexes could not be read: {error}")
            }
            (ReplicaEvidence::AllFollowers { .. }, ReplicaCondition::Current) => {
                "all running followers are current".to_owned()
            }
            (ReplicaEvidence::AllFollowers { .. }, _) => {
                "unchecked (tsinfra reads no log indexes from this database)".to_owned()
            }
            (ReplicaEvidence::Link(_) | ReplicaEvidence::Member { .. }, _) => return None,
        })
    }
}

/// The progress figures of one cluster.
pub struct ReplicaDiagnosis<'a> {
    observed: &'a Observed,
    database: &'a DatabaseScope,
    topology: &'a Topology,
    /// The replication metrics by pod name.
    reports: BTreeMap<String, ReplicationReport>,
}

impl<'a> ReplicaDiagnosis<'a> {
    /// Returns `None` if the database did not respond.
    pub fn new(observed: &'a Observed, database: &'a DatabaseScope) -> Option<Self> {
        let topology = observed.topology(&database.cluster)?;
        let pods = holders(database, topology, topology.data_groups.keys().copied());
        Some(Self {
            observed,
            database,
            topology,
            reports: observed.replication_reports(database, &pods),
        })
    }

    /// True if one replica acknowledges a write of data, rather than a majority.
    pub fn is_asynchronous(&self) -> bool {
        driver(self.database.engine).info().replication.is_some()
            && self.reports.values().all(|report| report.gauges != Gauges::Synchronous)
    }

    pub fn all(&self) -> Vec<DiagnosedReplicas<'_>> {
        let groups = self.topology.data_groups.keys().copied();
        let links = links(self.topology, groups, &self.reports, None).into_iter();
        let links = links.map(|link| DiagnosedReplicas {
            condition: self.link_condition(&link),
            evidence: ReplicaEvidence::Link(link),
        });
        self.members().chain(self.followers()).chain(links).collect()
    }

    /// True if any one member can be lost without the loss of an acknowledged row.
    pub fn is_in_sync(&self) -> bool {
        self.all().iter().all(|replicas| match replicas.condition {
            ReplicaCondition::Current => true,
            // Raft acknowledges a write only after a majority has it. The exception is IoTDB, whose
            // Ratis followers can lose rows in a restart.
            ReplicaCondition::Unchecked => {
                driver(self.database.engine).info().replication.is_none()
            }
            ReplicaCondition::CatchingUp
            | ReplicaCondition::Stuck
            | ReplicaCondition::Absent
            | ReplicaCondition::Unknown => false,
        })
    }

    /// Diagnoses the Raft followers, the stuck ones first.
    pub fn followers(&self) -> Vec<DiagnosedReplicas<'a>> {
        let all = |condition, error| {
            vec![DiagnosedReplicas { condition, evidence: ReplicaEvidence::AllFollowers { error } }]
        };
        let error = self.topology.follower_error(None).map(String::as_str);
        let has_no_followers = self.is_asynchronous()
            || self.topology.followers.as_deref().is_some_and(<[_]>::is_empty);
        if has_no_followers && error.is_none() {
            return Vec::new();
        }
        let Some(lagging) = self.observed.followers.get(&self.database.cluster) else {
            return match error {
                Some(_) => all(ReplicaCondition::Unknown, error),
                None => all(ReplicaCondition::Unchecked, None),
            };
        };
        let each = |followers: &'a [FollowerProgress], condition| {
            followers.iter().map(move |follower| DiagnosedReplicas {
                condition,
                evidence: ReplicaEvidence::Follower(follower),
            })
        };
        let mut found = Vec::from_iter(each(&lagging.stuck, ReplicaCondition::Stuck));
        if error.is_some() {
            found.extend(all(ReplicaCondition::Unknown, error));
        }
        found.extend(each(&lagging.catching_up, ReplicaCondition::CatchingUp));
        if !found.is_empty() {
            return found;
        }

        // The followers of a group without a leader were compared with nothing.
        match self.topology.leaderless.first() {
            Some(group) => all(ReplicaCondition::Unknown, Some(group)),
            None => all(ReplicaCondition::Current, None),
        }
    }

    fn members(&self) -> impl Iterator<Item = DiagnosedReplicas<'_>> {
        self.topology.members.iter().filter_map(|(address, member)| {
            let condition = if member.is_down_with_replicas() {
                ReplicaCondition::Absent
            } else if member.is_read_only() && self.reports.contains_key(host(address)) {
                ReplicaCondition::Stuck
            } else {
                return None;
            };
            Some(DiagnosedReplicas {
                condition,
                evidence: ReplicaEvidence::Member { address, status: &member.status },
            })
        })
    }

    fn link_condition(&self, link: &ReplicationLink<'_>) -> ReplicaCondition {
        let is_overdue = || {
            let sender =
                ObjectKey::namespaced(Kind::Pod, &self.database.namespace, host(link.sender));
            self.observed.overdue.contains(&(sender, (link.group, link.peer.to_owned())))
        };
        match link.state {
            LinkState::Measured(progress) if progress.is_stalled => ReplicaCondition::Stuck,
            LinkState::Measured(progress) if progress.lag() > 0 && is_overdue() => {
                ReplicaCondition::CatchingUp
            }
            LinkState::Measured(_) => ReplicaCondition::Current,
            LinkState::Unmetered(_) => ReplicaCondition::Unchecked,
            LinkState::Unknown(_) => ReplicaCondition::Unknown,
        }
    }
}

/// A group that serves neither reads nor writes, because all of its followers are stuck before its
/// leader has begun to serve.
#[derive(Clone, Copy, Debug)]
pub struct BlockedGroup<'a> {
    pub group: i64,
    /// The address of the leader's member, which has the newest rows.
    pub leader: &'a String,
}

pub fn blocked_group<'a>(
    observed: &'a Observed,
    database: &DatabaseScope,
) -> Option<BlockedGroup<'a>> {
    let all = observed.topology(&database.cluster)?.followers.as_deref()?;
    let stuck = stuck_followers(observed, database);
    let in_group = |followers: &[FollowerProgress], group: i64| {
        followers.iter().filter(|follower| follower.group == group).count()
    };

    stuck.iter().find_map(|FollowerProgress { group, waiting_leader, .. }| {
        let leader = waiting_leader.as_ref()?;
        let is_blocked = in_group(stuck, *group) >= in_group(all, *group);
        is_blocked.then_some(BlockedGroup { group: *group, leader })
    })
}

/// True if a second replica of the follower's group is stuck. A rebuild then has no current source.
pub fn has_stuck_peer(follower: &FollowerProgress, stuck: &[FollowerProgress]) -> bool {
    stuck.iter().any(|other| other.group == follower.group && other.address != follower.address)
}

pub fn stuck_followers<'a>(
    observed: &'a Observed,
    database: &DatabaseScope,
) -> &'a [FollowerProgress] {
    observed.followers.get(&database.cluster).map_or(&[], |lagging| &lagging.stuck)
}
