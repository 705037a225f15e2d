//! How far a wait has come, in the numbers that matter to whoever is on call: who has restarted, and who serves.

use std::collections::BTreeMap;

use db_engine::engine::{Topology, host};

use crate::object::ObjectKey;
use crate::observed::{DatabaseView, LiveObject, Observed};
use crate::plan::Plan;
use crate::plan::step::Until;

/// So many of so many.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Count {
    /// What is so of them, e.g. `serving`.
    pub what: &'static str,
    /// Of how many it is.
    pub done: u32,
    /// How many there are.
    pub of: u32,
}

/// The pods that a plan restarts, each with its uid before, by their StatefulSets.
pub struct Restarts<'a>(BTreeMap<ObjectKey, Vec<(&'a ObjectKey, &'a str)>>);

impl<'a> Restarts<'a> {
    /// Those of a plan.
    pub fn of(plan: &'a Plan) -> Self {
        let mut by_set: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for step in plan.steps.values() {
            if let Until::Back { object, uid, .. } = &step.until
                && let Some(set) = object.set_of_pod()
            {
                by_set.entry(set).or_default().push((object, uid.as_str()));
            }
        }
        Self(by_set)
    }
}

/// What is counted while a step waits. `parts`: how many of its own parts are there, and how many there must be.
pub fn counts(
    until: &Until,
    restarts: &Restarts<'_>,
    seen: &Observed,
    parts: (u32, u32),
) -> Vec<Count> {
    let (done, of) = parts;
    match until {
        Until::Rolled { .. } => vec![Count { what: "ready", done, of }],
        Until::Joined { .. } => vec![Count { what: "serving", done, of }],
        Until::Back { object, cluster, .. } => {
            let serving = match seen.databases.get(cluster) {
                Some(DatabaseView::Seen(topology)) => serving(object, topology, seen),
                _ => None,
            };
            restarted(object, restarts, seen).into_iter().chain(serving).collect()
        }
        _ => Vec::new(),
    }
}

/// How many members of a pod's StatefulSet have restarted that the plan restarts.
fn restarted(pod: &ObjectKey, restarts: &Restarts<'_>, seen: &Observed) -> Option<Count> {
    let set = pod.set_of_pod()?;
    let restarts = restarts.0.get(&set)?;
    let (mut done, mut of) = (0, 0);
    for &(pod, before) in restarts {
        let live = seen.objects.get(pod);
        let is_back = live.is_some_and(|it| it.uid() != before && it.is_ready());
        done += u32::from(is_back);
        of += 1;
    }
    Some(Count { what: "restarted", done, of })
}

/// How many members of a pod's StatefulSet serve, by their pods and by the database.
fn serving(pod: &ObjectKey, topology: &Topology, seen: &Observed) -> Option<Count> {
    let set = pod.set_of_pod()?;
    let (mut done, mut of) = (0, 0);
    for address in topology.members.keys() {
        let member = ObjectKey { name: host(address).to_owned(), ..pod.clone() };
        if member.set_of_pod().as_ref() == Some(&set) {
            let live = seen.objects.get(&member);
            let serves = live.is_some_and(LiveObject::serves);
            done += u32::from(serves && topology.running(address).is_ok());
            of += 1;
        }
    }
    Some(Count { what: "serving", done, of })
}
