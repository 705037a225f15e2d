//! Which object, and which state of it: what a compare-and-swap names.

use serde_json::Value;

use crate::object;

/// One state of one object. The uid is needed beside the `resourceVersion`: the API server makes a Lease
/// that is replaced after it was deleted, whatever version was named.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Version {
    /// `metadata.uid`.
    pub uid: String,
    /// `metadata.resourceVersion`.
    pub resource_version: String,
}

impl Version {
    /// Of an object as the server shows it.
    pub fn of(object: &Value) -> Self {
        let text = |pointer: &str| {
            object::at(object, pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
        };
        Self { uid: text("/metadata/uid"), resource_version: text("/metadata/resourceVersion") }
    }
}
