//! Parses tables of labels and annotations.

use std::collections::BTreeMap;

use tsinfra_model::k8s::object::is_reserved_key;

use crate::diagnostics::{StackError, quoted};
use crate::names::{self, LABEL_VALUE};
use crate::reader::Value;

pub(super) fn read_labels(value: &Value<'_>) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::new();
    for (key, value) in value.named_entries() {
        if check_key(&key, "label", &value)
            && let Some(text) = read_label_value(&value, "label value")
        {
            labels.insert(key, text);
        }
    }
    labels
}

pub(super) fn read_label_value(value: &Value<'_>, what: &str) -> Option<String> {
    let parse = |text: &str| names::label_value(text).map(|()| text.to_owned());
    value.parse_scalar(what, parse, LABEL_VALUE.help)
}

pub(super) fn read_pod_labels(value: &Value<'_>) -> BTreeMap<String, String> {
    for (key, value) in value.named_entries() {
        reject_reserved(&key, "label", &value);
    }
    read_labels(value)
}

/// Reads a table of annotations. Their values may be any string.
pub(super) fn read_annotations(value: &Value<'_>) -> BTreeMap<String, String> {
    let mut annotations = BTreeMap::new();
    for (key, value) in value.named_entries() {
        reject_reserved(&key, "annotation", &value);
        if check_key(&key.to_lowercase(), "annotation", &value)
            && let Some(text) = value.scalar()
        {
            annotations.insert(key, text);
        }
    }
    annotations
}

fn check_key(key: &str, kind: &str, value: &Value<'_>) -> bool {
    let Err(reason) = names::label_key(key) else {
        return true;
    };
    let message = format!("invalid {kind} key {}: {reason}", quoted(key));
    let error = StackError::new(message).label(value.key_span(), "invalid key").help(
        "use `name` or `prefix.example/name`. Put the key in quotes if it contains `.` or `/`",
    );
    value.report(error);
    false
}

fn reject_reserved(key: &str, kind: &str, value: &Value<'_>) {
    if is_reserved_key(key) {
        let message = format!("{kind} {} is reserved", quoted(key));
        let error = StackError::new(message).label(value.key_span(), "reserved").help(
            "tsinfra and Kubernetes use reserved keys to identify their objects. Choose a different \
             key",
        );
        value.report(error);
    }
}
