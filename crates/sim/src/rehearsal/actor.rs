//! One simulated tsinfra process in a fault-injection trial: its inputs, its executor, and how it
//! plans and applies.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tsinfra_execution::apply::lock_guard::LockRequest;
use tsinfra_execution::apply::{self, ApplyOutcome};
use tsinfra_model::lock::{LEASE_DURATION, REQUEST_TIMEOUT};
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::{Plan, PlanPurpose};
use tsinfra_model::stack::Stack;
use tsinfra_planning::survey::{self, PlanError, PlanRequest};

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

/// Executes plans. Tests implement deliberately broken executors to check the safety monitor.
#[allow(async_fn_in_trait, reason = "one thread drives a trial; its futures need not be Send")]
pub trait Executor {
    /// Lets a test alter a plan before it runs. The returned plan runs unless it contains a
    /// refusal.
    fn rewrite(&self, plan: Arc<Plan>) -> Arc<Plan> {
        plan
    }

    async fn run(
        &self,
        world: &FaultyWorld<'_>,
        plan: &Plan,
        lock_request: &LockRequest,
    ) -> ApplyOutcome;
}

#[derive(Clone, Copy, Debug)]
pub struct RealExecutor;

impl Executor for RealExecutor {
    async fn run(
        &self,
        world: &FaultyWorld<'_>,
        plan: &Plan,
        lock_request: &LockRequest,
    ) -> ApplyOutcome {
        let stop = AtomicBool::new(false);
        apply::run(world, plan, lock_request, &stop, |_| (), |_| ()).await
    }
}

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

/// A plan and the outcome of applying it.
pub(super) struct ActorRun {
    pub(super) plan: Arc<Plan>,
    /// `None` if the plan was refused or empty.
    pub(super) outcome: Option<ApplyOutcome>,
}

impl ActorRun {
    /// Returns why the apply did not complete, or `None` if it completed or never started.
    pub(super) fn failure(&self) -> Option<String> {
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
    let (stack, operation) = (trial.stack, trial.operation.clone());
    let request = PlanRequest { stack, digest: "of-a-trial", operation, consents };
    let plan = Arc::new(survey::plan(world, &request).await?);
    Ok(execute_plan(world, plan, executor).await)
}

/// Executes a plan, unless it is refused or empty.
pub(super) async fn execute_plan(
    world: &FaultyWorld<'_>,
    plan: Arc<Plan>,
    executor: &impl Executor,
) -> ActorRun {
    let plan = executor.rewrite(plan);
    if !plan.refusals.is_empty() || !plan.has_work() {
        return ActorRun { plan, outcome: None };
    }
    let lock_request = LockRequest {
        holder: world.holder.clone(),
        purpose: "apply".to_owned(),
        timeout: 4 * (LEASE_DURATION + REQUEST_TIMEOUT),
    };
    world.start_plan(&plan);
    let outcome = executor.run(world, &plan, &lock_request).await;
    if outcome.is_complete(&plan) {
        world.check_lock_released();
    }
    ActorRun { plan, outcome: Some(outcome) }
}
