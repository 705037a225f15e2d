//! The executor. It runs a plan's steps in dependency order, reads Kubernetes and the databases to detect when each step is
//! complete, and makes no decisions of its own.
//!
//! The first Ctrl-C stops all waiting immediately. A step's action is a single request, and is never canceled. No cleanup is
//! needed, because Kubernetes and the databases continue the work that the steps were waiting for.

mod backup;
mod catch_up;
pub mod event;
pub mod expect;
pub mod lock_guard;
pub mod identity;
pub mod jobs;
pub mod rollback;
mod retry;
pub mod pods;
pub mod final_state;
mod running;
mod stall;
mod outcome;
mod step;
mod step_context;
mod step_progress;
pub mod progress_counts;
pub mod wait;
mod wait_loop;

use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicBool, Ordering};

use db_engine::replication::FirstSeen;
use event::{StepEvent, StepEventKind};
use expect::Staleness;
use identity::ClusterIds;
use lock_guard::{LockEvent, LockGuard, LockRequest, POLL_INTERVAL};
use outcome::StepResult;
pub use outcome::{ApplyOutcome, LockError, StepOutcome, end_label};
use progress_counts::PlannedRestarts;
use retry::RECHECK_TIMEOUT;
use running::RunningSteps;
use step_context::{ApplyGuards, StepContext};
use tsinfra_model::k8s::object::Kind;
use tsinfra_model::observed::ReadScope;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::graph::{Schedule, StepGraph};
use tsinfra_model::plan::policy::window::Postponement;
use tsinfra_model::plan::step::{Action, Step, StepId};
use tsinfra_model::world::World;

/// The caller's part in an apply.
#[async_trait::async_trait(?Send)]
pub trait Supervisor {
    /// Runs before the first step, once the stack has its lock and its state.
    async fn begin(&self) {}

    /// Decides whether a step starts now. Steps that do not depend on a postponed step continue.
    fn admit(&self, _plan: &Plan, _step: &Step) -> Result<(), Postponement> {
        Ok(())
    }
}

impl Supervisor for () {}

struct ApplyRun<'a> {
    supervisor: &'a dyn Supervisor,
    world: &'a dyn World,
    plan: &'a Plan,
    restarts: PlannedRestarts<'a>,
    first_seen: RefCell<FirstSeen>,
    backups: backup::Sessions<'a>,
    stop: &'a AtomicBool,
    on_event: RefCell<&'a mut dyn FnMut(&StepEvent)>,
}

/// Runs a plan. The first Ctrl-C sets `stop`, which ends all waits and prevents new steps from starting.
///
/// `on_event` receives step events in order. `on_lock_event` is called when the lock is held by another process or is taken over.
pub async fn run(
    world: &dyn World,
    plan: &Plan,
    lock_request: &LockRequest,
    stop: &AtomicBool,
    on_event: impl FnMut(&StepEvent),
    on_lock_event: impl FnMut(&LockEvent),
) -> ApplyOutcome {
    run_supervised(world, plan, lock_request, stop, &(), on_event, on_lock_event).await
}

pub async fn run_supervised(
    world: &dyn World,
    plan: &Plan,
    lock_request: &LockRequest,
    stop: &AtomicBool,
    supervisor: &dyn Supervisor,
    mut on_event: impl FnMut(&StepEvent),
    mut on_lock_event: impl FnMut(&LockEvent),
) -> ApplyOutcome {
    let (restarts, first_seen) = (PlannedRestarts::from_plan(plan), RefCell::default());
    let (backups, on_event) =
        (backup::Sessions::new(lock_request), RefCell::new(&mut on_event as _));
    let run = ApplyRun { supervisor, world, plan, restarts, first_seen, backups, stop, on_event };
    if plan.only_reads_databases() {
        run.run_without_lock().await
    } else {
        run.run_under_lock(lock_request, &mut on_lock_event).await
    }
}

