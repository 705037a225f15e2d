//! Visiting an object's fields one by one, each with its name and with what another object has in its
//! place, without building any of it up: worlds and plans ask for this more often than for anything.

use std::fmt::Write as _;

use serde_json::Value;

use super::is_the_servers;
use super::path::{Shape, is_same_element, plain, shape};

/// A field of an object.
pub struct Field<'a> {
    /// Its name, as [`super::path::Path`] writes it.
    pub name: &'a str,
    /// How the list or map it is, if it is one, is owned.
    pub shape: Shape,
    /// What it is.
    pub value: &'a Value,
    /// What the other object has there.
    pub beside: Option<&'a Value>,
}

/// Visits what [`super::leaves`] names, in the same order.
pub fn walk(object: &Value, beside: Option<&Value>, visit: &mut dyn FnMut(&Field<'_>)) {
    let mut walk = Walk { name: String::new(), containers: 0, visit };
    walk.go(Place { depth: 0, in_metadata: false, field: None }, object, beside);
}

struct Walk<'v> {
    name: String,
    /// How many of the fields around are called `containers`.
    containers: usize,
    visit: &'v mut dyn FnMut(&Field<'_>),
}

/// Where a walk is, as far as it matters.
#[derive(Clone, Copy)]
struct Place<'a> {
    depth: usize,
    in_metadata: bool,
    /// The last field's name; none in an element of a list.
    field: Option<&'a str>,
}

impl Walk<'_> {
    fn go(&mut self, place: Place<'_>, value: &Value, beside: Option<&Value>) {
        let inside = self.containers > 0;
        let shape = place.field.map_or(Shape::Granular, |field| shape(field, || inside));
        match (value, shape) {
            (Value::Object(map), Shape::Granular) if !map.is_empty() => {
                for (field, child) in map {
                    self.field(place, field, child, beside.and_then(|it| it.get(field)));
                }
            }
            (Value::Array(list), Shape::Keyed(keys)) => {
                let others = beside.and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
                for (index, child) in in_order(keys, list) {
                    let beside = counterpart(keys, (index, child), others);
                    let end = self.name.len();
                    push_keyed(&mut self.name, keys, child);
                    self.go(
                        Place { depth: place.depth + 1, in_metadata: false, field: None },
                        child,
                        beside,
                    );
                    self.name.truncate(end);
                }
            }
            _ => (self.visit)(&Field { name: &self.name, shape, value, beside }),
        }
    }

    fn field(&mut self, place: Place<'_>, field: &str, child: &Value, beside: Option<&Value>) {
        let depth = place.depth + 1;
        if is_the_servers(depth, place.in_metadata, field) {
            return;
        }
        let end = self.name.len();
        push_field(&mut self.name, field);
        let is_containers = field == "containers";
        self.containers += usize::from(is_containers);
        let in_metadata = depth == 1 && field == "metadata";
        self.go(Place { depth, in_metadata, field: Some(field) }, child, beside);
        self.containers -= usize::from(is_containers);
        self.name.truncate(end);
    }
}

/// The element of another list that has the same keys. Mostly it stands at the same place, and a pod's variables are too many to
/// pass all for each.
fn counterpart<'a>(
    keys: &[&str],
    (place, element): (usize, &Value),
    others: &'a [Value],
) -> Option<&'a Value> {
    let (before, from_place) = others.split_at(place.min(others.len()));
    from_place.iter().chain(before).find(|other| is_same_element(keys, other, element))
}

/// The elements of a list with their places, in the order of their keys.
fn in_order<'a>(keys: &[&str], list: &'a [Value]) -> Vec<(usize, &'a Value)> {
    let mut all: Vec<(usize, &Value)> = list.iter().enumerate().collect();
    let plain_name = |one: &'a Value| match keys {
        [key] => one.get(*key)?.as_str().filter(|name| plain(name)),
        _ => None,
    };
    if all.len() < 2 {
        return all;
    }
    match list.iter().map(plain_name).collect::<Option<Vec<&str>>>() {
        // Plain texts are in the order of their JSON texts.
        Some(names) => all.sort_by_key(|(place, _)| names[*place]),
        None => all.sort_by_cached_key(|(_, one)| -> Vec<String> {
            keys.iter().map(|key| one.get(*key).unwrap_or(&Value::Null).to_string()).collect()
        }),
    }
    all
}

/// Writes a field of a map after a name.
pub(super) fn push_field(name: &mut String, field: &str) {
    if plain(field) {
        name.push('.');
        name.push_str(field);
    } else if field.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"\\".contains(&byte)) {
        // The names of labels, which JSON writes as they are.
        name.extend(["[\"", field, "\"]"]);
    } else {
        // Writing to a String cannot fail.
        let _ = write!(name, "[{}]", Value::from(field));
    }
}

/// Writes an element of a list after a name.
fn push_keyed(name: &mut String, keys: &[&str], element: &Value) {
    for (index, key) in keys.iter().enumerate() {
        name.push(if index == 0 { '[' } else { ',' });
        name.push_str(key);
        name.push('=');
        match element.get(*key).unwrap_or(&Value::Null) {
            Value::String(text) if plain(text) => name.push_str(text),
            value => drop(write!(name, "{value}")),
        }
    }
    name.push(']');
}
