//! Precondition checks and patches for scaling a StatefulSet and for deleting one that is scaled to
//! zero. Callers make each write conditional on the `resourceVersion` that they checked.

use serde_json::{Value, json};

use super::{ObjectChanged, check_uid};
use crate::k8s::object::ObjectKey;
use crate::k8s::views::StatefulSetView;
use crate::wording::count;

/// Returns the merge patch that scales a StatefulSet from `from` to `to` replicas, or `None` if it
/// already has `to`. Fails if the StatefulSet was replaced or scaled to any other count.
pub fn scale_patch(
    key: &ObjectKey,
    live: &Value,
    uid: &str,
    from: u32,
    to: u32,
) -> Result<Option<Value>, ObjectChanged> {
    check_uid(key, live, uid)?;
    let current = StatefulSetView(live).replicas().unwrap_or(1);
    if current == i64::from(to) {
        Ok(None)
    } else if current == i64::from(from) {
        Ok(Some(json!({ "spec": { "replicas": to } })))
    } else {
        Err(ObjectChanged::new(
            key,
            format!("is now scaled to {current} instead of the expected {from} replicas"),
        ))
    }
}

/// Checks that a StatefulSet may be deleted: it has the expected UID and is still scaled to zero.
pub fn check_scaled_to_zero(key: &ObjectKey, live: &Value, uid: &str) -> Result<(), ObjectChanged> {
    check_uid(key, live, uid)?;
    match StatefulSetView(live).replicas().unwrap_or(1) {
        0 => Ok(()),
        current => Err(ObjectChanged::new(
            key,
            format!(
                "is now scaled to {}",
                count(usize::try_from(current).unwrap_or(usize::MAX), "replica")
            ),
        )),
    }
}
