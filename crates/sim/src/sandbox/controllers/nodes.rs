//! Simulated nodes and kubelets, which take pods through image pull, initialization, start and
//! stop.

use std::collections::BTreeSet;

use db_engine::simulated::{RemovalReaction, Simulated};
use serde_json::{Value, json};
use tsinfra_model::k8s::object::{Kind, LABEL_ZONE, Labels, ObjectKey};

use crate::sandbox::api_server::SimApiError;
use crate::sandbox::api_server::requests::check_uid;
use crate::sandbox::api_server::selectors::topology_domain;
use crate::sandbox::backups::workers;
use crate::sandbox::cluster::{PodLifecycle, PodStage, SimCluster};
use crate::sandbox::controllers::jobs;
use crate::sandbox::databases::SimMember;
use crate::sandbox::values::{
    at, is_terminating, items_mut, list, node_name, put, remove_field, text, uid,
};
use crate::sandbox::{databases, directories, directory_copy};

/// An image pull fails if the image tag contains this string. For demos and tests.
const NO_SUCH_IMAGE: &str = "does-not-exist";
/// The exit code of a process that gives up during its start. It does not count as an unclean stop.
const FAILED_START_EXIT_CODE: i32 = 255;
const PULL_MS: u64 = 2_000;
const BACK_OFF_MS: u64 = 1_000;
const INIT_MS: u64 = 1_000;
const STOP_MS: u64 = 2_000;
/// The maximum time that a preStop hook can keep a terminating pod.
const PRE_STOP_MAX_MS: u64 = 60_000;
const DEFAULT_START_MS: u64 = 1_000;

pub(crate) const NODE_CPUS: u64 = 32;
pub(crate) const NODE_MEMORY_GIB: u64 = 128;
pub(crate) const NODE_MAX_PODS: u64 = 110;

/// Adds a node, or adds labels to an existing node.
pub(crate) fn add_node(cluster: &mut SimCluster, name: &str, labels: &Labels) {
    let key = ObjectKey::cluster_scoped(Kind::Node, name);
    if cluster.get(&key).is_none() {
        let size = json!({
            "cpu": NODE_CPUS.to_string(), "memory": format!("{NODE_MEMORY_GIB}Gi"), "pods": NODE_MAX_PODS.to_string(),
            "ephemeral-storage": "500Gi",
        });
        let value = json!({
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": { "name": name, "labels": {
                "kubernetes.io/arch": "amd64",
                "kubernetes.io/hostname": name,
                "kubernetes.io/os": "linux",
            }},
            "spec": {},
            "status": {
                "allocatable": size,
                "capacity": size,
                "conditions": [ready_condition(true)],
                "nodeInfo": {
                    "kernelVersion": "6.1.0", "kubeletVersion": "v1.36.3", "operatingSystem": "linux",
                },
            },
        });
        cluster.insert(&key, value, "kubelet");
    }
    cluster.modify("sandbox", &key, |node| {
        for (label, value) in labels {
            put(node, &["metadata", "labels", label], json!(value));
        }
    });
}

/// Runs the events that depend only on time: members leave their databases, and nodes recover.
pub(crate) fn run_timers(cluster: &mut SimCluster) {
    process_departures(cluster);
    recover_nodes(cluster, cluster.clock_ms);
}

