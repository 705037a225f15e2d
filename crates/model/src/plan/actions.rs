//! The precondition checks and patches for the actions of plan steps, shared by the real and the simulated Kubernetes backend.

pub mod takeover;
pub mod update;
pub mod expansion;
pub mod job;
pub mod labels;
pub mod scale;
pub mod volume;

use serde_json::Value;

use crate::k8s::object::ObjectKey;
use crate::k8s::views::ObjectView;

fn check_uid(key: &ObjectKey, live: &Value, uid: &str) -> Result<(), String> {
    if ObjectView(live).uid() != Some(uid) {
        return Err(format!("{key} was replaced by a new object with the same name"));
    }
    Ok(())
}
