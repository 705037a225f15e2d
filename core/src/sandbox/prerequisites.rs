//! What a real cluster's owner has put there before any stack: machines, their labels, classes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::nodes::{CPU, MEMORY_GIB, PODS, add_worker};
use super::selectors::has_all;
use super::values::at;
use crate::desired::storage::policy;
use crate::object::{Kind, Labels, ObjectKey};
use crate::stack::{Pool, Stack, TierKind};

/// Machines a selector finds at least, so that three members have one each.
const MACHINES_AT_LEAST: usize = 3;

/// What must be there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prerequisites {
    /// Machines by name, with labels beside the usual ones.
    pub nodes: BTreeMap<String, Labels>,
    /// Labels (or none), and how many machines carry them together at least.
    pub machines: Vec<(Labels, usize)>,
    /// Storage classes by name, each with its reclaim policy (`Delete` or `Retain`).
    pub classes: BTreeMap<String, String>,
}

impl Prerequisites {
    /// What a stack finds on a real cluster: nodes with the names and labels it asks for, and
    /// classes it names.
    pub fn of(stack: &Stack) -> Self {
        let mut prerequisites = Self::default();
        for tier in stack.storage.values() {
            match &tier.kind {
                TierKind::Local(volumes) => {
                    let nodes = volumes.iter().map(|volume| (volume.node.clone(), Labels::new()));
                    prerequisites.nodes.extend(nodes);
                }
                TierKind::LocalOnNodes { labels, .. } => {
                    prerequisites.machines.push((labels.clone(), MACHINES_AT_LEAST));
                }
                TierKind::CsiClass { class } => {
                    prerequisites.classes.insert(class.clone(), policy(tier.reclaim).to_owned());
                }
                TierKind::Csi { .. } => {}
            }
        }
        let pools = || stack.clusters.values().flat_map(|cluster| cluster.pools.values());
        let mut filled: BTreeMap<&Labels, usize> = BTreeMap::new();
        for pool in pools() {
            *filled.entry(&pool.pod.node_selector).or_default() += machines_of(pool);
        }
        let mut seen = BTreeSet::new();
        for labels in pools().map(|pool| &pool.pod.node_selector).filter(|it| seen.insert(*it)) {
            // Who asks for less may be where these are asked for too.
            let may_be_there =
                |other: &Labels| other.iter().all(|(name, value)| labels.get(name) == Some(value));
            let wanted = filled
                .iter()
                .filter(|(other, _)| may_be_there(other))
                .map(|(_, machines)| machines)
                .sum();
            prerequisites.machines.push((labels.clone(), MACHINES_AT_LEAST.max(wanted)));
        }
        let choosy = pools().filter(|pool| !pool.pod.node_selector.is_empty());
        let mut seen = BTreeSet::new();
        for pool in choosy.filter(|pool| seen.insert((&pool.pod.node_selector, pool.tiers()))) {
            prerequisites.label_machines_with_volumes(stack, pool);
        }
        prerequisites
    }

    /// Gives the machines that a stack names for a pool's volumes the labels that its pods require, but where another pool
    /// with volumes there requires another value.
    fn label_machines_with_volumes(&mut self, stack: &Stack, pool: &Pool) {
        let own = pool.tiers();
        let mut others = stack.clusters.values().flat_map(|cluster| cluster.pools.values());
        let requires_other = |other: &Pool| {
            let differs = |(label, value): (&String, &String)| {
                other.pod.node_selector.get(label).is_some_and(|it| it != value)
            };
            pool.pod.node_selector.iter().any(differs) && !own.is_disjoint(&other.tiers())
        };
        if others.any(requires_other) {
            return;
        }
        for tier in own.iter().filter_map(|tier| stack.storage.get(tier)) {
            let TierKind::Local(volumes) = &tier.kind else { continue };
            for volume in volumes {
                let labels = self.nodes.entry(volume.node.clone()).or_default();
                for (label, value) in &pool.pod.node_selector {
                    labels.entry(label.clone()).or_insert_with(|| value.clone());
                }
            }
        }
    }
}

/// As many machines as the members of a pool fill.
fn machines_of(pool: &Pool) -> usize {
    let on_one = |has: u64, wanted: u64| has.checked_div(wanted).unwrap_or(PODS).min(PODS);
    let by_cpu = on_one(CPU * 1000, pool.cpu.milli());
    let by_memory = on_one(MEMORY_GIB << 30, pool.memory.bytes());
    let machines = match by_cpu.min(by_memory) {
        // Who fits on none is not helped by more of them.
        0 => 0,
        each => u64::from(pool.nodes).div_ceil(each),
    };
    usize::try_from(machines).unwrap_or(usize::MAX)
}

/// Adds what is not there yet; takes nothing away and changes no label's value.
pub(super) fn bring(cluster: &mut Cluster, prerequisites: &Prerequisites) {
    for (name, labels) in &prerequisites.nodes {
        add_worker(cluster, name, labels);
    }
    for (labels, at_least) in &prerequisites.machines {
        label_machines(cluster, labels, *at_least);
    }
    for (name, policy) in &prerequisites.classes {
        add_class(cluster, name, policy);
    }
}

/// Gives the labels to machines on which none of them has another value, then to new machines.
fn label_machines(cluster: &mut Cluster, labels: &Labels, at_least: usize) {
    let wanted = json!(labels);
    let has_them = |node: &Value| has_all(at(node, "/metadata/labels"), &wanted);
    let matching = cluster.of_kind(Kind::Node).filter(|(_, node)| has_them(node)).count();
    let mut lacking = at_least.saturating_sub(matching);
    let is_free = |_: &ObjectKey, node: &Value| {
        let has = at(node, "/metadata/labels");
        let mut all = labels.iter();
        !has_them(node)
            && all
                .all(|(label, value)| has.get(label).is_none_or(|old| old.as_str() == Some(value)))
    };
    for key in cluster.keys_where(Kind::Node, is_free).iter().take(lacking) {
        add_worker(cluster, &key.name, labels);
        lacking -= 1;
    }
    let mut number = 1;
    // A selector by host name means one machine, which its name has made already.
    while lacking > 0 && !labels.contains_key("kubernetes.io/hostname") {
        let name = format!("worker-{number}");
        if cluster.get(&ObjectKey::global(Kind::Node, name.as_str())).is_none() {
            add_worker(cluster, &name, labels);
            lacking -= 1;
        }
        number += 1;
    }
}

fn add_class(cluster: &mut Cluster, name: &str, policy: &str) {
    let key = ObjectKey::global(Kind::StorageClass, name);
    if cluster.get(&key).is_some() {
        return;
    }
    let value = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": { "name": name },
        "provisioner": "sandbox.tsinfra.dev",
        "reclaimPolicy": policy,
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": true,
    });
    cluster.insert(&key, value, "sandbox");
}
