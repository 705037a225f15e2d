//! Strategic merge patches of a pod's `spec`, as JSON.

mod isolation;
mod shape;

pub use isolation::isolate;
use k8s_openapi::DeepMerge as _;
use k8s_openapi::api::core::v1::{Container, PodSpec, Probe};
use serde::Deserialize as _;
use serde_json::{Value, json};
pub use shape::{FieldShape, shape_at};

/// The fields of a pod's `spec` that hold containers.
pub const CONTAINER_LISTS: [&str; 2] = ["initContainers", "containers"];

pub const PROBES: [&str; 3] = ["startupProbe", "readinessProbe", "livenessProbe"];

/// The maps with user-defined keys. An empty string in such a map is a value, not an omission.
const OPEN_MAPS: [&str; 7] =
    ["matchLabels", "labels", "annotations", "volumeAttributes", "options", "requests", "limits"];

/// The fields that the API server does not store if they are `false` or 0 (`omitempty` in
/// `core/v1/types.go`).
const OMITTED_IF_ZERO: [&str; 11] = [
    "readOnly",
    "stdin",
    "stdinOnce",
    "tty",
    "hostIPC",
    "hostPort",
    "initialDelaySeconds",
    "periodSeconds",
    "timeoutSeconds",
    "successThreshold",
    "failureThreshold",
];

/// Merges a patch into a pod's `spec`. Returns `None` if a field of either has the wrong type.
pub fn merge(spec: &Value, patch: &Value) -> Option<Value> {
    let (mut spec, patch) = (PodSpec::deserialize(spec).ok()?, PodSpec::deserialize(patch).ok()?);
    clear_alternatives(&mut spec, &patch);
    spec.merge_from(patch);
    serde_json::to_value(spec).ok()
}

/// Clears each volume source, variable value and probe handler that the patch replaces. A merge
/// would keep both alternatives, which the API server rejects.
fn clear_alternatives(spec: &mut PodSpec, patch: &PodSpec) {
    for volume in spec.volumes.iter_mut().flatten() {
        if let Some(new) = patch.volumes.iter().flatten().find(|new| new.name == volume.name) {
            volume.clone_from(new);
        }
    }
    for container in spec.containers.iter_mut().chain(spec.init_containers.iter_mut().flatten()) {
        let mut patched = patch.containers.iter().chain(patch.init_containers.iter().flatten());
        if let Some(new) = patched.find(|new| new.name == container.name) {
            clear_in_container(container, new);
        }
    }
}

fn clear_in_container(container: &mut Container, patch: &Container) {
    for variable in container.env.iter_mut().flatten() {
        if patch.env.iter().flatten().any(|new| new.name == variable.name) {
            (variable.value, variable.value_from) = (None, None);
        }
    }
    let has_handler = |probe: &Probe| {
        probe.exec.is_some()
            || probe.grpc.is_some()
            || probe.http_get.is_some()
            || probe.tcp_socket.is_some()
    };
    for (probe, new) in [
        (&mut container.startup_probe, &patch.startup_probe),
        (&mut container.readiness_probe, &patch.readiness_probe),
        (&mut container.liveness_probe, &patch.liveness_probe),
    ] {
        if let Some(probe) = probe.as_mut().filter(|_| new.as_ref().is_some_and(has_handler)) {
            (probe.exec, probe.grpc, probe.http_get, probe.tcp_socket) = (None, None, None, None);
        }
    }
}

/// Returns the paths of the required fields that a patch omits, such as the `name` of a volume
/// mount.
pub fn missing_fields(patch: &Value) -> Vec<Vec<String>> {
    // `k8s_openapi` fills in the required fields, and only those.
    let filled = merge(&json!({}), patch).unwrap_or_default();
    let mut found = Vec::new();
    collect_missing(patch, &filled, &mut Vec::new(), &mut found);
    found.retain(|path| path.len() > 1);
    found
}

fn collect_missing(
    given: &Value,
    filled: &Value,
    path: &mut Vec<String>,
    found: &mut Vec<Vec<String>>,
) {
    let fields = filled.as_object().into_iter().flatten();
    let fields = fields.map(|(name, value)| (name.clone(), given.get(name), value));
    let items = filled.as_array().into_iter().flatten().enumerate();
    let items = items.map(|(index, value)| (index.to_string(), given.get(index), value));
    for (name, given, filled) in fields.chain(items) {
        path.push(name);
        match given {
            Some(given) => collect_missing(given, filled, path, found),
            None => found.push(path.clone()),
        }
        path.pop();
    }
}

/// Rewrites a patch as the API server stores it, so that the applied template equals the desired
/// one. Removes empty values, and adds the defaults that are part of a list key or of an atomic
/// map.
pub fn normalize(patch: &mut Value) {
    normalize_field("", patch);
}

fn normalize_field(field: &str, value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| normalize_field(field, item)),
        Value::Object(_) if OPEN_MAPS.contains(&field) => {}
        Value::Object(fields) => {
            fields.retain(|name, value| !is_omitted(name, value));
            fields.iter_mut().for_each(|(name, value)| normalize_field(name, value));
            let (name, default) = match field {
                "ports" => ("protocol", "TCP"),
                "fieldRef" => ("apiVersion", "v1"),
                _ => return,
            };
            fields.entry(name).or_insert_with(|| json!(default));
        }
        _ => {}
    }
}

fn is_omitted(name: &str, value: &Value) -> bool {
    match value {
        // An empty class name disables the default StorageClass.
        Value::String(text) => text.is_empty() && name != "storageClassName",
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty() && OPEN_MAPS.contains(&name),
        _ => OMITTED_IF_ZERO.contains(&name) && (*value == false || *value == 0),
    }
}

/// Returns the items of the list `field` of a JSON object.
pub fn items<'a>(object: &'a Value, field: &str) -> &'a [Value] {
    object.get(field).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Returns the `name` of a container, volume, mount or variable.
pub fn name_of(item: &Value) -> &str {
    item["name"].as_str().unwrap_or_default()
}

/// Returns the init containers and the containers of a pod's `spec`.
pub fn all_containers(spec: &Value) -> impl Iterator<Item = &Value> {
    CONTAINER_LISTS.into_iter().flat_map(|list| items(spec, list))
}

/// Returns the node selector terms of the required node affinity in a pod's `spec`. A node must
/// match one of the terms.
pub fn required_node_terms(spec: &Value) -> &[Value] {
    let affinity = &spec["affinity"]["nodeAffinity"];
    items(&affinity["requiredDuringSchedulingIgnoredDuringExecution"], "nodeSelectorTerms")
}
