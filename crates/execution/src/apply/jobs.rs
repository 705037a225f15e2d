//! Reports the progress of a Job that works in a node's directory, why it is delayed, and how
//! to fix a failure.

use serde_json::Value;
use tsinfra_model::diagnosis::pod::{PodProblem, why_pod_not_ready};
use tsinfra_model::k8s::object::{Kind, LABEL_TASK, ObjectKey};
use tsinfra_model::names;
use tsinfra_model::observed::{LiveObject, Observed, WarningEvent};
use tsinfra_model::plan::actions::job::{
    self, NodeDirectory, TASK_PREPARE, TASK_RECEIVE, TASK_SEND, TASK_VERIFY,
};
use tsinfra_model::world::StepOutput;

use super::step_progress::StepProgress;

/// The prefix that Kubernetes adds to an aggregated event.
const COMBINED_PREFIX: &str = "(combined from similar events): ";

pub fn progress(job: &ObjectKey, observed: &Observed) -> StepProgress {
    let Some(live) = observed.objects.get(job) else {
        return StepProgress::Failed(format!("{job} no longer exists, and its result is unknown"));
    };
    if job::has_condition(&live.value, "Complete") {
        return StepProgress::Done;
    }
    match job::condition(&live.value, "Failed") {
        Some(condition) => StepProgress::Failed(failure_message(job, live, condition, observed)),
        None => StepProgress::Pending {
            done: 0,
            total: 1,
            why: why(job, observed).into_iter().collect(),
        },
    }
}

/// Like [`progress`], but done as soon as the Job's pod runs.
pub(super) fn start_progress(job: &ObjectKey, observed: &Observed) -> StepProgress {
    if endpoint(job, observed).is_some() { StepProgress::Done } else { progress(job, observed) }
}

/// Returns the IP address and the UID of a Job's running pod.
pub(super) fn endpoint(job: &ObjectKey, observed: &Observed) -> Option<String> {
    observed.pods_of(job).find_map(|(_, pod)| {
        if pod.is_terminating() || pod.as_pod().started_at().is_none() {
            return None;
        }
        Some(format!("{} {}", pod.as_pod().address()?, pod.uid()))
    })
}

/// The termination message of a Job's successful pod. `None` if no pod succeeded, or if that pod
/// has been deleted.
pub(super) fn output(job: &ObjectKey, observed: &Observed) -> Option<StepOutput> {
    let mut terminations = observed.pods_of(job).filter_map(|(_, pod)| termination(pod));
    let success = terminations
        .find(|termination| termination.get("exitCode").and_then(Value::as_i64) == Some(0))?;
    let message = success.get("message").and_then(Value::as_str).unwrap_or_default();
    Some(StepOutput::JobMessage(message.trim().to_owned()))
}

fn why(job: &ObjectKey, observed: &Observed) -> Option<String> {
    // Skip terminated pods: they are not ready, but they are not starting either.

    let pods = observed.pods_of(job).filter(|(_, pod)| termination(pod).is_none());
    let mut reasons: Vec<PodProblem> =
        pods.filter_map(|(key, pod)| why_pod_not_ready(key, pod, observed)).collect();
    reasons.sort();
    let exit_reason = observed
        .pods_of(job)
        .find_map(|(key, pod)| Some(format!("{}: {}", key.name, exit_message(pod)?)));
    let pod_reason = reasons.into_iter().next().map(|problem| problem.why).or(exit_reason);
    pod_reason.or_else(|| creation_error(job, observed))
}

