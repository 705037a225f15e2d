//! Field paths, and the merge strategy (granular, atomic or keyed) of lists and maps.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Bound;

use serde_json::Value;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FieldPath(pub Vec<PathElement>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PathElement {
    Field(String),
    /// An element of a keyed list: the name and the JSON-encoded value of each key.
    Keyed(Vec<(String, String)>),
    /// A JSON-encoded element of a list that is a set.
    SetValue(String),
    /// A list element, identified by its index. tsinfra's own `managedFields` entries never use
    /// indexes.
    Index(usize),
}

/// The granularity at which server-side apply tracks ownership of a list or map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeStrategy {
    /// A map is owned field by field, and a list is owned as a whole.
    Granular,
    /// A map that is owned as a whole.
    AtomicMap,
    /// A list whose elements are owned separately and identified by the named fields.
    Keyed(&'static [&'static str]),
}

/// Returns the merge strategy of the list or map at `path`. Follows the `x-kubernetes-list-type`,
/// `-list-map-keys` and `-map-type` markers in the OpenAPI schema (v1.36) of the kinds that tsinfra
/// writes.
pub fn shape_of(path: &FieldPath) -> MergeStrategy {
    let Some(PathElement::Field(name)) = path.0.last() else { return MergeStrategy::Granular };
    let is_containers = |element: &PathElement| matches!(element, PathElement::Field(name) if is_container_list(name));
    shape(name, || path.0.iter().any(is_containers))
}

pub(super) fn is_container_list(field: &str) -> bool {
    matches!(field, "containers" | "initContainers")
}

/// Returns the name of the environment variable whose literal value is at `path`.
pub fn variable_of(path: &str) -> Option<&str> {
    path.rsplit_once(".env[name=")?.1.strip_suffix("].value").map(|name| name.trim_matches('"'))
}

/// Returns the path of the list item whose first key is at `path`. For `.env[name=TZ].name`, the
/// result is `.env[name=TZ]`.
pub fn item_of_key(path: &str) -> Option<&str> {
    let (item, field) = path.rsplit_once('.')?;
    let (_, selector) = item.strip_suffix(']')?.rsplit_once('[')?;
    let (key, _) = selector.split_once('=')?;
    (key == field).then_some(item)
}

/// Returns the merge strategy of a list or map, given its field name and whether it is nested in a
/// container.
pub(super) fn shape(name: &str, in_containers: impl FnOnce() -> bool) -> MergeStrategy {
    match name {
        "containers" | "initContainers" | "env" | "volumes" | "imagePullSecrets" => {
            MergeStrategy::Keyed(&["name"])
        }
        "ports" if in_containers() => MergeStrategy::Keyed(&["containerPort", "protocol"]),
        "ports" => MergeStrategy::Keyed(&["port", "protocol"]),
        "volumeMounts" => MergeStrategy::Keyed(&["mountPath"]),
        "topologySpreadConstraints" => MergeStrategy::Keyed(&["topologyKey", "whenUnsatisfiable"]),
        "conditions" => MergeStrategy::Keyed(&["type"]),
        "ownerReferences" => MergeStrategy::Keyed(&["uid"]),
        "selector" | "labelSelector" | "nodeSelector" | "fieldRef" | "configMapKeyRef"
        | "required" | "podSelector" | "roleRef" => MergeStrategy::AtomicMap,
        _ => MergeStrategy::Granular,
    }
}

/// Returns whether the path `outer` is equal to `inner` or is an ancestor of it.
pub fn covers(outer: &str, inner: &str) -> bool {
    inner
        .strip_prefix(outer)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('.') || rest.starts_with('['))
}

/// True if `fields` contains `path`, an ancestor of it or a descendant of it. Does not scan the
/// whole set.
pub fn touches(fields: &BTreeSet<String>, path: &str) -> bool {
    covered_by(fields, path).next().is_some() || is_covered(fields, path)
}

/// True if `fields` contains `path` or an ancestor of it. Does not scan the whole set.
pub fn is_covered(fields: &BTreeSet<String>, path: &str) -> bool {
    let ends = path.match_indices(['.', '[']).map(|(end, _)| end).chain([path.len()]);
    ends.filter_map(|end| path.get(..end)).any(|outer| fields.contains(outer))
}

/// Returns the entries of `fields` that are `path` or a descendant of it. Does not scan the whole
/// set.
pub fn covered_by<'a>(
    fields: &'a BTreeSet<String>,
    path: &'a str,
) -> impl Iterator<Item = &'a String> + use<'a> {
    let from = (Bound::Included(path), Bound::Unbounded);
    let beginning = fields.range::<str, _>(from).take_while(move |field| field.starts_with(path));
    beginning.filter(move |field| covers(path, field))
}

pub(super) fn is_same_element(keys: &[&str], one: &Value, other: &Value) -> bool {
    keys.iter().all(|key| one.get(*key) == other.get(*key))
}

impl PathElement {
    /// Creates the path segment that identifies the list element `value` by its `keys` fields.
    pub fn keyed(keys: &[&str], value: &Value) -> Self {
        let key_and_value = |key: &&str| {
            let value = value.get(*key).unwrap_or(&Value::Null);
            ((*key).to_owned(), value.to_string())
        };
        Self::Keyed(keys.iter().map(key_and_value).collect())
    }

    /// Parses a key of a `fieldsV1` map: `f:name`, `k:{…}`, `v:…` or `i:n`.
    pub fn from_fields_v1(key: &str) -> Option<Self> {
        let (kind, rest) = key.split_once(':')?;
        match kind {
            "f" => Some(Self::Field(rest.to_owned())),
            "v" => Some(Self::SetValue(rest.to_owned())),
            "i" => rest.parse().ok().map(Self::Index),
            "k" => {
                let keys: serde_json::Map<String, Value> = serde_json::from_str(rest).ok()?;
                Some(Self::Keyed(keys.into_iter().map(|(key, v)| (key, v.to_string())).collect()))
            }
            _ => None,
        }
    }

    pub fn step_into<'a>(&self, value: &'a Value) -> Option<&'a Value> {
        match self {
            Self::Field(name) => value.get(name),
            Self::Keyed(_) | Self::SetValue(_) => {
                value.as_array()?.iter().find(|candidate| self.selects(candidate))
            }
            Self::Index(index) => value.get(index),
        }
    }

    pub fn selects(&self, candidate: &Value) -> bool {
        match self {
            Self::Keyed(keys) => keys.iter().all(|(key, wanted)| {
                let found = candidate.get(key).unwrap_or(&Value::Null).to_string();
                found == *wanted
            }),
            Self::SetValue(text) => {
                let found = candidate.to_string();
                found == *text
            }
            Self::Field(_) | Self::Index(_) => false,
        }
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|element| element.fmt(f))
    }
}

/// Returns whether `text` can appear in a path without quotes.
pub(super) fn is_plain(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-')
}

impl fmt::Display for PathElement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field(name) if is_plain(name) => write!(f, ".{name}"),
            Self::Field(name) => write!(f, "[{}]", Value::from(name.as_str())),
            Self::Keyed(keys) => {
                let parts: Vec<String> = keys
                    .iter()
                    .map(|(key, value)| match value.trim_matches('"') {
                        bare if is_plain(bare) => format!("{key}={bare}"),
                        _ => format!("{key}={value}"),
                    })
                    .collect();
                write!(f, "[{}]", parts.join(","))
            }
            Self::SetValue(value) => write!(f, "[={value}]"),
            Self::Index(index) => write!(f, "[{index}]"),
        }
    }
}
