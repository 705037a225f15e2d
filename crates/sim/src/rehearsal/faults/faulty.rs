//! A `World` that injects faults for one actor (a simulated tsinfra process) of a trial. The actor's write requests, called
//! effects, are numbered, and faults occur at chosen numbers.

mod data;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::{Future, pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use serde_json::{Value, json};
use tsinfra_model::backup::request::{DataRequest, DataResponse};
use tsinfra_model::inventory::Inventory;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::lock::{LEASE_DURATION, REQUEST_TIMEOUT, StackLock};
use tsinfra_model::observed::{ObjectVersion, Observed, ReadScope};
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::step::Action;
use tsinfra_model::world::{ReadError, StepOutput, World, WriteError};

use crate::rehearsal::faults::fault::Fault;
use crate::rehearsal::faults::fault_injection::FaultInjection;
use crate::rehearsal::faults::write_request::{WriteRequest, WriteResponse};
use crate::rehearsal::monitors::actor_monitor::{ActorMonitor, RequestContext};
use crate::rehearsal::monitors::rules::Actor;
use crate::rehearsal::recording::{EffectCheckpoint, Recording};
use crate::rehearsal::trial_context::{DelayedWrite, TrialContext};
use crate::sandbox::{Sandbox, SimCluster, now, yield_now};

const REQUEST_DELAY: Duration = Duration::from_secs(20);

/// The number of reads and waits after which a run counts as non-terminating.
const MAX_TURNS: usize = 20_000;

const TURNS_PER_STEP: usize = 500;

/// One simulated tsinfra process's connection to the sandbox, with faults injected into its requests.
#[derive(Debug)]
pub struct FaultyWorld<'a> {
    scene: &'a TrialContext,
    holder: String,
    may_end: bool,
    /// The faults to inject, by write request number.
    faults: BTreeMap<usize, Fault>,
    effects: Cell<usize>,
    turns: Cell<usize>,
    max_turns: Cell<usize>,
    is_killed: Cell<bool>,
    /// The stale snapshot that the next observation returns.
    stale: RefCell<Option<SimCluster>>,
    last_observed: RefCell<Option<SimCluster>>,
    fail_next_read: Cell<bool>,
    monitor: RefCell<ActorMonitor>,
    /// True if the trial context logs this process's actions and, if recording is on, records its run.
    is_watched: bool,
    /// The recorded fault-free run, which is replayed up to the first fault.
    recording: Option<&'a Recording>,
    /// The number of recorded writes and waits replayed so far, or `None` if no replay is running.
    replay_position: Cell<Option<usize>>,
    /// Selects the pod, node or StatefulSet that a fault hits.
    pick: usize,
}

impl<'a> FaultyWorld<'a> {
    pub fn new(
        scene: &'a TrialContext,
        holder: &str,
        may_end: bool,
        faults: BTreeMap<usize, Fault>,
    ) -> Self {
        let pick = faults.keys().sum();
        Self {
            scene,
            holder: holder.to_owned(),
            may_end,
            faults,
            effects: Cell::new(0),
            turns: Cell::new(0),
            max_turns: Cell::new(MAX_TURNS),
            is_killed: Cell::new(false),
            stale: RefCell::default(),
            last_observed: RefCell::default(),
            fail_next_read: Cell::new(false),
            monitor: RefCell::default(),
            is_watched: false,
            recording: None,
            replay_position: Cell::default(),
            pick,
        }
    }

    /// Makes the trial context log this process's actions.
    pub(crate) fn watched(self) -> Self {
        Self { is_watched: true, ..self }
    }

    /// Replays `recording` up to the first fault.
    pub(crate) fn replaying(self, recording: Option<&'a Recording>) -> Self {
        let first = self.faults.keys().next();
        let reaches_fault = |recording: &&Recording| {
            first.is_some_and(|effect| recording.checkpoint(*effect).is_some())
        };
        let recording = recording.filter(reaches_fault);
        Self { recording, replay_position: Cell::new(recording.map(|_| 0)), ..self }
    }

    /// Replays the next recorded write or wait: restores the cluster and returns the response. `None` if no replay is running.
    fn replay_next(&self) -> Option<Option<WriteResponse>> {
        let number = self.replay_position.get()?;
        let (after, response) = self.recording?.frame(number);
        self.replay_position.set(Some(number + 1));
        self.scene.sandbox.modify_cluster(|cluster| *cluster = after);
        Some(response)
    }

