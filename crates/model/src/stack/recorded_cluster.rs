//! The cluster that a backup of data directories must be restored into.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Cluster;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedCluster {
    pub id: String,
    pub version: String,
    /// The size of each pool, by its name at the time of the backup.
    pub pools: BTreeMap<String, u32>,
}

impl RecordedCluster {
    /// Returns the recorded pool whose members a pool of `cluster` gets. An only pool may have a
    /// different name.
    pub fn pool_for(&self, cluster: &Cluster, pool: &str) -> Option<&String> {
        let is_only = self.pools.len() == 1 && cluster.pools.len() == 1;
        self.pools.keys().find(|name| is_only || *name == pool)
    }

    /// Returns the recorded pools that `cluster` lacks.
    pub fn missing_pools(&self, cluster: &Cluster) -> Vec<&str> {
        let is_missing = |name: &&String| {
            cluster.pools.keys().all(|pool| self.pool_for(cluster, pool) != Some(name))
        };
        self.pools.keys().filter(is_missing).map(String::as_str).collect()
    }

    /// Returns `declared` with the recorded members and release. An image tag of the stack's own
    /// keeps the declared release.
    pub fn shape(&self, declared: &Cluster) -> Cluster {
        let mut cluster = declared.clone();
        cluster.pools.retain(|name, pool| {
            let Some(recorded) = self.pool_for(declared, name) else { return false };
            pool.nodes = self.pools[recorded];
            true
        });
        if cluster.image.tag.is_none() {
            cluster.version.clone_from(&self.version);
        }
        cluster
    }
}
