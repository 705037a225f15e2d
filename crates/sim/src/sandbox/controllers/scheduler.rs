//! The simulated scheduler, which reports failures with the messages of kube-scheduler.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tsinfra_model::k8s::object::{Kind, LABEL_HOSTNAME, LABEL_ZONE, ObjectKey};
use tsinfra_model::stack::quantity::parse_milli;

use crate::sandbox::api_server::selectors::{
    has_labels, matches_node_selector, tolerates, topology_domain,
};
use crate::sandbox::cluster::{SimCluster, is_terminating};
use crate::sandbox::controllers::free_volumes::FreeVolumes;
use crate::sandbox::controllers::occupancy::{
    CountHandle, Occupancy, REQUIRED_ANTI_AFFINITY, requests,
};
use crate::sandbox::controllers::stateful_sets::owner_uid;
use crate::sandbox::controllers::volumes::{
    ClaimBinding, {self},
};
use crate::sandbox::controllers::zones;
use crate::sandbox::values::{at, list, put, text};

const SPREAD_MISMATCH: &str = "node(s) didn't match pod topology spread constraints";

const PREFERRED_ANTI_AFFINITY: &str =
    "/spec/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution";

const COMPANION_LABELS: &str = "/spec/affinity/podAffinity/requiredDuringSchedulingIgnoredDuringExecution/0/labelSelector/matchLabels";

/// If a pod can run on at most this many hosts, the scheduler ranks only those hosts instead of scanning all nodes.
const FEW_HOSTS_MAX: usize = 64;

struct Rejection {
    reason: String,
    preemption_may_help: bool,
}

impl Rejection {
    fn unresolvable(text: impl Into<String>) -> Self {
        Self { reason: text.into(), preemption_may_help: false }
    }

    fn preemptible(text: impl Into<String>) -> Self {
        Self { reason: text.into(), preemption_may_help: true }
    }
}

pub(crate) fn run(cluster: &mut SimCluster) {
    let is_pending =
        |_: &ObjectKey, pod: &Value| text(pod, "/spec/nodeName").is_empty() && !is_terminating(pod);
    let pending = cluster.keys_where(Kind::Pod, is_pending);
    if pending.is_empty() {
        return;
    }
    let mut occupancy = Occupancy::new(cluster);
    let free = FreeVolumes::new(cluster);
    for key in pending {
        let Some(live) = cluster.get_shared(&key) else { continue };
        let context = SchedulingContext::new(cluster, &mut occupancy, &free, (&key, &live.value));
        match context.choose_node() {
            Ok((node, bindings)) => {
                bind_pod(cluster, &key, &node, bindings);
                if let Some(placed) = cluster.get_shared(&key) {
                    occupancy.add(cluster, &key, placed);
                }
            }
            Err(message) => {
                let condition = json!([{
                    "type": "PodScheduled", "status": "False", "reason": "Unschedulable",
                    "message": message,
                }]);
                cluster.set_status(&key, &["conditions"], condition);
                cluster.warn(&key, "FailedScheduling", &message);
            }
        }
    }
}

fn bind_pod(cluster: &mut SimCluster, key: &ObjectKey, node: &str, bindings: Vec<ClaimBinding>) {
    volumes::bind_all(cluster, bindings, node);
    let zone = zones::zone_of(cluster, node);
    cluster.modify("kube-scheduler", key, |pod| {
        // The admission plugin `PodTopologyLabels` copies the zone.
        zone.iter().for_each(|zone| put(pod, &["metadata", "labels", LABEL_ZONE], json!(zone)));
        put(pod, &["spec", "nodeName"], json!(node));
        put(pod, &["status", "conditions"], json!([{ "type": "PodScheduled", "status": "True" }]));
    });
}