    /// Ends the replay if request number `effect` has a fault, and restores the monitors and logs recorded before that request.
    fn end_replay_at_fault(&self, effect: usize) {
        if !self.faults.contains_key(&effect) || self.replay_position.take().is_none() {
            return;
        }
        let Some(before) =
            self.recording.and_then(|recording| recording.checkpoint(effect)).cloned()
        else {
            return;
        };
        *self.scene.monitor.borrow_mut() = before.rules;
        *self.scene.journal.borrow_mut() = before.journal;
        *self.scene.actions.borrow_mut() = before.actions;
        *self.monitor.borrow_mut() = before.monitor;
        *self.last_observed.borrow_mut() = before.last_observed;
    }

    /// Saves the monitors and logs before a write request, if recording is on.
    fn record_checkpoint(&self) {
        if let Some(recording) =
            self.scene.recorded_run.borrow_mut().as_mut().filter(|_| self.is_watched)
        {
            recording.push_checkpoint(EffectCheckpoint {
                rules: self.scene.monitor.borrow().clone(),
                monitor: self.monitor.borrow().clone(),
                last_observed: self.last_observed.borrow().clone(),
                journal: self.scene.journal.borrow().clone(),
                actions: self.scene.actions.borrow().clone(),
            });
        }
    }

    /// Saves the result of a request or wait, if recording is on.
    fn record_result(&self, response: Option<&WriteResponse>) {
        if let Some(recording) =
            self.scene.recorded_run.borrow_mut().as_mut().filter(|_| self.is_watched)
        {
            recording.push_frame(self.scene.sandbox.snapshot(), response.cloned());
        }
    }

    pub fn effects(&self) -> usize {
        self.effects.get()
    }

    /// Prepares the monitor for one of several independent plans of a command, such as a drill.
    pub fn start_part(&self, plan: &Plan) {
        self.monitor.take();
        self.start_plan(&Arc::new(plan.clone()));
    }

    pub(crate) fn start_plan(&self, plan: &Arc<Plan>) {
        self.monitor.borrow_mut().start_plan(plan);
        self.max_turns.set(MAX_TURNS.max(TURNS_PER_STEP * plan.steps.len()));
    }

    /// Checks that the simulated tsinfra process has released the stack's lock after a finished run.
    pub(crate) fn check_lock_released(&self) {
        let scene = self.scene;
        let lease = StackLock::key(&scene.namespace, &scene.stack);
        let held = scene.sandbox.modify_cluster(|cluster| {
            let holder =
                cluster.get(&lease).and_then(|lease| lease.pointer("/spec/holderIdentity"));
            holder.and_then(Value::as_str) == Some(&self.holder)
        });
        if held && !self.faults.values().any(|fault| fault.may_leak_lock()) {
            scene.monitor.borrow_mut().report("lock: still held after the run has finished");
        }
    }

    /// Runs a future to completion. Returns `None` if the simulated process is killed.
    pub async fn run_until_killed<T>(&self, run: impl Future<Output = T>) -> Option<T> {
        let mut run = pin!(run);
        poll_fn(|task| match run.as_mut().poll(task) {
            Poll::Ready(value) => Poll::Ready(Some(value)),
            Poll::Pending if self.is_killed.get() => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        })
        .await
    }

    async fn die<T>(&self) -> T {
        self.scene.log(&format!("{}: is killed", self.holder));
        self.is_killed.set(true);
        *self.scene.crash_snapshot.borrow_mut() = Some(self.scene.sandbox.snapshot());
        pending().await
    }

