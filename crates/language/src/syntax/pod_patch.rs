//! Parses `pod.patch` into JSON, and checks every field against its Kubernetes type.

use std::collections::BTreeSet;

use serde_json::{Map, Value as Json, json};
use tsinfra_model::k8s::pod_patch::{FieldShape, missing_fields, shape_at};
use tsinfra_model::stack::nearest::nearest;
use tsinfra_model::stack::{PodOptions, Toleration};

use super::labels;
use crate::diagnostics::{ErrorCode, StackError, quoted};
use crate::keys::normalize_name;
use crate::names::SUBDOMAIN;
use crate::reader::Value;

/// The lists whose items are merged by a key, each with that key.
const LIST_KEYS: [(&str, &str); 9] = [
    ("containers", "name"),
    ("initContainers", "name"),
    ("env", "name"),
    ("volumes", "name"),
    ("imagePullSecrets", "name"),
    ("volumeMounts", "mountPath"),
    ("volumeDevices", "devicePath"),
    ("hostAliases", "ip"),
    ("topologySpreadConstraints", "topologyKey"),
];

/// Reads a patch into `pod`. A field that has a stack key is merged into that key, so that every
/// check of the key covers it.
pub(super) fn read(value: &Value<'_>, pod: &mut PodOptions) {
    for (key, value) in known_entries(value, &["metadata", "spec"]) {
        if key == "spec" {
            read_spec(&value, pod);
            continue;
        }
        for (key, value) in known_entries(&value, &["labels", "annotations"]) {
            match key.as_str() {
                "labels" => pod.labels.extend(labels::read_pod_labels(&value)),
                _ => pod.annotations.extend(labels::read_annotations(&value)),
            }
        }
    }
}

fn read_spec(value: &Value<'_>, pod: &mut PodOptions) {
    let spec = read_field(value, value.path().len());
    let table: Vec<&str> = value.path().iter().map(String::as_str).collect();
    let Some(mut spec) = spec.filter(|_| value.is_valid()) else { return };
    for missing in missing_fields(&spec) {
        let path: Vec<&str> =
            table.iter().copied().chain(missing.iter().map(String::as_str)).collect();
        let key = path.last().unwrap_or(&"");
        let error = StackError::new(format!("missing required key `{key}` in the pod patch"))
            .label(value.findings().value_span(&path), format!("missing `{key}`"))
            .help(format!("add `{key}`"));
        value.report(error.code(ErrorCode::MissingKey));
    }
    if !value.is_valid() {
        return;
    }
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

/// Converts a value to JSON. The first `root` elements of the value's path lead to `spec`.
fn read_field(value: &Value<'_>, root: usize) -> Option<Json> {
    let object = |entries: Vec<(String, Value<'_>)>| {
        let read = |(key, value): (String, Value<'_>)| Some((key, read_field(&value, root)?));
        Some(entries.into_iter().filter_map(read).collect::<Map<String, Json>>().into())
    };
    let integer =
        |max: i64| value.number_in(0..=max, "use an integer in this range").map(Json::from);
    match shape_at(value.path().get(root..)?) {
        FieldShape::Object(fields) => object(known_entries(value, fields)),
        FieldShape::Map => object(value.named_entries()),
        FieldShape::List => read_list(value, root),
        FieldShape::Text | FieldShape::IntegerOrText if value.is_text() => {
            value.scalar().map(Json::from)
        }
        // Reports the wrong type.
        FieldShape::Text => value.text().map(Json::from),
        FieldShape::Bool => value.boolean().map(Json::from),
        FieldShape::Integer(max) => integer(max),
        FieldShape::IntegerOrText => integer(i32::MAX.into()),
        FieldShape::Quantity => value.any_quantity().map(|quantity| json!(quantity.to_string())),
        FieldShape::Unsupported => {
            let message = format!("{} is set only by Kubernetes", value.name());
            value.report_invalid(message, "not allowed", "remove the key");
            None
        }
    }
}

fn read_list(list: &Value<'_>, root: usize) -> Option<Json> {
    let key =
        LIST_KEYS.iter().find(|(name, _)| list.path().last().is_some_and(|last| last == name));
    let (mut items, mut seen) = (Vec::new(), BTreeSet::new());
    for value in list.list() {
        let Some(item) = read_field(&value, root) else { continue };
        if let Some((name, key)) = key
            && let Some(id) = item[key].as_str().filter(|id| !seen.insert((*id).to_owned()))
        {
            let message = format!("`{name}` has two entries with the {key} {}", quoted(id));
            value.report_invalid(message, "duplicate", "merge the two entries");
        }
        items.push(item);
    }
    Some(items.into())
}

/// Returns the entries of a table whose keys are among `fields`, and reports the other keys.
fn known_entries<'a>(table: &Value<'a>, fields: &[&'static str]) -> Vec<(String, Value<'a>)> {
    let entries = table.named_entries().into_iter();
    let (known, unknown): (Vec<_>, Vec<_>) =
        entries.partition(|(key, _)| fields.contains(&key.as_str()));
    for (key, value) in unknown {
        let error = StackError::new(format!("unknown key {} in the pod patch", quoted(&key)))
            .label(value.key_span(), "unknown key")
            .help(unknown_key_help(&key, fields));
        value.report(error.code(ErrorCode::UnknownKey));
    }
    known
}

fn unknown_key_help(key: &str, fields: &[&'static str]) -> String {
    let same = fields.iter().copied().find(|field| normalize_name(field) == normalize_name(key));
    if let Some(field) = same.or_else(|| nearest(key, fields.iter().copied())) {
        return format!("did you mean `{field}`?");
    }
    if key.starts_with('$') {
        return "remove the key. A pod patch can add and change fields, but does not support \
                directives"
            .to_owned();
    }
    if fields.contains(&"spec") && shape_at(&[key.to_owned()]) != FieldShape::Unsupported {
        return format!("use `spec.{key}`");
    }
    format!("the valid keys are `{}`", fields.join("`, `"))
}