pub(crate) fn run(cluster: &mut SimCluster) {
    if cluster.idle_tracker.are_pods_stable()
        || cluster.idle_tracker.is_no_pod_due(cluster.clock_ms)
    {
        return;
    }
    let is_busy = |key: &ObjectKey, pod: &Value| {
        !cluster.pod_stage(key).is_some_and(PodStage::is_stable) || is_terminating(pod)
    };
    let busy = cluster.keys_where(Kind::Pod, is_busy);
    if busy.is_empty() {
        cluster.idle_tracker.record_pods_stable(cluster.revision);
    }
    let mut first_due_ms = u64::MAX;
    for key in busy {
        let Some(live) = cluster.get_shared(&key) else { continue };
        let pod = &live.value;
        let due_ms = due_ms(cluster.pods.get(&key), pod);
        first_due_ms = first_due_ms.min(due_ms);
        if cluster.clock_ms < due_ms
            || cluster.faults.is_unreachable(node_name(pod), cluster.clock_ms)
        {
            continue;
        }
        if is_terminating(pod) { stop(cluster, &key, pod) } else { advance(cluster, &key, pod) }
    }
    cluster.idle_tracker.record_next_pod_due(cluster.revision, first_due_ms);
}

/// Returns the virtual time at which the kubelet next has work for a pod.
fn due_ms(lifecycle: Option<&PodLifecycle>, pod: &Value) -> u64 {
    let terminating = is_terminating(pod);
    let Some(lifecycle) = lifecycle else {
        let has_no_node = node_name(pod).is_empty();
        return if has_no_node && !terminating { u64::MAX } else { 0 };
    };
    let duration_ms = match lifecycle.stage {
        PodStage::Stopping => STOP_MS,
        _ if terminating => 0,
        PodStage::Pulling => PULL_MS,
        PodStage::PullFailed => BACK_OFF_MS,
        PodStage::Initializing => init_ms(pod),
        PodStage::Starting => databases::start_ms(pod).unwrap_or(DEFAULT_START_MS),
        PodStage::Ready | PodStage::Exited => u64::MAX,
    };
    lifecycle.since_ms.saturating_add(duration_ms)
}

fn set_stage(cluster: &mut SimCluster, key: &ObjectKey, stage: PodStage) {
    cluster.pods.insert(key.clone(), PodLifecycle { stage, since_ms: cluster.clock_ms });
    cluster.idle_tracker.record_stage_change();
}

/// Marks the nodes whose outage has ended as Ready.
pub(crate) fn recover_nodes(cluster: &mut SimCluster, now: u64) {
    for node in cluster.faults.take_recovered_nodes(now) {
        set_node_ready(cluster, &node, true);
    }
}

const UNREACHABLE_TAINT: &str = "node.kubernetes.io/unreachable";

/// Sets a Node's Ready condition and taints. The real node controller takes about 50 seconds; this
/// is immediate.
pub(crate) fn set_node_ready(cluster: &mut SimCluster, node: &str, is_ready: bool) {
    let key = ObjectKey::cluster_scoped(Kind::Node, node);
    cluster.modify("kube-controller-manager", &key, |node| {
        put(node, &["status", "conditions"], json!([ready_condition(is_ready)]));
        let mut taints = list(node, "/spec/taints").to_vec();
        taints.retain(|taint| taint["key"] != UNREACHABLE_TAINT);
        let effects = ["NoSchedule", "NoExecute"].into_iter().filter(|_| !is_ready);
        taints.extend(effects.map(|effect| json!({ "key": UNREACHABLE_TAINT, "effect": effect })));
        if taints.is_empty() {
            remove_field(node, &["spec", "taints"])
        } else {
            put(node, &["spec", "taints"], json!(taints))
        }
    });
}

fn ready_condition(is_ready: bool) -> Value {
    if is_ready {
        json!({ "type": "Ready", "status": "True", "reason": "KubeletReady" })
    } else {
        json!({ "type": "Ready", "status": "Unknown", "reason": "NodeStatusUnknown" })
    }
}

/// Removes the pods of deleted Nodes. The real pod garbage collector takes about 40 seconds; this
/// is immediate.
pub(crate) fn remove_pods_of_deleted_nodes(cluster: &mut SimCluster) {
    let nodes: BTreeSet<&str> =
        cluster.of_kind(Kind::Node).map(|(key, _)| key.name.as_str()).collect();
    let is_lost = |_: &ObjectKey, pod: &Value| {
        let node = node_name(pod);
        !node.is_empty() && !nodes.contains(node)
    };
    for key in cluster.keys_where(Kind::Pod, is_lost) {
        force_remove_pod(cluster, &key);
    }
}

