//! Builds the manifests of all Jobs: one container that runs once, without privileges or sidecars.

use serde_json::{Value, json};

use super::object::{Kind, Labels};

/// The value `false` keeps Cluster Autoscaler from evicting a pod.
pub const ANNOTATION_SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

pub struct JobBuilder<'a> {
    /// The labels of the Job and of its pod.
    pub labels: Labels,
    pub retries: u32,
    pub deadline_seconds: u64,
    /// How long Kubernetes keeps the finished Job. A CronJob deletes its Jobs itself.
    pub ttl_seconds: Option<u32>,
    pub suspend: Option<bool>,
    pub pull_secrets: Vec<&'a str>,
    /// The capabilities that the container keeps. `None` omits the list.
    pub capabilities: Option<&'a [&'a str]>,
    /// The other fields of the pod's spec.
    pub pod: Value,
    /// The other fields of the container.
    pub container: Value,
}

impl JobBuilder<'_> {
    /// Returns a Job. `name` can derive the Job's name from the manifest. That manifest lacks the
    /// opt-outs of [`undisturbed`], which do not affect the Job's task.
    pub fn job(self, namespace: &str, name: impl FnOnce(&Value) -> String) -> Value {
        let mut job = json!({
            "apiVersion": Kind::Job.api_version(),
            "kind": Kind::Job.as_str(),
            "metadata": { "namespace": namespace, "labels": self.labels },
        });
        job["spec"] = self.spec();
        job["metadata"]["name"] = json!(name(&job));
        undisturbed(job)
    }

    /// Returns the `jobTemplate` of a CronJob.
    pub fn template(self) -> Value {
        undisturbed(json!({ "spec": self.spec() }))
    }

    fn spec(self) -> Value {
        let Self { mut pod, mut container, .. } = self;
        container["terminationMessagePolicy"] = json!("FallbackToLogsOnError");
        container["securityContext"] = json!({
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"] },
        });
        if let Some(capabilities) = self.capabilities {
            container["securityContext"]["capabilities"]["add"] = json!(capabilities);
        }
        pod["containers"] = json!([container]);
        pod["restartPolicy"] = json!("Never");
        pod["enableServiceLinks"] = json!(false);
        if !self.pull_secrets.is_empty() {
            pod["imagePullSecrets"] =
                self.pull_secrets.iter().map(|name| json!({ "name": name })).collect();
        }
        let mut spec = json!({
            "backoffLimit": self.retries,
            "activeDeadlineSeconds": self.deadline_seconds,
            "template": { "metadata": { "labels": self.labels }, "spec": pod },
        });
        if let Some(seconds) = self.ttl_seconds {
            spec["ttlSecondsAfterFinished"] = json!(seconds);
        }
        if let Some(suspend) = self.suspend {
            spec["suspend"] = json!(suspend);
        }
        spec
    }
}

/// Opts out of injected sidecars, which would keep the Job from completing, and of the evictions of
/// node autoscalers.
fn undisturbed(mut job: Value) -> Value {
    let pod = &mut job["spec"]["template"]["metadata"];
    pod["labels"]["sidecar.istio.io/inject"] = json!("false");
    pod["annotations"]["linkerd.io/inject"] = json!("disabled");
    pod["annotations"][ANNOTATION_SAFE_TO_EVICT] = json!("false");
    pod["annotations"]["karpenter.sh/do-not-disrupt"] = json!("true");
    job
}
