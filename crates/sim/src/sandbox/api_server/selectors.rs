//! Matching of label selectors, node selectors and tolerations.

use serde_json::Value;

use crate::sandbox::values::{at, list, text};

/// Returns whether a label selector (`matchLabels`, `matchExpressions`) matches an object. An empty
/// selector matches everything, and a missing selector matches nothing.
pub(crate) fn matches_selector(selector: &Value, object: &Value) -> bool {
    if !selector.is_object() {
        return false;
    }
    let labels = at(object, "/metadata/labels");
    has_labels(labels, at(selector, "/matchLabels"))
        && list(selector, "/matchExpressions")
            .iter()
            .all(|requirement| matches_requirement(requirement, labels))
}

pub(crate) fn has_labels(labels: &Value, required: &Value) -> bool {
    let Some(required) = required.as_object() else { return true };
    required.iter().all(|(name, value)| labels.get(name) == Some(value))
}

/// Returns a node's topology domain, which is the value of `label`.
pub(crate) fn topology_domain<'a>(node: &'a Value, label: &str) -> Option<&'a str> {
    at(node, "/metadata/labels").get(label)?.as_str()
}

/// Returns whether any of a selector's `nodeSelectorTerms` matches a node.
pub(crate) fn matches_node_selector(selector: &Value, node: &Value) -> bool {
    let labels = at(node, "/metadata/labels");
    let fields = serde_json::json!({ "metadata.name": text(node, "/metadata/name") });
    list(selector, "/nodeSelectorTerms").iter().any(|term| {
        list(term, "/matchExpressions")
            .iter()
            .all(|requirement| matches_requirement(requirement, labels))
            && list(term, "/matchFields")
                .iter()
                .all(|requirement| matches_requirement(requirement, &fields))
    })
}

fn matches_requirement(requirement: &Value, labels: &Value) -> bool {
    let value = labels.get(text(requirement, "/key"));
    let listed = value.is_some_and(|value| list(requirement, "/values").contains(value));
    match text(requirement, "/operator") {
        "In" => listed,
        "NotIn" => !listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        _ => false,
    }
}

pub(crate) fn tolerates(pod: &Value, taint: &Value) -> bool {
    list(pod, "/spec/tolerations").iter().any(|toleration| {
        let effect = text(toleration, "/effect");
        let key = text(toleration, "/key");
        let any = text(toleration, "/operator") == "Exists";
        (effect.is_empty() || effect == text(taint, "/effect"))
            && (key.is_empty() && any || key == text(taint, "/key"))
            && (any || text(toleration, "/value") == text(taint, "/value"))
    })
}
