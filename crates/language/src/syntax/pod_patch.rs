//! Parses `pod.patch`, and moves the fields that have a stack key into that key.

use serde_json::Value as Json;
use tsinfra_model::k8s::patch::PatchTarget;
use tsinfra_model::stack::{PodOptions, Toleration};

use super::labels;
use super::patch::PatchReader;
use crate::names::SUBDOMAIN;
use crate::reader::Value;

/// Reads a patch into `pod`. A field that has a stack key is merged into that key, so that every
/// check of the key covers it.
pub(super) fn read(value: &Value<'_>, pod: &mut PodOptions) {
    let reader = PatchReader::new(PatchTarget::Pod, value);
    for (key, value) in reader.known_entries(value, &["metadata", "spec"]) {
        if key == "spec" {
            read_spec(reader, &value, pod);
            continue;
        }
        for (key, value) in reader.known_entries(&value, &["labels", "annotations"]) {
            match key.as_str() {
                "labels" => pod.labels.extend(labels::read_pod_labels(&value)),
                _ => pod.annotations.extend(labels::read_annotations(&value)),
            }
        }
    }
}

fn read_spec(reader: PatchReader, value: &Value<'_>, pod: &mut PodOptions) {
    let Some(mut spec) = reader.read_complete(value) else { return };
    let mut take = |key: &str| spec.as_object_mut()?.remove(key).zip(value.get(key));
    if let Some((_, selector)) = take("nodeSelector") {
        pod.node_selector.extend(labels::read_labels(&selector));
    }
    if let Some((list, _)) = take("tolerations") {
        pod.tolerations.extend(list.as_array().into_iter().flatten().map(toleration));
    }
    for (key, name) in [
        ("priorityClassName", &mut pod.priority_class),
        ("serviceAccountName", &mut pod.identity.service_account),
    ] {
        if let Some((_, text)) = take(key).filter(|(text, _)| text != "") {
            *name = text.validated_text("name", SUBDOMAIN);
        }
    }
    pod.patch.push(value.path().clone(), spec);
}

fn toleration(value: &Json) -> Toleration {
    let text = |key: &str| value[key].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    Toleration {
        key: text("key"),
        operator: text("operator"),
        value: text("value"),
        effect: text("effect"),
        toleration_seconds: value["tolerationSeconds"].as_i64(),
    }
}
