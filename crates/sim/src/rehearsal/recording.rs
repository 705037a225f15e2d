//! The result of a trial, and the recording of an operation's fault-free run. Trials replay the
//! recording up to their first fault: until then, all send the same requests and get the same
//! responses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tsinfra_model::plan::Plan;

use super::faults::schedule::NamedFault;
use super::faults::write_request::WriteResponse;
use super::monitors::actor_monitor::ActorMonitor;
use super::monitors::rules::{QuorumGroup, ReadyMembers, SafetyMonitor};
use super::object_changes::ObjectChanges;
use crate::sandbox::SimCluster;

/// A fault-free run that can be partly replayed.
#[derive(Clone, Debug, Default)]
pub struct Recording {
    pub(super) plan: Option<Arc<Plan>>,
    /// The result of each write request and each wait, in order.
    pub(super) frames: Vec<RecordedFrame>,
    /// The state of the monitors and logs before each write request.
    pub(super) checkpoints: Vec<EffectCheckpoint>,
    pub(super) report: Option<TrialReport>,
}

#[derive(Clone, Debug)]
pub(super) struct RecordedFrame {
    pub(super) after: SimCluster,
    /// The response to a write request, or `None` if the run was waiting instead.
    pub(super) response: Option<WriteResponse>,
}

#[derive(Clone, Debug)]
pub(super) struct EffectCheckpoint {
    pub(super) rules: SafetyMonitor,
    pub(super) monitor: ActorMonitor,
    pub(super) last_observed: Option<SimCluster>,
    /// One log line per write request.
    pub(super) journal: Vec<String>,
    pub(super) actions: Vec<(usize, String)>,
}

impl Recording {
    /// True if the recorded run violated no safety rule.
    pub(super) fn is_safe(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.violations.is_empty())
    }

    /// Builds a trial's report from the recorded run, for a trial whose fault at request number
    /// `effect` changed nothing.
    pub(super) fn report_for_harmless_fault(
        &self,
        effect: usize,
        holder: &str,
        injected: &NamedFault,
    ) -> Option<TrialReport> {
        let mut report = self.report.clone()?;
        report.follow_ups.clear();
        report.injected.push(injected.clone());
        let fault = injected.fault;
        let is_effect_line = |line: &&mut String| line.contains(&format!("  {holder} {effect}: "));
        if let Some(line) = report.journal.iter_mut().find(is_effect_line) {
            line.push_str(&format!("  <- {fault}"));
        }
        // After a fault that takes members down, the minimum of ready members is no longer tracked.
        if let Some(before) = self.checkpoints.get(effect).filter(|_| fault.disrupts_members()) {
            report.min_ready = before.rules.min_ready();
        }
        Some(report)
    }
}

/// The result of one trial.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TrialReport {
    /// Rule violations and unexpected outcomes.
    pub violations: Vec<String>,
    /// The name of each write request in the run with injected faults.
    pub requests: Vec<String>,
    /// The faults that occurred.
    pub injected: Vec<NamedFault>,
    /// The number of fault-free reruns that were needed until the plan was empty.
    pub reruns: usize,
    /// The number of refusals whose suggested fix was applied.
    pub fixes: usize,
    /// True if the trial ended at a refusal whose fix needs the previous stack file.
    pub is_unfinished: bool,
    /// One log line per write.
    pub journal: Vec<String>,
    pub final_objects: BTreeSet<String>,
    /// The simulated duration of the run with injected faults.
    pub duration: Duration,
    /// The request number and description of each action in the run with injected faults.
    pub actions: Vec<(usize, String)>,
    /// The lowest ready count of each group since all of its members were ready.
    pub min_ready: BTreeMap<QuorumGroup, ReadyMembers>,
    /// The objects that had changed when tsinfra was killed, or `None` if it was not killed.
    pub crash_changes: Option<ObjectChanges>,
    /// The plans that followed the first one, if the trial has no faults.
    pub follow_ups: Vec<Arc<Plan>>,
}
