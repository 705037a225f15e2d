//! Whether a node accepts a pod and can reach a volume, by kube-scheduler's filters `NodeAffinity`,
//! `TaintToleration`, `NodeUnschedulable`, `VolumeBinding` and `VolumeZone`.

use serde_json::{Value, json};

use super::object::LABEL_ZONE;
use super::pod_patch::items;
use super::views::{NodeView, ObjectView, PodView, VolumeView};

/// The reason that a node does not accept a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeMismatch<'a> {
    /// The node lacks a label of the pod's `nodeSelector`.
    Label {
        name: &'a str,
        value: &'a str,
    },
    Affinity,
    /// A taint that an administrator set.
    Taint {
        key: &'a str,
        value: &'a str,
        effect: &'a str,
    },
    Cordoned,
    /// The node is `NotReady`, or Kubernetes has tainted it because of its condition.
    Unhealthy,
}

impl NodeMismatch<'_> {
    /// True if the node is expected to accept the pod again after maintenance or a recovery.
    pub fn is_temporary(self) -> bool {
        matches!(self, Self::Cordoned | Self::Unhealthy)
    }
}

/// Returns why a node does not accept a pod or a pod template now. Permanent reasons come first.
pub fn mismatch<'a>(pod: PodView<'a>, node: &'a Value) -> Option<NodeMismatch<'a>> {
    let selector = pod.node_selector().and_then(Value::as_object).into_iter().flatten();
    let mut labels = selector.map(|(name, value)| (name, value.as_str().unwrap_or_default()));
    if let Some((name, value)) =
        labels.find(|(name, value)| ObjectView(node).label(name) != Some(value))
    {
        return Some(NodeMismatch::Label { name, value });
    }
    if !matches_terms(pod.node_terms(), node) {
        return Some(NodeMismatch::Affinity);
    }
    let blocks = |taint: &&Value| {
        matches!(text(taint, "effect"), "NoSchedule" | "NoExecute") && !tolerates(pod, taint)
    };
    let taints = || NodeView(node).taints().filter(blocks);
    if let Some(taint) =
        taints().find(|taint| !text(taint, "key").starts_with("node.kubernetes.io/"))
    {
        let [key, value, effect] = ["key", "value", "effect"].map(|field| text(taint, field));
        return Some(NodeMismatch::Taint { key, value, effect });
    }
    // The cordon's taint appears only after a delay.
    let cordon = || json!({ "key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule" });
    if NodeView(node).is_cordoned() && !tolerates(pod, &cordon()) {
        return Some(NodeMismatch::Cordoned);
    }
    let is_ready =
        ObjectView(node).condition("Ready").is_some_and(|ready| ready["status"] == "True");
    (!is_ready || taints().next().is_some()).then_some(NodeMismatch::Unhealthy)
}

pub fn accepts(pod: PodView<'_>, node: &Value) -> bool {
    mismatch(pod, node).is_none()
}

/// Returns why a node will not accept a pod even after maintenance or a recovery.
pub fn rejection<'a>(pod: PodView<'a>, node: &'a Value) -> Option<NodeMismatch<'a>> {
    mismatch(pod, node).filter(|why| !why.is_temporary())
}

/// True if a pod on this node can mount the PersistentVolume.
pub fn reaches(node: &Value, volume: &Value) -> bool {
    let zones = ObjectView(volume).label(LABEL_ZONE).zip(ObjectView(node).label(LABEL_ZONE));
    matches_terms(VolumeView(volume).node_terms(), node)
        && zones.is_none_or(|(all, zone)| all.split("__").any(|listed| listed == zone))
}

/// True if only some nodes may be able to mount the PersistentVolume.
pub fn is_restricted(volume: &Value) -> bool {
    VolumeView(volume).node_terms().len() > 0 || ObjectView(volume).label(LABEL_ZONE).is_some()
}

/// Returns the only zone that a volume's node affinity names. CSI drivers use their own labels,
/// such as `topology.ebs.csi.aws.com/zone`.
pub fn zone_of_volume(volume: &Value) -> Option<&str> {
    let terms = VolumeView(volume).node_terms().flat_map(|term| items(term, "matchExpressions"));
    let named = terms.filter(|requirement| {
        text(requirement, "key").ends_with("/zone") && requirement["operator"] == "In"
    });
    let mut zones =
        named.flat_map(|requirement| items(requirement, "values")).filter_map(Value::as_str);
    let first = zones.next()?;
    zones.all(|zone| zone == first).then_some(first)
}

/// True if there are no node selector terms, or if the node matches one of them.
pub fn matches_terms<'a>(
    mut terms: impl ExactSizeIterator<Item = &'a Value>,
    node: &Value,
) -> bool {
    let node = ObjectView(node);
    terms.len() == 0
        || terms.any(|term| {
            let (labels, fields) = (items(term, "matchExpressions"), items(term, "matchFields"));
            // An empty term matches no node.
            labels.len() + fields.len() > 0
                && labels
                    .iter()
                    .all(|requirement| meets(requirement, node.label(text(requirement, "key"))))
                && fields.iter().all(|requirement| meets(requirement, node.name()))
        })
}

fn meets(requirement: &Value, value: Option<&str>) -> bool {
    let values = items(requirement, "values");
    let is_listed = value.is_some_and(|value| values.iter().any(|listed| listed == value));
    let number = |text: Option<&str>| text?.parse::<i64>().ok();
    let numbers = || number(value).zip(number(values.first().and_then(Value::as_str)));
    match text(requirement, "operator") {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers().is_some_and(|(value, bound)| value > bound),
        "Lt" => numbers().is_some_and(|(value, bound)| value < bound),
        _ => false,
    }
}

fn tolerates(pod: PodView<'_>, taint: &Value) -> bool {
    pod.tolerations().any(|toleration| {
        let is_any = toleration["operator"] == "Exists";
        let is_same = |field| text(toleration, field) == text(taint, field);
        (text(toleration, "effect").is_empty() || is_same("effect"))
            && (text(toleration, "key").is_empty() && is_any || is_same("key"))
            && (is_any || is_same("value"))
    })
}

fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap_or_default()
}
