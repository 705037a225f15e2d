//! The names and layout that an imported cluster keeps from the tool that created it.

use std::collections::BTreeMap;

use db_engine::cluster::VolumeContent;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Cluster, Pool, Stack};
use crate::k8s::object::Labels;
use crate::names::{NameIndex, ResourceNames};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InheritedCluster {
    /// The ID that the database must report at the takeover.
    pub cluster_id: Option<String>,
    /// The name under which members join the cluster, if it differs from the cluster's name in the
    /// stack.
    pub cluster_name: Option<String>,
    /// The numbers of the ports between members that differ from tsinfra's, by tsinfra's number.
    pub ports: BTreeMap<u16, u16>,
    pub services: BTreeMap<String, InheritedService>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InheritedService {
    pub annotations: BTreeMap<String, String>,
    pub spec: Value,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InheritedPool {
    pub stateful_set: String,
    /// The DNS name that follows the pod's name in a member's address. Its first label is the
    /// governing Service.
    pub domain: String,
    pub selector: Labels,
    pub claim_templates: BTreeMap<VolumeContent, String>,
    /// The place of a directory in its volume, by mount path. An empty place is the volume's root.
    pub paths: BTreeMap<String, String>,
}

impl InheritedPool {
    pub fn service(&self) -> &str {
        self.domain.split('.').next().unwrap_or_default()
    }
}

impl Cluster {
    /// Returns the object names that a pool's `inherited` table declares.
    pub fn inherited_names(&self, pool: &Pool) -> Option<ResourceNames> {
        let inherited = pool.inherited.as_ref()?;
        Some(ResourceNames {
            cluster: self.name.clone(),
            pool: pool.name.clone(),
            stateful_set: inherited.stateful_set.clone(),
            service: inherited.service().to_owned(),
            claim_templates: inherited.claim_templates.clone(),
            selector: inherited.selector.clone(),
            container: None,
            data_paths: inherited.paths.clone(),
            address_suffix: inherited.domain.strip_prefix(inherited.service()).map(str::to_owned),
            is_inherited: true,
            cluster_name: self.inherited.cluster_name.clone(),
            ports: self.inherited.ports.iter().map(|(usual, own)| (*usual, *own)).collect(),
        })
    }
}

impl Stack {
    /// Returns `recorded`, plus the inherited names of each cluster that `is_new`. Recorded names
    /// never change.
    pub fn with_inherited_names(
        &self,
        recorded: &NameIndex,
        is_new: impl Fn(&str) -> bool,
    ) -> NameIndex {
        let mut names = recorded.clone();
        for cluster in self.clusters.values().filter(|cluster| is_new(&cluster.name)) {
            if names.inherited(&cluster.name).is_some() {
                names.retain_clusters(|name| name != cluster.name);
            }
            for inherited in cluster.pools.values().filter_map(|pool| cluster.inherited_names(pool))
            {
                names.record(&self.name, inherited);
            }
        }
        names
    }
}
