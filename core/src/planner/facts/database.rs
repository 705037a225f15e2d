//! What is known of a cluster's database: which one it is, and whether it can be asked.

use db_engine::cluster::Role;
use db_engine::drivers::driver;

use crate::desired::DesiredCluster;
use crate::object::{Kind, LABEL_CLUSTER, LABEL_STACK, ObjectKey};
use crate::observed::{DatabaseView, LiveObject, Observed};
use crate::plan::identity::another_database;
use crate::plan::step::Expect;
use crate::planner::input::PlanInput;

/// The id a database gave of itself, if it was reached.
pub fn seen_id<'a>(observed: &'a Observed, cluster: &str) -> Option<&'a str> {
    match observed.databases.get(cluster) {
        Some(DatabaseView::Seen(topology)) => Some(&topology.cluster_id),
        _ => None,
    }
}

/// The id of a cluster's database: by its own word, or the record's.
pub fn known_id<'a>(input: &PlanInput<'a>, cluster: &str) -> Option<&'a str> {
    let seen = seen_id(input.observed, cluster).filter(|id| !id.is_empty());
    seen.or_else(|| recorded_id(input, cluster))
}

/// The id the record has of a cluster's database, once that has told it.
pub fn recorded_id<'a>(input: &PlanInput<'a>, cluster: &str) -> Option<&'a str> {
    input.observed.recorded_id(cluster)
}

/// Whether another database answers in the place of a cluster's: what it lists says nothing of the members.
pub fn is_another(input: &PlanInput<'_>, cluster: &str) -> bool {
    let known = recorded_id(input, cluster);
    known.zip(seen_id(input.observed, cluster)).is_some_and(|(known, seen)| known != seen)
}

/// The stack's StatefulSets that are there.
pub fn live_sets<'a>(
    input: &PlanInput<'a>,
) -> impl Iterator<Item = (&'a ObjectKey, &'a LiveObject)> + use<'a> {
    let stack = input.stack;
    input
        .observed
        .of_kind(Kind::StatefulSet)
        .filter(move |(_, live)| live.label(LABEL_STACK) == Some(&stack.name))
}

/// Those of one cluster.
pub fn live_sets_of<'a>(
    input: &PlanInput<'a>,
    cluster: &str,
) -> impl Iterator<Item = (&'a ObjectKey, &'a LiveObject)> + use<'a> {
    let stack = input.stack;
    input
        .observed
        .sets_of(cluster)
        .filter(move |(_, live)| live.label(LABEL_STACK) == Some(&stack.name))
}

/// The database a claim says it is of, if it is not the one of its cluster.
pub fn of_another_database<'a>(input: &PlanInput<'_>, claim: &'a LiveObject) -> Option<&'a str> {
    let known = known_id(input, claim.label(LABEL_CLUSTER)?)?;
    another_database(&claim.value, known)
}

/// Whether somebody can be asked for a database's members: it has answered, or one that serves is ready
/// to. Before the first of those there is nobody to ask; one that is silent just now will answer.
pub fn can_be_asked(input: &PlanInput<'_>, name: &str, cluster: &DesiredCluster) -> bool {
    seen_id(input.observed, name).is_some()
        || serving_pods(input, cluster).any(|(_, pod)| {
            pod.is_ready() || driver(cluster.database.engine).answers_before_ready()
        })
}

/// The pods of members that serve clients.
fn serving_pods<'a>(
    input: &PlanInput<'a>,
    cluster: &'a DesiredCluster,
) -> impl Iterator<Item = (&'a ObjectKey, &'a LiveObject)> + use<'a> {
    let observed = input.observed;
    let serving = cluster.pools.iter().filter(|pool| pool.role != Role::Control);
    serving.flat_map(|pool| observed.pods_of(&pool.set))
}

/// What a restart of serving members counts on that no look at the database comes before, because there
/// was nobody to ask: that there still is nobody. Else it has to be asked first (rule 3).
pub fn still_nobody_to_ask(input: &PlanInput<'_>, set: &ObjectKey) -> Vec<Expect> {
    let Some((name, cluster, pool)) = input.desired.pool_of(set) else { return Vec::new() };
    if pool.role == Role::Control || can_be_asked(input, name, cluster) {
        return Vec::new();
    }
    let away = |(key, pod): (&ObjectKey, &LiveObject)| Expect::NotReady {
        object: key.clone(),
        uid: pod.uid().to_owned(),
    };
    serving_pods(input, cluster).map(away).collect()
}
