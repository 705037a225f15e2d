//! The progress counts that a waiting step shows: how many members are ready, restarted and
//! serving.

use std::collections::BTreeMap;

use db_engine::engine::{Topology, host};
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::names;
use tsinfra_model::observed::Observed;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::step::Until;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProgressCount {
    /// The member status that is counted, for example `serving`.
    pub label: &'static str,
    pub done: u32,
    pub total: u32,
}

/// The pods that a plan restarts, with their original UIDs, grouped by StatefulSet.
pub struct PlannedRestarts<'a>(BTreeMap<ObjectKey, Vec<(&'a ObjectKey, &'a str)>>);

impl<'a> PlannedRestarts<'a> {
    pub fn from_plan(plan: &'a Plan) -> Self {
        let mut by_set: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for step in plan.steps.values() {
            if let Until::MemberRejoined { object, uid, .. } = &step.until
                && let Some(set) = names::set_of_pod(object)
            {
                by_set.entry(set).or_default().push((object, uid.as_str()));
            }
        }
        Self(by_set)
    }
}

/// The counts to show while a step waits. `done` and `total` are the step's own progress.
pub fn counts(
    until: &Until,
    restarts: &PlannedRestarts<'_>,
    observed: &Observed,
    done: u32,
    total: u32,
) -> Vec<ProgressCount> {
    match until {
        Until::RolledOut { .. } => vec![ProgressCount { label: "ready", done, total }],
        Until::Joined { .. } => vec![ProgressCount { label: "serving", done, total }],
        Until::MemberRejoined { object, cluster, .. } => {
            let serving =
                observed.topology(cluster).and_then(|topology| serving(object, topology, observed));
            count_restarted(object, restarts, observed).into_iter().chain(serving).collect()
        }
        _ => Vec::new(),
    }
}

/// Counts the completed restarts among those planned for a pod's StatefulSet.
fn count_restarted(
    pod: &ObjectKey,
    restarts: &PlannedRestarts<'_>,
    observed: &Observed,
) -> Option<ProgressCount> {
    let set = names::set_of_pod(pod)?;
    let restarts = restarts.0.get(&set)?;
    let (mut done, mut total) = (0, 0);
    for &(pod, old_uid) in restarts {
        let live = observed.objects.get(pod);
        let has_restarted =
            live.is_some_and(|pod| pod.uid() != old_uid && pod.pod_state().serves());
        done += u32::from(has_restarted);
        total += 1;
    }
    Some(ProgressCount { label: "restarted", done, total })
}

/// Counts the members of a pod's StatefulSet that both Kubernetes and the database report as
/// serving.
fn serving(pod: &ObjectKey, topology: &Topology, observed: &Observed) -> Option<ProgressCount> {
    let set = names::set_of_pod(pod)?;
    let (mut done, mut total) = (0, 0);
    for address in topology.members.keys() {
        let member = ObjectKey { name: host(address).to_owned(), ..pod.clone() };
        if names::set_of_pod(&member).as_ref() == Some(&set) {
            let live = observed.objects.get(&member);
            let serves = live.is_some_and(|pod| pod.pod_state().serves());
            done += u32::from(serves && topology.running(address).is_ok());
            total += 1;
        }
    }
    Some(ProgressCount { label: "serving", done, total })
}