/// Advances a pod to its next lifecycle stage. The caller has checked that the current stage's time
/// is over.
fn advance(cluster: &mut SimCluster, key: &ObjectKey, pod: &Value) {
    let now = cluster.clock_ms;
    let Some(stage) = cluster.pod_stage(key) else {
        if let Err(error) = directories::mount(cluster, key, pod) {
            write_status(cluster, key, PodStage::Pulling, None);
            cluster.warn(key, "FailedMount", &error.to_string());
            return;
        }
        let stage =
            if has_images(cluster, pod) { PodStage::Initializing } else { PodStage::Pulling };
        enter_stage(cluster, key, stage);
        databases::notify_dns_added(cluster, key, pod);
        return;
    };
    if cluster.faults.blocks_start(key, pod, now) {
        let has_crashed = !at(pod, "/status/containerStatuses/0/lastState").is_null();
        let has_image = unavailable_image(pod).is_none();
        if cluster.faults.crashes_permanently(key, now) && has_image && !has_crashed {
            report_crash(cluster, key, FAILED_START_EXIT_CODE);
        }
        return;
    }
    match stage {
        PodStage::Pulling => finish_pull(cluster, key, pod),
        PodStage::PullFailed => {
            if let Some(image) = unavailable_image(pod) {
                let message = format!("Back-off pulling image \"{image}\"");
                let waiting = WaitingState { reason: "ImagePullBackOff", message: &message };
                write_status(cluster, key, PodStage::PullFailed, Some(waiting));
                cluster.warn(key, "Failed", "Error: ImagePullBackOff");
            }
        }
        PodStage::Initializing => {
            enter_stage(cluster, key, PodStage::Starting);
            if workers::is_worker(pod) {
                return workers::start(cluster, key, pod);
            }
            directories::mark_written(cluster, key, pod);
            databases::notify_started(cluster, key, pod);
        }
        PodStage::Starting if jobs::is_job_pod(pod) && !workers::is_worker(pod) => {
            match directory_copy::run_task(cluster, key, pod) {
                None => enter_stage(cluster, key, PodStage::Ready),
                Some(Ok(())) => exit_containers(cluster, key, 0, None),
                Some(Err(error)) => exit_containers(cluster, key, 1, Some(error.to_string())),
            }
        }
        PodStage::Starting if databases::is_responding(cluster, key, pod) => {
            enter_stage(cluster, key, PodStage::Ready)
        }
        PodStage::Starting => pass_startup_probe(cluster, key),
        _ => {}
    }
}

/// Crashes a pod's containers. Returns whether they were running.
pub(crate) fn crash_containers(cluster: &mut SimCluster, key: &ObjectKey) -> bool {
    if !cluster.pod_stage(key).is_some_and(PodStage::is_running) {
        return false;
    }
    if cluster.get(key).is_some_and(workers::is_worker) {
        workers::kill(cluster, key);
        return true;
    }
    report_crash(cluster, key, 137);
    true
}

/// Reports that a pod's containers have exited with an error, and are waiting for a restart.
fn report_crash(cluster: &mut SimCluster, key: &ObjectKey, exit_code: i32) {
    set_stage(cluster, key, PodStage::Initializing);
    let message = "back-off restarting failed container";
    let waiting = WaitingState { reason: "CrashLoopBackOff", message };
    write_status(cluster, key, PodStage::Initializing, Some(waiting));
    let exit =
        json!({ "exitCode": exit_code, "reason": "Error", "finishedAt": cluster.timestamp() });
    cluster.modify("kubelet", key, |pod| {
        for container in items_mut(pod, "/status/containerStatuses") {
            put(container, &["lastState", "terminated"], exit.clone());
        }
    });
    cluster.warn(key, "BackOff", "Back-off restarting failed container");
}

