//! Who is where: what one pass of the scheduler knows of the pods on each node, kept true as it places more.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;

use super::cluster::{Cluster, leaving};
use super::quantities::milli;
use super::selectors::{domain, selects};
use super::stateful_sets::owner_uid;
use super::values::{at, list, text};
use crate::object::{Kind, LABEL_CLUSTER, LABEL_HOSTNAME, ObjectKey};
use crate::observed::LiveObject;

/// Whom a pod does not suffer beside it.
pub(super) const ENEMIES: &str =
    "/spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution";

/// The pods of all nodes.
#[derive(Default)]
pub(super) struct Occupancy {
    nodes: BTreeMap<String, Taken>,
    /// How many pods each controller has on each node, by the controller's uid.
    owners: BTreeMap<String, BTreeMap<String, usize>>,
    /// All nodes: first by their pods of `owner`, then by all their pods.
    ranking: BTreeSet<(usize, usize, String)>,
    /// The names of nodes by their host names.
    hosts: BTreeMap<String, Vec<String>>,
    /// The controller whose pods are being placed.
    owner: String,
    /// Pods that are not on their way out, of which neighbours are counted; by cluster.
    staying: BTreeMap<String, Vec<StayingPod>>,
    counts: Counts,
    enmities: Counts,
}

/// A pod with its namespace.
type StayingPod = (Option<String>, Arc<LiveObject>);

/// Counts by the cluster that their selectors name, or [`ANY`]: a pod is not held against the selectors of all clusters.
type Counts = BTreeMap<String, Vec<Count>>;

/// In the place of a cluster that is not named.
const ANY: &str = "";

/// What the pods of one node take of it.
#[derive(Default)]
pub(super) struct Taken {
    /// How many there are.
    pub(super) pods: usize,
    cpu: i128,
    memory: i128,
}

impl Taken {
    /// What the pods ask for together, in thousandths.
    pub(super) fn requests(&self, resource: &str) -> i128 {
        if resource == "cpu" { self.cpu } else { self.memory }
    }
}

/// Which of the counts that are kept.
pub(super) struct Counted {
    cluster: String,
    place: usize,
}

/// Pods of a namespace that a selector means, counted by a label of the nodes they are on.
struct Count {
    namespace: Option<String>,
    label: String,
    selector: Value,
    by_domain: BTreeMap<String, usize>,
}

impl Occupancy {
    /// Of a world as it is.
    pub(super) fn of(cluster: &Cluster) -> Self {
        let mut all = Self::default();
        for key in cluster.keys_where(Kind::Pod, |_, pod| !text(pod, "/spec/nodeName").is_empty()) {
            if let Some(pod) = cluster.shared(&key) {
                all.add(cluster, &key, pod);
            }
        }
        for (key, node) in cluster.of_kind(Kind::Node) {
            all.ranking.insert(all.rank(&key.name));
            if let Some(host) = domain(node, LABEL_HOSTNAME) {
                all.hosts.entry(host.to_owned()).or_default().push(key.name.clone());
            }
        }
        all
    }

    /// Ranks the nodes for a pod of this controller.
    pub(super) fn rank_for(&mut self, owner: &str) {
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
        (own.copied().unwrap_or(0), self.on(node).map_or(0, |taken| taken.pods), node.to_owned())
    }

