//! Queries for a cluster's topology and replica map, and the errors that they can return.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::engine::Protocol;
use crate::placement::replica_map::ReplicaMap;
use crate::statement::{Answer, Statement, format_code};
use crate::topology::{FollowerReading, Topology};

/// Reads a cluster's topology from any one member. Independent database instances that are unaware
/// of each other must be declared as separate clusters.
pub trait TopologyQueries {
    /// Parses the responses to
    /// [`EngineInfo::topology_statements`](crate::engine::EngineInfo::topology_statements), in
    /// order. An empty or failed response is a [`ResponseError`], never an empty cluster.
    fn read_topology(&self, responses: &[Answer]) -> Result<Topology, ResponseError>;

    /// The follow-up queries for the member that returned the topology, split up if one response
    /// would be too large. Empty if the topology is complete. Until these queries run, voters and
    /// sync status are missing, so members must not be restarted.
    fn detail_statements(&self, _topology: &Topology) -> Vec<Statement> {
        Vec::new()
    }

    /// Adds the responses to [`TopologyQueries::detail_statements`], in order, to the topology.
    ///
    /// # Errors
    /// A query failed, or a response is malformed or mentions unlisted members. Repeat the topology
    /// and the detail queries.
    fn read_details(
        &self,
        _responses: &[Answer],
        topology: Topology,
    ) -> Result<Topology, ResponseError> {
        Ok(topology)
    }

    /// The queries for the followers' log indexes, if they are too costly for every topology.
    fn follower_statements(&self, _topology: &Topology) -> Vec<Statement> {
        Vec::new()
    }

    /// Parses the responses to [`TopologyQueries::follower_statements`], in order.
    fn read_followers(&self, _responses: &[Answer], _topology: &Topology) -> FollowerReading {
        FollowerReading::default()
    }

    /// True if a hung leader could have caused this failure. An election in progress causes the
    /// same failure.
    fn may_lack_leader(&self, _cause: OutageCause) -> bool {
        false
    }

    /// The queries that locate every replica. Any serving member can run them. Responses can be
    /// large, so tsinfra sends these queries only for plans that may move replicas, and never while
    /// polling. If the members' replica counts show that a response would exceed the engine's
    /// limit, the query is split.
    fn replica_map_statements(&self, topology: &Topology) -> Vec<Statement>;

    /// Parses the responses to [`TopologyQueries::replica_map_statements`], in order, for the same
    /// topology.
    ///
    /// # Errors
    /// A query failed, or a response is malformed or mentions unlisted members.
    fn read_replica_map(
        &self,
        responses: &[Answer],
        topology: &Topology,
    ) -> Result<ReplicaMap, ResponseError>;
}

/// A cause of a failed database read that affects what tsinfra does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OutageCause {
    Timeout,
    /// The database refused a query with this code.
    Refused(i64),
    Uninitialized,
    /// The database rejected all credentials that tsinfra knows.
    LoginRejected,
    /// The database responded, but its response is malformed or too large.
    UnusableResponse,
}

/// Why a database could not be read. It is serialized as its message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Outage {
    /// The description of the failure for the user. tsinfra bases no decision on this text.
    pub message: String,
    /// The known causes, from all members that were queried.
    #[serde(skip)]
    pub causes: BTreeSet<OutageCause>,
}

impl Outage {
    pub fn timeout(message: String) -> Self {
        Self { message, causes: [OutageCause::Timeout].into() }
    }

    pub fn login_rejected(message: String) -> Self {
        Self { message, causes: [OutageCause::LoginRejected].into() }
    }

    pub fn is_login_rejected(&self) -> bool {
        self.causes.contains(&OutageCause::LoginRejected)
    }

    pub fn from_response_error(engine: &(impl Protocol + ?Sized), error: &ResponseError) -> Self {
        let cause = match error {
            ResponseError::Refused { message, .. } if engine.is_uninitialized_error(message) => {
                Some(OutageCause::Uninitialized)
            }
            ResponseError::Refused { code, .. } => Some(OutageCause::Refused(*code)),
            ResponseError::TimedOut { .. } => Some(OutageCause::Timeout),
            ResponseError::Column { .. } | ResponseError::Empty { .. } => None,
        };
        Self { message: error.to_string(), causes: cause.into_iter().collect() }
    }
}

impl From<String> for Outage {
    fn from(message: String) -> Self {
        Self { message, causes: BTreeSet::new() }
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

/// A response that lacks the requested information.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResponseError {
    #[error("`{statement}` failed with code {}: {message}", format_code(*code))]
    Refused { statement: String, code: i64, message: String },
    /// A column is missing, or a value has the wrong type.
    #[error("`{statement}` returned a missing or invalid `{column}` column")]
    Column { statement: String, column: &'static str },
    #[error("`{statement}` timed out")]
    TimedOut { statement: String },
    #[error("`{statement}` returned no rows")]
    Empty { statement: String },
}
