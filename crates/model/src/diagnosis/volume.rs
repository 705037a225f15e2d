//! Diagnoses a PersistentVolume, in particular after the deletion of its PVC.

use super::affinity::node_of_volume;
use crate::k8s::object::ObjectKey;
use crate::observed::{LiveObject, Observed};

/// The namespace in which Kubernetes stores the Events of cluster-scoped objects.
pub const VOLUME_EVENTS_NAMESPACE: &str = "default";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeCondition<'a> {
    Available,
    Bound,
    /// The PVC was deleted, and the reclaim policy keeps the data.
    ReleasedWithData,
    /// The PVC was deleted, and the driver has yet to delete the data.
    Deleting(PendingDeletion<'a>),
    Unknown {
        phase: &'a str,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingDeletion<'a> {
    /// The error of the last attempt, if it failed and tsinfra can read the error.
    pub error: Option<&'a str>,
    /// The node that holds the data, if the volume is tied to one.
    pub node: Option<&'a str>,
}

impl<'a> VolumeCondition<'a> {
    pub fn new(observed: &'a Observed, key: &'a ObjectKey, live: &'a LiveObject) -> Self {
        let volume = live.as_volume();
        match volume.phase().unwrap_or("Pending") {
            "Available" => Self::Available,
            "Bound" => Self::Bound,
            "Released" | "Failed" if volume.reclaim_policy() == Some("Delete") => {
                // An external provisioner leaves the phase at `Released`, and only emits an Event.
                let event =
                    observed.warnings(key).find(|event| event.reason == "VolumeFailedDelete");
                let error = volume.message().or(event.map(|event| event.message.as_str()));
                Self::Deleting(PendingDeletion {
                    error,
                    node: node_of_volume(observed, &live.value),
                })
            }
            "Released" | "Failed" => Self::ReleasedWithData,
            phase => Self::Unknown { phase },
        }
    }
}

impl std::fmt::Display for PendingDeletion<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (self.error, self.node) {
            (Some(error), _) => {
                write!(f, "the CSI driver failed to delete it: {}", error.trim_end_matches('.'))
            }
            (None, Some(node)) => write!(
                f,
                "the CSI driver has not deleted it yet, and cannot while node {node} is down or deleted"
            ),
            (None, None) => {
                f.write_str("the CSI driver has not deleted it yet; its Events show any error")
            }
        }
    }
}

/// Returns when a volume's PVC was deleted. `None` if the volume is not `Released`, or if Kubernetes
/// is older than 1.29.
pub fn released_at(live: &LiveObject) -> Option<jiff::Timestamp> {
    let volume = live.as_volume();
    if volume.phase() != Some("Released") {
        return None;
    }
    volume.phase_since()?.parse().ok()
}
