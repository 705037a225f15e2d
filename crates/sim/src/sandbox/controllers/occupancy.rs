//! The scheduler's index of the pods on each node, updated as one pass places more pods.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;
use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER, LABEL_HOSTNAME, ObjectKey};
use tsinfra_model::observed::LiveObject;
use tsinfra_model::stack::quantity::parse_milli;

use crate::sandbox::api_server::selectors::{matches_selector, topology_domain};
use crate::sandbox::cluster::SimCluster;
use crate::sandbox::values::{at, is_terminating, label, list, node_name, owner_uid, text};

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
    /// The non-terminating pods by database cluster, used to count the matches of a label selector
    /// when it is first queried.
    active_pods: BTreeMap<String, Vec<NamespacedPod>>,
    counts: Counts,
    anti_affinities: Counts,
}

type NamespacedPod = (Option<String>, Arc<LiveObject>);

/// Pod counts per label selector, grouped by the database cluster that the selector names, or
/// [`ANY`]. The grouping avoids matching a pod against the selectors of every cluster.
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

/// Refers to the pod counts for one affinity term or spread constraint.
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
        for key in cluster.keys_where(Kind::Pod, |_, pod| !node_name(pod).is_empty()) {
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

    /// Orders the nodes for scheduling a pod of the controller with UID `owner`: nodes with fewer
    /// of its pods come first.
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

    /// Returns all nodes, ordered by fewest pods of the controller passed to `rank_for`, then by
    /// fewest pods in total.
    pub(crate) fn emptiest_first<'a>(
        &'a self,
        cluster: &'a SimCluster,
    ) -> impl Iterator<Item = &'a Value> {
        self.ranking.iter().filter_map(|(_, _, name)| cluster.node(name))
    }

    /// Returns the nodes with these hostnames, ordered like [`Self::emptiest_first`].
    pub(crate) fn emptiest_of_hosts<'a>(
        &self,
        cluster: &'a SimCluster,
        hosts: &[&str],
    ) -> Vec<&'a Value> {
        let names = hosts.iter().filter_map(|host| self.hosts.get(*host)).flatten();
        let ranking: BTreeSet<_> = names.map(|name| self.rank(name)).collect();
        ranking.iter().filter_map(|(_, _, name)| cluster.node(name)).collect()
    }

    pub(crate) fn node_usage(&self, node: &str) -> Option<&NodeUsage> {
        self.nodes.get(node)
    }

    pub(crate) fn add(&mut self, cluster: &SimCluster, key: &ObjectKey, pod: Arc<LiveObject>) {
        let value = &pod.value;
        let node = node_name(value);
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
            let counts = self.anti_affinities.entry(selected_cluster(term).to_owned()).or_default();
            let (index, _) = find_or_insert(counts, &key.namespace, term);
            counts[index].increment(cluster, node);
        }
        for count_key in count_keys(value) {
            self.active_pods
                .entry(count_key.to_owned())
                .or_default()
                .push((key.namespace.clone(), Arc::clone(&pod)));
        }
    }

    /// Counts the pods that an affinity term or a spread constraint selects, per topology domain.
    pub(crate) fn count_matching(
        &mut self,
        cluster: &SimCluster,
        namespace: &Option<String>,
        term: &Value,
    ) -> CountHandle {
        let count_key = selected_cluster(term);
        let counts = self.counts.entry(count_key.to_owned()).or_default();
        let (index, is_new) = find_or_insert(counts, namespace, term);
        if is_new {
            for (namespace, pod) in self.active_pods.get(count_key).into_iter().flatten() {
                counts[index].add_if_selected(cluster, namespace, &pod.value);
            }
        }
        CountHandle { cluster: count_key.to_owned(), index }
    }

    /// Returns the number of matching pods in a node's topology domain, or `None` if the node lacks
    /// the topology key.
    pub(crate) fn count_near(&self, handle: &CountHandle, node: &Value) -> Option<usize> {
        self.counts[&handle.cluster][handle.index].near(node)
    }

    pub(crate) fn is_excluded_by_anti_affinity(
        &self,
        namespace: &Option<String>,
        pod: &Value,
        node: &Value,
    ) -> bool {
        let terms =
            count_keys(pod).filter_map(|count_key| self.anti_affinities.get(count_key)).flatten();
        terms
            .filter(|term| term.namespace == *namespace)
            .any(|term| term.near(node) > Some(0) && matches_selector(&term.selector, pod))
    }
}

/// Returns the database cluster that the label selector of a term names, or [`ANY`].
fn selected_cluster(term: &Value) -> &str {
    at(term, "/labelSelector/matchLabels")[LABEL_CLUSTER].as_str().unwrap_or(ANY)
}

/// Returns the keys of the [`Counts`] whose selectors may match a pod.
fn count_keys(pod: &Value) -> impl Iterator<Item = &str> {
    let own = Some(label(pod, LABEL_CLUSTER)).filter(|own| *own != ANY);
    own.into_iter().chain([ANY])
}

/// Finds or inserts the pod counter for a term. Returns its index, and true if it is new.
fn find_or_insert(
    counts: &mut Vec<SelectorCount>,
    namespace: &Option<String>,
    term: &Value,
) -> (usize, bool) {
    let (topology_key, selector) = (text(term, "/topologyKey"), at(term, "/labelSelector"));
    let found = counts.iter().position(|count| {
        count.namespace == *namespace
            && count.topology_key == topology_key
            && count.selector == *selector
    });
    if let Some(index) = found {
        return (index, false);
    }
    counts.push(SelectorCount {
        namespace: namespace.clone(),
        topology_key: topology_key.to_owned(),
        selector: selector.clone(),
        by_domain: BTreeMap::new(),
    });
    (counts.len() - 1, true)
}

impl SelectorCount {
    fn near(&self, node: &Value) -> Option<usize> {
        Some(self.by_domain.get(topology_domain(node, &self.topology_key)?).copied().unwrap_or(0))
    }

    fn add_if_selected(&mut self, cluster: &SimCluster, namespace: &Option<String>, pod: &Value) {
        if self.namespace == *namespace && matches_selector(&self.selector, pod) {
            self.increment(cluster, node_name(pod));
        }
    }

    fn increment(&mut self, cluster: &SimCluster, node: &str) {
        let node = cluster.node(node);
        if let Some(domain) = node.and_then(|node| topology_domain(node, &self.topology_key)) {
            *self.by_domain.entry(domain.to_owned()).or_default() += 1;
        }
    }
}

/// Returns a pod's effective request in milli-units: the sum of its containers, or its largest init
/// container if that is more.
pub(crate) fn requests(pod: &Value, resource: &str) -> i128 {
    let pointer = format!("/resources/requests/{resource}");
    let each = |containers: &str| -> Vec<i128> {
        let containers = list(pod, containers).iter();
        containers
            .map(|container| parse_milli(text(container, &pointer)).unwrap_or_default())
            .collect()
    };
    let total: i128 = each("/spec/containers").iter().sum();
    each("/spec/initContainers").into_iter().max().unwrap_or_default().max(total)
}
