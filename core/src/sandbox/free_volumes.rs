//! The volumes that no claim has, by class and by host: a claim is not held against the volumes of all machines.

use std::collections::BTreeMap;

use serde_json::Value;

use super::cluster::Cluster;
use super::selectors::domain;
use super::values::{list, text};
use crate::object::{Kind, LABEL_HOSTNAME, ObjectKey};

/// In the place of a host, for volumes that are not bound to one by its host name.
const ANY_HOST: &str = "";

/// The volumes that were free when a controller began its pass.
pub(super) struct FreeVolumes(BTreeMap<String, BTreeMap<String, Vec<ObjectKey>>>);

impl FreeVolumes {
    pub(super) fn of(cluster: &Cluster) -> Self {
        let mut free = Self(BTreeMap::new());
        for (key, volume) in cluster.of_kind(Kind::PersistentVolume).filter(|(_, it)| is_free(it)) {
            let of_class =
                free.0.entry(text(volume, "/spec/storageClassName").to_owned()).or_default();
            of_class
                .entry(host_of(volume).unwrap_or(ANY_HOST).to_owned())
                .or_default()
                .push(key.clone());
        }
        free
    }

    /// The hosts that have volumes of a claim's class, if each of those volumes is on one, and they are no more than so many.
    pub(super) fn few_hosts(&self, claim: &Value, most: usize) -> Option<Vec<&str>> {
        let hosts = self.0.get(text(claim, "/spec/storageClassName"))?;
        let are_few = hosts.len() <= most && !hosts.contains_key(ANY_HOST);
        are_few.then(|| hosts.keys().map(String::as_str).collect())
    }

    /// The volumes of a claim's class that a node may reach; without a node, all of the class.
    pub(super) fn near(&self, claim: &Value, node: Option<&Value>) -> Vec<&ObjectKey> {
        let Some(hosts) = self.0.get(text(claim, "/spec/storageClassName")) else {
            return Vec::new();
        };
        let Some(node) = node else { return hosts.values().flatten().collect() };
        let near = domain(node, LABEL_HOSTNAME).into_iter().chain([ANY_HOST]);
        near.filter_map(|host| hosts.get(host)).flatten().collect()
    }
}

/// Whether no claim has a volume.
pub(super) fn is_free(volume: &Value) -> bool {
    matches!(text(volume, "/status/phase"), "Available" | "Pending")
}

/// The one host that a volume can be had on.
pub(super) fn host_of(volume: &Value) -> Option<&str> {
    let [term] = list(volume, "/spec/nodeAffinity/required/nodeSelectorTerms") else { return None };
    let rule = list(term, "/matchExpressions")
        .iter()
        .find(|it| it["key"] == LABEL_HOSTNAME && it["operator"] == "In")?;
    let [host] = list(rule, "/values") else { return None };
    host.as_str()
}
