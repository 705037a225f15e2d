//! Status and precondition checks for Jobs that work in a node's directory. Callers delete a Job
//! by the UID that was checked.

use std::fmt;

use serde_json::{Value, json};

use super::ObjectChanged;
use crate::k8s::object::{LABEL_HOSTNAME, Labels, ObjectKey};
use crate::k8s::views::{JobView, ObjectView};
use crate::observed::LiveObject;
use crate::plan::step::JobPeer;

pub const TASK_PREPARE: &str = "prepare";

pub const TASK_SCRUB: &str = "scrub";

/// Checks that a directory holds a member's data.
pub const TASK_VERIFY: &str = "verify";

pub const TASK_SEND: &str = "send";

pub const TASK_RECEIVE: &str = "receive";

/// The annotation through which a Job's pod gets [`JobPeer::endpoint`].
pub const ANNOTATION_PEER: &str = "tsinfra.dev/peer";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeDirectory {
    /// The node's host name.
    pub node: String,
    pub path: String,
}

impl fmt::Display for NodeDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.path, self.node)
    }
}

impl NodeDirectory {
    pub fn from_job(job: &LiveObject) -> Option<Self> {
        let pod = job.as_job().template();
        let node = pod.node_selector()?.get(LABEL_HOSTNAME)?.as_str()?;
        let path = pod.volumes().find_map(|volume| volume.host_path())?;
        Some(Self { node: node.to_owned(), path: path.to_owned() })
    }
}

pub fn has_condition(job: &Value, condition: &str) -> bool {
    self::condition(job, condition).is_some()
}

/// Returns the Job's condition of this type if it is true. A finished Job has `Complete` or
/// `Failed`.
pub fn condition<'a>(job: &'a Value, condition: &str) -> Option<&'a Value> {
    ObjectView(job).conditions().find(|one| one["type"] == *condition && one["status"] == *"True")
}

/// Returns the merge patch that resumes a suspended helper Job, or `None` if it is not suspended.
/// Fails if the Job lacks the expected labels.
pub fn resume_patch(
    key: &ObjectKey,
    live: &Value,
    labels: &Labels,
    peer: Option<&JobPeer>,
) -> Result<Option<Value>, ObjectChanged> {
    check_labels(key, live, labels)?;
    if !JobView(live).is_suspended() {
        return Ok(None);
    }

    // Kubernetes accepts new annotations for the pods of a Job that has never started.
    let mut patch = json!({ "spec": { "suspend": false } });
    if let Some(peer) = peer {
        patch["spec"]["template"]["metadata"]["annotations"][ANNOTATION_PEER] =
            json!(peer.endpoint);
    }
    Ok(Some(patch))
}

fn check_labels(key: &ObjectKey, live: &Value, labels: &Labels) -> Result<(), ObjectChanged> {
    if labels.iter().all(|(name, value)| ObjectView(live).label(name) == Some(value)) {
        Ok(())
    } else {
        Err(ObjectChanged::new(key, "is not the Job that tsinfra created"))
    }
}

/// Returns the UID of a completed helper Job. Fails if the Job lacks the expected labels or has not
/// completed.
pub fn completed_uid(
    key: &ObjectKey,
    live: &Value,
    labels: &Labels,
) -> Result<String, ObjectChanged> {
    check_labels(key, live, labels)?;
    if !has_condition(live, "Complete") {
        return Err(ObjectChanged::new(key, "has not completed"));
    }
    ObjectView(live).uid().map(str::to_owned).ok_or_else(|| ObjectChanged::new(key, "has no UID"))
}