pub(crate) fn restart(cluster: &mut SimCluster, key: &ObjectKey) {
    if cluster.pods.contains_key(key) {
        enter_stage(cluster, key, PodStage::Initializing);
    }
}

/// Stops a pod's process and restarts its container. The pod and its DNS name remain.
pub(crate) fn restart_in_place(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    expected_uid: &str,
) -> Result<(), SimApiError> {
    let pod = cluster.get_shared(key).filter(|pod| uid(&pod.value) == expected_uid);
    let pod =
        pod.ok_or_else(|| SimApiError::Stale(format!("{key} has been deleted or replaced")))?;
    if !is_terminating(&pod.value) && cluster.pod_stage(key).is_some_and(PodStage::is_running) {
        databases::notify_exited(cluster, key, &pod.value);
        restart(cluster, key);
    }
    Ok(())
}

/// Makes a pod fail its readiness probe while its containers keep running.
pub(crate) fn fail_readiness(cluster: &mut SimCluster, key: &ObjectKey) {
    if cluster.pod_stage(key) == Some(PodStage::Ready) {
        enter_stage(cluster, key, PodStage::Starting);
    }
}

fn init_ms(pod: &Value) -> u64 {
    if list(pod, "/spec/initContainers").is_empty() { 0 } else { INIT_MS }
}

fn images(pod: &Value) -> Vec<String> {
    let containers = ["/spec/initContainers", "/spec/containers"];
    let containers = containers.into_iter().flat_map(|pointer| list(pod, pointer));
    containers.map(|container| text(container, "/image").to_owned()).collect()
}

fn unavailable_image(pod: &Value) -> Option<String> {
    images(pod)
        .into_iter()
        .find(|image| image.rsplit_once(':').is_some_and(|(_, tag)| tag.contains(NO_SUCH_IMAGE)))
}

fn has_images(cluster: &SimCluster, pod: &Value) -> bool {
    let pulled = cluster.images.get(node_name(pod));
    images(pod).iter().all(|image| pulled.is_some_and(|pulled| pulled.contains(image)))
}

/// Records that a pod's node has the pod's images.
pub(crate) fn store_images(cluster: &mut SimCluster, pod: &Value) {
    cluster.images.entry(node_name(pod).to_owned()).or_default().extend(images(pod));
}

fn finish_pull(cluster: &mut SimCluster, key: &ObjectKey, pod: &Value) {
    if let Some(image) = unavailable_image(pod) {
        let message = format!("failed to pull and unpack image \"{image}\": {image}: not found");
        enter_stage(cluster, key, PodStage::PullFailed);
        let waiting = WaitingState { reason: "ErrImagePull", message: &message };
        write_status(cluster, key, PodStage::PullFailed, Some(waiting));
        cluster.warn(key, "Failed", &format!("Failed to pull image \"{image}\": {message}"));
        return;
    }
    store_images(cluster, pod);
    enter_stage(cluster, key, PodStage::Initializing);
}

/// Stops a pod's processes, and removes the pod after a delay.
fn stop(cluster: &mut SimCluster, key: &ObjectKey, pod: &Value) {
    let now = cluster.clock_ms;
    match cluster.pods.get(key).copied() {
        // The pod never started or has finished, so there is nothing to stop.
        None | Some(PodLifecycle { stage: PodStage::Exited, .. }) => cluster.remove(key),
        Some(PodLifecycle { stage: PodStage::Stopping, since_ms }) => {
            databases::notify_exited(cluster, key, pod);
            if now >= since_ms + PRE_STOP_MAX_MS || !databases::is_in_pre_stop(cluster, key, pod) {
                databases::notify_dns_removed(cluster, key, pod);
                cluster.remove(key);
            }
        }
        Some(_) => set_stage(cluster, key, PodStage::Stopping),
    }
}

