//! The nodes of a simulated cluster, and the status that the cluster reports for each.

use serde::{Deserialize, Serialize};

use crate::iotdb::compute::READ_ONLY;
use crate::iotdb::workload::{CLIENT_PORT, CONFIG_NODE_PORT, DATA_NODE_PORT};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberKind {
    /// A node that holds the metadata.
    ConfigNode,
    /// A node that serves clients.
    DataNode,
}

impl MemberKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::ConfigNode => "ConfigNode",
            Self::DataNode => "DataNode",
        }
    }
}

/// The ports that a simulated node registers. A ConfigNode never reports the DataNode ports, and
/// vice versa.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ports {
    /// `cn_internal_port` or `dn_internal_port`.
    pub internal: u16,
    /// ConfigNode: `cn_consensus_port`.
    pub consensus: u16,
    /// DataNode: `dn_rpc_port`.
    pub rpc: u16,
    /// DataNode: `dn_mpp_data_exchange_port`.
    pub exchange: u16,
    /// DataNode: `dn_schema_region_consensus_port`.
    pub schema: u16,
    /// DataNode: `dn_data_region_consensus_port`.
    pub data: u16,
}

impl Ports {
    /// Returns the vendor's default ports.
    pub fn default_for(kind: MemberKind) -> Self {
        let internal = match kind {
            MemberKind::ConfigNode => CONFIG_NODE_PORT,
            MemberKind::DataNode => DATA_NODE_PORT,
        };
        let rpc = CLIENT_PORT;
        Self { internal, consensus: 10720, rpc, exchange: 10740, schema: 10750, data: 10760 }
    }
}

/// A registered node and the state of its process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct IotdbNode {
    pub(super) kind: MemberKind,
    pub(super) address: String,
    pub(super) ports: Ports,
    pub(super) up: bool,
    /// Whether the process is waiting for the ConfigNodes to elect a leader. It opens no port until
    /// then.
    #[serde(rename = "waits", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_waiting: bool,
    /// The time at which the process last started or stopped, in the caller's milliseconds.
    #[serde(rename = "turned_ms")]
    pub(super) changed_ms: u64,
    /// The time at which the node's removal began. The ConfigNode leader's removal begins when its
    /// successor takes over.
    #[serde(rename = "leaving_ms", default)]
    pub(super) removal_started_ms: Option<u64>,
    /// The time at which the removal fails, or `u64::MAX` while no DataNode can take the regions.
    #[serde(rename = "fails_ms", default, skip_serializing_if = "Option::is_none")]
    pub(super) removal_fails_ms: Option<u64>,
    /// The identity of the data directory, or empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) data: String,
    /// Whether the node is ReadOnly. This lasts until the process exits or the status is reset.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_read_only: bool,
    /// The release of the node's last process, or empty for the release in
    /// [`super::IotdbBootstrap`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) version: String,
}

impl IotdbNode {
    /// Returns the time at which the node is drained and unregistered, if a removal is on course to
    /// succeed.
    pub(super) fn removed_ms(&self) -> Option<u64> {
        let duration_ms = match self.kind {
            MemberKind::DataNode => DATA_NODE_REMOVAL_MS,
            MemberKind::ConfigNode => CONFIG_NODE_REMOVAL_MS,
        };
        self.removal_started_ms
            .filter(|_| self.removal_fails_ms.is_none())
            .map(|since| since + duration_ms)
    }

    pub(super) fn is_removed(&self, now_ms: u64) -> bool {
        self.removed_ms().is_some_and(|at| now_ms >= at)
    }

    /// True if all replicas of a leaving node have been copied to other nodes. The node may still
    /// hold the originals.
    pub(super) fn is_copied(&self, now_ms: u64) -> bool {
        self.removed_ms().is_some_and(|at| now_ms + DATA_NODE_REMOVAL_MS / 2 >= at)
    }

