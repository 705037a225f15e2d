//! Visiting an object's fields one by one, each with its name and with what another object has in its
//! place, without building any of it up: worlds and plans ask for this more often than for anything.

use std::cell::OnceCell;
use std::collections::BTreeMap;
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
                let others = KeyedList { keys, elements: others, by_name: OnceCell::new() };
                for (index, child) in in_order(keys, list) {
                    let beside = others.counterpart(index, child);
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

/// Elements up to which a list is searched one by one.
const SHORT_LIST: usize = 32;

/// The list of the other object.
struct KeyedList<'a, 'k> {
    keys: &'k [&'k str],
    elements: &'a [Value],
    /// Made once a long list turns out to have another order.
    by_name: OnceCell<BTreeMap<String, &'a Value>>,
}

impl<'a> KeyedList<'a, '_> {
    /// The element with the same keys: the one at the same place, else the first.
    fn counterpart(&self, place: usize, element: &Value) -> Option<&'a Value> {
        let is_same = |other: &&Value| is_same_element(self.keys, other, element);
        if let Some(found) = self.elements.get(place).filter(is_same) {
            return Some(found);
        }
        if self.elements.len() <= SHORT_LIST {
            return self.elements.iter().find(is_same);
        }
        let by_name = self.by_name.get_or_init(|| {
            let mut by_name = BTreeMap::new();
            for other in self.elements {
                by_name.entry(self.name_of(other)).or_insert(other);
            }
            by_name
        });
        by_name.get(&self.name_of(element)).copied().filter(is_same)
    }

    fn name_of(&self, element: &Value) -> String {
        let mut name = String::new();
        push_keyed(&mut name, self.keys, element);
        name
    }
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
