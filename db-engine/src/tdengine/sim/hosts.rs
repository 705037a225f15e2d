//! The hosts of a simulated cluster: the processes on each, and the dnode identity in its data
//! directory.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Entrypoint;

/// The delay from the start of `taosd` until it responds to `taos --check`.
pub(super) const CHECK_MS: u64 = 1_000;

/// The delay from a pod's creation until its name resolves, because DNS caches earlier failed
/// lookups (`cache 30` in the Corefile of kubeadm 1.31).
const DNS_DELAY_MS: u64 = 30_000;

/// The host of a pod, identified by its stable DNS name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Host {
    /// The identity of the data directory in use.
    pub(super) data: String,
    pub(super) support_vnodes: u32,
    /// The password that the entrypoint logs in with, or `None` for the vendor's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) password: Option<String>,
    #[serde(default, skip_serializing_if = "Entrypoint::is_vendor")]
    pub(super) entrypoint: Entrypoint,
    /// The host of the container's `firstEp`, if it is not the cluster's first seed node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) seed: Option<String>,
    pub(super) up: bool,
    /// The start time of the container.
    #[serde(default)]
    pub(super) up_ms: u64,
    /// The time from which the host's DNS name resolves: `None` if it always has, and `u64::MAX`
    /// while no pod has the name.
    #[serde(rename = "named_ms", default, skip_serializing_if = "Option::is_none")]
    pub(super) resolves_ms: Option<u64>,
    /// The start time of `taosd`. On a new member, the entrypoint waits before it starts `taosd`.
    pub(super) taosd_ms: Option<u64>,
    /// The start time of taosAdapter. The vendor's entrypoint waits for the seed node before it
    /// starts taosAdapter.
    pub(super) adapter_ms: Option<u64>,
    /// The dnode identity of each data directory that this host has used.
    #[serde(rename = "homes")]
    pub(super) identities: BTreeMap<String, DnodeIdentity>,
}

/// The dnode identity that is stored in a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DnodeIdentity {
    pub(super) cluster: usize,
    pub(super) dnode: i64,
    /// The directory's generation: the number of directories that the dnode has had, including this
    /// one.
    #[serde(rename = "life")]
    pub(super) generation: u32,
}

impl Host {
    /// Returns the dnode identity in the current data directory, or `None` if the directory is new.
    pub(super) fn identity(&self) -> Option<DnodeIdentity> {
        self.identities.get(&self.data).copied()
    }

    pub(super) fn remove_dns_name(&mut self) {
        self.resolves_ms = Some(u64::MAX);
    }

    /// Records that the pod exists again. If its name did not resolve, returns the time from which
    /// it will.
    pub(super) fn add_dns_name(&mut self, now_ms: u64) -> Option<u64> {
        let resolves_ms = self.resolves_ms.as_mut().filter(|at| **at == u64::MAX)?;
        *resolves_ms = now_ms + DNS_DELAY_MS;
        Some(*resolves_ms)
    }

    pub(super) fn passes_check(&self, now_ms: u64) -> bool {
        self.up && self.taosd_ms.is_some_and(|since| now_ms >= since + CHECK_MS)
    }
}
