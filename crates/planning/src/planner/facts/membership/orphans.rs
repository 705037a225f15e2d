//! Pods that keep running after their StatefulSet was deleted, either by `kubectl delete
//! --cascade=orphan` or by an apply that was interrupted before it re-created the StatefulSet.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tsinfra_model::k8s::fields;
use tsinfra_model::k8s::views::PodView;
use tsinfra_model::observed::LiveObject;

/// The pod spec fields that Kubernetes extends at creation, with tolerations for unhealthy nodes
/// and with PVC and token volumes.
const SERVER_EXTENDED_FIELDS: [&str; 2] = ["tolerations", "volumes"];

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
