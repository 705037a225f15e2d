//! Adds the step that creates or updates a StatefulSet. During a bootstrap or member replacement,
//! it skips the readiness wait.

use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::plan::step::{Step, StepId, Until};

use crate::planner::draft::{PlanDraft, create_id, update_id};
use crate::planner::facts::membership::dead_member::{DeadMember, ReplacementWork};
use crate::planner::facts::membership::seed;
use crate::planner::facts::storage::free_volumes;
use crate::planner::input::PlanInput;
use crate::planner::timeouts::API_TIMEOUT_SECONDS;

/// The member that the plan replaces. A plan replaces at most one.
pub fn replaced_member<'a>(input: &PlanInput<'a>) -> Option<(DeadMember<'a>, ReplacementWork<'a>)> {
    let mut all = DeadMember::all(input).into_iter();
    all.find_map(|failed| failed.remaining_work(input).map(|work| (failed, work)))
}

/// Adds `step` to the plan. For a pool's StatefulSet, first relaxes its waits if a bootstrap or
/// member replacement is pending.
pub fn add_step(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    set: &ObjectKey,
    id: StepId,
    mut step: Step,
) -> StepId {
    let Some((cluster, pool)) = input.model.cluster_and_pool(set) else {
        return plan.add_step(id, step);
    };
    // No member becomes ready before the bootstrap.
    if cluster.seed_pool().is_some_and(|seeds| seeds.stateful_set == *set)
        && seed::bootstrap_statement(input, cluster).is_some()
    {
        step.until = Until::Started { object: set.clone(), replicas: pool.replicas() };
    }
    if let Some((failed, _)) =
        replaced_member(input).filter(|(failed, _)| failed.cluster.name == cluster.name)
    {
        // The failed member's new volumes are created only after that member is deleted.
        step.after = plan.steps.expand_milestones(step.after);
        for volume in free_volumes::awaited_volumes(input, failed.pool, failed.ordinal) {
            step.after.remove(&create_id(&volume).if_planned());
        }
        // The pool does not become ready before the replacement, which follows this step unless the
        // pool shrinks.
        if *set == failed.pool.stateful_set
            && [update_id(set), create_id(set)].contains(&id)
            && pool.live_replicas() <= i64::from(pool.replicas())
        {
            step.until = Until::ControllerSynced { object: set.clone() };
            step.timeout_seconds = API_TIMEOUT_SECONDS;
        }
    }
    plan.add_step(id, step)
}

/// The condition that completes a step, and how long the step may wait for it.
pub struct Completion {
    pub until: Until,
    pub timeout_seconds: u64,
}

impl Completion {
    /// A completion that needs only the Kubernetes API, and starts no member.
    pub fn quick(until: Until) -> Self {
        Self { until, timeout_seconds: API_TIMEOUT_SECONDS }
    }
}
