//! Reads the Secrets that are needed to connect to a database: its credentials and root client certificates.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::k8s::object::{Kind, ObjectKey};
use crate::live::client::request::{ApiClient, item_path, request_attributes};
use crate::observed::DatabaseScope;

/// Reads a Secret from the database's namespace, and returns its address and JSON. `contents` describes the Secret in errors.
pub(super) async fn read(
    api: &ApiClient,
    scope: &DatabaseScope,
    (name, contents): (&str, &str),
) -> Result<(ObjectKey, Value), String> {
    let key = ObjectKey::namespaced(Kind::Secret, &scope.namespace, name);
    match api.read(&item_path(&key)).await {
        Ok(secret) => Ok((key, secret)),
        Err(error) => {
            let attributes = request_attributes("get", key.kind, key.namespace.as_deref());
            Err(format!("reading the {contents} from {key}: {}", error.explain(&attributes)))
        }
    }
}

/// Whether the API server confirms that a Secret does not exist.
pub(super) async fn is_missing(api: &ApiClient, scope: &DatabaseScope, name: &str) -> bool {
    matches!(api.find(&ObjectKey::namespaced(Kind::Secret, &scope.namespace, name)).await, Ok(None))
}

/// Decodes the value of `key` in a Secret. The error is worded to follow the Secret's name, as in "has no key".
pub(super) fn decode_key(secret: &Value, key: &str) -> Result<Vec<u8>, String> {
    let encoded = secret["data"][key].as_str().ok_or(format!("has no key `{key}`"))?;
    STANDARD.decode(encoded).map_err(|_| format!("has invalid base64 in key `{key}`"))
}