impl ApplyRun<'_> {
    /// Runs the plan of a backup, which takes the lock only for its cut and does not write the stack's state.
    async fn run_without_lock(&self) -> ApplyOutcome {
        let mut outcome = ApplyOutcome::default();
        self.supervisor.begin().await;
        self.run_steps(None, &mut outcome).await;
        outcome
    }

    /// Checks the plan, acquires the lock, executes the plan and releases the lock.
    async fn run_under_lock(
        &self,
        lock_request: &LockRequest,
        on_lock_event: &mut dyn FnMut(&LockEvent),
    ) -> ApplyOutcome {
        let Self { world, plan, stop, .. } = *self;
        let mut outcome = ApplyOutcome::default();
        if !self.is_plan_current(&mut outcome).await {
            return outcome;
        }
        self.create_namespace(&mut outcome).await;
        if outcome.failed.is_empty() && !stop.load(Ordering::Relaxed) {
            match lock_guard::acquire(
                world,
                &plan.namespace,
                &plan.stack,
                lock_request,
                stop,
                on_lock_event,
            )
            .await
            {
                Ok(lock_guard) => {
                    let is_stack_gone = self.execute(&lock_guard, &mut outcome).await;
                    // A request without a response may still take effect. Leave the lock to expire, as after a crash, so that the
                    // next process waits until it no longer can.
                    match (is_stack_gone, outcome.is_in_doubt()) {
                        (_, true) => {}
                        (true, false) => lock_guard.remove().await,
                        (false, false) => lock_guard.release().await,
                    }
                }
                Err(not_held) => outcome.lock_error = Some(not_held),
            }
        }
        outcome
    }

    /// True if the plan's preconditions still hold, ignoring those of completed steps. A failure that may be temporary is checked
    /// again before the plan is declared stale.
    async fn is_plan_current(&self, outcome: &mut ApplyOutcome) -> bool {
        let started = self.world.elapsed();
        loop {
            if let Err((id, step_outcome)) =
                expect::check_steps(self.world, self.plan, &outcome.done).await
            {
                outcome.failed.insert(id, step_outcome);
                return false;
            }
            let change = match expect::objects(self.world, self.plan).await {
                Ok(None) => expect::databases(self.world, self.plan).await.err(),
                Ok(Some(reason)) => Some(Staleness { reason, is_transient: false }),
                Err((id, step_outcome)) => {
                    outcome.failed.insert(id, step_outcome);
                    return false;
                }
            };
            let Some(Staleness { reason, is_transient }) = change else { return true };
            let is_expired = self.world.elapsed().saturating_sub(started) >= RECHECK_TIMEOUT;
            if !is_transient || is_expired || self.stop.load(Ordering::Relaxed) {
                outcome.stale = Some(reason);
                return false;
            }
            self.report_waiting(reason);
            self.world.wait_for_change(&ReadScope::default(), POLL_INTERVAL).await;
        }
    }

    /// Reports why the apply has not started yet, as a `Waiting` event of the plan's first step.
    fn report_waiting(&self, why: String) {
        let first = self.plan.order().unwrap_or_default().into_iter().next();
        if let Some(step) = first.cloned() {
            let event =
                StepEvent { at: self.world.elapsed(), step, kind: StepEventKind::waiting(why) };
            (self.on_event.borrow_mut())(&event);
        }
    }

    /// Creates the stack's namespace before taking the lock, which is stored there. Kubernetes resolves concurrent creations.
    async fn create_namespace(&self, outcome: &mut ApplyOutcome) {
        let namespace =
            self.plan.steps.iter().find(|(_, step)| is_namespace_creation(&step.action));
        if let Some((id, _)) = namespace {
            let step_outcome = self.run_step(id, None, &Cell::default()).await;
            outcome.add(step_outcome);
        }
    }

    /// Runs a plan's steps, and saves the stack's state both before (as intended) and after (as observed). Returns true if
    /// nothing remains of the stack.
    async fn execute(&self, lock_guard: &LockGuard<'_>, outcome: &mut ApplyOutcome) -> bool {
        // The previous lock holder may have changed the objects that the plan is based on.
        if !self.is_plan_current(outcome).await {
            return false;
        }
        let inventory = match identity::load_inventory(self.world, self.plan).await {
            Ok(inventory) => inventory,
            Err(StepOutcome::ClusterIdMismatch(why)) => {
                outcome.cluster_id_mismatch = Some(why);
                return false;
            }
            Err(step_outcome) => {
                outcome.inventory_error = Some(step_outcome);
                return false;
            }
        };
        if let Err(step_outcome) = final_state::save(self.world, lock_guard, &inventory).await {
            outcome.inventory_error = Some(step_outcome);
            return false;
        }
        self.supervisor.begin().await;
        let identities = ClusterIds::new(self.world, self.plan, lock_guard, self.stop, inventory);
        self.run_steps(Some((lock_guard, &identities)), outcome).await;
        let is_lock_lost = outcome
            .failed
            .values()
            .any(|step_outcome| matches!(step_outcome, StepOutcome::LockLost(_)));
        !is_lock_lost
            && final_state::finalize(self.world, self.plan, (lock_guard, &identities), outcome)
                .await
    }

    async fn run_steps(&self, guards: Option<ApplyGuards<'_>>, outcome: &mut ApplyOutcome) {
        let mut schedule = Schedule::new(StepGraph::new(&self.plan.steps));
        for done in &outcome.done {
            schedule.start(done);
            schedule.finish(done);
        }
        let mut running = RunningSteps::default();
        loop {
            let halted = !outcome.failed.is_empty() || self.stop.load(Ordering::Relaxed);
            while !halted
                && running.has_free_slot()
                && let Some(id) = schedule.start_next()
            {
                if let Err(why) = self.supervisor.admit(self.plan, &self.plan.steps[id]) {
                    outcome.postponed.insert(id.clone(), why);
                    continue;
                }
                running.start(move |is_waiting| async move {
                    self.run_step(id, guards, &is_waiting).await
                });
            }
            if running.is_empty() {
                break;
            }
            let Some((id, step_outcome)) = running.next().await else { continue };
            outcome.add((id.clone(), step_outcome));
            if outcome.done.contains(&id) {
                schedule.finish(&id);
            }
        }
        backup::abandon(&self.context(guards, &Cell::default()), &self.backups).await;
    }

    fn context<'a>(
        &'a self,
        guards: Option<ApplyGuards<'a>>,
        is_waiting: &'a Cell<bool>,
    ) -> StepContext<'a> {
        let Self { world, plan, stop, .. } = *self;
        let Self { restarts, first_seen, .. } = self;
        StepContext { world, plan, restarts, first_seen, stop, is_waiting, guards }
    }

    /// Runs one step, and sets `is_waiting` once the step has to wait.
    async fn run_step(
        &self,
        id: &StepId,
        held: Option<ApplyGuards<'_>>,
        is_waiting: &Cell<bool>,
    ) -> (StepId, StepResult) {
        let context = self.context(held, is_waiting);
        let on_event = |event: &StepEvent| (self.on_event.borrow_mut())(event);
        (id.clone(), step::run(&context, &self.backups, id, &on_event).await)
    }
}

fn is_namespace_creation(action: &Action) -> bool {
    matches!(action, Action::Create { object, .. } if object.kind == Kind::Namespace)
}
