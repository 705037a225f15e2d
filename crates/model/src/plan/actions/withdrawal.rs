//! Withdraws a terminating IoTDB DataNode from DNS.
//!
//! A headless Service publishes a pod until its network is gone. A peer that connects just then
//! gets no response, and IoTDB's replication client has no timeout. If the name stops resolving
//! first, the peer fails at once and retries. The Service therefore selects one more label than the
//! StatefulSet, and tsinfra removes that label after it has deleted the pod.
//!
//! A ClusterIP Service for each member would not help: kube-proxy also forwards new connections to
//! the old address for a moment.

use serde_json::{Value, json};

use crate::k8s::object::{LABEL_ENGINE, LABEL_POOL};
use crate::k8s::views::{ObjectView, ServiceView};

/// True if tsinfra has added the label to a headless Service's selector. An imported Service can
/// select the label too, but then its StatefulSet needs the label.
pub fn is_enabled(service: &Value) -> bool {
    let selects = |label| ServiceView(service).selector().and_then(|labels| labels.get(label));
    selects(LABEL_ENGINE).and(selects(LABEL_POOL)).is_some()
}

/// Returns the merge patch that removes the label from the pod with this UID, once it has been
/// deleted. A pod that keeps running must never lose its DNS name.
pub fn patch(pod: &Value, uid: &str) -> Option<Value> {
    let pod = ObjectView(pod);
    (pod.uid() == Some(uid) && pod.deleted_at().is_some() && pod.label(LABEL_ENGINE).is_some())
        .then(|| json!({ "metadata": { "labels": { LABEL_ENGINE: null } } }))
}
