//! Engines whose replicas copy acknowledged writes to each other in the background.

use std::collections::BTreeMap;

use crate::cluster::{ClusterSpec, Durability};
use crate::database_change::DatabaseChange;
use crate::engine::ResponseError;
use crate::replication::Streams;
use crate::replication::comparison::{ComparisonStatements, ReplicaCounts};
use crate::statement::Answer;
use crate::topology::Topology;

/// Looks up a setting by name, in a stack's settings or in a container's environment.
pub type Setting<'a> = &'a dyn Fn(&str) -> Option<&'a str>;

/// The prefix of a container's termination message if its volume holds a record of an unclean
/// database stop.
pub const UNCLEAN_STOP: &str = "unclean stop";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LagSource {
    /// Replication has no lag: a majority of replicas has each write before it is acknowledged.
    Synchronous,
    /// Replication can lag, but the member does not report the lag.
    Unmetered,
    /// The member reports its replication lag through `GET /metrics` on this port.
    Metrics(u16),
}

pub trait Replication: Sync {
    fn durability(&self, setting: Setting<'_>) -> Durability;

    fn lag_source(&self, setting: Setting<'_>) -> LagSource;

    /// Parses the progress of each replication stream from a metrics page. Skips a stream with a
    /// missing or malformed gauge.
    fn read_metrics(&self, page: &str) -> Streams;

    /// Returns two changes: one restarts a stalled replication stream, and the other undoes the
    /// first one's side effect. Both apply to `member`, or with `None` to all members, which must
    /// then all be running.
    fn clear_stall(
        &self,
        settings: &BTreeMap<String, String>,
        member: Option<&str>,
    ) -> [DatabaseChange; 2];

    /// The statements that compare the replicas of a region group.
    fn comparison(&self, group: i64, database: &str) -> ComparisonStatements;

    /// Parses the response to [`ComparisonStatements::count`].
    ///
    /// # Errors
    /// The command failed, or its output is malformed.
    fn read_counts(&self, response: &Answer) -> Result<ReplicaCounts, ResponseError>;

    /// Whether a database's rows can expire, given the response to
    /// [`ComparisonStatements::retention`]. True if unknown.
    fn expires_rows(&self, database: &str, response: &Answer) -> bool;

    /// The changes, in order, that copy every row of the given members' region groups to every
    /// replica.
    fn repair(&self, topology: &Topology, members: &[&str]) -> Vec<DatabaseChange>;

    /// Warnings about settings under which replicas can miss acknowledged rows, as sentences.
    fn warnings(&self, cluster: &ClusterSpec) -> Vec<String>;
}
