//! Diagnoses a Kubernetes Node.

use std::collections::BTreeSet;

use crate::k8s::object::{Kind, ObjectKey};
use crate::observed::{LiveObject, Observed};

/// The maximum number of Nodes that are read at once to explain unready pods.
const SUSPECT_NODES_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeCondition<'a> {
    Ready,
    /// The kubelet reports a problem, or has never reported.
    NotReady {
        message: Option<&'a str>,
    },
    /// The kubelet has stopped reporting. Its pods may still run.
    Unreachable {
        since: Option<&'a str>,
    },
    Deleted,
    /// tsinfra has not read the Node.
    Unread,
}

impl<'a> NodeCondition<'a> {
    pub fn new(node: &'a LiveObject) -> Self {
        let ready = node.condition("Ready");
        let text = |name: &str| ready?[name].as_str().filter(|text| !text.is_empty());
        match text("status") {
            Some("True") => Self::Ready,
            Some("False") | None => Self::NotReady { message: text("message") },
            Some(_) => Self::Unreachable { since: text("lastTransitionTime") },
        }
    }

    pub fn named(observed: &'a Observed, name: &str) -> Self {
        match observed.node(name) {
            None => Self::Unread,
            Some(None) => Self::Deleted,
            Some(Some(node)) => Self::new(node),
        }
    }

    /// True if the Node is known to run no pods reliably.
    pub fn is_down(self) -> bool {
        match self {
            Self::NotReady { .. } | Self::Unreachable { .. } | Self::Deleted => true,
            Self::Ready | Self::Unread => false,
        }
    }

    /// Describes why the Node is down, as a clause.
    pub(super) fn problem(self, name: &str) -> Option<String> {
        let state = match self {
            Self::Ready | Self::Unread => return None,
            Self::Deleted => "no longer exists".to_owned(),
            Self::NotReady { message: Some(message) } => format!("is NotReady: {message}"),
            Self::NotReady { message: None } => "is NotReady".to_owned(),
            Self::Unreachable { since: Some(since) } => {
                format!("is NotReady (unreachable since {})", format_time(since))
            }
            Self::Unreachable { since: None } => "is NotReady (unreachable)".to_owned(),
        };
        Some(format!("node {name} {state}"))
    }
}

impl Observed {
    /// Returns the Nodes to read because they run unready pods: a Node's failure may explain why
    /// its pods are unready. The number is capped, and the result is empty if all Nodes were
    /// already listed.
    pub fn suspect_node_keys(&self) -> Vec<ObjectKey> {
        if self.has_nodes() {
            return Vec::new();
        }
        let pods = self.of_kind(Kind::Pod).filter(|(_, pod)| !pod.pod_state().serves());
        let names: BTreeSet<&str> = pods.filter_map(|(_, pod)| pod.as_pod().node_name()).collect();
        let keys = names.into_iter().map(|name| ObjectKey::cluster_scoped(Kind::Node, name));
        keys.take(SUSPECT_NODES_MAX).collect()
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
