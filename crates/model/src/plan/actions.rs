//! The precondition checks and patches for the actions of plan steps, shared by the real and the
//! simulated Kubernetes backend.

pub mod takeover;
pub mod update;
pub mod expansion;
pub mod job;
pub mod labels;
pub mod scale;
pub mod volume;
pub mod withdrawal;

use serde_json::Value;

use crate::k8s::object::ObjectKey;
use crate::k8s::views::ObjectView;

/// An object no longer meets the precondition of a step, so the plan is stale.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{object} {difference}")]
pub struct ObjectChanged {
    object: ObjectKey,
    difference: String,
}

impl ObjectChanged {
    pub(super) fn new(object: &ObjectKey, difference: impl Into<String>) -> Self {
        Self { object: object.clone(), difference: difference.into() }
    }
}

fn check_uid(key: &ObjectKey, live: &Value, uid: &str) -> Result<(), ObjectChanged> {
    if ObjectView(live).uid() != Some(uid) {
        return Err(ObjectChanged::new(key, "was replaced by a new object with the same name"));
    }
    Ok(())
}