/// Formats the scheduler's message: `0/3 nodes are available: 1 …, 2 …. preemption: …`
fn unschedulable_message(total: usize, rejections: &[Rejection]) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for rejection in rejections {
        *counts.entry(&rejection.reason).or_default() += 1;
    }
    let mut parts: Vec<String> =
        counts.iter().map(|(text, count)| format!("{count} {text}")).collect();
    parts.sort();
    if parts.is_empty() {
        return "no nodes available to schedule pods".to_owned();
    }
    let preemptible = rejections.iter().filter(|rejection| rejection.preemption_may_help).count();
    let mut preemption: Vec<String> = Vec::new();
    if preemptible > 0 {
        preemption.push(format!("{preemptible} No preemption victims found for incoming pod"));
    }
    if preemptible < total {
        let unresolvable = total.saturating_sub(preemptible);
        preemption.push(format!("{unresolvable} Preemption is not helpful for scheduling"));
    }
    preemption.sort();
    format!(
        "0/{total} nodes are available: {}. preemption: 0/{total} nodes are available: {}.",
        parts.join(", "),
        preemption.join(", ")
    )
}

struct SchedulingContext<'a> {
    cluster: &'a SimCluster,
    occupancy: &'a Occupancy,
    free: &'a FreeVolumes,
    key: &'a ObjectKey,
    pod: &'a Value,
    spread: Vec<SpreadConstraint>,
    /// For each required anti-affinity term of the pod: the topology key, and a handle to the counts of matching pods.
    anti_affinity: Vec<(String, CountHandle)>,
    /// The same for each preferred anti-affinity term.
    avoided: Vec<(String, CountHandle)>,
}

/// A required topology spread constraint, with its current pod counts.
struct SpreadConstraint {
    topology_key: String,
    count_handle: CountHandle,
    /// The maximum number of matching pods in a topology domain, including the pod being scheduled.
    max_pods: u64,
}

impl<'a> SchedulingContext<'a> {
    fn new(
        cluster: &'a SimCluster,
        occupancy: &'a mut Occupancy,
        free: &'a FreeVolumes,
        (key, pod): (&'a ObjectKey, &'a Value),
    ) -> Self {
        occupancy.rank_for(owner_uid(pod));
        let spread = spread_constraints(cluster, occupancy, key, pod);
        let mut count = |term: &Value| {
            let label = text(term, "/topologyKey");
            let query = (&key.namespace, label, at(term, "/labelSelector"));
            (label.to_owned(), occupancy.count_matching(cluster, query))
        };
        let anti_affinity = list(pod, REQUIRED_ANTI_AFFINITY).iter().map(&mut count).collect();
        let preferred = list(pod, PREFERRED_ANTI_AFFINITY).iter();
        let avoided = preferred.map(|term| count(at(term, "/podAffinityTerm"))).collect();
        Self { cluster, occupancy, free, key, pod, spread, anti_affinity, avoided }
    }

    /// Chooses the feasible node by the pod's preferred anti-affinity, then by the fewest pods of the same controller, then by the
    /// fewest pods in total.
    fn choose_node(&self) -> Result<(String, Vec<ClaimBinding>), String> {
        let total = || self.cluster.of_kind(Kind::Node).count();
        if let Some(reason) = volumes::unschedulable_reason(self.cluster, self.key, self.pod) {
            return Err(format!("0/{} nodes are available: {reason}", total()));
        }
        let nodes = || self.occupancy.emptiest_first(self.cluster);
        let claim = volumes::static_claim(self.cluster, self.key, self.pod);
        let has_volumes = |node: &&Value| {
            claim.is_none_or(|claim| !self.free.candidates(claim, Some(node)).is_empty())
        };
        let found = match self.candidate_hosts(claim) {
            Some(hosts) => self.best_of(self.occupancy.emptiest_of_hosts(self.cluster, &hosts)),
            None => self.best_of(nodes().filter(has_volumes)),
        };
        found.ok_or_else(|| {
            let rejections: Vec<Rejection> =
                nodes().filter_map(|node| self.filter(node).err()).flatten().collect();
            unschedulable_message(total(), &rejections)
        })
    }

