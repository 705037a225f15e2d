//! Simulates the copy of the mnode's files, and their installation on other hosts.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::cluster::TdengineCluster;
use super::dnodes::Dnode;
use super::hosts::DnodeIdentity;
use super::{TdengineSim, endpoint};

/// What the mnodes stored at the time of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MnodeFiles(TdengineCluster);

impl MnodeFiles {
    pub fn cluster_id(&self) -> i64 {
        self.0.id
    }

    /// False if an mnode cannot start from the files.
    pub fn can_open(&self) -> bool {
        self.0.checkpoints.are_readable()
    }

    pub fn database_of(&self, vgroup: i64) -> Option<&str> {
        self.0.vgroups.get(&vgroup).map(|vgroup| vgroup.database.as_str())
    }
}

impl TdengineSim {
    /// Returns `None` during a transaction.
    pub fn copy_mnode(&self) -> Option<MnodeFiles> {
        let cluster = self.clusters.first().filter(|cluster| cluster.transactions.is_empty())?;
        Some(MnodeFiles(cluster.clone()))
    }

    pub fn has_cluster(&self) -> bool {
        !self.clusters.is_empty()
    }

    /// Gives the data directory of one dnode to its new host.
    pub fn install(
        &mut self,
        files: &MnodeFiles,
        dnode: i64,
        addresses: &BTreeMap<i64, String>,
        now_ms: u64,
    ) {
        if self.clusters.is_empty() {
            self.clusters.push(stopped_copy(files, addresses, now_ms));
        }
        let generation = self.clusters[0].dnodes.get(&dnode).map_or(1, |dnode| dnode.generation);
        if let Some(host) = addresses.get(&dnode).and_then(|address| self.hosts.get_mut(address)) {
            host.identities
                .insert(host.data.clone(), DnodeIdentity { cluster: 0, dnode, generation });
        }
    }

    /// Runs the start script again on the hosts that are waiting.
    pub fn start_installed(&mut self, now_ms: u64) {
        self.wake(now_ms);
    }

    /// Gives root the password of the seed node's pod.
    pub fn take_declared_password(&mut self) {
        if let Some((cluster, seed)) =
            self.clusters.first_mut().zip(self.hosts.get(&self.bootstrap.seed))
        {
            cluster.password.clone_from(&seed.password);
        }
    }
}

fn stopped_copy(
    files: &MnodeFiles,
    addresses: &BTreeMap<i64, String>,
    now_ms: u64,
) -> TdengineCluster {
    let mut cluster = TdengineCluster { leader: None, elected_ms: now_ms, ..files.0.clone() };
    cluster.events.clear();
    cluster.without_heartbeats.clear();
    for (id, address) in addresses {
        if let Some(dnode) = cluster.dnodes.get_mut(id) {
            let generation = dnode.generation;
            *dnode = Dnode::new(endpoint(address), now_ms);
            dnode.generation = generation;
        }
    }
    // Every replica gets the files of a current one.
    for vnode in
        Arc::make_mut(&mut cluster.vgroups).values_mut().flat_map(|vgroup| &mut vgroup.vnodes)
    {
        vnode.is_stuck = false;
    }
    cluster
}
