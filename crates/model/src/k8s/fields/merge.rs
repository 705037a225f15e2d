//! Server-side apply, computed locally on JSON values.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::path::{
    FieldPath, MergeStrategy, PathElement, is_container_list, is_covered, is_same_element, shape,
};
use super::walk::walk;
use super::{ManifestPaths, leaves, satisfies, value_at};

/// Returns the result of applying `manifest` to `live`. Sets the manifest's fields, removes the
/// `owned` fields that the manifest no longer sets, and keeps everything else.
pub fn apply(live: &Value, manifest: &Value, owned: &BTreeSet<String>) -> Value {
    let mut result = live.clone();
    if !owned.is_empty() {
        let desired = ManifestPaths::new(manifest);
        let is_dropped = |name: &str| is_covered(owned, name) && !desired.touches(name);
        let mut has_dropped = false;
        walk(live, None, &mut |field| has_dropped = has_dropped || is_dropped(field.name));
        if has_dropped {
            remove_dropped(&mut result, live, is_dropped);
        }
    }
    overlay(MergePosition { field: None, in_containers: false }, &mut result, manifest);
    result
}

fn remove_dropped(result: &mut Value, live: &Value, is_dropped: impl Fn(&str) -> bool) {
    let live_paths: BTreeSet<FieldPath> = leaves(live).into_keys().collect();
    let dropped = live_paths.iter().filter(|path| is_dropped(&path.to_string()));
    let dropped: BTreeSet<FieldPath> = dropped.cloned().collect();
    for path in &dropped {
        match fully_dropped_element(path, &live_paths, &dropped) {
            Some(element) => remove(result, &element),
            // A list element that remains needs its keys.
            None if is_key(path) => {}
            None => remove(result, path),
        }
    }
}

/// Returns the outermost list element on `path` that can be removed whole, because all its fields
/// are in `dropped`.
fn fully_dropped_element(
    path: &FieldPath,
    live_paths: &BTreeSet<FieldPath>,
    dropped: &BTreeSet<FieldPath>,
) -> Option<FieldPath> {
    let ends = (1..=path.0.len()).filter(|end| matches!(path.0[end - 1], PathElement::Keyed(_)));
    let elements = ends.map(|end| &path.0[..end]);
    let mut dropped_elements = elements.filter(|element| {
        live_paths
            .iter()
            .filter(|leaf| leaf.0.starts_with(element))
            .all(|leaf| dropped.contains(leaf))
    });
    dropped_elements.next().map(|element| FieldPath(element.to_vec()))
}

/// True if `path` ends in a field that identifies a list element, such as a container's `name`.
fn is_key(path: &FieldPath) -> bool {
    match path.0.as_slice() {
        [.., PathElement::Keyed(keys), PathElement::Field(name)] => {
            keys.iter().any(|(key, _)| key == name)
        }
        _ => false,
    }
}

/// The part of a value's path that determines its [`MergeStrategy`].
#[derive(Clone, Copy)]
struct MergePosition<'a> {
    /// The name of the field that holds the value, or `None` if the value is a list element.
    field: Option<&'a str>,
    /// Whether the value is nested in `containers`.
    in_containers: bool,
}

fn overlay(place: MergePosition<'_>, live: &mut Value, desired: &Value) {
    let in_containers = place.in_containers || place.field.is_some_and(is_container_list);
    let shape = place.field.map_or(MergeStrategy::Granular, |field| shape(field, || in_containers));
    match (&mut *live, desired, shape) {
        (Value::Object(live), Value::Object(desired), MergeStrategy::Granular) => {
            for (name, desired) in desired {
                let place = MergePosition { field: Some(name), in_containers };
                overlay(place, live.entry(name.clone()).or_insert(Value::Null), desired);
            }
        }
        (Value::Array(list), Value::Array(desired), MergeStrategy::Keyed(keys)) => {
            for desired in desired {
                let place = list.iter().position(|live| is_same_element(keys, live, desired));
                let index = place.unwrap_or_else(|| {
                    list.push(Value::Object(Map::new()));
                    list.len() - 1
                });
                overlay(MergePosition { field: None, in_containers }, &mut list[index], desired);
            }
        }
        _ => {
            if !satisfies(shape, desired, live) {
                *live = desired.clone();
            }
        }
    }
}

/// Removes a field from an object, along with any maps and list elements that become empty.
pub fn remove(object: &mut Value, path: &FieldPath) {
    if value_at(object, path).is_some() {
        remove_at(object, &path.0);
    }
}

fn remove_at(value: &mut Value, rest: &[PathElement]) -> bool {
    let Some((first, rest)) = rest.split_first() else { return true };
    match (value, first) {
        (Value::Object(map), PathElement::Field(name)) => {
            if map.get_mut(name).is_some_and(|child| remove_at(child, rest)) {
                map.remove(name);
            }
            map.is_empty()
        }
        (Value::Array(list), PathElement::Keyed(_) | PathElement::SetValue(_)) => {
            let Some(index) = list.iter().position(|candidate| first.selects(candidate)) else {
                return list.is_empty();
            };
            let only_keys_left =
                remove_at(&mut list[index], rest) || has_only_keys(&list[index], first);
            if only_keys_left {
                list.remove(index);
            }
            list.is_empty()
        }
        _ => false,
    }
}

fn has_only_keys(value: &Value, element: &PathElement) -> bool {
    match (value, element) {
        (Value::Object(map), PathElement::Keyed(keys)) => {
            map.keys().all(|name| keys.iter().any(|(key, _)| key == name))
        }
        _ => false,
    }
}