    /// Returns the first feasible node among those with the fewest pods that the pod prefers to avoid.
    fn best_of(
        &self,
        nodes: impl IntoIterator<Item = &'a Value>,
    ) -> Option<(String, Vec<ClaimBinding>)> {
        let mut best = None;
        for node in nodes {
            let counts = self.avoided.iter().filter_map(|(label, handle)| {
                Some(self.occupancy.in_domain(handle, topology_domain(node, label)?))
            });
            let avoided: usize = counts.sum();
            if best.as_ref().is_none_or(|(fewest, _)| avoided < *fewest)
                && let Ok(bindings) = self.filter(node)
            {
                best = Some((avoided, (text(node, "/metadata/name").to_owned(), bindings)));
                if avoided == 0 {
                    break;
                }
            }
        }
        best.map(|(_, found)| found)
    }

    /// Returns the hosts that a pod's node selector or volumes restrict it to, if they are few. Avoids a slow scan of all nodes.
    fn candidate_hosts(&self, static_claim: Option<&Value>) -> Option<Vec<&str>> {
        let named = at(self.pod, "/spec/nodeSelector")[LABEL_HOSTNAME].as_str();
        let one = named.or_else(|| self.companion_host());
        let one = one.or_else(|| volumes::bound_host(self.cluster, self.key, self.pod));
        one.map(|host| vec![host])
            .or_else(|| self.free.candidate_hosts(static_claim?, FEW_HOSTS_MAX))
    }

    /// Returns the node of the StatefulSet pod that a required pod affinity names.
    fn companion_host(&self) -> Option<&'a str> {
        let name = at(self.pod, COMPANION_LABELS)["statefulset.kubernetes.io/pod-name"].as_str()?;
        let companion =
            self.cluster.get(&ObjectKey { name: name.to_owned(), ..self.key.clone() })?;
        Some(text(companion, "/spec/nodeName"))
    }

    /// Checks a node with kube-scheduler's filters, in the real order. The first failing filter gives the rejection reasons.
    fn filter(&self, node: &Value) -> Result<Vec<ClaimBinding>, Vec<Rejection>> {
        let Self { cluster, key, pod, .. } = *self;
        let reject = |rejection: Rejection| Err(vec![rejection]);
        let cordon = json!({ "key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule" });
        if at(node, "/spec/unschedulable") == true && !tolerates(pod, &cordon) {
            return reject(Rejection::unresolvable("node(s) were unschedulable"));
        }
        let unreachable =
            json!({ "key": "node.kubernetes.io/unreachable", "effect": "NoSchedule" });
        let is_down = cluster.faults.is_unreachable(text(node, "/metadata/name"), cluster.clock_ms);
        if is_down && !tolerates(pod, &unreachable) {
            let taint = "node(s) had untolerated taint {node.kubernetes.io/unreachable: }";
            return reject(Rejection::unresolvable(taint));
        }
        if let Some(taint) = untolerated_taint(pod, node) {
            let (key, value) = (text(taint, "/key"), text(taint, "/value"));
            return reject(Rejection::unresolvable(format!(
                "node(s) had untolerated taint {{{key}: {value}}}"
            )));
        }
        if !matches_node_affinity(pod, node) {
            return reject(Rejection::unresolvable(
                "node(s) didn't match Pod's node affinity/selector",
            ));
        }
        let shortages = self.shortages(node);
        if !shortages.is_empty() {
            return Err(shortages);
        }
        let bindings = volumes::find_bindings(cluster, self.free, (key, pod), node)
            .map_err(|rejection| vec![Rejection::unresolvable(rejection)])?;
        if let Some(rejection) = self.check_spread(node) {
            return reject(rejection);
        }
        if let Some(rejection) = self.check_anti_affinity(node) {
            return reject(rejection);
        }
        Ok(bindings)
    }

    /// Returns the node's shortages of CPU, memory and pod slots for this pod.
    fn shortages(&self, node: &Value) -> Vec<Rejection> {
        let allocatable = |resource: &str| {
            parse_milli(text(node, &format!("/status/allocatable/{resource}"))).unwrap_or_default()
        };
        let usage = self.occupancy.node_usage(text(node, "/metadata/name"));
        let mut shortages = Vec::new();
        for resource in ["cpu", "memory"] {
            let used = usage.map_or(0, |usage| usage.requests(resource));
            let requested = requests(self.pod, resource);
            if requested > 0 && used + requested > allocatable(resource) {
                let reason = format!("Insufficient {resource}");
                let exceeds_node = requested > allocatable(resource);
                shortages.push(if exceeds_node {
                    Rejection::unresolvable(reason)
                } else {
                    Rejection::preemptible(reason)
                });
            }
        }
        let count = usage.map_or(0, |usage| i128::try_from(usage.pods).unwrap_or(i128::MAX));
        if (count + 1) * 1000 > allocatable("pods") {
            shortages.push(Rejection::preemptible("Too many pods"));
        }
        shortages
    }

    fn check_spread(&self, node: &Value) -> Option<Rejection> {
        self.spread.iter().find_map(|spread| {
            let Some(here) = topology_domain(node, &spread.topology_key) else {
                return Some(Rejection::unresolvable(format!(
                    "{SPREAD_MISMATCH} (missing required label)"
                )));
            };
            let count = self.occupancy.in_domain(&spread.count_handle, here);
            (count as u64 + 1 > spread.max_pods).then(|| Rejection::preemptible(SPREAD_MISMATCH))
        })
    }

    /// Checks the required anti-affinity of the pod and of the existing pods.
    fn check_anti_affinity(&self, node: &Value) -> Option<Rejection> {
        let mut own = self.anti_affinity.iter();
        let own = own.any(|(label, count_handle)| {
            topology_domain(node, label)
                .is_some_and(|here| self.occupancy.in_domain(count_handle, here) > 0)
        });
        if own {
            return Some(Rejection::preemptible("node(s) didn't match pod anti-affinity rules"));
        }
        let theirs =
            self.occupancy.is_excluded_by_anti_affinity(&self.key.namespace, self.pod, node);
        theirs.then(|| {
            Rejection::preemptible("node(s) didn't satisfy existing pods anti-affinity rules")
        })
    }
}

