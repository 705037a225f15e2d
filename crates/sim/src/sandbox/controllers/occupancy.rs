//! The scheduler's index of the pods on each node, updated as one pass places more pods.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;
use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER, LABEL_HOSTNAME, ObjectKey};
use tsinfra_model::observed::LiveObject;
use tsinfra_model::stack::quantity::parse_milli;

use crate::sandbox::api_server::selectors::{matches_selector, topology_domain};
use crate::sandbox::cluster::{SimCluster, is_terminating};
use crate::sandbox::controllers::stateful_sets::owner_uid;
use crate::sandbox::values::{at, list, text};

pub(crate) const REQUIRED_ANTI_AFFINITY: &str =
    "/spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution";

#[derive(Default)]
pub(crate) struct Occupancy {
    nodes: BTreeMap<String, NodeUsage>,
    /// The number of pods per node for each controller, by the controller's UID.
    owners: BTreeMap<String, BTreeMap<String, usize>>,
    /// All nodes, ordered by their number of `owner`'s pods, then by their total number of pods.
    ranking: BTreeSet<(usize, usize, String)>,
    /// Node names by hostname label.
    hosts: BTreeMap<String, Vec<String>>,
    /// The UID of the controller whose pods are being placed.
    owner: String,
    /// The non-terminating pods by database cluster, used to count the matches of a label selector when it is first queried.
    active_pods: BTreeMap<String, Vec<NamespacedPod>>,
    counts: Counts,
    anti_affinities: Counts,
}

type NamespacedPod = (Option<String>, Arc<LiveObject>);

/// Pod counts per label selector, grouped by the database cluster that the selector names, or [`ANY`]. The grouping avoids
/// matching a pod against the selectors of every cluster.
type Counts = BTreeMap<String, Vec<SelectorCount>>;

/// The map key for label selectors that name no database cluster.
const ANY: &str = "";

#[derive(Default)]
pub(crate) struct NodeUsage {
    pub(crate) pods: usize,
    cpu: i128,
    memory: i128,
}

impl NodeUsage {
    /// Returns the total CPU or memory request of a node's pods, in milli-units.
    pub(crate) fn requests(&self, resource: &str) -> i128 {
        if resource == "cpu" { self.cpu } else { self.memory }
    }
}

pub(crate) struct CountHandle {
    cluster: String,
    index: usize,
}

/// The number of pods in a namespace that match a selector, per topology domain.
struct SelectorCount {
    namespace: Option<String>,
    topology_key: String,
    selector: Value,
    by_domain: BTreeMap<String, usize>,
}

impl Occupancy {
    pub(crate) fn new(cluster: &SimCluster) -> Self {
        let mut all = Self::default();
        for key in cluster.keys_where(Kind::Pod, |_, pod| !text(pod, "/spec/nodeName").is_empty()) {
            if let Some(pod) = cluster.get_shared(&key) {
                all.add(cluster, &key, pod);
            }
        }
        for (key, node) in cluster.of_kind(Kind::Node) {
            all.ranking.insert(all.rank(&key.name));
            if let Some(host) = topology_domain(node, LABEL_HOSTNAME) {
                all.hosts.entry(host.to_owned()).or_default().push(key.name.clone());
            }
        }
        all
    }

    /// Orders the nodes for scheduling a pod of the controller with UID `owner`: nodes with fewer of its pods come first.
    pub(crate) fn rank_for(&mut self, owner: &str) {
        if self.owner == owner {
            return;
        }
        let used = [&self.owner, owner].into_iter().filter_map(|owner| self.owners.get(owner));
        let mut ranks: Vec<_> = used.flat_map(BTreeMap::keys).map(|node| self.rank(node)).collect();
        ranks.retain(|rank| self.ranking.remove(rank));
        owner.clone_into(&mut self.owner);
        for (_, _, node) in ranks {
            self.ranking.insert(self.rank(&node));
        }
    }

    fn rank(&self, node: &str) -> (usize, usize, String) {
        let own = self.owners.get(&self.owner).and_then(|nodes| nodes.get(node));
        (
            own.copied().unwrap_or(0),
            self.node_usage(node).map_or(0, |usage| usage.pods),
            node.to_owned(),
        )
    }

