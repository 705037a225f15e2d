//! Diagnoses the replicas of a database that replicates through Raft.

use db_engine::drivers::driver;
use db_engine::replication::followers::LaggingFollowers;
use db_engine::topology::FollowerProgress;

use crate::observed::{DatabaseScope, Observed};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaDiagnosis<'a> {
    /// The database has no running follower, does not respond, or has its lag in its metrics.
    NoFollowers,
    /// tsinfra has no progress figures. That alone is no reason for an alert.
    Unchecked,
    Current,
    Lagging(&'a LaggingFollowers),
}

impl<'a> ReplicaDiagnosis<'a> {
    pub fn new(observed: &'a Observed, database: &DatabaseScope) -> Self {
        let has_followers = driver(database.engine).info().replication.is_none();
        let Some(topology) = observed.topology(&database.cluster).filter(|_| has_followers) else {
            return Self::NoFollowers;
        };
        match (&topology.followers, observed.followers.get(&database.cluster)) {
            (Some(followers), _) if followers.is_empty() => Self::NoFollowers,
            (None, _) | (_, None) => Self::Unchecked,
            (_, Some(lagging)) if *lagging == LaggingFollowers::default() => Self::Current,
            (_, Some(lagging)) => Self::Lagging(lagging),
        }
    }

    pub fn stuck(self) -> &'a [FollowerProgress] {
        match self {
            Self::Lagging(lagging) => &lagging.stuck,
            Self::NoFollowers | Self::Unchecked | Self::Current => &[],
        }
    }
}