    /// All nodes: first those with the fewest pods of the controller they were ranked for, then with the fewest of all.
    pub(super) fn emptiest_first<'a>(
        &'a self,
        cluster: &'a Cluster,
    ) -> impl Iterator<Item = &'a Value> {
        self.ranking
            .iter()
            .filter_map(|(_, _, name)| cluster.get(&ObjectKey::global(Kind::Node, name)))
    }

    /// The nodes that have these host names, in the same order.
    pub(super) fn emptiest_of<'a>(&self, cluster: &'a Cluster, hosts: &[&str]) -> Vec<&'a Value> {
        let names = hosts.iter().filter_map(|host| self.hosts.get(*host)).flatten();
        let ranking: BTreeSet<_> = names.map(|name| self.rank(name)).collect();
        let keys = ranking.into_iter().map(|(_, _, name)| ObjectKey::global(Kind::Node, name));
        keys.filter_map(|key| cluster.get(&key)).collect()
    }

    /// What is taken of a node.
    pub(super) fn on(&self, node: &str) -> Option<&Taken> {
        self.nodes.get(node)
    }

    /// Counts one pod more, on the node it names.
    pub(super) fn add(&mut self, cluster: &Cluster, key: &ObjectKey, pod: Arc<LiveObject>) {
        let value = &pod.value;
        let node = text(value, "/spec/nodeName");
        let is_ranked = self.ranking.remove(&self.rank(node));
        let taken = self.nodes.entry(node.to_owned()).or_default();
        taken.pods += 1;
        let of_owner = self.owners.entry(owner_uid(value).to_owned()).or_default();
        *of_owner.entry(node.to_owned()).or_default() += 1;
        taken.cpu += requests(value, "cpu");
        taken.memory += requests(value, "memory");
        if is_ranked {
            self.ranking.insert(self.rank(node));
        }
        if leaving(value) {
            return;
        }
        for of in places_of(value) {
            for count in self.counts.get_mut(of).into_iter().flatten() {
                count.see(cluster, &key.namespace, value);
            }
        }
        for term in list(value, ENEMIES) {
            let (label, selector) = (text(term, "/topologyKey"), at(term, "/labelSelector"));
            let asked = (&key.namespace, label, selector);
            let counts =
                self.enmities.entry(cluster_in(selector, "/matchLabels").to_owned()).or_default();
            let (place, _) = place_in(counts, asked);
            counts[place].note(cluster, node);
        }
        for of in places_of(value) {
            self.staying
                .entry(of.to_owned())
                .or_default()
                .push((key.namespace.clone(), Arc::clone(&pod)));
        }
    }

    /// Counts the pods of a namespace that a selector means, by a label of the nodes they are on.
    pub(super) fn neighbours(
        &mut self,
        cluster: &Cluster,
        asked: (&Option<String>, &str, &Value),
    ) -> Counted {
        let of = cluster_in(asked.2, "/matchLabels");
        let counts = self.counts.entry(of.to_owned()).or_default();
        let (place, is_new) = place_in(counts, asked);
        if is_new {
            for (namespace, pod) in self.staying.get(of).into_iter().flatten() {
                counts[place].see(cluster, namespace, &pod.value);
            }
        }
        Counted { cluster: of.to_owned(), place }
    }

    /// How many of them are where the label has this value.
    pub(super) fn in_domain(&self, counted: &Counted, domain: &str) -> usize {
        let count = self.counts.get(&counted.cluster).and_then(|counts| counts.get(counted.place));
        count.and_then(|count| count.by_domain.get(domain)).copied().unwrap_or(0)
    }

    /// Whether a pod that is there suffers this one not on this node.
    pub(super) fn is_unwelcome(
        &self,
        namespace: &Option<String>,
        pod: &Value,
        node: &Value,
    ) -> bool {
        let theirs = places_of(pod).filter_map(|of| self.enmities.get(of)).flatten();
        let mut theirs = theirs.filter(|one| one.namespace == *namespace);
        theirs.any(|one| {
            domain(node, &one.label).is_some_and(|domain| one.by_domain.contains_key(domain))
                && selects(&one.selector, pod)
        })
    }
}

/// The cluster that some labels name.
fn cluster_in<'a>(value: &'a Value, labels: &str) -> &'a str {
    at(value, labels)[LABEL_CLUSTER].as_str().unwrap_or(ANY)
}

/// Where the counts are whose selectors may mean a pod.
fn places_of(pod: &Value) -> impl Iterator<Item = &str> {
    let own = Some(cluster_in(pod, "/metadata/labels")).filter(|own| *own != ANY);
    own.into_iter().chain([ANY])
}

/// The place of a count, and whether it is a new one.
fn place_in(
    counts: &mut Vec<Count>,
    (namespace, label, selector): (&Option<String>, &str, &Value),
) -> (usize, bool) {
    let found = counts.iter().position(|one| {
        one.namespace == *namespace && one.label == label && one.selector == *selector
    });
    let place = found.unwrap_or(counts.len());
    if found.is_none() {
        let (namespace, label, selector) = (namespace.clone(), label.to_owned(), selector.clone());
        counts.push(Count { namespace, label, selector, by_domain: BTreeMap::new() });
    }
    (place, found.is_none())
}

impl Count {
    /// Counts a pod that is on a node, if it is one of those that are meant.
    fn see(&mut self, cluster: &Cluster, namespace: &Option<String>, pod: &Value) {
        if self.namespace == *namespace && selects(&self.selector, pod) {
            self.note(cluster, text(pod, "/spec/nodeName"));
        }
    }

    /// One more, on this node.
    fn note(&mut self, cluster: &Cluster, node: &str) {
        let node = cluster.get(&ObjectKey::global(Kind::Node, node));
        if let Some(domain) = node.and_then(|node| domain(node, &self.label)) {
            *self.by_domain.entry(domain.to_owned()).or_default() += 1;
        }
    }
}

/// What a pod asks for, in thousandths: its containers together, or its greediest init container if that is
/// more.
pub(super) fn requests(pod: &Value, resource: &str) -> i128 {
    let pointer = format!("/resources/requests/{resource}");
    let each = |containers: &str| -> Vec<i128> {
        let containers = list(pod, containers).iter();
        containers.map(|one| milli(text(one, &pointer)).unwrap_or_default()).collect()
    };
    let together: i128 = each("/spec/containers").iter().sum();
    each("/spec/initContainers").into_iter().max().unwrap_or_default().max(together)
}
