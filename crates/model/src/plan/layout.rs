//! Where a cluster's data is: its pools, their members, and each database's part of a member.
//! `status` shows one layout, and a plan shows the layouts before and after its change.

use std::collections::BTreeMap;

use db_engine::cluster::Role;
use serde::{Deserialize, Serialize};

use super::Plan;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterLayout {
    pub pools: Vec<PoolLayout>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolLayout {
    /// The pool's current name.
    pub name: String,
    pub role: Role,
    /// The current name of the data volumes' tier, if it is known.
    pub tier: Option<String>,
    pub members: Vec<MemberLayout>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberLayout {
    /// The pod name.
    pub name: String,
    pub node: Option<String>,
    pub zone: Option<String>,
    /// The size of the data volume.
    pub capacity_bytes: Option<u64>,
    /// The bytes in use on the data volume, with logs and other files. Only `status` measures them.
    pub used_bytes: Option<u64>,
    /// The member's data replicas, by database. `None` if they are unknown.
    pub databases: Option<BTreeMap<String, StoredData>>,
}

/// Some replicas of one database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredData {
    pub replicas: u64,
    /// `None` if the database reports no sizes.
    pub bytes: Option<u64>,
}

impl StoredData {
    pub const NOTHING: Self = Self { replicas: 0, bytes: Some(0) };

    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        let bytes = self.bytes.zip(other.bytes).map(|(one, other)| one.saturating_add(other));
        Self { replicas: self.replicas.saturating_add(other.replicas), bytes }
    }
}

impl MemberLayout {
    /// Returns the replicas of all databases together, if they are known.
    pub fn data(&self) -> Option<StoredData> {
        let databases = self.databases.as_ref()?;
        Some(databases.values().copied().fold(StoredData::NOTHING, StoredData::plus))
    }

    /// Returns the part of the volume that the replicas fill, in percent.
    pub fn data_percent(&self) -> Option<u64> {
        let filled = u128::from(self.data()?.bytes?) * 100;
        u64::try_from(filled.checked_div(self.capacity_bytes?.into())?).ok()
    }
}

impl PoolLayout {
    /// Returns the replicas of each database on all members, if all of them are known.
    pub fn databases(&self) -> Option<BTreeMap<&str, StoredData>> {
        let mut all = BTreeMap::new();
        for member in &self.members {
            for (name, stored) in member.databases.as_ref()? {
                let sum = all.entry(name.as_str()).or_insert(StoredData::NOTHING);
                *sum = sum.plus(*stored);
            }
        }
        Some(all)
    }
}

impl ClusterLayout {
    pub fn members(&self) -> impl Iterator<Item = &MemberLayout> {
        self.pools.iter().flat_map(|pool| &pool.members)
    }

    pub fn members_mut(&mut self) -> impl Iterator<Item = &mut MemberLayout> {
        self.pools.iter_mut().flat_map(|pool| &mut pool.members)
    }

    pub fn pool(&self, name: &str) -> Option<&PoolLayout> {
        self.pools.iter().find(|pool| pool.name == name)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutChange {
    pub before: ClusterLayout,
    pub after: ClusterLayout,
}

impl Plan {
    /// Returns the layouts before the first stage and after the last known stage, by the current
    /// name of each cluster that changes.
    pub fn layout_changes(&self) -> BTreeMap<String, LayoutChange> {
        let mut changes = self.layouts.clone();

        for (cluster, later) in self.later_stages().iter().flat_map(|stage| &stage.layouts) {
            let change = changes.entry(cluster.clone()).or_insert_with(|| later.clone());

            // The forecast's scheduler is not the cluster's, so it cannot name a new pod's node.
            let nodes = change.after.members().map(|member| (&member.name, &member.node));
            let nodes = BTreeMap::from_iter(nodes);
            let mut after = later.after.clone();
            for member in after.members_mut() {
                member.node = nodes.get(&member.name).and_then(|node| (*node).clone());
            }
            change.after = after;
        }
        changes
    }
}
