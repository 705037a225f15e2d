//! The object version that a compare-and-swap expects.

use serde_json::Value;

use crate::k8s::views::ObjectView;

/// The UID and `resourceVersion` that identify one revision of an object. The UID is needed because an update re-creates a
/// deleted Lease regardless of the `resourceVersion`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectVersion {
    pub uid: String,
    pub resource_version: String,
}

impl ObjectVersion {
    pub fn from_object(object: &Value) -> Self {
        let text = |field: Option<&str>| field.unwrap_or_default().to_owned();
        let object = ObjectView(object);
        Self { uid: text(object.uid()), resource_version: text(object.resource_version()) }
    }
}
