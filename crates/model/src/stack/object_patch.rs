//! The `patch` of a PVC, a Service, a StorageClass or a generated Secret.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::k8s::fields::merge;
use crate::k8s::patch::{PatchedFields, normalize};

/// A part of a manifest, or `null` without a patch. The parser has rejected every field that
/// tsinfra sets itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectPatch(Value);

impl ObjectPatch {
    pub fn new(mut patch: Value) -> Self {
        normalize(&mut patch);

        // An applied empty table would make tsinfra the owner of a field without a value.
        let Some(fields) = patch.as_object_mut() else { return Self::default() };
        fields.retain(|_, value| value.as_object().is_none_or(|table| !table.is_empty()));
        if fields.is_empty() { Self::default() } else { Self(patch) }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_null()
    }

    pub fn as_json(&self) -> &Value {
        &self.0
    }

    /// Patches the manifest of an object that tsinfra applies.
    pub fn merge_into(&self, manifest: &mut Value) {
        if !self.is_empty() {
            *manifest = merge::apply(manifest, &self.0, &BTreeSet::new());
        }
    }

    /// Returns the fields for an object that tsinfra does not apply.
    pub fn fields(&self) -> PatchedFields {
        PatchedFields::of_patch(&self.0)
    }

    /// Returns the patch for the copy in a drill. An admission policy may require the labels, but
    /// an annotation or an address could publish the copy in place of the original.
    #[must_use]
    pub fn only_labels(&self) -> Self {
        match self.0["metadata"].get("labels") {
            Some(labels) => Self(json!({ "metadata": { "labels": labels } })),
            None => Self::default(),
        }
    }
}

/// The patches of the Secrets that tsinfra generates for a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretPatches {
    pub credentials: ObjectPatch,
    pub certificates: ObjectPatch,
    /// The patches by user. A user without a patch has no entry.
    pub users: BTreeMap<String, ObjectPatch>,
}

impl SecretPatches {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
