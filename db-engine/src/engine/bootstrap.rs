//! Bootstrapping a cluster and reconciling it with its stack.

use crate::cluster::ClusterSpec;
use crate::database_change::DatabaseChange;
use crate::engine::Unsupported;
use crate::topology::Topology;

/// The state of a new cluster, and the statements that bring a cluster to what its stack declares.
pub trait Bootstrap {
    /// The expected topology right after the seed member has bootstrapped the cluster, before any
    /// other member joins.
    fn initial_topology(&self, _seed: &str) -> Topology {
        Topology::default()
    }

    /// The changes, in order, that reconcile the voters and databases with the stack.
    /// `voter_candidates` lists the addresses of the members that may vote, in order of preference.
    ///
    /// # Errors
    /// Each part of the stack that cannot be applied.
    fn pending_changes(
        &self,
        _cluster: &ClusterSpec,
        _voter_candidates: &[String],
        _topology: &Topology,
    ) -> Result<Vec<DatabaseChange>, Vec<Unsupported>> {
        Ok(Vec::new())
    }

    /// Risks in the database's current configuration that a plan reports, as sentences that begin
    /// in lower case.
    fn warnings(&self, _cluster: &ClusterSpec, _topology: &Topology) -> Vec<String> {
        Vec::new()
    }
}
