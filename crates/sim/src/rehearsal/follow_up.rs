//! Estimates the plans that will follow a plan, by running the request in a simulated copy of the
//! cluster.

use std::cell::RefCell;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tsinfra_model::diagnosis::replica::stuck_followers;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::effect::StepEffect;
use tsinfra_model::plan::follow_up::{ChangeEstimate, FollowUp};
use tsinfra_model::plan::step::{StepId, Until};
use tsinfra_model::stack::unattended::Repair;
use tsinfra_model::world::World;
use tsinfra_reconcile::reconcile::{
    FollowUpEstimator, ReconcileEnd, ReconcileRequest, Reconciler, RunLimits,
};

use crate::rehearsal::forecast;

/// The most steps that an estimate runs. Each step reads the whole database, so their cost is
/// quadratic.
const SIMULATED_STEPS_MAX: usize = 200;

pub struct SimulatedFollowUps;

#[async_trait::async_trait(?Send)]
impl FollowUpEstimator for SimulatedFollowUps {
    async fn estimate(
        &self,
        world: &dyn World,
        request: &ReconcileRequest<'_>,
        mut plan: Plan,
    ) -> Plan {
        if plan.follow_up.is_some()
            && let Some(later) = Box::pin(simulate(world, request, &plan)).await
        {
            let estimate = Some(ChangeEstimate::new(&plan, &later));
            plan.follow_up = (!later.is_empty()).then_some(FollowUp { estimate });
        }
        plan
    }
}

/// Returns the follow-up plans, or `None` if the copy does not behave like the cluster, or if the
/// plans are too large.
async fn simulate(
    world: &dyn World,
    request: &ReconcileRequest<'_>,
    first: &Plan,
) -> Option<Vec<Plan>> {
    // The copy knows too little about the members that a recovery brings back.
    if first.steps.len() > SIMULATED_STEPS_MAX || !first.recovering.is_empty() {
        return None;
    }
    let stack = request.planning.stack;
    let observed = forecast::observe(world, stack, &request.planning.operation).await.ok()?;
    // The sizes of a stopped member's replicas are unknown, and they decide what later plans move.
    let mut members = first
        .databases
        .iter()
        .filter_map(|database| observed.topology(&database.cluster))
        .flat_map(|topology| topology.members.values());
    if members.any(|member| member.regions > 0 && !member.is_reachable()) {
        return None;
    }
    // The copy's replicas would all be current, and a plan moves no group with a stuck replica.
    if first.databases.iter().any(|database| !stuck_followers(&observed, database).is_empty()) {
        return None;
    }
    // The copy of a database that does not respond has no data, so it would need no moves.
    let has_unknown_data = |cluster: &str| {
        observed.stored_cluster_id(cluster).is_some() && observed.topology(cluster).is_none()
    };
    if first.steps.values().any(|step| step.database().is_some_and(has_unknown_data)) {
        return None;
    }
    let copy = forecast::simulated_copy(&observed, stack, first).await.ok()?;
    let plans = RefCell::new(Vec::new());
    let approve = |plan: &Plan| {
        let is_expected = !plans.borrow().is_empty() || writes(plan).eq(writes(first));
        plans.borrow_mut().push(plan.clone());
        // Even a plan that defers nothing can leave replicas to separate or to rebalance.
        let steps: usize = plans.borrow().iter().map(|plan: &Plan| plan.steps.len()).sum();
        is_expected && steps <= SIMULATED_STEPS_MAX
    };
    let reconciler = Reconciler {
        world: &copy,
        holder: "estimate",
        // The simulated clock runs until a copied lock has expired.
        lock_timeout: Duration::from_secs(3600),
        stop: &AtomicBool::new(false),
        limits: RunLimits::NONE,
        estimator: None,
        approve: &approve,
        on_event: &|_| (),
    };
    let (_, end) = Box::pin(reconciler.run(request)).await.ok()?;
    let later = Vec::from_iter(plans.take().into_iter().skip(1));
    let mut later_steps = later.iter().flat_map(|plan| plan.steps.values());
    if later_steps.any(|step| step.database().is_some_and(has_unknown_data)) {
        return None;
    }
    // The copy cannot predict the nodes and the leaders after a restart, so its moves may differ.
    let after_restarts =
        [first].into_iter().chain(&later).skip_while(|plan| plan.impact().restarts == 0);
    if after_restarts
        .skip(1)
        .flat_map(|plan| plan.steps.values())
        .any(|step| step.moved_group().is_some())
    {
        return None;
    }
    // A member that changes its node can need moves that its copy does not.
    let mut steps = later.iter().flat_map(|plan| plan.steps.values());
    if steps.any(|step| {
        step.repair == Some(Repair::SeparateReplicas) && step.has_effect(StepEffect::RestartsMember)
    }) {
        return None;
    }
    let has_last_plan =
        end == ReconcileEnd::Declined && later.last().is_some_and(|plan| plan.follow_up.is_none());
    (has_last_plan || end == ReconcileEnd::Complete).then_some(later)
}

/// Returns each step that changes something, with the outcome if it is a move. The copy can
/// choose a different replica of the same group to move.
fn writes(plan: &Plan) -> impl Iterator<Item = (&StepId, Option<&Until>)> {
    let active = plan.steps.iter().filter(|(_, step)| !step.is_passive());
    active.map(|(id, step)| (id, step.moved_group().map(|_| &step.until)))
}
