//! Progress of a volume expansion, with the reasons that the CSI driver and the kubelet report for
//! a delay.

use serde_json::Value;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::observed::{LiveObject, Observed};
use tsinfra_model::plan::actions::expansion::bytes;

use crate::apply::step_progress::{StepProgress, pending};

/// Resize conditions of a PVC and their meanings, most informative first (`k8s.io/api/core/v1`,
/// `PersistentVolumeClaimConditionType`).
const CONDITIONS: [(&str, &str); 4] = [
    ("ControllerResizeError", "the CSI driver cannot expand the volume"),
    ("NodeResizeError", "the node cannot expand the file system"),
    ("FileSystemResizePending", "waiting for the node to expand the file system"),
    ("Resizing", "the CSI driver is expanding the volume"),
];

/// PVC events that explain a failed expansion (from external-resizer and the kubelet).
const EVENTS: [&str; 3] = ["VolumeResizeFailed", "FileSystemResizeFailed", "ProvisioningFailed"];

/// An expansion is complete when the volume and its file system have the requested size and no
/// resize is pending.
pub(super) fn progress(claim: &ObjectKey, size: &str, observed: &Observed) -> StepProgress {
    let Some(live) = observed.objects.get(claim) else {
        return StepProgress::Failed(format!("{claim} no longer exists"));
    };
    let capacity = live.as_claim().capacity().unwrap_or_default();
    if bytes(capacity) >= bytes(size) && !is_resizing(live) {
        return StepProgress::Done;
    }
    pending(0, 1, pending_reasons(claim, live, capacity, observed))
}

fn is_resizing(live: &LiveObject) -> bool {
    ["Resizing", "FileSystemResizePending"].iter().any(|name| is_true(live, name))
}

fn is_true(live: &LiveObject, condition: &str) -> bool {
    live.condition(condition)
        .is_some_and(|condition| condition.get("status") == Some(&"True".into()))
}

fn pending_reasons(
    claim: &ObjectKey,
    live: &LiveObject,
    capacity: &str,
    observed: &Observed,
) -> Vec<String> {
    let mut why = Vec::new();
    for (name, meaning) in CONDITIONS.iter().filter(|(name, _)| is_true(live, name)) {
        let message = live
            .condition(name)
            .and_then(|condition| condition.get("message"))
            .and_then(Value::as_str);
        why.push(match message.unwrap_or_default() {
            "" => (*meaning).to_owned(),
            message => format!("{meaning}: {message}"),
        });
    }
    let stage = live.as_claim().resize_status();
    why.extend(stage.map(|stage| format!("the resize status is {stage}")));
    let warning = observed.warnings(claim).find(|event| EVENTS.contains(&event.reason.as_str()));
    why.extend(warning.map(|event| event.message.clone()));
    if why.is_empty() {
        let capacity = if capacity.is_empty() { "not reported yet" } else { capacity };
        why.push(format!("the volume's capacity is {capacity}"));
    }
    why
}