/// Describes why a Job that works in a node's directory failed, and how to fix it. A
/// container or mount error indicates a problem with the directory. Any other error means that the
/// directory was never checked.
fn failure_message(
    job: &ObjectKey,
    live: &LiveObject,
    condition: &Value,
    observed: &Observed,
) -> String {
    let container_error = observed.pods_of(job).find_map(|(_, pod)| exit_message(pod));
    let is_mount_error =
        |event: &WarningEvent| is_pod_event(event, job) && event.reason == "FailedMount";
    let directory_error = container_error.or_else(|| event(observed, is_mount_error));
    let other_error = || {
        creation_error(job, observed)
            .or_else(|| event(observed, |event| is_pod_event(event, job)))
            .unwrap_or_else(|| {
                let text =
                    |name: &str| condition.get(name).and_then(Value::as_str).unwrap_or_default();
                format!("{}: {}", text("reason"), text("message"))
            })
    };
    let Some(NodeDirectory { node, path }) = NodeDirectory::from_job(live) else {
        return format!("{job} failed: {}", directory_error.unwrap_or_else(other_error));
    };
    let is_directory_error = directory_error.is_some();
    let why = directory_error.unwrap_or_else(other_error);

    match live.label(LABEL_TASK) {
        Some(TASK_PREPARE) if is_directory_error => format!(
            "cannot use {path} on {node} for a volume: {why}. Fix the directory on that node, \
             then plan again. If the directory does not exist, run `mkdir -p {path}`. If the \
             directory is not empty, use a different directory. If it is the disk of a member \
             whose node was renamed, remove that member's old volume from the stack, and pass the \
             `--consent` that the plan prints"
        ),
        Some(TASK_PREPARE) => format!(
            "cannot check {path} on {node}: {why}. Fix the problem and plan again, or run `mkdir \
             -p {path}` on that node and remove `prepare` from the tier"
        ),
        Some(TASK_VERIFY) => format!(
            "cannot bind the member to {path} on {node}: {why}. Check that the member's disk is \
             mounted there, and that `--consent` names the right node. The Job changed no file"
        ),
        Some(TASK_SEND | TASK_RECEIVE) => {
            let direction = if live.label(LABEL_TASK) == Some(TASK_SEND) { "from" } else { "to" };
            format!(
                "cannot copy the data {direction} {path} on {node}: {why}. The Jobs have not \
                 changed the old directory. Fix the problem and apply again, or revert the \
                 volume in the stack to cancel the move"
            )
        }
        _ => format!(
            "cannot wipe {path} on {node}: {why}. Fix the problem and plan again with the same \
             `--consent`, or wipe the directory manually and delete its PersistentVolume"
        ),
    }
}

fn termination(pod: &LiveObject) -> Option<&Value> {
    pod.as_pod().main_status()?.termination()
}

/// The termination message or exit code of a container that failed.
fn exit_message(pod: &LiveObject) -> Option<String> {
    let terminated = termination(pod)?;
    let code = terminated.get("exitCode").and_then(Value::as_i64).filter(|code| *code != 0)?;
    let message = terminated.get("message").and_then(Value::as_str).map(str::trim);
    Some(match message.filter(|message| !message.is_empty()) {
        Some(message) => message.split_whitespace().collect::<Vec<_>>().join(" "),
        None => format!("the Job exited with code {code}"),
    })
}

fn event(observed: &Observed, predicate: impl Fn(&WarningEvent) -> bool) -> Option<String> {
    observed.events.iter().find(|event| predicate(event)).map(format_event)
}

fn format_event(event: &WarningEvent) -> String {
    let message = event.message.strip_prefix(COMBINED_PREFIX).unwrap_or(&event.message);
    format!("{}: {message}", event.reason)
}

/// The Job controller's reason for not creating a pod.
fn creation_error(job: &ObjectKey, observed: &Observed) -> Option<String> {
    observed.warnings(job).find(|event| event.reason == "FailedCreate").map(format_event)
}

/// Whether an event concerns one of the Job's pods, even a deleted one. A pod's name is the Job's
/// name, `-` and five characters.
fn is_pod_event(event: &WarningEvent, job: &ObjectKey) -> bool {
    let rest = names::pod_suffix(job, &event.name);
    event.kind == Kind::Pod.as_str() && rest.is_some()
}
