//! Adding members to a cluster and removing them.

use crate::cluster::ClusterSpec;
use crate::database_change::DatabaseChange;
use crate::engine::Unsupported;
use crate::statement::{Answer, Statement};
use crate::topology::Topology;

/// The next step in finding out why a member's drain is stuck, which can take several queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiagnosisStep {
    Query(Statement),
    /// The diagnosis in the database's own words, or `None` if it is unknown.
    Done(Option<String>),
}

pub trait MembershipChanges {
    /// The statement that adds a member to the cluster, for engines whose process tries to join
    /// only once. `None` if the process retries until it has joined.
    fn admit_member(&self, _address: &str) -> Option<Statement> {
        None
    }

    /// The statement that drains and removes a member. Removal is complete only when the
    /// [`Topology`] no longer lists the member.
    ///
    /// # Errors
    /// The member cannot be removed, or must not be removed now.
    fn remove_member(
        &self,
        cluster: &ClusterSpec,
        topology: &Topology,
        address: &str,
    ) -> Result<Statement, Unsupported>;

    /// How long the database keeps sending a shutdown request to the address of a removed storage
    /// member whose node is down. A new member at that address would obey the request.
    fn shutdown_retry_seconds(&self) -> Option<u64> {
        None
    }

    /// The statement that cancels a member's removal, even after the drain has finished. `None` if
    /// the engine cannot cancel one.
    fn cancel_removal(&self, _id: i64) -> Option<Statement> {
        None
    }

    /// Returns the next query, or the final diagnosis, for a stuck drain, given the responses to
    /// the earlier queries.
    fn diagnose_drain(&self, _id: i64, _responses: &[Answer]) -> DiagnosisStep {
        DiagnosisStep::Done(None)
    }

    /// The changes, in order, that must be applied to a member before
    /// [`MembershipChanges::remove_member`] can remove it.
    fn before_removal(
        &self,
        _cluster: &ClusterSpec,
        _topology: &Topology,
        _address: &str,
    ) -> Vec<DatabaseChange> {
        Vec::new()
    }

    /// The change, if any, that must follow [`MembershipChanges::remove_lost_member`]. It is safe
    /// to repeat.
    fn after_forced_removal(&self, _topology: &Topology, _address: &str) -> Option<DatabaseChange> {
        None
    }

    /// The change that removes the [predecessor](Topology::predecessors) of the member at `address`.
    fn remove_predecessor(&self, _topology: &Topology, _address: &str) -> Option<DatabaseChange> {
        None
    }

    /// The statement that force-removes a member whose data is permanently lost. The other members
    /// rebuild its replicas, and an empty member can take its place. Data with no other replica
    /// ([`Topology::sole_replicas`]) is lost, so the caller must have consent.
    ///
    /// # Errors
    /// The removal is impossible or unsafe: the member is alive, or a last replica would be lost.
    fn remove_lost_member(
        &self,
        cluster: &ClusterSpec,
        topology: &Topology,
        address: &str,
    ) -> Result<Statement, Unsupported>;
}
