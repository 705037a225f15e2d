//! Fills a simulated cluster with vgroups, as if it had been written to.

use std::sync::Arc;

use super::TdengineSim;
use super::cluster::{KEEP_DAYS, TdengineDatabase, WalOptions};
use super::hosts::Host;
use super::vgroups::{SimulatedVnode, Vgroup, VnodeStage};
use crate::placement::replica_map::{Load, LoadError};
use crate::process::{RestoredOptions, SimulatedRestoreError};

/// A simulated time so far in the future that every running dnode has sent a heartbeat by then.
const LATER_MS: u64 = u64::MAX / 2;

impl TdengineSim {
    /// Adds the databases and vgroups of `load` to the existing ones, placed as the mnodes would
    /// place them. The databases get three replicas if capacity allows, and otherwise one.
    ///
    /// # Errors
    /// [`LoadError`] if the cluster is not bootstrapped, is already loaded or lacks capacity.
    pub fn load(&mut self, load: Load) -> Result<(), LoadError> {
        self.add_databases(load, &[3, 1], |index| format!("load{index}"))
    }

    /// Adds a database with empty vgroups and one replica.
    pub(crate) fn restore_database(
        &mut self,
        name: &str,
        RestoredOptions { groups, options, replicas, .. }: RestoredOptions,
    ) -> Result<(), SimulatedRestoreError> {
        let empty = Load { databases: 1, groups: groups.max(1), bytes: 0, partitions: 0 };
        match self.add_databases(empty, &[replicas.unwrap_or(1)], |_| name.to_owned()) {
            Ok(()) => {
                let mut clusters = self.clusters.iter_mut();
                if let Some(cluster) = clusters.find(|cluster| cluster.databases.contains_key(name))
                {
                    cluster.options.insert(name.to_owned(), options);
                }
                Ok(())
            }
            Err(LoadError::HasData) => Ok(()),
            Err(LoadError::Absent | LoadError::NoCapacity | LoadError::NoPartitions) => {
                Err(SimulatedRestoreError::OutOfDnodes)
            }
        }
    }

    /// Uses the first number in `replicas` for which the dnodes have capacity.
    fn add_databases(
        &mut self,
        load: Load,
        replicas: &[u32],
        name: impl Fn(u32) -> String,
    ) -> Result<(), LoadError> {
        let seed = self.hosts.get(&self.bootstrap.seed).and_then(Host::identity);
        let Some(cluster) = seed.and_then(|home| self.clusters.get_mut(home.cluster)) else {
            return Err(LoadError::Absent);
        };
        if cluster.databases.contains_key(&name(0)) {
            return Err(LoadError::HasData);
        }
        let placed = |replicas| {
            let placed = cluster.place_vgroups(load.groups, replicas, LATER_MS).ok()?;
            Some((replicas, placed))
        };
        let found = replicas.iter().copied().find_map(placed).filter(|_| load.databases > 0);
        let (replicas, placed) = found.ok_or(LoadError::NoCapacity)?;
        let created_ms = cluster.bootstrapped_ms;
        let databases = (0..load.databases).map(|index| {
            (
                name(index),
                TdengineDatabase {
                    created_ms,
                    replicas,
                    keep_days: KEEP_DAYS,
                    wal: WalOptions::default(),
                    has_expired_files: false,
                },
            )
        });
        cluster.databases.extend(databases);
        let mut vgroups = Vec::new();
        for (index, dnodes) in (0_u32..).zip(placed) {
            let generation = |id: &i64| cluster.dnodes.get(id).map_or(0, |dnode| dnode.generation);
            let vnode = |id: &i64| SimulatedVnode {
                dnode: *id,
                generation: generation(id),
                stage: VnodeStage::Voter,
                is_stuck: false,
            };
            let vgroup = Vgroup {
                database: name(index % load.databases),
                vnodes: dnodes.iter().map(vnode).collect(),
                leader: dnodes.get(index as usize % dnodes.len().max(1)).copied(),
                restored: true,
                bytes: load.bytes,
            };
            cluster.last_vgroup += 1;
            vgroups.push((cluster.last_vgroup, vgroup));
        }
        Arc::make_mut(&mut cluster.vgroups).extend(vgroups);
        Ok(())
    }
}
