//! Detects replicas that share a Kubernetes node or a zone, based on where their pods run now.

use std::collections::BTreeMap;

use db_engine::engine::{Topology, host};
use db_engine::placement::separation_loss::loses_separation;

use crate::k8s::object::{Kind, LABEL_ZONE, ObjectKey};
use crate::observed::Observed;

/// A function that returns the node or the zone of a pod.
type Locate = for<'a> fn(&'a Observed, &ObjectKey) -> Option<&'a str>;

fn node<'a>(observed: &'a Observed, pod: &ObjectKey) -> Option<&'a str> {
    observed.objects.get(pod)?.as_pod().node_name()
}

/// Returns the zone of a pod, which is empty if its node has no zone label.
fn zone<'a>(observed: &'a Observed, pod: &ObjectKey) -> Option<&'a str> {
    let node =
        observed.objects.get(&ObjectKey::cluster_scoped(Kind::Node, node(observed, pod)?))?;
    Some(node.label(LABEL_ZONE).unwrap_or_default())
}

/// Explains why moving a replica between two pods would put it on the same node or in the same zone as another replica. `others`
/// are the pods with the other replicas of its group. `checks` enables the node check and the zone check. An unscheduled pod
/// shares no node or zone.
pub fn colocation_reason(
    observed: &Observed,
    (from, to): (&ObjectKey, &ObjectKey),
    others: &[ObjectKey],
    checks: [bool; 2],
) -> Option<String> {
    let kinds = [("node", node as Locate), ("zone", zone)];
    kinds.into_iter().zip(checks).filter(|(_, is_checked)| *is_checked).find_map(|((domain_kind, locate), _)| {
        let domains = |holder| -> Vec<Result<&str, &ObjectKey>> {
            others.iter().chain([holder]).map(|pod| locate(observed, pod).ok_or(pod)).collect()
        };
        loses_separation(&domains(from), &domains(to)).then(|| {
            format!("{} now shares a {domain_kind} with another replica of the group that it would receive", to.name)
        })
    })
}

/// Returns two counts of replicated region groups: those entirely on one node, and those on several nodes of one zone. A count is
/// 0 unless the cluster's storage members span several nodes or zones, respectively.
pub fn colocated_groups(observed: &Observed, namespace: &str, topology: &Topology) -> [usize; 2] {
    let pod = |address: &String| ObjectKey::namespaced(Kind::Pod, namespace, host(address));
    let sites = |address| (address, [node(observed, &pod(address)), zone(observed, &pod(address))]);
    let storing = topology.members.iter().filter(|(_, member)| member.regions > 0);
    let sites: BTreeMap<&String, [Option<&str>; 2]> =
        storing.map(|(address, _)| sites(address)).collect();
    let has_choice = [0, 1].map(|at| {
        let mut named =
            sites.values().filter_map(|site| site[at]).filter(|domain| !domain.is_empty());
        named.next().is_some_and(|first| named.any(|domain| domain != first))
    });
    let mut colocated_groups = [0, 0];
    for holders in topology.groups.values().filter(|holders| holders.len() > 1) {
        let is_shared = |at: &usize| {
            let mut domains =
                holders.iter().map(|holder| sites.get(holder).and_then(|site| site[*at]));
            let first = domains.next().flatten();
            has_choice[*at] && first.is_some() && domains.all(|domain| domain == first)
        };
        (0..2).find(is_shared).into_iter().for_each(|at| colocated_groups[at] += 1);
    }
    colocated_groups
}
