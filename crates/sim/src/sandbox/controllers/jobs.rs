//! A minimal Job controller for helper Jobs: one pod at a time, retries, a deadline, and the Pod
//! Security check for host paths.

use serde_json::{Value, json};
use tsinfra_model::k8s::object::{Kind, LABEL_JOB, ObjectKey};
use tsinfra_model::names;
use tsinfra_model::plan::actions::job;

use crate::sandbox::api_server::requests;
use crate::sandbox::backups::workers;
use crate::sandbox::cluster::SimCluster;
use crate::sandbox::controllers::stateful_sets::CONTROLLER_MANAGER;
use crate::sandbox::values::{
    at, is_terminating, list, owner_references, owner_uid, put, text, uid,
};

pub(crate) fn run(cluster: &mut SimCluster) {
    workers::run(cluster);
    for key in cluster.keys_where(Kind::Job, |_, job| is_active(job)) {
        if let Some(live) = cluster.get_shared(&key) {
            reconcile(cluster, &key, &live.value);
        }
    }
}

/// Returns whether a Job is neither suspended nor finished.
pub(crate) fn is_active(job: &Value) -> bool {
    at(job, "/spec/suspend") != true
        && !job::has_condition(job, "Complete")
        && !job::has_condition(job, "Failed")
}

pub(crate) fn is_job_pod(pod: &Value) -> bool {
    text(pod, "/metadata/ownerReferences/0/kind") == Kind::Job.as_str()
}

fn reconcile(cluster: &mut SimCluster, key: &ObjectKey, job: &Value) {
    if at(job, "/status/startTime").is_null() {
        cluster.set_status(key, &["startTime"], json!(cluster.timestamp()));
        return;
    }
    let pods =
        cluster.with_prefix(names::pod_prefix(key)).filter(|(_, pod)| owner_uid(pod) == uid(job));
    let pods: Vec<ObjectKey> = pods.map(|(pod, _)| pod.clone()).collect();
    let phase = |pod: &ObjectKey| cluster.get(pod).map_or("", |pod| text(pod, "/status/phase"));
    let failed = pods.iter().filter(|pod| phase(pod) == "Failed").count();
    if pods.iter().any(|pod| phase(pod) == "Succeeded") {
        let time = cluster.timestamp();
        cluster.set_status(key, &["completionTime"], json!(time));
        let message = "Reached expected number of succeeded pods";
        finish(cluster, key, "Complete", "CompletionsReached", message);
        return;
    }
    let deadline = at(job, "/spec/activeDeadlineSeconds").as_i64();
    let is_past_deadline = deadline
        .is_some_and(|seconds| cluster.seconds_since(text(job, "/status/startTime")) >= seconds);
    if failed as u64 > at(job, "/spec/backoffLimit").as_u64().unwrap_or(6) {
        let message = "Job has reached the specified backoff limit";
        finish(cluster, key, "Failed", "BackoffLimitExceeded", message);
    } else if is_past_deadline {
        for pod in &pods {
            requests::begin_deletion(cluster, pod);
        }
        let message = "Job was active longer than specified deadline";
        finish(cluster, key, "Failed", "DeadlineExceeded", message);
    } else if pods.len() == failed {
        create_pod(cluster, key, job, failed);
    }
}

fn finish(cluster: &mut SimCluster, key: &ObjectKey, kind: &str, reason: &str, message: &str) {
    let mut condition =
        json!({ "type": kind, "status": "True", "reason": reason, "message": message });
    if cluster.get(key).is_some_and(workers::is_worker) {
        condition["lastTransitionTime"] = json!(cluster.timestamp());
    }
    cluster.set_status(key, &["conditions"], json!([condition]));
}

fn create_pod(cluster: &mut SimCluster, key: &ObjectKey, job: &Value, number: usize) {
    let template = at(job, "/spec/template");
    let namespace = key.namespace.as_deref().unwrap_or_default();
    // A deterministic stand-in for the random five-character suffix.
    let suffix = uid(job).get(..4).unwrap_or_default();
    let name = format!("{}-{suffix}{}", key.name, number % 10);
    if let Some(reason) = pod_security_violation(cluster, namespace, template) {
        let reason = format!("Error creating: pods \"{name}\" is forbidden: {reason}");
        cluster.warn(key, "FailedCreate", &reason);
        return;
    }
    let mut pod = json!({ "metadata": at(template, "/metadata"), "spec": at(template, "/spec") });
    put(&mut pod, &["metadata", "labels", LABEL_JOB], json!(key.name));
    put(&mut pod, &["metadata", "ownerReferences"], owner_references(key, job));
    let pod_key = ObjectKey::namespaced(Kind::Pod, namespace, name);
    if let Err(error) = requests::create(cluster, &pod_key, &pod, CONTROLLER_MANAGER) {
        cluster.warn(key, "FailedCreate", &format!("Error creating: {error}"));
    }
}

/// Returns why a namespace rejects a pod. Only one Pod Security rule is modeled: levels below
/// `privileged` forbid `hostPath` volumes.
fn pod_security_violation(
    cluster: &SimCluster,
    namespace: &str,
    template: &Value,
) -> Option<String> {
    let namespace = cluster.get(&ObjectKey::cluster_scoped(Kind::Namespace, namespace))?;
    let level =
        at(namespace, "/metadata/labels").get("pod-security.kubernetes.io/enforce")?.as_str()?;
    let mut volumes = list(template, "/spec/volumes").iter();
    let mounted = volumes.find(|volume| volume.get("hostPath").is_some())?;
    (level != "privileged" && !is_terminating(namespace)).then(|| {
        format!(
            "violates PodSecurity \"{level}:latest\": hostPath volumes (volume \"{}\")",
            text(mounted, "/name")
        )
    })
}
