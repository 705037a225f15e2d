//! Parses `pod.patch` into JSON, and checks every field against its Kubernetes type.

use std::collections::BTreeSet;

use serde_json::{Map, Value as Json, json};
use tsinfra_model::k8s::pod_patch::{FieldShape, missing_fields, shape_at};
use tsinfra_model::stack::nearest::nearest;
use tsinfra_model::stack::{PodOptions, Toleration};

use crate::diagnostics::{ErrorCode, StackError, quoted};
use crate::findings::ErrorLog;
use crate::keys::normalize_name;
use crate::names;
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

/// Reads a patch into `pod`. A field that has a stack key is merged into that key, so that every check of the key covers it.
pub(super) fn read(value: &Value<'_>, pod: &mut PodOptions, findings: &mut ErrorLog) {
    for (key, value) in known_entries(value, &["metadata", "spec"], findings) {
        if key == "spec" {
            read_spec(&value, pod, findings);
            continue;
        }
        for (key, value) in known_entries(&value, &["labels", "annotations"], findings) {
            match key.as_str() {
                "labels" => pod.labels.extend(super::read_pod_labels(&value, findings)),
                _ => pod.annotations.extend(super::read_annotations(&value, findings)),
            }
        }
    }
}

fn read_spec(value: &Value<'_>, pod: &mut PodOptions, findings: &mut ErrorLog) {
    let spec = read_field(value, value.path().len(), findings);
    let table: Vec<&str> = value.path().iter().map(String::as_str).collect();
    let Some(mut spec) = spec.filter(|_| findings.is_valid(&table)) else { return };
    for missing in missing_fields(&spec) {
        let path: Vec<&str> =
            table.iter().copied().chain(missing.iter().map(String::as_str)).collect();
        let key = path.last().unwrap_or(&"");
        let error = StackError::new(format!("missing required key `{key}` in the pod patch"))
            .label(findings.value_span(&path), format!("missing `{key}`"))
            .help(format!("add `{key}`"));
        findings.report_invalid(value.path(), error.code(ErrorCode::MissingKey));
    }
    if !findings.is_valid(&table) {
        return;
    }
    let mut take = |key: &str, findings: &mut ErrorLog| {
        spec.as_object_mut()?.remove(key).zip(value.get(key, findings))
    };
    if let Some((_, selector)) = take("nodeSelector", findings) {
        pod.node_selector.extend(super::read_labels(&selector, findings));
    }
    if let Some((list, _)) = take("tolerations", findings) {
        pod.tolerations.extend(list.as_array().into_iter().flatten().map(toleration));
    }
    for (key, name) in [
        ("priorityClassName", &mut pod.priority_class),
        ("serviceAccountName", &mut pod.identity.service_account),
    ] {
        if let Some((_, text)) = take(key, findings).filter(|(text, _)| text != "") {
            *name = text.validated_text("name", names::subdomain, names::SUBDOMAIN_HELP, findings);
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
fn read_field(value: &Value<'_>, root: usize, findings: &mut ErrorLog) -> Option<Json> {
    let object = |entries: Vec<(String, Value<'_>)>, findings: &mut ErrorLog| {
        let read =
            |(key, value): (String, Value<'_>)| Some((key, read_field(&value, root, findings)?));
        Some(entries.into_iter().filter_map(read).collect::<Map<String, Json>>().into())
    };
    let integer = |max: i64, findings: &mut ErrorLog| {
        value.number(0..=max, "use an integer in this range", findings).map(Json::from)
    };
    match shape_at(value.path().get(root..)?) {
        FieldShape::Object(fields) => object(known_entries(value, fields, findings), findings),
        FieldShape::Map => object(value.named_entries(findings), findings),
        FieldShape::List => read_list(value, root, findings),
        FieldShape::Text | FieldShape::IntegerOrText if value.is_text() => {
            value.scalar(findings).map(Json::from)
        }
        // Reports the wrong type.
        FieldShape::Text => value.text(findings).map(Json::from),
        FieldShape::Bool => value.boolean(findings).map(Json::from),
        FieldShape::Integer(max) => integer(max, findings),
        FieldShape::IntegerOrText => integer(i32::MAX.into(), findings),
        FieldShape::Quantity => {
            value.any_quantity(findings).map(|quantity| json!(quantity.to_string()))
        }
        FieldShape::Unsupported => {
            let message = format!("{} is set only by Kubernetes", value.name());
            value.report_invalid(message, "not allowed", "remove the key", findings);
            None
        }
    }
}

fn read_list(list: &Value<'_>, root: usize, findings: &mut ErrorLog) -> Option<Json> {
    let key =
        LIST_KEYS.iter().find(|(name, _)| list.path().last().is_some_and(|last| last == name));
    let (mut items, mut seen) = (Vec::new(), BTreeSet::new());
    for value in list.list(findings) {
        let Some(item) = read_field(&value, root, findings) else { continue };
        if let Some((name, key)) = key
            && let Some(id) = item[key].as_str().filter(|id| !seen.insert((*id).to_owned()))
        {
            let message = format!("`{name}` has two entries with the {key} {}", quoted(id));
            value.report_invalid(message, "duplicate", "merge the two entries", findings);
        }
        items.push(item);
    }
    Some(items.into())
}

/// Returns the entries of a table whose keys are among `fields`, and reports the other keys.
fn known_entries<'a>(
    table: &Value<'a>,
    fields: &[&'static str],
    findings: &mut ErrorLog,
) -> Vec<(String, Value<'a>)> {
    let entries = table.named_entries(findings).into_iter();
    let (known, unknown): (Vec<_>, Vec<_>) =
        entries.partition(|(key, _)| fields.contains(&key.as_str()));
    for (key, value) in unknown {
        let error = StackError::new(format!("unknown key {} in the pod patch", quoted(&key)))
            .label(value.key_span(), "unknown key")
            .help(unknown_key_help(&key, fields));
        findings.report_invalid(value.path(), error.code(ErrorCode::UnknownKey));
    }
    known
}

fn unknown_key_help(key: &str, fields: &[&'static str]) -> String {
    let same = fields.iter().copied().find(|field| normalize_name(field) == normalize_name(key));
    if let Some(field) = same.or_else(|| nearest(key, fields.iter().copied())) {
        return format!("did you mean `{field}`?");
    }
    if key.starts_with('$') {
        return "remove the key. A pod patch can add and change fields, but does not support directives".to_owned();
    }
    if fields.contains(&"spec") && shape_at(&[key.to_owned()]) != FieldShape::Unsupported {
        return format!("use `spec.{key}`");
    }
    format!("the valid keys are `{}`", fields.join("`, `"))
}
