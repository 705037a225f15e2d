//! Finds problems with a stack's members and databases in the observed state.

use std::collections::BTreeSet;

use db_engine::engine::{MemberState, host};
use tsinfra_execution::apply::pods;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::names;
use tsinfra_model::observed::{DatabaseView, LiveObject, Observed};
use tsinfra_planning::desired::{DesiredCluster, DesiredPool};
use tsinfra_planning::survey::StackSurvey;

use super::health;

/// The threshold for the ranks of [`pods::why_pod_not_ready`]: from this rank up, an unready pod shows no error.
const STARTING_RANK: u8 = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HealthProblem {
    /// The pod of the member that has the problem, or `None` if the problem affects the whole database.
    pub(super) member: Option<ObjectKey>,
    /// A description of the problem, as a sentence without its full stop.
    pub(super) why: String,
    /// Whether the problem appears to resolve automatically.
    pub(super) is_transient: bool,
    /// True if no command fixes the problem. The user is then directed to the notes that `plan` prints.
    pub(super) is_explained_by_plan: bool,
}

/// Returns the most serious problem. Lasting problems come before transient ones.
pub(super) fn first(survey: &StackSurvey, now: &str) -> Option<HealthProblem> {
    let clusters =
        survey.desired.clusters.iter().filter(|(name, _)| !health::is_stopped(survey, name));
    let mut problems: Vec<HealthProblem> =
        clusters.flat_map(|(name, cluster)| cluster_problems(survey, name, cluster, now)).collect();
    problems.sort_by_key(|problem| (problem.is_transient, problem.is_explained_by_plan));
    problems.into_iter().next()
}

fn cluster_problems(
    survey: &StackSurvey,
    name: &str,
    cluster: &DesiredCluster,
    now: &str,
) -> Vec<HealthProblem> {
    let observed = &survey.observed;
    let cluster_address = survey.stack.cluster_address(name);
    let lasting = |why: String| HealthProblem {
        member: None,
        why,
        is_transient: false,
        is_explained_by_plan: false,
    };
    let topology = match observed.databases.get(name) {
        Some(DatabaseView::Available(topology)) => Some(topology),
        _ => None,
    };
    let known = observed.stored_cluster_id(name);
    if topology.zip(known).is_some_and(|(topology, known)| topology.cluster_id != known) {
        return vec![lasting(format!(
            "A different database is responding in place of {cluster_address}: its cluster ID does not match the state"
        ))];
    }
    // Members that the stack newly declares are a pending change, not a problem.
    let listed = topology.map(|topology| topology.members.keys().map(|address| host(address)).collect());
    let pod_problems =
        cluster.pools.iter().flat_map(|pool| pool_problems(pool, observed, listed.as_ref(), now));
    let mut found: Vec<HealthProblem> = pod_problems.collect();
    let exists = |pool: &DesiredPool| {
        observed.objects.contains_key(&pool.stateful_set)
            || observed.pods_of(&pool.stateful_set).next().is_some()
    };
    if let Some(first) = found.first_mut().filter(|_| !cluster.pools.iter().any(exists)) {
        first.why = format!(
            "{cluster_address} is not deployed: it was destroyed, or has not been applied yet"
        );
    }
    let is_unreachable =
        matches!(observed.databases.get(name), Some(DatabaseView::Unreachable { .. }));
    let outage = health::outage(survey, name, cluster);
    // A new cluster does not respond while its members start.
    if let Some(why) = outage.filter(|_| known.is_some() || is_unreachable && found.is_empty()) {
        let first = cluster.seed_pool().map(|pool| names::pod(&pool.stateful_set, 0));
        found.push(HealthProblem { member: first, ..lasting(why) });
    }
    for (address, member) in topology.into_iter().flat_map(|topology| &topology.members) {
        let pod = ObjectKey::namespaced(Kind::Pod, &survey.stack.namespace, host(address));
        let is_reported = found.iter().any(|problem| problem.member.as_ref() == Some(&pod));
        let stores =
            cluster.pools.iter().any(|pool| pool.role.stores_data() && pool.addresses.contains(address));
        let is_unhealthy = match member.state {
            MemberState::Unknown => true,
            MemberState::ReadOnly => stores,
            MemberState::Leaving => {
                topology.is_some_and(|topology| topology.blocked_removals.contains(address))
            }
            MemberState::Running => false,
        };
        if is_unhealthy && !is_reported {
            let why = format!("The database reports {} as {}", pod.name, member.status);
            found.push(HealthProblem { member: Some(pod), ..lasting(why) });
        }
    }
    if let Some(topology) = topology {
        let degraded = health::degraded(survey, (name, cluster), topology, now);
        found.extend(
            degraded.map(|why| HealthProblem { is_explained_by_plan: true, ..lasting(why) }),
        );
    }
    // These have no immediate fix, so all other problems come first.
    found.extend(cluster.pools.iter().flat_map(|pool| claim_problems(pool, observed)));
    found.extend(cluster.pools.iter().flat_map(|pool| volume_problems(pool, observed)));
    found
}

