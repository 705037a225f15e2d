//! The dnodes of a simulated cluster, and the status that the mnodes report for each.

use serde::{Deserialize, Serialize};

/// The port of every simulated dnode: the vendor's default.
pub(super) const PORT: &str = "6030";

/// The delay from the start of a process to its first heartbeat. Recorded: 1.1 to 1.6 s.
const FIRST_HEARTBEAT_MS: u64 = 1_100;

/// The delay until a new mnode leader receives heartbeats from the running dnodes (recorded).
const NEW_LEADER_HEARTBEAT_MS: u64 = 600;

/// The time for which a stopped dnode still counts as online: `statusTimeoutMs` minus the age of
/// its last heartbeat. Recorded: 4.1 to 4.9 s.
const TIMEOUT_MS: u64 = 4_500;

/// A row of `ins_dnodes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Dnode {
    pub(super) endpoint: String,
    pub(super) created_ms: u64,
    pub(super) dropping: bool,
    pub(super) support_vnodes: u32,
    /// The number of data directories that the dnode has had. Data written to an earlier directory
    /// is lost.
    #[serde(rename = "life")]
    pub(super) generation: u32,
    pub(super) up: bool,
    #[serde(rename = "up_ms")]
    pub(super) started_ms: u64,
    /// The number of restarts on the current data directory.
    restarts: u32,
    /// The time of the last heartbeat before the process stopped.
    #[serde(rename = "heard_ms")]
    last_heartbeat_ms: Option<u64>,
    /// Whether a process with a different dnode ID is sending heartbeats from this endpoint.
    #[serde(rename = "stranger")]
    pub(super) has_id_mismatch: bool,
}

impl Dnode {
    pub(super) fn new(endpoint: String, now_ms: u64) -> Self {
        Self {
            endpoint,
            created_ms: now_ms,
            dropping: false,
            support_vnodes: 0,
            generation: 0,
            up: false,
            started_ms: 0,
            restarts: 0,
            last_heartbeat_ms: None,
            has_id_mismatch: false,
        }
    }

    pub(super) fn has_restarted(&self) -> bool {
        self.restarts > 0
    }

    pub(super) fn is_on(&self, address: &str) -> bool {
        self.endpoint.strip_suffix(PORT).is_some_and(|host| host.strip_suffix(':') == Some(address))
    }

    /// Records that the process started on the given data directory `generation`.
    pub(super) fn start(&mut self, generation: u32, support_vnodes: u32, now_ms: u64) {
        self.restarts = if self.generation == generation { self.restarts + 1 } else { 0 };
        (self.generation, self.support_vnodes) = (generation, support_vnodes);
        (self.up, self.started_ms) = (true, now_ms);
    }

    pub(super) fn stop(&mut self, elected_ms: u64, now_ms: u64) {
        self.last_heartbeat_ms = self.last_heartbeat(elected_ms, now_ms);
        self.up = false;
    }

    /// Returns the time of the last heartbeat that the leader elected at `elected_ms` has received.
    fn last_heartbeat(&self, elected_ms: u64, now_ms: u64) -> Option<u64> {
        let since =
            (self.started_ms + FIRST_HEARTBEAT_MS).max(elected_ms + NEW_LEADER_HEARTBEAT_MS);
        let before = self.last_heartbeat_ms.filter(|at| *at >= elected_ms);
        if self.up && now_ms >= since { Some(now_ms) } else { before }
    }

    pub(super) fn is_online(&self, elected_ms: u64, now_ms: u64) -> bool {
        self.last_heartbeat(elected_ms, now_ms).is_some_and(|at| now_ms < at + TIMEOUT_MS)
    }

    /// Returns `support_vnodes` as the mnode leader reports it, which is 0 before the first
    /// heartbeat.
    pub(super) fn reported_support_vnodes(&self, elected_ms: u64, now_ms: u64) -> u32 {
        self.last_heartbeat(elected_ms, now_ms).map_or(0, |_| self.support_vnodes)
    }

    /// Returns the dnode's values for the `status` and `note` columns of `ins_dnodes`.
    pub(super) fn status(&self, elected_ms: u64, now_ms: u64) -> (&'static str, &'static str) {
        if self.is_online(elected_ms, now_ms) {
            return (if self.dropping { "dropping" } else { "ready" }, "");
        }
        let note = match self.last_heartbeat(elected_ms, now_ms) {
            _ if self.has_id_mismatch => "dnodeId not match",
            Some(_) => "status msg timeout",
            None => "status not received",
        };
        (if self.dropping { "dropping*" } else { "offline" }, note)
    }
}