    /// Numbers a request, and executes it with the fault for that number, if any.
    async fn effect(&self, request: WriteRequest) -> WriteResponse {
        let number = self.effects.get();
        self.effects.set(number + 1);
        self.end_replay_at_fault(number);
        if let Some(response) = self.replay_next() {
            return response.unwrap_or_else(|| Err(no_response()));
        }
        self.scene.deliver_delayed();
        self.record_checkpoint();
        let fault = self.faults.get(&number).copied();
        self.check_request(&request);
        let with = fault.map_or(String::new(), |fault| format!("  <- {fault}"));
        self.scene.log(&format!("{} {number}: {request}{with}", self.holder));
        if self.is_watched && request.is_step_action() {
            self.scene.actions.borrow_mut().push((number, request.to_string()));
        }
        match fault {
            Some(Fault::CrashBefore) => return self.die().await,
            Some(Fault::RequestLost) => {
                self.monitor.borrow_mut().on_no_response(&request);
                return Err(no_response());
            }
            Some(Fault::Refused) => {
                return Err(WriteError::Denied("request rejected (injected fault)".to_owned()));
            }
            Some(Fault::Late) => {
                self.monitor.borrow_mut().on_no_response(&request);
                self.scene.delayed.borrow_mut().push(DelayedWrite {
                    arrives_at: self.scene.sandbox.elapsed() + REQUEST_DELAY,
                    holder: self.holder.clone(),
                    may_delete: self.may_end,
                    last_observed: self.last_observed.borrow().clone(),
                    request,
                });
                return Err(no_response());
            }
            Some(Fault::Slow) => self.scene.advance(REQUEST_TIMEOUT / 2),
            Some(Fault::StaleLook) => {
                *self.stale.borrow_mut() = Some(self.scene.sandbox.snapshot())
            }
            Some(Fault::LookFails) => self.fail_next_read.set(true),
            Some(Fault::Paused) => self.pause().await,
            Some(Fault::Rival) => self.scene.rival_may_start.set(true),
            // These faults occur after the request is executed.
            Some(Fault::CrashAfter | Fault::AnswerLost | Fault::Twice) | None => {}
            Some(fault) => {
                let before = self.scene.sandbox.snapshot();
                self.inject(fault);
                self.stop_if_harmless(number, &before).await;
            }
        }
        let last_observed = self.last_observed.borrow().clone();
        let actor = Actor {
            holder: Some(&self.holder),
            may_delete: self.may_end,
            is_delayed: false,
            last_observed: last_observed.as_ref(),
        };
        let outcome = self.scene.execute(&actor, &request);
        self.record_result(Some(&outcome));
        match fault {
            Some(Fault::CrashAfter) => self.die().await,
            Some(Fault::AnswerLost) => {
                self.monitor.borrow_mut().on_no_response(&request);
                Err(no_response())
            }
            Some(Fault::Twice) => {
                let before = self.scene.sandbox.snapshot();
                drop(self.scene.execute(&actor, &request));
                self.stop_if_harmless(number, &before).await;
                outcome
            }
            _ => outcome,
        }
    }

    /// Ends a trial early if its only fault changed nothing, because the rest would match the recorded fault-free run.
    async fn stop_if_harmless(&self, effect: usize, before: &SimCluster) {
        let is_known = self.recording.is_some_and(Recording::is_safe) && self.faults.len() == 1;
        if is_known && self.scene.sandbox.modify_cluster(|cluster| cluster == before) {
            self.scene.harmless_fault_at.set(Some(effect));
            self.is_killed.set(true);
            pending().await
        }
    }

    /// Reports the rule violations of a request that is about to be sent.
    fn check_request(&self, request: &WriteRequest) {
        let last_observed = self.last_observed.borrow();
        let violations = self.scene.sandbox.modify_cluster(|cluster| {
            let mut rules = self.scene.monitor.borrow_mut();
            rules.track_lock_write(cluster);
            let context = RequestContext {
                holder: &self.holder,
                now: cluster,
                last_observed: last_observed.as_ref(),
                lock_written_ms: rules.lock_written_ms(),
            };
            self.monitor.borrow_mut().check_request(request, &context)
        });
        violations
            .into_iter()
            .for_each(|violations| self.scene.monitor.borrow_mut().report(violations));
    }