    /// Returns all nodes, ordered by fewest pods of the controller passed to `rank_for`, then by fewest pods in total.
    pub(crate) fn emptiest_first<'a>(
        &'a self,
        cluster: &'a SimCluster,
    ) -> impl Iterator<Item = &'a Value> {
        self.ranking
            .iter()
            .filter_map(|(_, _, name)| cluster.get(&ObjectKey::cluster_scoped(Kind::Node, name)))
    }

    /// Returns the nodes with these hostnames, ordered like [`Self::emptiest_first`].
    pub(crate) fn emptiest_of_hosts<'a>(
        &self,
        cluster: &'a SimCluster,
        hosts: &[&str],
    ) -> Vec<&'a Value> {
        let names = hosts.iter().filter_map(|host| self.hosts.get(*host)).flatten();
        let ranking: BTreeSet<_> = names.map(|name| self.rank(name)).collect();
        let keys =
            ranking.into_iter().map(|(_, _, name)| ObjectKey::cluster_scoped(Kind::Node, name));
        keys.filter_map(|key| cluster.get(&key)).collect()
    }

    pub(crate) fn node_usage(&self, node: &str) -> Option<&NodeUsage> {
        self.nodes.get(node)
    }

    pub(crate) fn add(&mut self, cluster: &SimCluster, key: &ObjectKey, pod: Arc<LiveObject>) {
        let value = &pod.value;
        let node = text(value, "/spec/nodeName");
        let is_ranked = self.ranking.remove(&self.rank(node));
        let usage = self.nodes.entry(node.to_owned()).or_default();
        usage.pods += 1;
        let owner_counts = self.owners.entry(owner_uid(value).to_owned()).or_default();
        *owner_counts.entry(node.to_owned()).or_default() += 1;
        usage.cpu += requests(value, "cpu");
        usage.memory += requests(value, "memory");
        if is_ranked {
            self.ranking.insert(self.rank(node));
        }
        if is_terminating(value) {
            return;
        }
        for count_key in count_keys(value) {
            for count in self.counts.get_mut(count_key).into_iter().flatten() {
                count.add_if_selected(cluster, &key.namespace, value);
            }
        }
        for term in list(value, REQUIRED_ANTI_AFFINITY) {
            let (label, selector) = (text(term, "/topologyKey"), at(term, "/labelSelector"));
            let query = (&key.namespace, label, selector);
            let counts = self
                .anti_affinities
                .entry(cluster_label(selector, "/matchLabels").to_owned())
                .or_default();
            let (index, _) = find_or_insert(counts, query);
            counts[index].increment(cluster, node);
        }
        for count_key in count_keys(value) {
            self.active_pods
                .entry(count_key.to_owned())
                .or_default()
                .push((key.namespace.clone(), Arc::clone(&pod)));
        }
    }

    /// Counts the pods that match a namespace and selector in each topology domain. Returns a handle for reading the counts.
    pub(crate) fn count_matching(
        &mut self,
        cluster: &SimCluster,
        query: (&Option<String>, &str, &Value),
    ) -> CountHandle {
        let count_key = cluster_label(query.2, "/matchLabels");
        let counts = self.counts.entry(count_key.to_owned()).or_default();
        let (index, is_new) = find_or_insert(counts, query);
        if is_new {
            for (namespace, pod) in self.active_pods.get(count_key).into_iter().flatten() {
                counts[index].add_if_selected(cluster, namespace, &pod.value);
            }
        }
        CountHandle { cluster: count_key.to_owned(), index }
    }

    pub(crate) fn in_domain(&self, handle: &CountHandle, domain: &str) -> usize {
        let count = self.counts.get(&handle.cluster).and_then(|counts| counts.get(handle.index));
        count.and_then(|count| count.by_domain.get(domain)).copied().unwrap_or(0)
    }

    pub(crate) fn is_excluded_by_anti_affinity(
        &self,
        namespace: &Option<String>,
        pod: &Value,
        node: &Value,
    ) -> bool {
        let terms =
            count_keys(pod).filter_map(|count_key| self.anti_affinities.get(count_key)).flatten();
        let mut terms = terms.filter(|one| one.namespace == *namespace);
        terms.any(|one| {
            topology_domain(node, &one.topology_key)
                .is_some_and(|domain| one.by_domain.contains_key(domain))
                && matches_selector(&one.selector, pod)
        })
    }
}

/// Returns the cluster label at the JSON pointer `labels`, or [`ANY`].
fn cluster_label<'a>(value: &'a Value, labels: &str) -> &'a str {
    at(value, labels)[LABEL_CLUSTER].as_str().unwrap_or(ANY)
}

/// Returns the keys of the [`Counts`] whose selectors may match a pod.
fn count_keys(pod: &Value) -> impl Iterator<Item = &str> {
    let own = Some(cluster_label(pod, "/metadata/labels")).filter(|own| *own != ANY);
    own.into_iter().chain([ANY])
}

/// Finds or inserts the pod counter for a namespace, topology key and selector. Returns its index, and true if it is new.
fn find_or_insert(
    counts: &mut Vec<SelectorCount>,
    (namespace, label, selector): (&Option<String>, &str, &Value),
) -> (usize, bool) {
    let found = counts.iter().position(|one| {
        one.namespace == *namespace && one.topology_key == label && one.selector == *selector
    });
    let index = found.unwrap_or(counts.len());
    if found.is_none() {
        let (namespace, label, selector) = (namespace.clone(), label.to_owned(), selector.clone());
        counts.push(SelectorCount {
            namespace,
            topology_key: label,
            selector,
            by_domain: BTreeMap::new(),
        });
    }
    (index, found.is_none())
}

impl SelectorCount {
    fn add_if_selected(&mut self, cluster: &SimCluster, namespace: &Option<String>, pod: &Value) {
        if self.namespace == *namespace && matches_selector(&self.selector, pod) {
            self.increment(cluster, text(pod, "/spec/nodeName"));
        }
    }

    fn increment(&mut self, cluster: &SimCluster, node: &str) {
        let node = cluster.get(&ObjectKey::cluster_scoped(Kind::Node, node));
        if let Some(domain) = node.and_then(|node| topology_domain(node, &self.topology_key)) {
            *self.by_domain.entry(domain.to_owned()).or_default() += 1;
        }
    }
}

/// Returns a pod's effective request in milli-units: the sum of its containers, or its largest init container if that
/// is more.
pub(crate) fn requests(pod: &Value, resource: &str) -> i128 {
    let pointer = format!("/resources/requests/{resource}");
    let each = |containers: &str| -> Vec<i128> {
        let containers = list(pod, containers).iter();
        containers.map(|one| parse_milli(text(one, &pointer)).unwrap_or_default()).collect()
    };
    let total: i128 = each("/spec/containers").iter().sum();
    each("/spec/initContainers").into_iter().max().unwrap_or_default().max(total)
}
