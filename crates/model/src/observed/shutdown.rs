//! Clusters that `tsinfra stop` has shut down.
//!
//! The record is a label on each StatefulSet, not a field of the state. An older tsinfra cannot
//! drop the label when it saves the state, and the record is deleted together with the cluster.

use serde::Serialize;

use super::{LiveObject, Observed};
use crate::k8s::object::{LABEL_STACK, LABEL_STOPPED};

/// The largest pool size that the label can record. A larger value was not written by tsinfra.
const MEMBERS_MAX: u32 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Shutdown {
    /// No pod of the cluster exists.
    Complete,
    /// A stop or a start is running, or was interrupted.
    Partial,
}

impl LiveObject {
    /// The number of members that a StatefulSet had when it was stopped, or `None` if it is not
    /// marked as stopped.
    pub fn stopped_replicas(&self) -> Option<u32> {
        self.label(LABEL_STOPPED)?.parse().ok().filter(|count| (1..=MEMBERS_MAX).contains(count))
    }
}

impl Observed {
    /// How far a cluster is shut down, or `None` if it is not marked as stopped.
    pub fn shutdown(&self, stack: &str, cluster: &str) -> Option<Shutdown> {
        let sets =
            || self.sets_of(cluster).filter(|(_, set)| set.label(LABEL_STACK) == Some(stack));
        sets().find_map(|(_, live)| live.stopped_replicas())?;
        let is_down = sets().all(|(key, live)| {
            live.as_set().replicas() == Some(0) && self.pods_of(key).next().is_none()
        });
        Some(if is_down { Shutdown::Complete } else { Shutdown::Partial })
    }
}