    /// Suspends the simulated tsinfra process until its lock has expired and another apply has finished.
    async fn pause(&self) {
        self.scene.advance(LEASE_DURATION + REQUEST_TIMEOUT);
        self.scene.rival_may_start.set(true);
        let mut turns = 0;
        poll_fn(|task| {
            turns += 1;
            if self.scene.rival_finished.get() || turns > self.max_turns.get() {
                return Poll::Ready(());
            }
            task.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }

    /// Injects an infrastructure fault or outside interference.
    fn inject(&self, fault: Fault) {
        if fault.disrupts_members() {
            self.scene.monitor.borrow_mut().ignore_member_counts();
        }
        if fault == Fault::RecordDeleted {
            self.scene.monitor.borrow_mut().allow_missing_inventory();
        }
        if fault == Fault::AnotherDatabase {
            self.scene.backups.borrow_mut().push(self.scene.sandbox.snapshot());
        }
        let (namespace, stack) = (&self.scene.namespace, &self.scene.stack);
        let injection = FaultInjection { namespace, stack, pick: self.pick };
        let replaced =
            self.scene.sandbox.modify_cluster(|cluster| injection.inject(cluster, fault));
        if let Some(service) = replaced {
            self.create_foreign_service(&service);
        }
    }

    /// Creates a Service that the stack does not own, under the name of a deleted Service.
    fn create_foreign_service(&self, service: &ObjectKey) {
        let manifest = json!({ "metadata": { "labels": { "app": "somebody-elses" } }, "spec": {
            "selector": { "app": "somebody-elses" },
            "ports": [{ "name": "web", "port": 80, "protocol": "TCP", "targetPort": 80 }],
        }});
        let action = Action::Create { object: service.clone(), manifest };
        drop(now(self.scene.sandbox.perform(&action)));
        self.scene.sandbox.modify_cluster(|cluster| {
            let named = |key: &ObjectKey| key == service;
            self.scene.monitor.borrow_mut().track_foreign(cluster, named);
        });
    }

    async fn count_turn(&self) {
        self.turns.set(self.turns.get() + 1);
        if self.turns.get() > self.max_turns.get() {
            self.scene.monitor.borrow_mut().report("rule 13: a run does not terminate");
            self.die::<()>().await;
        }
    }
}

fn no_response() -> WriteError {
    WriteError::Unknown("no response".to_owned())
}

#[async_trait::async_trait(?Send)]
impl World for FaultyWorld<'_> {
    tsinfra_model::delegate_world!(me => me.scene.sandbox; target, preview, timestamp, elapsed);

    async fn observe(&self, scope: &ReadScope) -> Result<Observed, ReadError> {
        self.count_turn().await;
        if self.fail_next_read.take() {
            let why = "the server does not respond".to_owned();
            return Err(ReadError { operation: "reading the cluster".to_owned(), cause: why });
        }
        if self.replay_position.get().is_some() {
            return self.scene.sandbox.observe(scope).await;
        }
        let stale = self.stale.borrow_mut().take();
        let seen = match stale {
            Some(old) => {
                let old = Sandbox::from_snapshot(old);
                let seen = old.observe(scope).await;
                *self.last_observed.borrow_mut() = Some(old.snapshot());
                seen
            }
            None => {
                *self.last_observed.borrow_mut() = Some(self.scene.sandbox.snapshot());
                self.scene.sandbox.observe(scope).await
            }
        };
        if let Ok(seen) = &seen {
            self.monitor.borrow_mut().on_observation(scope, seen);
        }
        seen
    }

    async fn perform(&self, action: &Action) -> Result<Option<StepOutput>, WriteError> {
        if *action == Action::Await {
            return Ok(None);
        }
        self.effect(WriteRequest::Perform(action.clone())).await.map(|(_, output)| output)
    }

    async fn access_data(&self, request: &DataRequest<'_>) -> Result<DataResponse, String> {
        self.data_effect(request).await
    }

    async fn save_inventory(&self, inventory: &Inventory) -> Result<(), WriteError> {
        self.effect(WriteRequest::SaveInventory(Box::new(inventory.clone()))).await.map(drop)
    }

    async fn delete_inventory(&self, _namespace: &str, _stack: &str) -> Result<(), WriteError> {
        self.effect(WriteRequest::DeleteInventory).await.map(drop)
    }

    async fn compare_and_swap(
        &self,
        object: &ObjectKey,
        manifest: &Value,
        version: Option<&ObjectVersion>,
    ) -> Result<ObjectVersion, WriteError> {
        let request =
            WriteRequest::CompareAndSwap(object.clone(), manifest.clone(), version.cloned());
        self.effect(request).await.map(|(version, _)| version)
    }

    async fn wait_for_change(&self, scope: &ReadScope, timeout: Duration) {
        self.count_turn().await;
        let wait = self.scene.sandbox.begin_wait(scope, timeout);
        yield_now().await;
        if self.replay_next().is_some() {
            return;
        }
        self.scene.sandbox.continue_wait(scope, &wait);
        self.scene.deliver_delayed();
        self.scene.check();
        self.record_result(None);
    }
}
