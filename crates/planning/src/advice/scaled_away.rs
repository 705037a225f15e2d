//! Advises on a database that cannot start fully because the stack omits members that it still
//! expects.

use tsinfra_model::k8s::object::ANNOTATION_MEMBER;
use tsinfra_model::names;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::fix::{StackChange, Subcommand};
use tsinfra_model::plan::invocation::Invocation;
use tsinfra_model::plan::remedy::MemberFix;

use super::Advice;
use crate::health::cluster::{is_stopped, outage};
use crate::model::cluster::ClusterModel;
use crate::model::pool::PoolModel;
use crate::survey::StackSurvey;

/// A pool can shrink only through a running database, so its members must first start again.
pub(super) fn next(survey: &StackSurvey, invocation: &Invocation) -> Option<Advice> {
    let model = survey.model();
    for cluster in model.clusters.iter().filter(|cluster| !is_stopped(survey, cluster.name)) {
        let Some(problem) = symptom(survey, cluster) else { continue };
        // A new StatefulSet starts all members that have PVCs.
        for pool in cluster.pools.iter().filter(|pool| pool.live.is_some()) {
            let Some(last) = last_stopped_member(survey, pool) else { continue };
            let change = StackChange::SetNodes { pool: pool.address.clone(), nodes: last + 1 };
            let why = format!(
                "{problem}. {} was stopped outside tsinfra, and the database may still need it. \
                 You can remove members only while the database runs. {}",
                names::pod(&pool.stateful_set, last).name,
                first_edit(&change)
            );
            return Some(Advice::in_steps(
                &survey.stack,
                invocation,
                why,
                vec![change.into(), Subcommand::Apply.into()],
            ));
        }
    }
    None
}

/// Advises on a member that the stack omits, and that `plan` cannot remove while it is down.
pub(super) fn restore_kept_member(
    survey: &StackSurvey,
    plan: &Plan,
    member: &str,
    invocation: &Invocation,
) -> Option<Advice> {
    let MemberFix::Restore(change) = &plan.remedies.get(member)?.fix else { return None };
    let problem = format!("The database lists {member} as down, and the stack omits it");
    let why =
        format!("{problem}. The member must run before it can be removed. {}", first_edit(change));
    let fixes = vec![change.clone().into(), Subcommand::Apply.into()];
    Some(Advice::in_steps(&survey.stack, invocation, why, fixes))
}

fn first_edit(change: &StackChange) -> String {
    match change {
        StackChange::SetNodes { pool, .. } => format!("First {change} in [{pool}], and run:"),
        _ => format!("First {change}, and run:"),
    }
}

/// Describes a failure that a stopped member can cause.
fn symptom(survey: &StackSurvey, cluster: &ClusterModel<'_>) -> Option<String> {
    let Some(topology) = cluster.topology else { return outage(survey, cluster) };
    // A TDengine member does not start until the names of all voters resolve.
    let is_omitted = |address: &String| {
        topology.is_unreachable(address)
            && cluster.members().all(|member| member.address != address)
    };
    let waiting = cluster.members().find(|member| !member.has_ready_pod())?;
    topology.voters.keys().any(is_omitted).then(|| format!("{} is not ready", waiting.key.name))
}

/// Returns the highest ordinal beyond the declared size that has a member's data, but no pod.
fn last_stopped_member(survey: &StackSurvey, pool: &PoolModel<'_>) -> Option<u32> {
    let observed = &survey.observed;
    let state = observed.inventory.as_ref()?;
    let with_data = observed.claims_of(&pool.stateful_set).filter(|(key, claim)| {
        claim.annotation(ANNOTATION_MEMBER).is_some()
            && state.items.get(*key).is_some_and(|item| item.is_expected())
    });
    let last = with_data.filter_map(|(key, _)| names::ordinal(key)).max()?;
    let has_pod = observed.objects.contains_key(&names::pod(&pool.stateful_set, last));
    (last >= pool.replicas() && !has_pod).then_some(last)
}
