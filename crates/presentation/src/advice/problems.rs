//! Finds problems with a stack's members and databases in the observed state.

use db_engine::engine::{MemberState, host};
use tsinfra_model::diagnosis::pod::{
    PodProblem, PodProblemKind, creation_error, why_pod_not_ready,
};
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::names;
use tsinfra_model::names::NameIndex;
use tsinfra_model::observed::{LiveObject, Observed};
use tsinfra_planning::model::cluster::ClusterModel;
use tsinfra_planning::model::member::MemberModel;
use tsinfra_planning::model::pool::PoolModel;
use tsinfra_planning::survey::StackSurvey;

use super::health;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HealthProblem {
    /// The pod of the member that has the problem, or `None` if the problem affects the whole
    /// database.
    pub(super) member: Option<ObjectKey>,
    /// A description of the problem, as a sentence without its full stop.
    pub(super) why: String,
    /// Whether the problem appears to resolve automatically.
    pub(super) is_transient: bool,
    /// True if no command fixes the problem. The user is then directed to the notes that `plan`
    /// prints.
    pub(super) is_explained_by_plan: bool,
}

impl HealthProblem {
    fn lasting(member: Option<ObjectKey>, why: String) -> Self {
        Self { member, why, is_transient: false, is_explained_by_plan: false }
    }

    fn without_fix(member: Option<ObjectKey>, why: String) -> Self {
        Self { is_explained_by_plan: true, ..Self::lasting(member, why) }
    }
}

/// Returns the most serious problem. Lasting problems come before transient ones.
pub(super) fn first(survey: &StackSurvey, now: &str) -> Option<HealthProblem> {
    let model = survey.model();
    let running = model.clusters.iter().filter(|cluster| !health::is_stopped(survey, cluster.name));
    running
        .flat_map(|cluster| cluster_problems(survey, cluster, now))
        .min_by_key(|problem| (problem.is_transient, problem.is_explained_by_plan))
}

fn cluster_problems(
    survey: &StackSurvey,
    cluster: &ClusterModel<'_>,
    now: &str,
) -> Vec<HealthProblem> {
    let observed = &survey.observed;
    let ClusterModel { address, topology, .. } = cluster;
    let known = observed.stored_cluster_id(cluster.name);
    if topology.zip(known).is_some_and(|(topology, known)| topology.cluster_id != known) {
        let why = format!(
            "A different database is responding in place of {address}: its cluster ID does not \
             match the state"
        );
        return vec![HealthProblem::lasting(None, why)];
    }
    let mut found: Vec<HealthProblem> =
        cluster.pools.iter().flat_map(|pool| pod_problems(pool, observed, now)).collect();
    let exists = |pool: &PoolModel<'_>| {
        pool.live.is_some() || observed.pods_of(&pool.stateful_set).next().is_some()
    };
    if let Some(first) = found.first_mut().filter(|_| !cluster.pools.iter().any(exists)) {
        first.why =
            format!("{address} is not deployed: it was destroyed, or has not been applied yet");
    }
    // A new cluster does not respond while its members start.
    let should_respond = known.is_some() || cluster.outage.is_some() && found.is_empty();
    if let Some(why) = health::outage(survey, cluster).filter(|_| should_respond) {
        let seed = cluster.seed_pool().map(|pool| names::pod(&pool.stateful_set, 0));
        found.push(HealthProblem::lasting(seed, why));
    }
    for (address, entry) in topology.iter().flat_map(|topology| &topology.members) {
        let pod = ObjectKey::namespaced(Kind::Pod, &survey.stack.namespace, host(address));
        let is_reported = found.iter().any(|problem| problem.member.as_ref() == Some(&pod));
        let is_unhealthy = match entry.state {
            MemberState::Unknown => true,
            MemberState::ReadOnly => cluster
                .pools
                .iter()
                .any(|pool| pool.role.stores_data() && pool.addresses.contains(address)),
            MemberState::Leaving => {
                topology.is_some_and(|topology| topology.blocked_removals.contains(address))
            }
            MemberState::Running => false,
        };
        if is_unhealthy && !is_reported {
            let why = format!("The database reports {} as {}", pod.name, entry.status);
            found.push(HealthProblem::lasting(Some(pod), why));
        }
    }
    found.extend(health::degraded(cluster, now).map(|why| HealthProblem::without_fix(None, why)));
    // These have no immediate fix, so all other problems come first.
    found.extend(
        cluster.members().filter_map(|member| claim_problem(member, &survey.desired.names)),
    );
    found.extend(cluster.members().filter_map(|member| volume_problem(member, observed)));
    found
}

/// Reports a PVC that is being deleted while a pod uses it. The data loss shows only when the pod
/// next restarts.
fn claim_problem(member: &MemberModel<'_>, names: &NameIndex) -> Option<HealthProblem> {
    let terminating = member.storage.iter().find(|volume| {
        volume.claim.is_some_and(LiveObject::is_terminating) && !names.is_log_claim(&volume.key)
    })?;
    let why = format!(
        "Risk of data loss: PVC {} is being deleted while pod {} uses it. The member will start \
         with an empty volume after its next restart",
        terminating.key.name, member.key.name
    );
    member.is_serving().then(|| HealthProblem::without_fix(Some(member.key.clone()), why))
}

/// Reports a volume that is being deleted while it is bound to a member's PVC.
fn volume_problem(member: &MemberModel<'_>, observed: &Observed) -> Option<HealthProblem> {
    member.storage.iter().find_map(|volume| {
        let name = observed.terminating_volume(volume.claim?)?;
        let why = format!(
            "Risk of data loss: PersistentVolume {name} is being deleted while pod {} uses it. \
             The volume remains only as long as PVC {} exists",
            member.key.name, volume.key.name
        );
        Some(HealthProblem::without_fix(Some(member.key.clone()), why))
    })
}

fn pod_problems(pool: &PoolModel<'_>, observed: &Observed, now: &str) -> Vec<HealthProblem> {
    let create_failure = creation_error(&pool.stateful_set, observed);
    let problem = |member: &MemberModel<'_>| {
        let pod = &member.key;
        let is_replica = i64::from(member.ordinal) < pool.live_replicas();
        let (why, is_transient) = match (member.pod, &create_failure) {
            (Some(live), _) => {
                let PodProblem { kind, why } = why_pod_not_ready(pod, live, observed)?;
                match health::stalled_pod(pod, live, now)
                    .filter(|_| kind >= PodProblemKind::Starting)
                {
                    Some(why) => (why, false),
                    None => (why, kind >= PodProblemKind::Starting),
                }
            }
            (None, Some(why)) => (format!("{} does not exist: {why}", pod.name), false),
            // A member that the stack newly declares is a pending change, not a problem.
            (None, None) if !is_replica && member.has_topology && member.listed.is_none() => {
                return None;
            }
            // The StatefulSet has not created the pod yet.
            (None, None) => (format!("{} does not exist", pod.name), is_replica),
        };
        Some(HealthProblem { is_transient, ..HealthProblem::lasting(Some(pod.clone()), why) })
    };
    pool.members.iter().filter_map(problem).collect()
}
