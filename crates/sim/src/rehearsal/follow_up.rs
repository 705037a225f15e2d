//! Forecasts the plans that will follow a plan, by running the request in a simulated copy of the
//! cluster.

use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tsinfra_model::diagnosis::replica::stuck_followers;
use tsinfra_model::k8s::object::Kind;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::follow_up::{ChangeEstimate, FollowUp};
use tsinfra_model::plan::step::{Action, Step, StepId, Until};
use tsinfra_model::world::World;
use tsinfra_reconcile::reconcile::{
    FollowUpEstimator, ReconcileEnd, ReconcileEvent, ReconcileRequest, Reconciler, RunLimits,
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
        if plan.follow_up.is_none() {
            return plan;
        }
        let Some(Forecast { stages, is_complete }) =
            Box::pin(simulate(world, request, &plan)).await
        else {
            return plan;
        };
        if is_complete && stages.is_empty() {
            return Plan { follow_up: None, ..plan };
        }

        let estimate = is_complete.then(|| ChangeEstimate::new(&plan, &stages));
        plan.has_uncertain_moves |= has_uncertain_moves(&plan, &stages);
        if let Some(follow_up) = plan.follow_up.take() {
            plan.follow_up = Some(FollowUp { estimate, stages, ..follow_up });
        }
        plan
    }
}

struct Forecast {
    stages: Vec<Plan>,
    /// False if more stages follow, or if the last one is refused or has failed.
    is_complete: bool,
}

/// Returns the follow-up plans, or `None` if the copy does not behave like the cluster, or if the
/// first plan is too large.
async fn simulate(
    world: &dyn World,
    request: &ReconcileRequest<'_>,
    first: &Plan,
) -> Option<Forecast> {
    // The copy knows too little about the members that a recovery brings back.
    if first.steps.len() > SIMULATED_STEPS_MAX
        || !first.recovering.iter().all(|name| moves_running_members(first, name))
    {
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
    // Only Kubernetes knows whether an adopted pod has the revision of its new StatefulSet.
    let adopts_pods = |step: &Step| match &step.action {
        Action::Create { object, .. } if object.kind == Kind::StatefulSet => {
            observed.pods_of(object).next().is_some()
        }
        _ => false,
    };
    let has_known_stage = first.follow_up.as_ref().is_some_and(|later| !later.defers_nothing);
    if !has_known_stage && first.steps.values().any(adopts_pods) {
        return None;
    }
    // The copy of a database that does not respond has no data, so it would need no moves.
    let has_unknown_data = |cluster: &str| observed.has_unread_data(cluster);
    if first.steps.values().any(|step| step.database().is_some_and(has_unknown_data)) {
        return None;
    }
    let copy = forecast::simulated_copy(&observed, stack, first).await.ok()?;
    let plans = RefCell::new(Vec::new());
    let stop = AtomicBool::new(false);
    let on_event = |event: ReconcileEvent<'_>| {
        let ReconcileEvent::Planned(plan) = event else { return };
        let mut plans = plans.borrow_mut();
        plans.push(plan.clone().into_outline());

        let steps: usize = plans.iter().map(|plan| plan.steps.len()).sum();
        if steps > SIMULATED_STEPS_MAX || !writes(&plans[0]).eq(writes(first)) {
            stop.store(true, Ordering::Relaxed);
        }
    };
    let reconciler = Reconciler {
        world: &copy,
        holder: "estimate",
        // The simulated clock runs until a copied lock has expired.
        lock_timeout: Duration::from_secs(3600),
        stop: &stop,
        limits: RunLimits::NONE,
        estimator: None,
        approve: &|_| !stop.load(Ordering::Relaxed),
        on_event: &on_event,
    };
    let (_, end) = Box::pin(reconciler.run(request)).await.ok()?;

    let mut plans = plans.take().into_iter();
    if !writes(&plans.next()?).eq(writes(first)) {
        return None;
    }
    let stages = Vec::from_iter(plans);
    let mut later_steps = stages.iter().flat_map(|plan| plan.steps.values());
    if later_steps.any(|step| step.database().is_some_and(has_unknown_data)) {
        return None;
    }

    // A plan that was too large to simulate still ends the change if it defers nothing.
    let has_last_plan = stop.load(Ordering::Relaxed)
        && stages.last().is_some_and(|plan| plan.follow_up.is_none() && plan.refusals.is_empty());
    Some(Forecast { stages, is_complete: has_last_plan || end == ReconcileEnd::Complete })
}

/// True if the first stage of a cluster only takes running members to other volumes.
fn moves_running_members(plan: &Plan, cluster: &str) -> bool {
    plan.steps.values().any(|step| {
        matches!(step.action, Action::Unbind { .. })
            && step.catch_up_before().is_some_and(|groups| plan.called(groups.cluster) == cluster)
    })
}

/// The copy cannot predict the nodes and the leaders after a restart, so its moves may differ.
fn has_uncertain_moves(first: &Plan, later: &[Plan]) -> bool {
    let stages = [first].into_iter().chain(later);
    let after_restarts = stages.skip_while(|plan| plan.restarted_members().is_empty()).skip(1);
    let moves_after_restart = after_restarts
        .flat_map(|plan| plan.steps.values())
        .any(|step| step.moved_group().is_some());
    moves_after_restart || later.iter().any(|plan| plan.has_uncertain_moves)
}

/// Returns each step that changes something, with the outcome if it is a move. The copy can
/// choose a different replica of the same group to move.
fn writes(plan: &Plan) -> impl Iterator<Item = (&StepId, Option<&Until>)> {
    let active = plan.steps.iter().filter(|(_, step)| !step.is_passive());
    active.map(|(id, step)| (id, step.moved_group().map(|_| &step.until)))
}
