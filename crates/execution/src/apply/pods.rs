//! Explains why the pods of a StatefulSet are not ready, in Kubernetes terms.

use serde_json::Value;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::names;
use tsinfra_model::observed::{LiveObject, Observed, WarningEvent};

/// The annotation that Kubernetes adds to a PVC when it hands provisioning to a CSI driver.
const PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";

const REASONS_MAX: usize = 3;

const NAMES_MAX: usize = 3;

const LOG_LINES_MAX: usize = 5;

/// Event reasons that describe one failed attempt, so a retry may still succeed. The StatefulSet
/// and Job controllers, external-resizer and the kubelet emit these warnings.
const ATTEMPT_WARNINGS: [&str; 3] =
    ["FailedCreate", "VolumeResizeFailed", "FileSystemResizeFailed"];

/// True if a pod is ready and not terminating. Under the `RollingUpdate` strategy, it must also
/// have the latest revision.
pub fn is_ready_and_updated(set: &LiveObject, pod: &LiveObject) -> bool {
    let is_updated = !set.has_rolling_update() || has_latest_revision(set, pod);
    pod.is_serving() && is_updated
}

/// True if a pod has its StatefulSet's `updateRevision`, or if the StatefulSet reports no
/// `updateRevision`.
pub fn has_latest_revision(set: &LiveObject, pod: &LiveObject) -> bool {
    let newest = set.as_set().update_revision();
    newest.is_none() || pod.label("controller-revision-hash") == newest
}