/// Removes a pod immediately and kills its process.
fn force_remove_pod(cluster: &mut SimCluster, key: &ObjectKey) {
    let Some(live) = cluster.get_shared(key) else { return };
    databases::notify_killed(cluster, key, &live.value);
    databases::notify_dns_removed(cluster, key, &live.value);
    cluster.remove(key);
}

/// Ends a Job's pod with an exit code and an optional termination message.
pub(crate) fn exit_containers(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    code: i64,
    message: Option<String>,
) {
    set_stage(cluster, key, PodStage::Exited);
    let (phase, reason) = if code == 0 { ("Succeeded", "Completed") } else { ("Failed", "Error") };
    let mut terminated = json!({ "exitCode": code, "reason": reason });
    if let Some(message) = message {
        put(&mut terminated, &["message"], json!(message));
    }
    cluster.modify("kubelet", key, |pod| {
        put(pod, &["status", "phase"], json!(phase));
        for condition in items_mut(pod, "/status/conditions") {
            if matches!(text(condition, "/type"), "Ready" | "ContainersReady") {
                put(condition, &["status"], json!("False"));
            }
        }
        for container in items_mut(pod, "/status/containerStatuses") {
            put(container, &["state"], json!({ "terminated": terminated }));
            put(container, &["ready"], json!(false));
            put(container, &["started"], json!(false));
        }
    });
}

fn enter_stage(cluster: &mut SimCluster, key: &ObjectKey, stage: PodStage) {
    set_stage(cluster, key, stage);
    write_status(cluster, key, stage, None);
}

/// Marks a running, unready container as having passed its startup probe.
fn pass_startup_probe(cluster: &mut SimCluster, key: &ObjectKey) {
    let has_passed = |pod: &Value| {
        list(pod, "/status/containerStatuses").iter().all(|status| status["started"] == json!(true))
    };
    if cluster.get(key).is_some_and(|pod| !has_passed(pod)) {
        cluster.modify("kubelet", key, |pod| {
            for container in items_mut(pod, "/status/containerStatuses") {
                put(container, &["started"], json!(true));
            }
        });
    }
}

/// Why a container is not running.
#[derive(Clone, Copy)]
struct WaitingState<'a> {
    reason: &'a str,
    message: &'a str,
}

/// Writes a pod's stage to its status, as a kubelet would.
fn write_status(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    stage: PodStage,
    waiting: Option<WaitingState<'_>>,
) {
    let Some(live) = cluster.get_shared(key) else { return };
    let pod = &live.value;
    let now = cluster.timestamp();
    let running = stage.is_running();
    let ready = stage == PodStage::Ready;
    let status_of = |yes: bool| if yes { "True" } else { "False" };
    let containers = list(pod, "/spec/containers").iter().map(|container| {
        let mut status = container_status(pod, container, waiting);
        let last = at(pod, "/status/containerStatuses/0/lastState");
        if !last.is_null() {
            put(&mut status, &["lastState"], last.clone());
            status["restartCount"] = at(pod, "/status/containerStatuses/0/restartCount").clone();
        }
        if running {
            let since = text(pod, "/status/containerStatuses/0/state/running/startedAt");
            let since = if since.is_empty() { now.as_str() } else { since };
            put(&mut status, &["state"], json!({ "running": { "startedAt": since } }));
            put(&mut status, &["started"], json!(ready));
            put(&mut status, &["ready"], json!(ready));
        }
        status
    });
    let init_statuses = list(pod, "/spec/initContainers").iter().map(|container| {
        let mut status = container_status(pod, container, waiting);
        if running {
            let mut done = json!({ "terminated": { "exitCode": 0, "reason": "Completed" } });
            if let Some(message) = databases::unclean_stop_message(cluster, key, pod) {
                put(&mut done, &["terminated", "message"], json!(message));
            }
            put(&mut status, &["state"], done);
            put(&mut status, &["ready"], json!(true));
        }
        status
    });
    let unchanged = list(&live.value, "/status/conditions")
        .iter()
        .find(|condition| condition["type"] == "Ready" && condition["status"] == status_of(ready));
    let ready_since =
        unchanged.and_then(|condition| condition["lastTransitionTime"].as_str()).unwrap_or(&now);
    let mut status = json!({
        "phase": if running { "Running" } else { "Pending" },
        "startTime": at(pod, "/status/startTime"),
        "podIP": at(pod, "/status/podIP"),
        "conditions": [
            { "type": "PodScheduled", "status": "True" },
            { "type": "Initialized", "status": status_of(running) },
            { "type": "ContainersReady", "status": status_of(ready) },
            { "type": "Ready", "status": status_of(ready), "lastTransitionTime": ready_since },
        ],
        "containerStatuses": containers.collect::<Vec<_>>(),
    });
    if init_statuses.len() > 0 {
        put(&mut status, &["initContainerStatuses"], init_statuses.collect());
    }
    if at(&status, "/startTime").is_null() {
        put(&mut status, &["startTime"], json!(now));
        put(&mut status, &["podIP"], json!(cluster.next_address("10.244")));
    }
    cluster.set_status(key, &[], status);
}

