//! Samples the trials of a large plan. Each trial runs the whole plan, so one trial per request
//! would take quadratic time.

use std::collections::{BTreeMap, BTreeSet};

use tsinfra_model::plan::Plan;
use tsinfra_model::stack::Stack;

use super::faults::fault::{Fault, TrialCase};

/// A plan is tested exhaustively if its number of steps times its number of members is at most this
/// value.
const EXHAUSTIVE_WORK_MAX: usize = 4_000;
/// The number of crashes sampled from a large plan.
pub const CRASH_SAMPLES: usize = 16;
/// Above this many actions or members, only one crash per action kind is tried, because each can
/// take as long as the whole run.
const ACTIONS_OR_MEMBERS_MAX: usize = 1_000;
/// The fault-free run of a sampled plan is recorded only up to this many steps, as each write and
/// wait stores a snapshot.
const SHARING_STEPS_MAX: usize = 100;
/// Each kind of fault is injected at this many requests of a large plan.
const SAMPLES_PER_FAULT: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TrialCoverage {
    Exhaustive,
    /// Only a sample of trials runs, for a plan with few steps and many members. The trials replay
    /// the recorded fault-free run.
    SharedSample,
    /// Only a sample of trials runs, for a plan with many steps. Each trial runs from the start,
    /// without a recording.
    SeparateSample,
}

impl TrialCoverage {
    pub(super) fn for_plan(stack: &Stack, plan: &Plan) -> Self {
        match plan.steps.len() {
            steps if steps.saturating_mul(member_count(stack)) <= EXHAUSTIVE_WORK_MAX => {
                Self::Exhaustive
            }
            ..=SHARING_STEPS_MAX => Self::SharedSample,
            _ => Self::SeparateSample,
        }
    }
}

pub(super) fn member_count(stack: &Stack) -> usize {
    let pools = stack.clusters.values().flat_map(|cluster| cluster.pools.values());
    pools.map(|pool| pool.nodes as usize).sum()
}

/// Selects the requests to crash after: the middle action of each kind, then others spread over the
/// run.
pub fn sample_crashes(actions: &[(usize, String)], member_count: usize) -> BTreeSet<usize> {
    let mut by_kind: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (request, action) in actions {
        by_kind.entry(action_kind(action)).or_default().push(*request);
    }
    let middles = by_kind.values().map(|requests| requests[requests.len() / 2]);
    let mut chosen: BTreeSet<usize> = middles.take(CRASH_SAMPLES).collect();
    if actions.len().max(member_count) <= ACTIONS_OR_MEMBERS_MAX {
        let others = actions.iter().map(|(request, _)| *request);
        let others: Vec<usize> = others.filter(|request| !chosen.contains(request)).collect();
        let more = evenly_spaced(others.len().min(CRASH_SAMPLES - chosen.len()), others.len());
        chosen.extend(more.map(|index| others[index]));
    }
    chosen
}

/// Returns trials that inject each kind of fault at a few requests, spread evenly over the run.
pub(super) fn sample_faults(kinds: &[Fault], requests: usize) -> Vec<TrialCase> {
    let requests = evenly_spaced(kinds.len() * SAMPLES_PER_FAULT, requests);
    requests.zip(kinds.iter().copied().cycle()).map(|fault| [fault].into()).collect()
}

fn evenly_spaced(count: usize, end: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |number| (2 * number + 1) * end / (2 * count))
}

/// An action's description without its target, such as `delete Pod` or `send REMOVE DATANODE`.
pub(super) fn action_kind(action: &str) -> &str {
    let end = action.find(|c: char| c == '/' || c.is_ascii_digit()).unwrap_or(action.len());
    action[..end].trim_end()
}