/// Returns a pod's required topology spread constraints, with their current counts.
fn spread_constraints(
    cluster: &SimCluster,
    occupancy: &mut Occupancy,
    key: &ObjectKey,
    pod: &Value,
) -> Vec<SpreadConstraint> {
    let constraints = list(pod, "/spec/topologySpreadConstraints").iter();
    let required = constraints.filter(|one| text(one, "/whenUnsatisfiable") == "DoNotSchedule");
    let labels: Vec<&str> =
        required.clone().map(|constraint| text(constraint, "/topologyKey")).collect();
    let spread = required.map(|constraint| {
        let label = text(constraint, "/topologyKey");
        let query = (&key.namespace, label, at(constraint, "/labelSelector"));
        let count_handle = occupancy.count_matching(cluster, query);
        let honors_taints = text(constraint, "/nodeTaintsPolicy") == "Honor";
        let eligible = occupancy.emptiest_first(cluster).filter(|node| {
            matches_node_affinity(pod, node)
                && labels.iter().all(|label| topology_domain(node, label).is_some())
                && !(honors_taints && untolerated_taint(pod, node).is_some())
        });
        let domains = eligible.filter_map(|node| topology_domain(node, label));
        let mut least: Option<usize> = None;
        for count in domains.map(|domain| occupancy.in_domain(&count_handle, domain)) {
            least = Some(least.map_or(count, |least| least.min(count)));
            if count == 0 {
                break;
            }
        }
        let skew = at(constraint, "/maxSkew").as_u64().unwrap_or(1);
        let max_pods = least.unwrap_or(0) as u64 + skew;
        SpreadConstraint { topology_key: label.to_owned(), count_handle, max_pods }
    });
    spread.collect()
}

/// Returns the first taint that keeps a pod off a node.
fn untolerated_taint<'a>(pod: &Value, node: &'a Value) -> Option<&'a Value> {
    list(node, "/spec/taints").iter().find(|taint| {
        matches!(text(taint, "/effect"), "NoSchedule" | "NoExecute") && !tolerates(pod, taint)
    })
}

/// Returns whether a node matches a pod's node selector and required node affinity.
fn matches_node_affinity(pod: &Value, node: &Value) -> bool {
    let affinity = "/spec/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution";
    let required = at(pod, affinity);
    has_labels(at(node, "/metadata/labels"), at(pod, "/spec/nodeSelector"))
        && (required.is_null() || matches_node_selector(required, node))
}
