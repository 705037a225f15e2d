//! Which trials stand for all where a plan is large. Each trial runs the whole plan, so that one at every request would cost the
//! square of the stack.

use std::collections::{BTreeMap, BTreeSet};

use super::fault::Fault;
use super::soak::Place;
use crate::plan::Plan;
use crate::stack::Stack;

/// Steps times members, up to which every trial is made.
const WORK_MAX: usize = 4_000;
/// Crashes that are tried of a large plan.
const CRASHES: usize = 16;
/// Actions of a run, or members of a stack, above which one crash of each kind has to do: each may take as long as the whole run.
const ACTIONS_OR_MEMBERS_MAX: usize = 1_000;
/// Steps up to which trials share the work that they have in common. To find that takes a look at all objects at each step.
const SHARING_STEPS_MAX: usize = 100;
/// At how many requests of a large plan each kind of fault is tried.
const PLACES_A_FAULT: usize = 4;

/// How much is tried of a plan, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// Every trial.
    Exhaustive,
    /// A sample of a plan with few steps for many members. Its trials share work, as exhaustive ones do.
    SharedSample,
    /// A sample of a plan with many steps. Each trial runs by itself.
    SeparateSample,
}

impl Extent {
    /// What the size of a plan allows.
    pub(super) fn of(stack: &Stack, plan: &Plan) -> Self {
        match plan.steps.len() {
            steps if steps.saturating_mul(members(stack)) <= WORK_MAX => Self::Exhaustive,
            ..=SHARING_STEPS_MAX => Self::SharedSample,
            _ => Self::SeparateSample,
        }
    }
}

/// The members of all clusters.
pub(super) fn members(stack: &Stack) -> usize {
    let pools = stack.clusters.values().flat_map(|cluster| cluster.pools.values());
    pools.map(|pool| pool.nodes as usize).sum()
}

/// The actions to crash after, by their requests: the middle one of each kind, then others from all over the run.
pub(super) fn crashes(actions: &[(usize, String)], members: usize) -> BTreeSet<usize> {
    let mut by_kind: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (request, action) in actions {
        by_kind.entry(kind(action)).or_default().push(*request);
    }
    let middles = by_kind.values().map(|requests| requests[requests.len() / 2]);
    let mut chosen: BTreeSet<usize> = middles.take(CRASHES).collect();
    if actions.len().max(members) <= ACTIONS_OR_MEMBERS_MAX {
        let others = actions.iter().map(|(request, _)| *request);
        let others: Vec<usize> = others.filter(|request| !chosen.contains(request)).collect();
        let more = spread(others.len().min(CRASHES - chosen.len()), others.len());
        chosen.extend(more.map(|place| others[place]));
    }
    chosen
}

/// Each kind of fault at some of so many requests, early and late ones.
pub(super) fn places(requests: usize) -> Vec<Place> {
    let requests = spread(Fault::ALL.len() * PLACES_A_FAULT, requests);
    requests.zip(Fault::ALL.into_iter().cycle()).map(|fault| (0, [fault].into())).collect()
}

/// So many numbers below `end`, evenly apart.
fn spread(count: usize, end: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |number| (2 * number + 1) * end / (2 * count))
}

/// An action without what it is done to: `delete Pod`, `say REMOVE DATANODE`.
pub(super) fn kind(action: &str) -> &str {
    let end = action.find(|it: char| it == '/' || it.is_ascii_digit()).unwrap_or(action.len());
    action[..end].trim_end()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_runs_crash_once_after_each_kind_of_action() {
        let tried = |count: usize, members| {
            let action = |at: usize| (at, format!("create {}/{at}", ["Service", "Job"][at % 2]));
            crashes(&(0..count).map(action).collect::<Vec<_>>(), members)
        };
        for count in (1..50).chain([1_000]) {
            assert_eq!(tried(count, 1_000).len(), count.min(CRASHES));
        }
        assert_eq!(tried(2_000, 3), [1_000, 1_001].into());
        assert_eq!(tried(20, 1_001), [10, 11].into());
    }
}
