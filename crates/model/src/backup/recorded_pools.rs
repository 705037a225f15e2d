//! The pools in a backup of data directories, and the pools of a temporary copy that can take them.

use std::collections::BTreeMap;

use db_engine::cluster::Role;
use db_engine::drivers::driver;

use super::manifest::BackupManifest;
use crate::stack::{Cluster, Pool};

/// A pool at the time of a backup. The manifest has no roles, but shows what each member held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct RecordedPool {
    members: u32,
    voters: u32,
    has_replicas: bool,
}

/// The pools of a backup, by name. Empty unless the backup has data directories.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedPools(BTreeMap<String, RecordedPool>);

impl RecordedPools {
    pub fn new(manifest: &BackupManifest) -> Self {
        let mut pools: BTreeMap<String, RecordedPool> = BTreeMap::new();
        let backups = driver(manifest.engine).info().backups;
        let Some(files) = backups.and_then(|backups| backups.cluster_files()) else {
            return Self(pools);
        };

        for member in &manifest.layout {
            let mut units = member.units.iter();
            let pool = pools.entry(member.pool.clone()).or_default();
            pool.members += 1;
            pool.voters += u32::from(member.units.contains(files.voter_unit()));
            pool.has_replicas |= units.any(|unit| !files.metadata_units().contains(&unit.as_str()));
        }
        Self(pools)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns `declared` with exactly the recorded pools. The stack supplies only what the manifest
    /// lacks, such as tiers and resources.
    pub fn shape(&self, declared: &Cluster) -> Cluster {
        let mut cluster = declared.clone();
        let Some((seed_name, seed)) = self.seed_pool(declared) else { return cluster };

        // A control pool bootstraps in place of a mixed pool. Without one, only one pool is mixed.
        let has_control_pool = self
            .template(declared, seed_name)
            .is_some_and(|pool| pool.role == Role::Control && !seed.has_replicas);

        cluster.pools.clear();
        for (name, recorded) in &self.0 {
            let Some(mut pool) = self.template(declared, name) else { continue };
            pool.nodes = recorded.members;
            pool.role = match pool.role {
                _ if name == seed_name && has_control_pool => Role::Control,
                _ if name == seed_name => Role::Mixed,
                Role::Mixed if has_control_pool => Role::Mixed,
                Role::Mixed | Role::Control | Role::Storage => Role::Storage,
                Role::Compute => Role::Compute,
            };
            cluster.pools.insert(pool.name.clone(), pool);
        }

        // The seed pool holds all voters, and their number is odd.
        let largest_odd = seed.members.saturating_sub(1) | 1;
        cluster.voters = cluster.voters.min(largest_odd);

        // The stack's nodes may be too few to keep more members apart.
        if member_count(&cluster) > member_count(declared) {
            cluster.spread = None;
        }
        cluster
    }

    /// The pool with the most voters. During a migration, two pools can have the same number.
    fn seed_pool(&self, declared: &Cluster) -> Option<(&String, RecordedPool)> {
        let declared_seed = declared.bootstrap_pool().map(|pool| &pool.name);
        let pools = self.0.iter().map(|(name, pool)| (name, *pool));
        pools.max_by_key(|(name, pool)| (pool.voters, Some(*name) == declared_seed))
    }

    /// An only pool gets the backup's files under any name.
    fn is_only_pool(&self, declared: &Cluster) -> bool {
        self.0.len() == 1 && declared.pools.len() == 1
    }

    /// Returns the declared pool of this name, or else a copy of the one with the largest volumes.
    fn template(&self, declared: &Cluster, name: &str) -> Option<Pool> {
        if self.is_only_pool(declared) {
            return declared.pools.values().next().cloned();
        }

        let needs_space = self.0.get(name)?.has_replicas;
        let same = declared.pools.get(name).filter(|pool| pool.role.stores_data() || !needs_space);
        let pools = declared.pools.values();
        let largest = pools.max_by_key(|pool| (pool.role.stores_data(), pool.data.size));
        Some(Pool { name: name.to_owned(), ..same.or(largest)?.clone() })
    }
}

fn member_count(cluster: &Cluster) -> u32 {
    cluster.pools.values().map(|pool| pool.nodes).sum()
}
