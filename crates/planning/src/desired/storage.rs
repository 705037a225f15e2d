//! Builds a storage tier's StorageClass and, for a local tier, its PersistentVolumes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use sha2::{Digest, Sha256};
use tsinfra_model::k8s::fields::hex;
use tsinfra_model::k8s::object::{
    ANNOTATION_CURRENT_ADDRESS, Kind, LABEL_HOSTNAME, NO_PROVISIONER, ObjectKey,
};
use tsinfra_model::names;
use tsinfra_model::observed::{LiveObject, Observed};
use tsinfra_model::plan::actions::volume::node_affinity;
use tsinfra_model::stack::{LocalVolume, Reclaim, Stack, Tier, TierKind, VolumeBindingMode};

use super::labels;
use super::object::{DesiredObject, manifest_of};

pub fn objects(
    stack: &Stack,
    tier: &Tier,
    observed: &Observed,
) -> BTreeMap<ObjectKey, DesiredObject> {
    let mut objects = BTreeMap::new();
    objects.extend(class(stack, tier));
    for volume in volumes(tier, observed) {
        let (key, object) = persistent_volume(stack, tier, &volume);
        objects.insert(key, object);
    }
    objects
}

/// Returns the existing StorageClass that a tier uses, if any: its name, the expected reclaim
/// policy and the tier's name.
pub fn foreign_class(tier: &Tier) -> Option<(String, (Reclaim, String))> {
    match &tier.kind {
        TierKind::CsiClass { class } if !class.is_empty() => {
            Some((class.clone(), (tier.reclaim, tier.name.clone())))
        }
        _ => None,
    }
}

/// Returns the directories of a local storage tier. If the tier selects nodes by label, the
/// observed Nodes are matched.
pub fn volumes(tier: &Tier, observed: &Observed) -> Vec<LocalVolume> {
    match &tier.kind {
        TierKind::Local(volumes) => volumes.clone(),
        TierKind::LocalOnNodes { labels, path, per_node, capacity } => observed
            .of_kind(Kind::Node)
            .filter(|(_, node)| labels.iter().all(|(k, v)| node.label(k) == Some(v)))
            .map(|(key, node)| hostname(key, node))
            .flat_map(|node| {
                (0..*per_node).map(move |index| LocalVolume {
                    node: node.clone(),
                    path: path.replace("{index}", &index.to_string()),
                    capacity: *capacity,
                })
            })
            .collect(),
        TierKind::Csi { .. } | TierKind::CsiClass { .. } => Vec::new(),
    }
}

/// The host names of the nodes that each local tier has directories on.
#[derive(Clone, Debug, PartialEq)]
pub struct TierHosts(BTreeMap<String, BTreeSet<String>>);

impl TierHosts {
    pub(super) fn new(stack: &Stack, observed: &Observed) -> Self {
        let mut hosts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for tier in stack.storage.values().filter(|tier| tier.is_local()) {
            let nodes = volumes(tier, observed).into_iter().map(|volume| volume.node);
            hosts.entry(tier.name.clone()).or_default().extend(nodes);
        }
        Self(hosts)
    }

    /// Counts the nodes that have directories of every local tier in `tiers`. Returns `None` if the
    /// count is at least `members`, or if no tier is local.
    pub fn fewer_than<'a>(
        &self,
        members: usize,
        tiers: impl Iterator<Item = &'a Tier>,
    ) -> Option<usize> {
        let all: Vec<&BTreeSet<String>> = tiers.filter_map(|tier| self.0.get(&tier.name)).collect();
        let fewest = all.iter().min_by_key(|hosts| hosts.len())?;
        let common = fewest.iter().filter(|host| all.iter().all(|hosts| hosts.contains(*host)));
        Some(common.take(members).count()).filter(|common| *common < members)
    }
}

/// Returns a node's host name, which volumes use in their node affinity.
pub fn hostname(key: &ObjectKey, node: &LiveObject) -> String {
    node.label(LABEL_HOSTNAME).unwrap_or(&key.name).to_owned()
}

/// Returns the host name of the node that a volume refers to as `name`. Host names take precedence
/// over Node names.
pub fn resolve_hostname(observed: &Observed, name: &str) -> Option<String> {
    let hosts = observed.objects.nodes_named(name).map(|(key, node)| hostname(key, node));
    hosts.min_by_key(|host| host != name)
}

pub fn policy(reclaim: Reclaim) -> &'static str {
    match reclaim {
        Reclaim::Retain => "Retain",
        Reclaim::Delete => "Delete",
    }
}

fn class(stack: &Stack, tier: &Tier) -> Option<(ObjectKey, DesiredObject)> {
    // Bind a PVC when its pod is scheduled, so that the volume and the pod are on the same node.
    let wait = VolumeBindingMode::WaitForFirstConsumer;
    let (provisioner, parameters, expandable, binding, what) = match &tier.kind {
        TierKind::CsiClass { .. } => return None,
        TierKind::Local(_) | TierKind::LocalOnNodes { .. } => {
            (NO_PROVISIONER, &BTreeMap::new(), false, wait, "local volumes")
        }
        TierKind::Csi { provisioner, parameters, expandable, binding } => {
            (provisioner.as_str(), parameters, *expandable, *binding, provisioner.as_str())
        }
    };
    let key = ObjectKey::cluster_scoped(Kind::StorageClass, stack.storage_class(tier));
    let fields = json!({
        "provisioner": provisioner,
        "reclaimPolicy": policy(tier.reclaim),
        "volumeBindingMode": match binding {
            VolumeBindingMode::WaitForFirstConsumer => "WaitForFirstConsumer",
            VolumeBindingMode::Immediate => "Immediate",
        },
        "allowVolumeExpansion": expandable,
    });
    let mut manifest = manifest_of(&key, labels::for_tier(stack, &tier.name), fields);
    if !parameters.is_empty() {
        manifest["parameters"] = json!(parameters);
    }
    let address = stack.tier_address(&tier.name);
    if address.name() != tier.name {
        manifest["metadata"]["annotations"] = json!({ ANNOTATION_CURRENT_ADDRESS: address });
    }
    tier.patch.merge_into(&mut manifest);
    let summary = format!("tier `{}`: {what}, {}", address.name(), policy(tier.reclaim));
    Some((key, DesiredObject::new(manifest, summary)))
}

fn volume_name(stack: &Stack, tier: &Tier, volume: &LocalVolume) -> String {
    let hash = hex(&Sha256::digest(volume.path.as_bytes()));
    names::volume_name(&stack.name, &tier.name, &volume.node, &hash[..8])
}

fn persistent_volume(
    stack: &Stack,
    tier: &Tier,
    volume: &LocalVolume,
) -> (ObjectKey, DesiredObject) {
    let key = ObjectKey::cluster_scoped(Kind::PersistentVolume, volume_name(stack, tier, volume));
    let fields = json!({
        "spec": {
            "capacity": { "storage": volume.capacity.to_string() },
            "accessModes": ["ReadWriteOnce"],
            "volumeMode": "Filesystem",
            "persistentVolumeReclaimPolicy": policy(tier.reclaim),
            "storageClassName": stack.storage_class(tier),
            "local": { "path": volume.path },
            "nodeAffinity": node_affinity(&volume.node),
        },
    });
    let manifest = manifest_of(&key, labels::for_tier(stack, &tier.name), fields);
    let summary = format!("{} ({}) on {}", volume.path, volume.capacity, volume.node);
    (key, DesiredObject::new(manifest, summary))
}
