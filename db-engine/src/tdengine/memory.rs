//! The memory of a dnode. taosd sizes its queues and checks its buffers by the memory of the node,
//! not by the container's limit (`tglobal.c` of taosdata/TDengine at 80e229ce).

use std::collections::BTreeSet;

use super::vgroup_counts::DEFAULT_VGROUPS;
use crate::cluster::ClusterSpec;
use crate::topology::Topology;

pub(super) const QUEUE_SETTINGS: [&str; 2] =
    ["rpcQueueMemoryAllowed", "syncLogBufferMemoryAllowed"];

/// taosd does not start with a smaller `syncLogBufferMemoryAllowed`.
const QUEUE_BYTES_MIN: u64 = 100 << 20;

/// Returns the value of each of [`QUEUE_SETTINGS`]. The share of 10% is the vendor's.
pub(super) fn queue_bytes(limit_bytes: u64) -> u64 {
    (limit_bytes / 10).max(QUEUE_BYTES_MIN)
}

/// Returns the write buffers and caches of all vnodes, once the declared options are applied.
pub(super) fn buffer_bytes(cluster: &ClusterSpec, topology: Option<&Topology>) -> u64 {
    let existing = topology.into_iter().flat_map(|topology| topology.databases.keys());
    let mut total: u64 = 0;
    for name in BTreeSet::from_iter(cluster.databases.keys().chain(existing)) {
        let declared = cluster.databases.get(name);
        let observed = topology.and_then(|topology| topology.databases.get(name));
        let option = |option: &str| {
            let wanted = declared.and_then(|database| database.options.get(option));
            wanted.or_else(|| topology?.database_options.get(name)?.get(option))
        };
        let number = |name: &str, default: u64| {
            option(name).and_then(|value| value.parse().ok()).unwrap_or(default)
        };
        let mut mebibytes = number("buffer", 256);
        if option("cachemodel").is_some_and(|model| model != "none") {
            mebibytes = mebibytes.saturating_add(number("cachesize", 1));
        }
        let page_kibibytes = number("pages", 256).saturating_mul(number("pagesize", 4));
        let vnode_bytes = mebibytes.saturating_add(page_kibibytes / 1024).saturating_mul(1 << 20);
        let groups = observed.map(|database| database.groups).or_else(|| declared?.groups);
        let replicas =
            declared.map(|database| database.replicas).or_else(|| Some(observed?.replicas));
        let vnodes =
            u64::from(groups.unwrap_or(DEFAULT_VGROUPS)) * u64::from(replicas.unwrap_or(1));
        total = total.saturating_add(vnode_bytes.saturating_mul(vnodes));
    }
    total
}
