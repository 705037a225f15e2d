//! The fields that a patch has set on a PVC, a PVC template or a Secret with a password.
//!
//! tsinfra never applies these objects, so Kubernetes does not track their fields for it. An
//! annotation lists the fields instead. Without that list, tsinfra could not distinguish a field
//! that was removed from the patch from a field that another tool has set.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::{Value, json};

use crate::k8s::fields::path::{FieldPath, PathElement};
use crate::k8s::object::{ANNOTATION_PATCHED_FIELDS, is_reserved_key};

const ATTRIBUTES_CLASS: &str = "volumeAttributesClassName";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PatchedField {
    Label(String),
    Annotation(String),
    /// The `volumeAttributesClassName` of a PVC.
    AttributesClass,
}

impl PatchedField {
    /// Parses an entry of the annotation. Anyone can edit the annotation, so it never lists a key
    /// that tsinfra depends on.
    fn parse(entry: &str) -> Option<Self> {
        match entry.split_once(':') {
            Some((_, key)) if is_reserved_key(key) => None,
            Some(("label", key)) => Some(Self::Label(key.to_owned())),
            Some(("annotation", key)) => Some(Self::Annotation(key.to_owned())),
            _ => (entry == ATTRIBUTES_CLASS).then_some(Self::AttributesClass),
        }
    }

    /// Returns the keys of the map that holds the field, and the field's key in that map.
    fn place(&self) -> (&'static [&'static str], &str) {
        match self {
            Self::Label(key) => (&["metadata", "labels"], key),
            Self::Annotation(key) => (&["metadata", "annotations"], key),
            Self::AttributesClass => (&["spec"], ATTRIBUTES_CLASS),
        }
    }

    pub fn path(&self) -> FieldPath {
        let (map, key) = self.place();
        let keys = map.iter().copied().chain([key]);
        FieldPath(keys.map(|key| PathElement::Field(key.to_owned())).collect())
    }

    pub fn value_in<'a>(&self, object: &'a Value) -> Option<&'a str> {
        let (map, key) = self.place();
        map.iter().fold(object, |value, key| &value[key])[key].as_str()
    }

    fn map_in<'a>(&self, object: &'a mut Value) -> &'a mut Value {
        self.place().0.iter().fold(object, |value, key| &mut value[key])
    }
}

impl fmt::Display for PatchedField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Label(key) => write!(f, "label:{key}"),
            Self::Annotation(key) => write!(f, "annotation:{key}"),
            Self::AttributesClass => f.write_str(ATTRIBUTES_CLASS),
        }
    }
}

/// A new value for a field, or its removal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldEdit {
    pub field: PatchedField,
    pub value: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PatchedFields(BTreeMap<PatchedField, String>);

impl PatchedFields {
    pub fn of_patch(patch: &Value) -> Self {
        let labels = keys(&patch["metadata"]["labels"]).map(PatchedField::Label);
        let annotations = keys(&patch["metadata"]["annotations"]).map(PatchedField::Annotation);
        Self::with_values(labels.chain(annotations).chain([PatchedField::AttributesClass]), patch)
    }

    /// Returns the fields that an object's annotation lists, with their current values.
    pub fn recorded_on(object: &Value) -> Self {
        Self::with_values(listed_fields(object), object)
    }

    fn with_values(fields: impl Iterator<Item = PatchedField>, object: &Value) -> Self {
        let mut values = BTreeMap::new();
        for field in fields {
            if let Some(value) = field.value_in(object) {
                values.insert(field, value.to_owned());
            }
        }
        Self(values)
    }

    /// Returns the edits after which an object has exactly these patched fields, and lists them.
    pub fn edits(&self, object: &Value) -> Vec<FieldEdit> {
        let fields = BTreeSet::from_iter(listed_fields(object).chain(self.0.keys().cloned()));
        let mut edits = Vec::new();
        for field in fields {
            edits.push(FieldEdit { value: self.0.get(&field).cloned(), field });
        }

        let list = Vec::from_iter(self.0.keys().map(PatchedField::to_string)).join(",");
        edits.push(FieldEdit {
            field: PatchedField::Annotation(ANNOTATION_PATCHED_FIELDS.to_owned()),
            value: (!list.is_empty()).then_some(list),
        });

        edits.retain(|edit| edit.field.value_in(object) != edit.value.as_deref());
        edits
    }

    /// Replaces the patched fields of a manifest with these.
    pub fn write_to(&self, manifest: &mut Value) {
        let edits = self.edits(manifest);
        if edits.is_empty() {
            return;
        }

        for FieldEdit { field, value } in edits {
            let (map, (_, key)) = (field.map_in(manifest), field.place());
            if let Some(value) = value {
                map[key] = json!(value);
            } else if let Some(entries) = map.as_object_mut() {
                entries.remove(key);
            }
        }

        // The API server stores no empty map.
        if let Some(metadata) = manifest["metadata"].as_object_mut() {
            metadata.retain(|_, value| value.as_object().is_none_or(|map| !map.is_empty()));
        }
    }
}

/// Returns the JSON merge patch that makes `edits`.
pub fn merge_patch_of(edits: &[FieldEdit]) -> Value {
    let mut patch = json!({});
    for FieldEdit { field, value } in edits {
        field.map_in(&mut patch)[field.place().1] = json!(value);
    }
    patch
}

fn keys(map: &Value) -> impl Iterator<Item = String> {
    map.as_object().into_iter().flat_map(|map| map.keys().cloned())
}

fn listed_fields(object: &Value) -> impl Iterator<Item = PatchedField> {
    let list = object["metadata"]["annotations"][ANNOTATION_PATCHED_FIELDS].as_str();
    list.unwrap_or_default().split(',').filter_map(PatchedField::parse)
}
