//! One simulated tsinfra process in a fault-injection trial: its inputs, its executor, and how it
//! plans and applies.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tsinfra_execution::apply::ApplyOutcome;
use tsinfra_execution::apply::event::ReplanEvent;
use tsinfra_model::lock::{LEASE_DURATION, REQUEST_TIMEOUT};
use tsinfra_model::plan::invocation::Invocation;
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::selection::Selection;
use tsinfra_model::plan::{Plan, PlanPurpose};
use tsinfra_model::stack::Stack;
use tsinfra_model::world::World;
use tsinfra_planning::survey::{self, PlanError, PlanRequest};
use tsinfra_reconcile::reconcile::{ReconcileEvent, ReconcileRequest, Reconciler, RunLimits};

use super::faults::faulty::FaultyWorld;
use super::faults::schedule::FaultSchedule;
use super::recording::Recording;

/// The time to wait after a run with injected faults, so that its delayed requests arrive.
pub(super) const DELIVERY_PAUSE: Duration = Duration::from_secs(90);

#[derive(Clone, Debug)]
pub struct Trial<'a> {
    pub stack: &'a Stack,
    /// The previously applied stack, if known.
    pub previous: Option<&'a Stack>,
    pub operation: &'a Operation,
    pub consents: &'a [String],
    pub faults: FaultSchedule,
    /// A recording of the real executor's fault-free run in the same cluster, which the trial
    /// replays up to its first fault.
    pub recording: Option<&'a Recording>,
    /// If true, the safety invariants are checked only when the simulated clock advances, not after
    /// each request.
    pub is_large: bool,
}

impl<'a> Trial<'a> {
    pub(super) fn request(&self, consents: &'a [String]) -> PlanRequest<'a> {
        PlanRequest {
            stack: self.stack,
            digest: "of-a-trial",
            operation: self.operation.clone(),
            consents,
        }
    }

    /// Creates a trial without faults.
    pub(super) fn new(stack: &'a Stack, operation: &'a Operation, consents: &'a [String]) -> Self {
        let faults = FaultSchedule::default();
        Self {
            stack,
            previous: None,
            operation,
            consents,
            faults,
            recording: None,
            is_large: false,
        }
    }
}

/// The hooks with which tests plant bugs in a run, to check the safety monitor.
pub trait Executor {
    /// Lets a test alter a plan before it runs. The returned plan runs unless it contains a
    /// refusal.
    fn rewrite(&self, plan: Arc<Plan>) -> Arc<Plan> {
        plan
    }

    /// Lets a test corrupt the reads and writes of a plan.
    fn wrap<'a>(
        &self,
        _world: &'a FaultyWorld<'a>,
        _plan: &'a Plan,
    ) -> Option<Box<dyn World + 'a>> {
        None
    }
}

#[derive(Clone, Copy, Debug)]
pub struct RealExecutor;

impl Executor for RealExecutor {}

pub(super) fn may_delete(trial: &Trial<'_>, consents: &[String]) -> bool {
    let consented = |name: &String| {
        let address = trial.stack.cluster_address(name).to_string();
        trial.consents.iter().chain(consents).any(|consent| *consent == address)
    };
    let mut clusters = trial.stack.clusters.values();
    let is_deletable = |cluster: &tsinfra_model::stack::Cluster| {
        cluster.protect != Some(true) || consented(&cluster.name)
    };
    let is_data_consent = |address: &String| {
        ["cluster.", "module.", "PersistentVolume/"].iter().any(|prefix| address.starts_with(prefix))
            && ![".same-node", ".same-zone"].iter().any(|suffix| address.ends_with(suffix))
            // The address of a declared cluster confirms an upgrade.
            && !trial.stack.clusters.keys().any(|name| trial.stack.cluster_address(name).to_string() == *address)
    };
    match trial.operation.purpose() {
        PlanPurpose::Destroy => clusters.all(is_deletable),
        PlanPurpose::Apply | PlanPurpose::Refresh | PlanPurpose::Adopt | PlanPurpose::Forget => {
            trial.consents.iter().chain(consents).any(is_data_consent)
        }
    }
}

/// The last plan of a command, and the outcome of applying it.
pub(super) struct ActorRun {
    /// The first plan, and the follow-up plans that have started.
    pub(super) plans: Vec<Arc<Plan>>,
    pub(super) plan: Arc<Plan>,
    /// `None` if the plan was refused or empty.
    pub(super) outcome: Option<ApplyOutcome>,
}

impl ActorRun {
    /// Returns why the apply did not complete, or `None` if it completed or never started.
    pub(super) fn failure(&self) -> Option<String> {
        if let Some(refusal) = self.plan.refusals.first()
            && self.plans[0].refusals.is_empty()
        {
            return Some(format!("a follow-up plan is refused: {}", refusal.reason));
        }
        let outcome = self.outcome.as_ref().filter(|outcome| !outcome.is_complete(&self.plan))?;
        Some(outcome.reasons(&self.plan).join("; "))
    }
}

pub(super) type ActorResult = Result<ActorRun, PlanError>;

pub(super) async fn plan_and_apply(
    world: &FaultyWorld<'_>,
    trial: &Trial<'_>,
    consents: &[String],
    executor: &impl Executor,
) -> ActorResult {
    let request = trial.request(consents);
    let plan = Arc::new(survey::plan(world, &request).await?);
    execute_plan(world, &request, &Selection::default(), plan, executor).await
}

/// Runs a command from its first plan through the production reconciler, which replans and
/// continues with follow-up plans.
pub(super) async fn execute_plan(
    world: &FaultyWorld<'_>,
    planning: &PlanRequest<'_>,
    selection: &Selection,
    plan: Arc<Plan>,
    executor: &impl Executor,
) -> ActorResult {
    let first = executor.rewrite(plan);
    let run =
        RefCell::new(ActorRun { plans: vec![first.clone()], plan: first.clone(), outcome: None });
    let on_event = |event: ReconcileEvent<'_>| {
        let mut run = run.borrow_mut();
        match event {
            ReconcileEvent::Planned(plan) if !plan.refusals.is_empty() => {
                run.plan = Arc::new(plan.clone());
                run.outcome = None;
            }
            ReconcileEvent::Applying(plan)
            | ReconcileEvent::Replan(ReplanEvent::Resumed { plan, .. }) => {
                let plan = world.start_part(plan);
                if run.outcome.take().is_some() {
                    run.plans.push(plan.clone());
                }
                run.plan = plan;
            }
            ReconcileEvent::Applied { outcome, is_complete, .. } => {
                run.outcome = Some(outcome.clone());
                if is_complete {
                    world.check_lock_released();
                }
            }
            _ => {}
        }
    };
    let wrapped = executor.wrap(world, &first);
    let reconciler = Reconciler {
        world: wrapped.as_deref().unwrap_or(world),
        holder: &world.holder,
        lock_timeout: 4 * (LEASE_DURATION + REQUEST_TIMEOUT),
        stop: &AtomicBool::new(false),
        // The history's writes would only add trials that cannot affect a database.
        limits: &RunLimits { is_part: true, ..RunLimits::default() },
        estimator: None,
        approve: &|_| true,
        on_event: &on_event,
    };
    let request = ReconcileRequest {
        planning: planning.clone(),
        selection: selection.clone(),
        invocation: &Invocation::default(),
        sources: &BTreeMap::new(),
    };
    Box::pin(reconciler.run_from(request, Plan::clone(&first))).await?;
    Ok(run.into_inner())
}
