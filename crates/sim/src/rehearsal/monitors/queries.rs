//! Queries that the safety rules run on the simulated objects and databases.

use serde_json::Value;
use tsinfra_model::k8s::object::{
    Kind, LABEL_CLUSTER, LABEL_DOMAIN, LABEL_FORCE_REMOVED, ObjectKey, at,
};
use tsinfra_model::names::{
    NameIndex, {self},
};
use tsinfra_model::plan::step::Action;

use crate::sandbox::SimCluster;

/// Returns the images, resources and literal environment variables of a StatefulSet's pod template. Changing these fields
/// restarts members, and the API server adds no defaults to them.
pub(crate) fn restart_fields(set: &Value) -> Vec<Value> {
    let containers = at(set, "/spec/template/spec/containers").and_then(Value::as_array);
    let mut parts = Vec::new();
    for container in containers.into_iter().flatten() {
        parts.extend(["image", "resources"].map(|part| container[part].clone()));
        let env = container["env"].as_array().into_iter().flatten();
        parts.extend(env.filter(|item| item.get("value").is_some()).cloned());
    }
    parts
}

/// Whether the database lists the StatefulSet's member with this ordinal.
pub(crate) fn is_member(cluster: &SimCluster, set: &ObjectKey, ordinal: u64) -> bool {
    let cluster_name = cluster.get(set).map(|set| label(set, LABEL_CLUSTER)).unwrap_or_default();
    is_listed(cluster, cluster_name, set, ordinal)
}

fn is_listed(cluster: &SimCluster, cluster_name: &str, set: &ObjectKey, ordinal: u64) -> bool {
    let namespace = set.namespace.as_deref().unwrap_or_default();
    let database = cluster.databases.get(&format!("{namespace}/{cluster_name}"));
    let host = names::pod_name(&set.name, ordinal);
    database.is_some_and(|sim| sim.lists_host(&host, cluster.clock_ms))
}

/// True if a PVC is left over from a scale-in: its ordinal is out of range, and the database no longer lists its member.
pub(crate) fn is_decommissioned(
    cluster: &SimCluster,
    names: &NameIndex,
    claim: &ObjectKey,
) -> bool {
    let Some((set, ordinal)) = names.owner_of_claim(claim) else { return false };
    let Some(live) = cluster.get(&set) else { return false };
    let (replicas, ordinal) = (live["spec"]["replicas"].as_u64().unwrap_or(1), u64::from(ordinal));
    ordinal >= replicas && !is_member(cluster, &set, ordinal)
}

pub(crate) fn is_orphaned(pod: &Value) -> bool {
    at(pod, "/metadata/ownerReferences").is_none()
}

/// True if a pod is missing from the database's list of members.
pub(crate) fn is_unlisted(cluster: &SimCluster, pod: &ObjectKey, live: &Value) -> bool {
    let place = names::set_of_pod(pod).zip(names::ordinal(pod));
    let cluster_name = label(live, LABEL_CLUSTER);
    place.is_some_and(|(set, ordinal)| !is_listed(cluster, cluster_name, &set, u64::from(ordinal)))
}

/// Whether a PVC has the force-removal label and the database no longer lists its member.
pub(crate) fn is_force_removed(cluster: &SimCluster, names: &NameIndex, claim: &ObjectKey) -> bool {
    let Some((set, ordinal)) = names.owner_of_claim(claim) else { return false };
    let marked =
        cluster.get(claim).is_some_and(|live| !label(live, LABEL_FORCE_REMOVED).is_empty());
    marked && !is_member(cluster, &set, u64::from(ordinal))
}

/// True if a PVC's StatefulSet no longer exists and the database does not list the PVC's member.
pub(crate) fn is_abandoned(cluster: &SimCluster, names: &NameIndex, claim: &ObjectKey) -> bool {
    let Some((set, ordinal)) = names.owner_of_claim(claim) else { return false };
    let cluster_name =
        cluster.get(claim).map(|claim| label(claim, LABEL_CLUSTER)).unwrap_or_default();
    cluster.get(&set).is_none() && !is_listed(cluster, cluster_name, &set, u64::from(ordinal))
}

/// The PVC that a volume is or was bound to.
pub(crate) fn claim_of(volume: &Value) -> Option<ObjectKey> {
    let field = |name: &str| at(volume, &format!("/spec/claimRef/{name}"))?.as_str();
    Some(ObjectKey::namespaced(Kind::PersistentVolumeClaim, field("namespace")?, field("name")?))
}

pub(crate) fn holds_data(volume: &Value) -> bool {
    matches!(text(volume, "/status/phase"), "Bound" | "Released" | "Failed")
}

pub(crate) fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    at(value, pointer).and_then(Value::as_str).unwrap_or_default()
}

pub(crate) fn label<'a>(value: &'a Value, name: &str) -> &'a str {
    let labels = at(value, "/metadata/labels");
    labels.and_then(|labels| labels.get(name)?.as_str()).unwrap_or_default()
}

pub(crate) fn domain(set: &Value) -> &str {
    let labels = at(set, "/spec/template/metadata/labels");
    labels.and_then(|labels| labels.get(LABEL_DOMAIN)?.as_str()).unwrap_or_default()
}

/// Returns the StatefulSets in the namespace of `set` whose names start with a database cluster's name prefix.
pub(crate) fn cluster_sets<'a>(
    world: &'a SimCluster,
    names: &NameIndex,
    set: &ObjectKey,
    cluster: &str,
) -> impl Iterator<Item = (&'a ObjectKey, &'a Value)> + use<'a> {
    let name = names::cluster_prefix(cluster, names.has_custom_names(cluster));
    world.with_prefix(ObjectKey { name, ..set.clone() })
}

pub(crate) fn pods_of<'a>(
    cluster: &'a SimCluster,
    set: &'a ObjectKey,
) -> impl Iterator<Item = &'a Value> {
    let of_set = |key: &ObjectKey| names::ordinal_in(set, &key.name).is_some();
    cluster
        .with_prefix(names::pod_prefix(set))
        .filter(move |(key, _)| of_set(key))
        .map(|(_, pod)| pod)
}

pub(crate) fn is_ready(pod: &Value) -> bool {
    let conditions = at(pod, "/status/conditions").and_then(Value::as_array);
    let ready = |item: &Value| item["type"] == "Ready" && item["status"] == "True";
    at(pod, "/metadata/deletionTimestamp").is_none()
        && conditions.is_some_and(|all| all.iter().any(ready))
}

pub(crate) fn replicas(set: &Value) -> u64 {
    set["spec"]["replicas"].as_u64().unwrap_or(1)
}

/// Returns the text to search for in the lock's step IDs, for an action on an object. Usually the object's key; database
/// statements and leader handovers have other step IDs.
pub(crate) fn step_id_fragment(action: &Action, object: &ObjectKey) -> String {
    match action {
        Action::Execute { database, .. } => format!("tell/{}/", database.cluster),
        Action::Delete { .. } if object.kind == Kind::Pod => format!("/lead/{}", object.name),
        _ => object.to_string(),
    }
}
