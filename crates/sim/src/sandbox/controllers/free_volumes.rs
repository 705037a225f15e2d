//! An index of unbound volumes by StorageClass and host, so that a PVC is not compared with the volumes of every node.

use std::collections::BTreeMap;

use serde_json::Value;
use tsinfra_model::k8s::object::{Kind, LABEL_HOSTNAME, ObjectKey};

use crate::sandbox::api_server::selectors::topology_domain;
use crate::sandbox::cluster::SimCluster;
use crate::sandbox::values::{list, text};

/// The index key for volumes that are not tied to one hostname.
const ANY_HOST: &str = "";

/// The volumes that were unbound when a controller's pass began, by StorageClass and host.
pub(crate) struct FreeVolumes(BTreeMap<String, BTreeMap<String, Vec<ObjectKey>>>);

impl FreeVolumes {
    pub(crate) fn new(cluster: &SimCluster) -> Self {
        let mut free = Self(BTreeMap::new());
        for (key, volume) in
            cluster.of_kind(Kind::PersistentVolume).filter(|(_, volume)| is_free(volume))
        {
            let by_host =
                free.0.entry(text(volume, "/spec/storageClassName").to_owned()).or_default();
            by_host
                .entry(pinned_host(volume).unwrap_or(ANY_HOST).to_owned())
                .or_default()
                .push(key.clone());
        }
        free
    }

    /// Returns the hosts with free volumes of a PVC's StorageClass. `None` if over `max`, or if a volume has no fixed host.
    pub(crate) fn candidate_hosts(&self, claim: &Value, max: usize) -> Option<Vec<&str>> {
        let hosts = self.0.get(text(claim, "/spec/storageClassName"))?;
        let are_few = hosts.len() <= max && !hosts.contains_key(ANY_HOST);
        are_few.then(|| hosts.keys().map(String::as_str).collect())
    }

    /// Returns the volumes of a PVC's StorageClass that `node` may be able to use, or all of them if `node` is `None`.
    pub(crate) fn candidates(&self, claim: &Value, node: Option<&Value>) -> Vec<&ObjectKey> {
        let Some(hosts) = self.0.get(text(claim, "/spec/storageClassName")) else {
            return Vec::new();
        };
        let Some(node) = node else { return hosts.values().flatten().collect() };
        let reachable = topology_domain(node, LABEL_HOSTNAME).into_iter().chain([ANY_HOST]);
        reachable.filter_map(|host| hosts.get(host)).flatten().collect()
    }
}

pub(crate) fn is_free(volume: &Value) -> bool {
    matches!(text(volume, "/status/phase"), "Available" | "Pending")
}

/// Returns the hostname that a volume is tied to, if there is exactly one.
pub(crate) fn pinned_host(volume: &Value) -> Option<&str> {
    let [term] = list(volume, "/spec/nodeAffinity/required/nodeSelectorTerms") else { return None };
    let rule = list(term, "/matchExpressions")
        .iter()
        .find(|rule| rule["key"] == LABEL_HOSTNAME && rule["operator"] == "In")?;
    let [host] = list(rule, "/values") else { return None };
    host.as_str()
}
