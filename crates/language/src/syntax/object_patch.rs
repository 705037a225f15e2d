//! Parses the `patch` of a PVC, a Service, a StorageClass or a generated Secret, and rejects the
//! fields that tsinfra sets or depends on.

mod reserved;

use serde_json::{Map, Value as Json, json};
use tsinfra_model::k8s::patch::FieldShape;
use tsinfra_model::stack::ObjectPatch;

pub(super) use self::reserved::PatchedObject;
use super::labels;
use super::patch::PatchReader;
use crate::diagnostics::{StackError, quoted};
use crate::reader::{TomlTable, Value};

/// Reads the key `patch` of a table.
pub(super) fn read(table: &TomlTable<'_>, object: PatchedObject) -> ObjectPatch {
    let Some(patch) = table.get("patch") else { return ObjectPatch::default() };
    let reader = PatchReader::new(object.target(), &patch);
    let FieldShape::Object(all) = object.target().shape_at(&[]) else {
        return ObjectPatch::default();
    };
    let known = all.iter().copied().filter(|key| !["apiVersion", "kind", "status"].contains(key));

    let mut fields = Map::new();
    for (key, value) in reader.known_entries(&patch, &Vec::from_iter(known)) {
        let field = if key == "metadata" {
            Some(read_metadata(reader, &value, object))
        } else if reject_reserved(&key, &value, object) {
            None
        } else {
            reader.read_complete(&value)
        };
        fields.extend(field.map(|field| (key, field)));
    }
    ObjectPatch::new(fields.into())
}

/// Reads the `patch` of a Secret that tsinfra creates only if `is_generated`.
pub(super) fn read_secret(table: &TomlTable<'_>, is_generated: bool) -> ObjectPatch {
    if let Some(patch) = table.get("patch").filter(|_| !is_generated) {
        let help = "remove `patch`, and change your own Secret with kubectl or with the tool that \
                    manages it";
        patch.report_invalid("`patch` applies only to a generated Secret", "not generated", help);
        return ObjectPatch::default();
    }
    read(table, PatchedObject::Secret)
}

fn read_metadata(reader: PatchReader, metadata: &Value<'_>, object: PatchedObject) -> Json {
    let mut fields = json!({});
    for (key, value) in reader.known_entries(metadata, &["labels", "annotations"]) {
        if key == "labels" {
            fields[key] = json!(labels::read_pod_labels(&value));
            continue;
        }

        let annotations = labels::read_annotations(&value);
        for name in annotations.keys() {
            if let Some((help, entry)) = object.why_annotation_reserved(name).zip(value.get(name)) {
                report(&entry, object, format!("the annotation {}", quoted(name)), help);
            }
        }
        fields[key] = json!(annotations);
    }
    fields
}

/// Reports a top-level field that is reserved, or the reserved fields of a `spec`. Returns whether
/// it has reported any.
fn reject_reserved(key: &str, value: &Value<'_>, object: PatchedObject) -> bool {
    if key != "spec" {
        let help = object.why_reserved(key);
        return help.inspect(|help| report(value, object, quoted(key), help)).is_some();
    }

    let mut is_rejected = false;
    for (name, entry) in value.named_entries() {
        is_rejected |= name != "spec" && reject_reserved(&name, &entry, object);
    }
    is_rejected
}

fn report(value: &Value<'_>, object: PatchedObject, field: String, help: &str) {
    let message = format!("the patch of {} cannot set {field}", object.title());
    value.report(StackError::new(message).label(value.key_span(), "here").help(help));
}
