//! Explains why the pods of a StatefulSet are not ready, in Kubernetes terms.

use tsinfra_model::diagnosis::pod::{PodProblemKind, creation_error, is_before, why_pod_not_ready};
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::observed::{LiveObject, Observed, WarningEvent};

const REASONS_MAX: usize = 3;

const NAMES_MAX: usize = 3;

/// Event reasons that describe one failed attempt, so a retry may still succeed. The StatefulSet
/// and Job controllers, external-resizer and the kubelet emit these warnings.
const ATTEMPT_WARNINGS: [&str; 3] =
    ["FailedCreate", "VolumeResizeFailed", "FileSystemResizeFailed"];

/// True if a pod is ready and not terminating. Under the `RollingUpdate` strategy, it must also
/// have the latest revision.
pub fn is_ready_and_updated(set: &LiveObject, pod: &LiveObject) -> bool {
    let is_updated = !set.has_rolling_update() || has_latest_revision(set, pod);
    pod.pod_state().serves() && is_updated
}

/// True if a pod has its StatefulSet's `updateRevision`, or if the StatefulSet reports no
/// `updateRevision`.
pub fn has_latest_revision(set: &LiveObject, pod: &LiveObject) -> bool {
    let newest = set.as_set().update_revision();
    newest.is_none() || pod.label("controller-revision-hash") == newest
}

/// The reasons that a StatefulSet's pods are not ready, most informative first.
pub fn why_not_ready(set: &ObjectKey, observed: &Observed) -> Vec<String> {
    let mut reasons: Vec<(PodProblemKind, &str, String)> = Vec::new();
    for (key, pod) in observed.pods_of(set) {
        let why = why_pod_not_ready(key, pod, observed);
        reasons.extend(why.map(|problem| (problem.kind, key.name.as_str(), problem.why)));
    }
    reasons.extend(creation_error(set, observed).map(|why| (PodProblemKind::Failed, "", why)));
    reasons.sort();
    let mut reasons = merge_reasons(reasons.into_iter().map(|(_, pod, why)| (pod, why)));
    reasons.truncate(REASONS_MAX);
    reasons
}

/// Merges messages about unready pods that differ only in the pod name at the start.
pub(super) fn merge_reasons<'a>(reasons: impl Iterator<Item = (&'a str, String)>) -> Vec<String> {
    let mut merged: Vec<(Vec<&str>, String)> = Vec::new();
    for (pod, why) in reasons {
        let rest = why.strip_prefix(pod).filter(|_| !pod.is_empty());
        let (pod, why) = rest.map_or((None, why.as_str()), |rest| (Some(pod), rest));
        match merged.iter_mut().find(|(_, known)| known == why) {
            Some((pods, _)) => pods.extend(pod),
            None => merged.push((pod.into_iter().collect(), why.to_owned())),
        }
    }
    merged.into_iter().map(|(pods, why)| format_reason(&pods, &why)).collect()
}

/// Puts pod names in front of a message such as " is starting", and changes "is" to "are" for
/// several pods.
fn format_reason(pods: &[&str], why: &str) -> String {
    let (shown, more) = pods.split_at(pods.len().min(NAMES_MAX));
    let names = match more.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    };
    match why.strip_prefix(" is ") {
        Some(what) if pods.len() > 1 => format!("{names} are {what}"),
        _ => names + why,
    }
}

/// Drops pod-creation and volume-resize warnings that predate a step's start, because a cause such
/// as a full quota may be fixed by now. Warnings about a specific pod are kept, because they still
/// apply to that pod.
pub fn drop_stale_warnings(events: &mut Vec<WarningEvent>, started_at: &str) {
    events.retain(|event| {
        !ATTEMPT_WARNINGS.contains(&event.reason.as_str()) || !is_before(&event.at, started_at)
    });
}

/// Describes why a pod has not restarted in place yet. A restarted pod is ready, and its main
/// container's start time differs from `since`.
pub(super) fn why_not_restarted(
    key: &ObjectKey,
    uid: &str,
    since: Option<&str>,
    observed: &Observed,
) -> Option<String> {
    let Some(pod) = observed.objects.get(key).filter(|pod| pod.uid() == uid) else {
        return Some(format!("pod {} was deleted or replaced", key.name));
    };
    if let Some(problem) = why_pod_not_ready(key, pod, observed) {
        return Some(problem.why);
    }
    (pod.as_pod().started_at() == since).then(|| format!("{} has not restarted yet", key.name))
}