    /// Returns whether `process` has this node's address and data directory.
    pub(super) fn matches_process(&self, process: &StartParameters) -> bool {
        let is_known = !self.data.is_empty() && !process.data.is_empty();
        self.address == process.address && (!is_known || self.data == process.data)
    }

    pub(super) fn is_running(&self) -> bool {
        self.up && !self.is_waiting
    }

    pub(super) fn can_lead(&self, id: i64, now_ms: u64) -> bool {
        let is_down = !self.up && status(id, self, now_ms) == UNKNOWN;
        !is_down
            && now_ms.checked_sub(LEADER_DELAY_MS).is_some_and(|at| status(id, self, at) != UNKNOWN)
    }

    pub(super) fn region_status(&self, id: i64, now_ms: u64) -> &'static str {
        let is_stale = !self.up && now_ms < self.changed_ms + STALE_MS;
        if is_stale { RUNNING } else { status(id, self, now_ms) }
    }

    pub(super) fn accepts_clients(&self, id: i64, now_ms: u64) -> bool {
        self.is_running() && !self.is_removed(now_ms) && status(id, self, now_ms) != UNKNOWN
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartParameters {
    pub kind: MemberKind,
    /// The address that the process registers.
    pub address: String,
    /// The ports that the process registers.
    pub ports: Ports,
    /// The identity of the data directory, or empty if unknown. A new identity means a new, empty
    /// directory.
    #[serde(default)]
    pub data: String,
    /// The address that a new process contacts to join, or empty for the cluster's original seed. A
    /// ConfigNode that is its own seed bootstraps a cluster.
    #[serde(default)]
    pub seed: String,
    /// Whether the process sets itself to ReadOnly before the cluster sees it as Running.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_read_only: bool,
    /// The release of the process, or empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub version: String,
}

/// The duration of a DataNode removal, as recorded with two regions.
const DATA_NODE_REMOVAL_MS: u64 = 25_000;

/// The duration of the removal of a follower ConfigNode, running or not (recorded).
const CONFIG_NODE_REMOVAL_MS: u64 = 400;

/// The time for which a removed member's process keeps running. Recorded for DataNodes; ConfigNodes
/// took 7 and 18 s.
pub(super) const EXIT_DELAY_MS: u64 = 19_000;

/// The delay between the opening of a DataNode's client port and its REST port. Observed: up to 33
/// s on a busy host.
pub(super) const REST_DELAY_MS: u64 = 3_000;

/// The delay between a restarted node becoming Running and its replicas becoming leaders. Recorded:
/// 4 to 6 s for a single-replica group.
const LEADER_DELAY_MS: u64 = 5_000;

/// The time for which the replicas of a stopped node are still reported as running (recorded).
const STALE_MS: u64 = 20_000;

pub(super) const RUNNING: &str = "Running";
pub(super) const UNKNOWN: &str = "Unknown";
const REMOVING: &str = "Removing";

/// Returns the status that the cluster reports for a node. A node is `Unknown` for 2 to 5 s after
/// it starts, and stays `Running` for 1.5 to 2 s after it stops. The seed node is `Running` before
/// any query is possible. The delays were recorded for DataNodes and are assumed for the other
/// ConfigNodes.
pub(super) fn status(id: i64, node: &IotdbNode, now_ms: u64) -> &'static str {
    let jitter = id.unsigned_abs();
    let elapsed = now_ms.saturating_sub(node.changed_ms);
    let appears_running = if node.is_running() {
        id == 0 || elapsed >= 2000 + jitter * 977 % 3001
    } else {
        elapsed < 1500 + jitter * 131 % 401
    };
    let is_removing = node.removal_started_ms.is_some() && node.kind == MemberKind::DataNode;
    match (appears_running, is_removing) {
        (true, true) => REMOVING,
        (true, false) if node.is_read_only => READ_ONLY,
        (true, false) => RUNNING,
        // A node that is down during its removal never shows as `Removing` (recorded).
        (false, _) => UNKNOWN,
    }
}
