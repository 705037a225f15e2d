//! The merge patches that a plan contains: those that take an object over from another tool, and
//! those from a stack's `patch`. Callers send the patch with the `resourceVersion` that they checked.

use serde_json::Value;

use super::{ObjectChanged, check_uid};
use crate::k8s::object::{LABEL_STACK, ObjectKey};
use crate::k8s::views::ObjectView;

/// Returns `patch`, or `None` if the object already matches it. Fails if the object was replaced or
/// another stack has adopted it.
pub fn takeover_patch(
    key: &ObjectKey,
    live: &Value,
    uid: &str,
    patch: &Value,
) -> Result<Option<Value>, ObjectChanged> {
    check_uid(key, live, uid)?;
    let [wanted, owner] = [patch, live].map(|object| ObjectView(object).label(LABEL_STACK));
    if wanted.is_some() && owner.is_some() && wanted != owner {
        return Err(ObjectChanged::new(key, "was adopted by another stack"));
    }
    Ok(changes(patch, live).then(|| patch.clone()))
}

/// True if a JSON merge patch changes `live`.
pub fn changes(patch: &Value, live: &Value) -> bool {
    match patch {
        Value::Object(fields) => fields.iter().any(|(name, field)| changes(field, &live[name])),
        other => other != live,
    }
}