/// Reports PVCs that are being deleted while a pod uses them. The data loss shows only when the pod next restarts.
fn claim_problems(pool: &DesiredPool, observed: &Observed) -> Vec<HealthProblem> {
    let claims = (0..pool.replicas()).flat_map(|ordinal| {
        pool.claims_of(ordinal).map(move |claim| (names::pod(&pool.stateful_set, ordinal), claim))
    });
    let terminating = claims.filter(|(pod, claim)| {
        observed.objects.get(claim).is_some_and(LiveObject::is_terminating)
            && !pool.names.is_log_claim(claim)
            && observed.objects.get(pod).is_some_and(|pod| pod.is_ready() && !pod.is_terminating())
    });
    let problems = terminating.map(|(pod, claim)| {
        let why = format!(
            "Risk of data loss: PVC {} is being deleted while pod {} uses it. The member will start with an empty \
             volume after its next restart",
            claim.name, pod.name
        );
        HealthProblem { member: Some(pod), why, is_transient: false, is_explained_by_plan: true }
    });
    problems.collect()
}

/// Reports volumes that are being deleted while they are bound to a member's PVC.
fn volume_problems(pool: &DesiredPool, observed: &Observed) -> Vec<HealthProblem> {
    let claims = (0..pool.replicas()).flat_map(|ordinal| {
        pool.claims_of(ordinal).map(move |claim| (names::pod(&pool.stateful_set, ordinal), claim))
    });
    let problems = claims.filter_map(|(pod, claim)| {
        let volume = observed.terminating_volume(observed.objects.get(&claim)?)?;
        let why = format!(
            "Risk of data loss: PersistentVolume {volume} is being deleted while pod {} uses it. The volume remains \
             only as long as PVC {} exists",
            pod.name, claim.name
        );
        Some(HealthProblem { member: Some(pod), why, is_transient: false, is_explained_by_plan: true })
    });
    problems.collect()
}

fn pool_problems(
    pool: &DesiredPool,
    observed: &Observed,
    listed: Option<&BTreeSet<&str>>,
    now: &str,
) -> Vec<HealthProblem> {
    let replicas = observed.objects.get(&pool.stateful_set).and_then(|set| set.as_set().replicas());
    let create_failure = pods::creation_error(&pool.stateful_set, observed);
    let member_problem = |ordinal: u32| {
        let pod = names::pod(&pool.stateful_set, ordinal);
        let (why, is_transient) = match observed.objects.get(&pod) {
            Some(live) => {
                let (rank, why) = pods::why_pod_not_ready(&pod, live, observed)?;
                match health::stalled_pod(&pod, live, now).filter(|_| rank >= STARTING_RANK) {
                    Some(why) => (why, false),
                    None => (why, rank >= STARTING_RANK),
                }
            }
            None => match &create_failure {
                Some(why) => (format!("{} does not exist: {why}", pod.name), false),
                None if replicas <= Some(i64::from(ordinal))
                    && listed.is_some_and(|listed| !listed.contains(pod.name.as_str())) =>
                {
                    return None;
                }
                // The StatefulSet has not created the pod yet.
                None => {
                    (format!("{} does not exist", pod.name), replicas > Some(i64::from(ordinal)))
                }
            },
        };
        Some(HealthProblem { member: Some(pod), why, is_transient, is_explained_by_plan: false })
    };
    (0..pool.replicas()).filter_map(member_problem).collect()
}
