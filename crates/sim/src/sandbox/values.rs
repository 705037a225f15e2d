//! Helpers that read and write JSON manifests without panicking.

use serde_json::{Map, Value};
use tsinfra_model::k8s::object;

static NULL: Value = Value::Null;

/// Returns the value at a JSON pointer, or null.
pub(super) fn at<'a>(value: &'a Value, pointer: &str) -> &'a Value {
    object::at(value, pointer).unwrap_or(&NULL)
}

/// Returns the string at a JSON pointer, or an empty string.
pub(super) fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    at(value, pointer).as_str().unwrap_or_default()
}

/// Returns the array at a JSON pointer, or an empty slice.
pub(super) fn list<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    at(value, pointer).as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Sets the value at a path, creating intermediate objects.
pub(super) fn put(value: &mut Value, path: &[&str], new: Value) {
    let Some((first, rest)) = path.split_first() else {
        *value = new;
        return;
    };
    put(ensure_object(value).entry(*first).or_insert(Value::Null), rest, new);
}

/// Sets the value at a path if it is missing or null.
pub(super) fn set_default(value: &mut Value, path: &[&str], default: Value) {
    let existing = path.iter().try_fold(&*value, |value, name| value.get(*name));
    if existing.is_none_or(Value::is_null) {
        put(value, path, default);
    }
}

pub(super) fn remove_field(value: &mut Value, path: &[&str]) {
    let Some((last, parents)) = path.split_last() else { return };
    let inner = parents.iter().try_fold(value, |value, name| value.get_mut(*name));
    if let Some(Value::Object(map)) = inner {
        map.remove(*last);
    }
}

pub(super) fn items_mut<'a>(
    value: &'a mut Value,
    pointer: &str,
) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    value.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten()
}

/// Returns a value as an object, replacing any other type with an empty object.
pub(super) fn ensure_object(value: &mut Value) -> &mut Map<String, Value> {
    if !value.is_object() {
        *value = Value::Object(Map::new());
    }
    match value {
        Value::Object(map) => map,
        _ => unreachable!("the value was replaced with a map above"),
    }
}
