//! Pods that keep running after their StatefulSet was deleted, either by `kubectl delete
//! --cascade=orphan` or by an apply that was interrupted before it re-created the StatefulSet.

use std::collections::BTreeSet;

use db_engine::cluster::Role;
use serde_json::{Value, json};
use tsinfra_model::k8s::fields;
use tsinfra_model::k8s::object::{LABEL_CLUSTER, LABEL_POOL, LABEL_STACK, ObjectKey};
use tsinfra_model::k8s::views::PodView;
use tsinfra_model::names;
use tsinfra_model::observed::LiveObject;

use crate::desired::DesiredPool;
use crate::planner::input::PlanInput;

/// The pod spec fields that Kubernetes extends at creation, with tolerations for unhealthy nodes
/// and with PVC and token volumes.
const SERVER_EXTENDED_FIELDS: [&str; 2] = ["tolerations", "volumes"];

/// Returns whether a pod has no owner and is not terminating. A pod that is deleted with its
/// StatefulSet keeps its owner reference.
pub fn is_orphaned(pod: &LiveObject) -> bool {
    pod.metadata().owners().next().is_none() && !pod.is_terminating()
}

pub fn for_stateful_set<'a>(
    input: &PlanInput<'a>,
    set: &ObjectKey,
) -> Vec<(&'a ObjectKey, &'a LiveObject)> {
    if input.observed.objects.contains_key(set) {
        return Vec::new();
    }
    let declared = input.desired.pool_of(set);
    // Names are concatenated, so the pods of another pool may have the same prefix.
    let is_in_pool = |pod: &LiveObject| {
        declared.is_none_or(|(cluster, _, pool)| {
            pod.label(LABEL_CLUSTER) == Some(cluster) && pod.label(LABEL_POOL) == Some(&pool.name)
        })
    };
    let pods = input.observed.pods_of(set).filter(|(_, pod)| {
        is_orphaned(pod)
            && is_in_pool(pod)
            && stateful_set_name(input, pod).as_ref() == Some(&set.name)
    });
    pods.collect()
}

/// True if a pool's pods are running without their StatefulSet, which must therefore be re-created.
pub fn has_any(input: &PlanInput<'_>, pool: &DesiredPool) -> bool {
    !for_stateful_set(input, &pool.stateful_set).is_empty()
}

/// Returns the name of a pod's StatefulSet, from its labels. `None` if the pod belongs to another
/// stack.
pub fn stateful_set_name(input: &PlanInput<'_>, pod: &LiveObject) -> Option<String> {
    let (cluster, pool) = (pod.label(LABEL_CLUSTER)?, pod.label(LABEL_POOL)?);
    let ours = pod.label(LABEL_STACK) == Some(&input.stack.name);
    ours.then(|| input.stack.names.set_name(cluster, pool))
}

/// Returns a pool's size in Kubernetes. Without a StatefulSet, its orphaned pods count.
pub fn pool_size(input: &PlanInput<'_>, set: &ObjectKey) -> u32 {
    let Some(live) = input.observed.objects.get(set) else {
        return replicas_needed(&for_stateful_set(input, set));
    };
    u32::try_from(live.as_set().replicas().unwrap_or(0)).unwrap_or(0)
}

pub fn replicas_needed(pods: &[(&ObjectKey, &LiveObject)]) -> u32 {
    pods.iter().filter_map(|(key, _)| names::ordinal(key)).max().map_or(0, |highest| highest + 1)
}

/// Returns whether the database no longer lists a non-control member, so that its pod may be
/// deleted.
pub fn is_decommissioned(
    input: &PlanInput<'_>,
    cluster: &str,
    pool: &DesiredPool,
    pod: &ObjectKey,
) -> bool {
    let topology = input.observed.topology(cluster);
    pool.role != Role::Control && topology.is_some_and(|topology| !topology.lists_host(&pod.name))
}

/// Returns the path of the first field in which a pod differs from a template.
pub fn differs_from_template(template: &Value, pod: &LiveObject) -> Option<String> {
    let mut expected = json!({
        "metadata": template["metadata"],
        "spec": template["spec"],
    });
    for field in SERVER_EXTENDED_FIELDS {
        expected["spec"].as_object_mut()?.remove(field);
    }
    let differing = fields::changed_fields(&expected, &pod.value, &BTreeSet::new());
    if let Some(path) = differing.into_iter().find(|path| !pod.as_pod().is_redirected_probe(path)) {
        return Some(path);
    }
    if PodView(template).patch_digest() != pod.as_pod().patch_digest() {
        return Some(".metadata.annotations".to_owned());
    }
    // Injected sidecars have their own variables.
    let variables = |value: &Value| -> BTreeSet<String> {
        let all = PodView(value).main_container().into_iter().flat_map(|container| container.env());
        all.filter_map(|variable| variable.name().map(str::to_owned)).collect()
    };
    let gone = variables(&pod.value).difference(&variables(&expected)).next().cloned();
    gone.map(|name| format!(".env[name={name}]"))
}
