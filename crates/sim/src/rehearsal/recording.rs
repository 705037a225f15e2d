//! Records an operation's fault-free run, which trials replay up to their first fault. Until then, all trials send the same
//! requests and get the same responses.

use std::sync::Arc;

use tsinfra_model::plan::Plan;

use super::faults::fault::Fault;
use super::faults::write_request::WriteResponse;
use super::monitors::actor_monitor::ActorMonitor;
use super::monitors::rules::SafetyMonitor;
use super::trial_report::TrialReport;
use crate::sandbox::SimCluster;

/// A fault-free run that can be partly replayed.
#[derive(Clone, Debug, Default)]
pub struct Recording {
    pub(super) plan: Option<Arc<Plan>>,
    /// The result of each write request and each wait, in order.
    frames: Vec<RecordedFrame>,
    /// The state of the monitors and logs before each write request.
    checkpoint: Vec<EffectCheckpoint>,
    pub(super) report: Option<TrialReport>,
}

#[derive(Clone, Debug)]
struct RecordedFrame {
    after: SimCluster,
    /// The response to a write request, or `None` if the run was waiting instead.
    response: Option<WriteResponse>,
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

    /// Builds a trial's report from the recorded run, for a trial whose fault at request number `effect` changed nothing.
    pub(super) fn report_for_harmless_fault(
        &self,
        effect: usize,
        holder: &str,
        fault: Fault,
    ) -> Option<TrialReport> {
        let mut report = self.report.clone()?;
        let is_effect_line = |line: &&mut String| line.contains(&format!("  {holder} {effect}: "));
        if let Some(line) = report.journal.iter_mut().find(is_effect_line) {
            line.push_str(&format!("  <- {fault}"));
        }
        // After a fault that takes members down, the minimum of ready members is no longer tracked.
        if let Some(before) = self.checkpoint.get(effect).filter(|_| fault.disrupts_members()) {
            report.min_ready = before.rules.min_ready();
        }
        Some(report)
    }

    pub(super) fn push_checkpoint(&mut self, before: EffectCheckpoint) {
        self.checkpoint.push(before);
    }

    pub(super) fn push_frame(&mut self, after: SimCluster, response: Option<WriteResponse>) {
        self.frames.push(RecordedFrame { after, response });
    }

    pub(super) fn checkpoint(&self, effect: usize) -> Option<&EffectCheckpoint> {
        self.checkpoint.get(effect)
    }

    /// Returns the cluster and response after a recorded write or wait. Panics if none exists: trials must be deterministic.
    pub(super) fn frame(&self, number: usize) -> (SimCluster, Option<WriteResponse>) {
        let RecordedFrame { after, response } = &self.frames[number];
        (after.clone(), response.clone())
    }
}
