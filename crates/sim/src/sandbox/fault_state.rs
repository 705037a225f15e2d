//! The faults that are active in a simulated cluster.

use std::collections::BTreeMap;

use db_engine::statement::{Answer, ResultTable};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tsinfra_model::k8s::object::ObjectKey;

use super::values::node_name;

/// A fault that lasts longer than a year ends only with `tsinfra sandbox recover`.
const PERMANENT_MS: u64 = 365 * 24 * 3600 * 1000;

/// The injected faults, each with its virtual end time in milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InjectedFaults {
    /// The pods whose containers crash on every start.
    pub(super) crashing: BTreeMap<ObjectKey, u64>,
    /// The unreachable nodes.
    #[serde(rename = "away")]
    pub(super) unreachable_nodes: BTreeMap<String, u64>,
    /// The virtual time in milliseconds until which volume provisioning is stalled.
    pub(super) storage_stalls: u64,
    /// The volumes that the CSI driver fails to delete, each with an optional error message and the
    /// fault's end time.
    #[serde(default)]
    pub(super) undeletable: BTreeMap<ObjectKey, (Option<String>, u64)>,
    /// The faulty databases, by `namespace/cluster`.
    pub(super) databases: BTreeMap<String, (DatabaseFault, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DatabaseFault {
    #[serde(rename = "silent")]
    Unresponsive,
    #[serde(rename = "refusing")]
    Rejecting,
    /// The database returns tables without rows.
    Empty,
}

impl InjectedFaults {
    pub(super) fn database_fault(&self, database: &str, now: u64) -> Option<DatabaseFault> {
        let (fault, until) = self.databases.get(database)?;
        (now < *until).then_some(*fault)
    }

    /// Returns whether all faults have expired.
    pub(super) fn has_expired(&self, now: u64) -> bool {
        let mut ends = self.crashing.values().chain(self.unreachable_nodes.values());
        let mut faults = self.databases.values();
        ends.all(|until| *until <= now)
            && faults.all(|(_, until)| *until <= now)
            && self.undeletable.values().all(|(_, until)| *until <= now)
            && self.storage_stalls <= now
    }

    pub(super) fn storage_stalls(&self, now: u64) -> bool {
        now < self.storage_stalls
    }

    /// Returns `Some` if a volume's deletion is blocked, with the driver's error message, if any.
    pub(super) fn deletion_blocker(&self, volume: &ObjectKey, now: u64) -> Option<Option<&str>> {
        let (message, until) = self.undeletable.get(volume)?;
        (now < *until).then_some(message.as_deref())
    }

    pub(super) fn is_unreachable(&self, node: &str, now: u64) -> bool {
        self.unreachable_nodes.get(node).is_some_and(|until| now < *until)
    }

    /// Removes and returns the nodes whose outage has ended.
    pub(super) fn take_recovered_nodes(&mut self, now: u64) -> Vec<String> {
        self.unreachable_nodes
            .extract_if(.., |_, until| *until <= now)
            .map(|(node, _)| node)
            .collect()
    }

    /// Returns whether a re-created pod crash-loops too. A shorter fault only delays its start.
    pub(super) fn crashes_permanently(&self, key: &ObjectKey, now: u64) -> bool {
        self.crashing.get(key).is_some_and(|until| until.saturating_sub(now) > PERMANENT_MS)
    }

    /// Returns whether a fault prevents a pod from starting.
    pub(super) fn blocks_start(&self, key: &ObjectKey, pod: &Value, now: u64) -> bool {
        self.crashing.get(key).is_some_and(|until| now < *until)
            || self.is_unreachable(node_name(pod), now)
    }
}

impl DatabaseFault {
    /// Returns `response` as altered by this fault, or `None` for no response.
    pub(super) fn alter_response(self, response: Answer) -> Option<Answer> {
        match self {
            Self::Unresponsive => None,
            Self::Rejecting => Some(Answer::Refused {
                code: 301,
                message: "internal server error (simulated failure)".to_owned(),
            }),
            Self::Empty => Some(match response {
                Answer::ResultTable(table) => {
                    Answer::ResultTable(ResultTable { rows: Vec::new(), ..table })
                }
                other => other,
            }),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultTarget {
    /// A Kubernetes node, with all of its pods.
    Node(String),
    /// All nodes with this zone label.
    Zone(String),
    /// A member, whose container crashes at every start.
    Member(ObjectKey),
    /// A database, `namespace/cluster`, that does not respond.
    Database(String),
    /// All backup repositories, which do not respond.
    Repository,
    /// The files in all backup repositories, which fail their checksums.
    RepositoryData,
}
