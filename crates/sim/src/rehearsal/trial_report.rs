//! The result of one trial.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::object_changes::ObjectChanges;

/// The most reruns that a trial may need to converge.
pub const RERUNS_MAX: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrialReport {
    /// Rule violations and unexpected outcomes.
    pub violations: Vec<String>,
    /// The number of write requests in the run with injected faults.
    pub effects: usize,
    /// The number of fault-free reruns that were needed until the plan was empty.
    pub reruns: usize,
    /// The number of refusals whose suggested fix was applied.
    pub fixes: usize,
    /// One log line per write.
    pub journal: Vec<String>,
    pub final_objects: BTreeSet<String>,
    /// The simulated duration of the run with injected faults.
    pub duration: Duration,
    /// The request number and description of each action in the run with injected faults.
    pub actions: Vec<(usize, String)>,
    /// The lowest ready count since all members were ready, and the total, by cluster and group (`control` or `storing`).
    pub min_ready: BTreeMap<(String, String), (usize, usize)>,
    /// The objects that had changed when tsinfra was killed, or `None` if it was not killed.
    pub crash_changes: Option<ObjectChanges>,
}