/// Returns the status of a container that is not running yet.
fn container_status(pod: &Value, container: &Value, waiting: Option<WaitingState<'_>>) -> Value {
    let image = text(container, "/image");
    let has_init = !list(pod, "/spec/initContainers").is_empty();
    let default_reason = if has_init { "PodInitializing" } else { "ContainerCreating" };
    let waiting = match waiting {
        Some(WaitingState { reason, message })
            if unavailable_image(pod).is_none_or(|failed| failed == image) =>
        {
            json!({ "reason": reason, "message": message })
        }
        _ => json!({ "reason": default_reason }),
    };
    json!({
        "name": at(container, "/name"), "image": image, "ready": false, "started": false,
        "restartCount": 0, "state": { "waiting": waiting },
    })
}

/// Force-deletes a pod, without a grace period. Succeeds if it is already deleted.
pub(crate) fn force_delete_pod(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    expected_uid: &str,
) -> Result<(), SimApiError> {
    let Some(live) = cluster.get(key) else { return Ok(()) };
    check_uid(key, live, expected_uid)?;
    force_remove_pod(cluster, key);
    Ok(())
}

/// Completes due database operations, and updates the pods of removed members. If a removed
/// member's process exits, the kubelet restarts it as a new member.
fn process_departures(cluster: &mut SimCluster) {
    if !cluster.databases.values().any(Simulated::has_pending_work) {
        return;
    }
    let now = cluster.clock_ms;
    cluster.databases.for_each_mut(|sim| sim.finish_due(now));
    // This runs on every tick, so resolve the addresses of only the affected pods.
    let departing: BTreeSet<String> = cluster
        .databases
        .values()
        .flat_map(Simulated::departing_hosts)
        .map(str::to_owned)
        .collect();
    for key in cluster.keys_where(Kind::Pod, |key, _| departing.contains(&key.name)) {
        let Some(live) = cluster.get_shared(&key) else { continue };
        let Some(member) = SimMember::of(&key, &live.value) else { continue };
        let sim = cluster.databases.get(&member.database);
        match sim.and_then(|sim| sim.removal_reaction(&member.address, now)) {
            Some(RemovalReaction::Exits) => {
                databases::notify_exited(cluster, &key, &live.value);
                restart(cluster, &key);
            }
            Some(RemovalReaction::StopsResponding) => fail_readiness(cluster, &key),
            None => {}
        }
    }
}

pub(crate) fn zone_of(cluster: &SimCluster, node: &str) -> Option<String> {
    topology_domain(cluster.node(node)?, LABEL_ZONE).map(str::to_owned)
}
