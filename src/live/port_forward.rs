//! A port forwarded to a pod through the API server, as `kubectl port-forward` does, and which pods one may lead to.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::Portforwarder;
use serde_json::Value;
use tokio::time::timeout;

use crate::live::errors::{Asked, Trouble};
use crate::live::listing::list;
use crate::live::request::Link;
use crate::observed::List;
use crate::world::Unseen;

/// How long to wait for the reason of a connection that has ended.
const REASON_LIMIT: Duration = Duration::from_millis(200);

/// Why a port was not forwarded.
#[derive(Debug)]
pub(super) struct NotForwarded {
    /// The reason, as a sentence without its end.
    pub(super) why: String,
    /// Whether the user may not: then no other pod needs to be tried.
    pub(super) is_forbidden: bool,
}

/// Forwards a port of a pod, named by its namespace and its name.
pub(super) async fn forwarded(
    link: &Link,
    (namespace, pod): (&str, &str),
    port: u16,
) -> Result<Portforwarder, NotForwarded> {
    let pods: Api<Pod> = Api::namespaced(link.client.clone(), namespace);
    pods.portforward(pod, &[port]).await.map_err(|error| {
        let ask = Asked {
            verb: "get,create",
            resource: "pods/portforward",
            group: "",
            namespace: Some(namespace),
        };
        let trouble = Trouble::of(&link.server, &error);
        let why = format!("forwarding port {port}: {}", trouble.explain(&ask));
        let is_forbidden = match trouble {
            Trouble::Failed(failure) => matches!(failure.code, 401 | 403),
            _ => false,
        };
        NotForwarded { why, is_forbidden }
    })
}

/// Why what went over a forwarded port broke, in the node's own words, e.g. "connection refused": they come on a channel of
/// their own.
pub(super) async fn reason(forward: &mut Portforwarder, port: u16) -> Option<String> {
    let said = timeout(REASON_LIMIT, forward.take_error(port)?).await.ok().flatten()?;
    Some(said.trim().to_owned())
}

/// The pods of a list that are fit, by name.
pub(super) async fn pods(
    link: &Link,
    wanted: &List,
    is_fit: impl Fn(&Value) -> bool,
) -> Result<Vec<String>, Unseen> {
    let listed = list(link, wanted).await?;
    let pods = listed.items.iter().map(|pod| &pod.value).filter(|pod| is_fit(pod));
    let mut names: Vec<String> =
        pods.filter_map(|pod| pod["metadata"]["name"].as_str().map(str::to_owned)).collect();
    names.sort();
    Ok(names)
}

/// Whether a pod is about to end.
pub(super) fn is_leaving(pod: &Value) -> bool {
    !pod["metadata"]["deletionTimestamp"].is_null()
}

/// Whether a pod is ready, and stays.
pub(super) fn is_ready(pod: &Value) -> bool {
    let conditions = pod["status"]["conditions"].as_array();
    !is_leaving(pod)
        && conditions
            .into_iter()
            .flatten()
            .any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_pods_that_are_ready_and_stay_are_asked() {
        let ready = json!([{ "type": "Ready", "status": "True" }]);
        assert!(is_ready(&json!({ "metadata": {}, "status": { "conditions": ready } })));
        let leaving = json!({ "deletionTimestamp": "2026-11-22T09:00:00Z" });
        assert!(!is_ready(&json!({ "metadata": leaving, "status": { "conditions": ready } })));
        let not_yet = json!([{ "type": "Ready", "status": "False" }]);
        assert!(!is_ready(&json!({ "metadata": {}, "status": { "conditions": not_yet } })));
        assert!(!is_ready(&json!({ "metadata": {} })));
    }
}
