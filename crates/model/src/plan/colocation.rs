//! Detects replicas that share a Kubernetes node or a zone, based on where their pods run now.

use std::collections::{BTreeMap, BTreeSet};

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

/// Explains why moving a replica between two pods would put it on the same node or in the same zone
/// as another replica. `others` are the pods with the other replicas of its group. `checks` enables
/// the node check and the zone check. An unscheduled pod shares no node or zone.
pub fn colocation_reason(
    observed: &Observed,
    from: &ObjectKey,
    to: &ObjectKey,
    others: &[ObjectKey],
    checks: [bool; 2],
) -> Option<String> {
    let kinds = [("node", node as Locate), ("zone", zone)];
    kinds.into_iter().zip(checks).filter(|(_, is_checked)| *is_checked).find_map(
        |((domain_kind, locate), _)| {
            let domains = |holder| -> Vec<Result<&str, &ObjectKey>> {
                others.iter().chain([holder]).map(|pod| locate(observed, pod).ok_or(pod)).collect()
            };
            loses_separation(&domains(from), &domains(to)).then(|| {
                format!(
                    "{} now shares a {domain_kind} with another replica of the group that it \
                     would receive",
                    to.name
                )
            })
        },
    )
}

/// The numbers of replicated region groups that have all replicas in one failure domain. A count is
/// 0 unless the cluster's storage members span several such domains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ColocatedGroups {
    pub on_one_node: usize,
    /// The groups that span several nodes of one zone.
    pub in_one_zone: usize,
}

pub fn colocated_groups(
    observed: &Observed,
    namespace: &str,
    topology: &Topology,
) -> ColocatedGroups {
    let in_one_domain = |locate: Locate| -> BTreeSet<_> {
        let storage = topology.members.iter().filter(|(_, member)| member.regions > 0);
        let domains = storage.filter_map(|(address, _)| {
            let pod = ObjectKey::namespaced(Kind::Pod, namespace, host(address));
            Some((address, locate(observed, &pod)?))
        });
        let domains: BTreeMap<&String, &str> = domains.collect();
        let named: BTreeSet<_> = domains.values().filter(|domain| !domain.is_empty()).collect();
        let groups = topology.groups.iter().filter(|(_, holders)| {
            let mut held = holders.iter().map(|holder| domains.get(holder));
            let first = held.next().flatten();
            holders.len() > 1 && first.is_some() && held.all(|domain| domain == first)
        });
        groups.map(|(id, _)| id).filter(|_| named.len() > 1).collect()
    };
    let (on_node, in_zone) = (in_one_domain(node), in_one_domain(zone));
    ColocatedGroups {
        on_one_node: on_node.len(),
        in_one_zone: in_zone.difference(&on_node).count(),
    }
}