/// The reasons that a StatefulSet's pods are not ready, most informative first.
pub fn why_not_ready(set: &ObjectKey, observed: &Observed) -> Vec<String> {
    let mut reasons: Vec<(u8, &str, String)> = Vec::new();
    for (key, pod) in observed.pods_of(set) {
        let why = why_pod_not_ready(key, pod, observed);
        reasons.extend(why.map(|(rank, why)| (rank, key.name.as_str(), why)));
    }
    reasons.extend(creation_error(set, observed).map(|why| (0, "", why)));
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

/// The StatefulSet controller's reason for not creating a pod, if the StatefulSet still has too few
/// pods.
pub fn creation_error(set: &ObjectKey, observed: &Observed) -> Option<String> {
    let wanted = observed.objects.get(set).and_then(|live| live.as_set().replicas()).unwrap_or(1);
    let pods: Vec<&LiveObject> = observed.pods_of(set).map(|(_, pod)| pod).collect();
    let is_missing = i64::try_from(pods.len()).is_ok_and(|count| count < wanted);
    let is_created_since = |event: &WarningEvent| {
        let mut created = pods.iter().filter_map(|pod| pod.metadata().created_at());
        created.any(|created| is_before(&event.at, created))
    };
    let mut warnings = observed.warnings(set).filter(|event| event.reason == "FailedCreate");
    let newest = warnings.next().filter(|event| is_missing && !is_created_since(event))?;
    Some(newest.message.clone())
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
    if let Some((_, why)) = why_pod_not_ready(key, pod, observed) {
        return Some(why);
    }
    (pod.as_pod().started_at() == since).then(|| format!("{} has not restarted yet", key.name))
}

/// The reason that a pod is not ready, with its rank (0 is the most informative). `None` if the pod
/// is ready.
pub fn why_pod_not_ready(
    key: &ObjectKey,
    pod: &LiveObject,
    observed: &Observed,
) -> Option<(u8, String)> {
    let (rank, why) = diagnose_pod(key, pod, observed)?;
    // Kubernetes messages end with a period, but callers continue the sentence.
    Some((rank, why.trim_end_matches('.').to_owned()))
}

fn diagnose_pod(key: &ObjectKey, pod: &LiveObject, observed: &Observed) -> Option<(u8, String)> {
    let name = &key.name;
    let node_problem =
        pod.as_pod().node_name().and_then(|node| why_node_unavailable(node, observed));
    match (pod.is_terminating() || is_surplus(key, observed), node_problem) {
        // An unreachable node can never confirm that the pod has stopped.
        (true, Some(why)) => {
            return Some((0, format!("{name} is stuck terminating because {why}")));
        }
        (true, None) => return Some((4, format!("{name} is stopping"))),
        (false, _) if pod.is_ready() => return None,
        // The container statuses are out of date.
        (false, Some(why)) => return Some((0, format!("{name}: {why}"))),
        (false, None) => {}
    }
    if let Some(reason) = waiting_container(pod) {
        return Some((0, format!("{name}: {reason}")));
    }
    if let Some(claim) = unbound_claim(key, pod, observed) {
        return Some((1, format!("{name}: {claim}")));
    }
    let scheduled = pod.condition("PodScheduled");
    if pod.is_unschedulable() {
        let message =
            scheduled.and_then(|condition| condition.get("message")).and_then(Value::as_str);
        return Some((
            1,
            format!("{name} is unschedulable: {}", message.unwrap_or("no suitable node")),
        ));
    }
    let mounting = ["FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox"];
    let mut warnings =
        observed.warnings(key).filter(|event| mounting.contains(&event.reason.as_str()));
    Some(match warnings.next().filter(|event| !is_superseded(event, pod)) {
        Some(event) => (1, format!("{name}: {}: {}", event.reason, event.message)),
        None => (3, format!("{name} is starting")),
    })
}

/// Whether a pod's ordinal is beyond its StatefulSet's replica count, so that Kubernetes is about
/// to stop it.
fn is_surplus(pod: &ObjectKey, observed: &Observed) -> bool {
    let set = names::set_of_pod(pod).and_then(|set| observed.objects.get(&set));
    let members = set.and_then(|set| set.as_set().replicas());
    members.zip(names::ordinal(pod)).is_some_and(|(members, ordinal)| i64::from(ordinal) >= members)
}

/// The reason that a node is unavailable. `None` if the node is ready or was not observed.
fn why_node_unavailable(node: &str, observed: &Observed) -> Option<String> {
    let Some(live) = observed.node(node)? else {
        return Some(format!("node {node} no longer exists"));
    };
    let ready = live.condition("Ready")?;
    let text = |name: &str| ready.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
    match (text("status"), text("message")) {
        (Some("True"), _) => None,
        (Some("False"), Some(message)) => Some(format!("node {node} is NotReady: {message}")),
        (Some("False"), None) => Some(format!("node {node} is NotReady")),
        _ => Some(match text("lastTransitionTime").map(format_time) {
            Some(since) => format!("node {node} is NotReady (unreachable since {since})"),
            None => format!("node {node} is NotReady (unreachable)"),
        }),
    }
}

/// Formats a Kubernetes timestamp to the minute.
fn format_time(time: &str) -> String {
    match time.split_once('T') {
        Some((day, hour)) if hour.ends_with('Z') => {
            format!("{day} {} UTC", hour.get(..5).unwrap_or(hour))
        }
        _ => time.to_owned(),
    }
}

/// Whether a pod has progressed since a warning last occurred: a condition changed or a container
/// started.
fn is_superseded(event: &WarningEvent, pod: &LiveObject) -> bool {
    let transitions = pod
        .metadata()
        .conditions()
        .filter_map(|condition| condition["lastTransitionTime"].as_str());
    let started = pod.as_pod().all_statuses().filter_map(|status| status.started_at());
    transitions.chain(started).any(|since| is_before(&event.at, since))
}

/// Compares timestamps to the second, because not all have finer precision. False if either is
/// missing.
fn is_before(one: &str, other: &str) -> bool {
    const TO_THE_SECOND: usize = "2026-12-21T10:02:11".len();
    match (one.get(..TO_THE_SECOND), other.get(..TO_THE_SECOND)) {
        (Some(one), Some(other)) => one < other,
        _ => false,
    }
}

/// The reason that a container is waiting, for example `ImagePullBackOff: …`.
fn waiting_container(pod: &LiveObject) -> Option<String> {
    pod.as_pod().all_statuses().find_map(|status| {
        let reason = status.waiting_reason()?;
        if matches!(reason, "ContainerCreating" | "PodInitializing") {
            return None;
        }
        let message = status.waiting_message().unwrap_or_default();
        let last = status
            .last_exit_code()
            .map_or(String::new(), |code| format!(" (last exit code {code})"));
        Some(match message {
            "" => format!("{reason}{last}"),
            message => format!("{reason}: {message}{last}"),
        })
    })
}

/// Whether a container is in `CrashLoopBackOff`, in which case its last output explains the
/// failure.
pub fn is_crashing(pod: &LiveObject) -> bool {
    pod.as_pod().all_statuses().any(|status| status.waiting_reason() == Some("CrashLoopBackOff"))
}

/// Returns the last log lines of a container that has failed, as a sentence to append to another.
/// Empty if there are none. The kubelet copies them into the pod's status.
pub fn log_tail(pod: &LiveObject) -> String {
    let ends = pod.as_pod().all_statuses().filter_map(|status| status.last_termination());
    let log = ends.filter(|end| end["exitCode"] != 0).find_map(|end| end["message"].as_str());
    let lines = log.into_iter().flat_map(str::lines).map(str::trim).filter(|line| !line.is_empty());
    let lines: Vec<&str> = lines.collect();
    match &lines[lines.len().saturating_sub(LOG_LINES_MAX)..] {
        [] => String::new(),
        last => {
            let lines = tsinfra_model::plan::redact::redact_words(&last.join(" | "));
            format!(". Its log ends with: {}", lines.trim_end_matches('.'))
        }
    }
}

/// A PVC that keeps its pod from starting.
#[derive(Debug, thiserror::Error)]
pub enum UnboundClaim {
    #[error("PVC {name} is not bound: {message}")]
    Failed { name: String, message: String },
    #[error("PVC {name} is not bound: {driver} has not provisioned the volume yet")]
    Provisioning { name: String, driver: String },
}

pub fn unbound_claim(
    key: &ObjectKey,
    pod: &LiveObject,
    observed: &Observed,
) -> Option<UnboundClaim> {
    for name in pod.as_pod().claim_names() {
        let claim =
            ObjectKey { kind: Kind::PersistentVolumeClaim, name: name.to_owned(), ..key.clone() };
        let live = observed.objects.get(&claim)?;
        if live.as_claim().phase() == Some("Bound") {
            continue;
        }
        let failure_reasons = ["ProvisioningFailed", "FailedBinding"];
        let event = observed
            .warnings(&claim)
            .find(|event| failure_reasons.contains(&event.reason.as_str()));
        let name = name.to_owned();
        return match (event, live.annotation(PROVISIONER)) {
            (Some(event), _) => Some(UnboundClaim::Failed { name, message: event.message.clone() }),
            (None, Some(driver)) => {
                Some(UnboundClaim::Provisioning { name, driver: driver.to_owned() })
            }
            // Until a CSI driver is involved, the scheduler's message is more useful than "not
            // bound".
            (None, None) => None,
        };
    }
    None
}
