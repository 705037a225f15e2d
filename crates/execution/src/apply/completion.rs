//! Waits for a step's completion condition, and reports the step's progress meanwhile.

use std::time::Duration;

use db_engine::replication::CatchUp;
use tsinfra_model::observed::{Observed, ReadScope};
use tsinfra_model::plan::step::{Action, Step, Until};
use tsinfra_model::world::{ReadError, StepOutput, WriteError};

use super::dead_end::{DeadEnd, DeadEndTimer, LOGIN_PAUSE};
use super::event::StepEventKind;
use super::idle_database::IdleTimer;
use super::late_response::LateFailure;
use super::lock_guard::POLL_INTERVAL;
use super::outcome::StepOutcome;
use super::progress_counts::{self, ProgressCount};
use super::retry::ActionAttempt;
use super::rollback::{self, RollbackDetector};
use super::stall::{self, StallDetector};
use super::step_context::StepContext;
use super::step_progress::{StepProgress, pending};
use super::transfer::{SAMPLE_INTERVAL, TransferState, TransferWatch};
use super::wait_loop::{self, Polled};
use super::{catch_up, pods, wait};

/// How often a waiting step repeats an unchanged status, so that it never appears to hang.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

/// How often a waiting step reads from the API server instead of the watch cache, because a watch
/// can die silently.
const RESYNC_INTERVAL: Duration = Duration::from_secs(60);

/// The number of consecutive failed reads that a waiting step tolerates.
const FAILED_READS_MAX: u32 = 5;

/// How long a step waits before it also reads the pods that it does not wait for directly. Most
/// waits end sooner, and so need no such request.
const OTHER_PODS_DELAY: Duration = Duration::from_secs(60);

pub(super) enum WaitOutcome {
    Done(Option<StepOutput>),
    /// Kubernetes re-created a pod from the old template. The step's action must be repeated for
    /// the new pod, which has `uid`.
    Repeat {
        uid: String,
        why: String,
    },
    /// The database rolled the operation back.
    RolledBack(String),
}

/// Waits for a step to complete. `started_at` is the step's wall-clock start time.
pub(super) async fn wait_for(
    context: &StepContext<'_>,
    step: &Step,
    started_at: &str,
    attempt: ActionAttempt<'_>,
) -> Result<WaitOutcome, StepOutcome> {
    let is_skipped = matches!(attempt, ActionAttempt::Skipped);
    let (output, late_response) = match attempt {
        ActionAttempt::Done(output) => (output, None),
        ActionAttempt::Running(late) if step.until.waits() => (None, Some(late)),
        ActionAttempt::Running(late) => (Box::pin(late.read(context, step)).await?, None),
        _ => (None, None),
    };
    if !step.until.waits() {
        return Ok(WaitOutcome::Done(output));
    }
    if let Until::Elapsed { seconds } = step.until {
        context.sleep(Duration::from_secs(seconds)).await?;
        return Ok(WaitOutcome::Done(output));
    }

    let late_failure = LateFailure::default();
    let mut wait = StepWait::new(context, step, started_at, is_skipped, &late_failure);
    let (timeout, scope) = (Duration::from_secs(step.timeout_seconds), wait.scope.clone());
    let poll = async |is_last| wait.poll(is_last).await;
    let waiting = wait_loop::until(context, timeout, &scope, poll);
    let outcome = match late_response {
        Some(late) => Box::pin(late.read_during(&late_failure, waiting)).await?,
        None => waiting.await?,
    };

    Ok(match outcome {
        WaitOutcome::Done(result) => WaitOutcome::Done(result.or(output)),
        repeat => repeat,
    })
}

struct StepWait<'a> {
    context: &'a StepContext<'a>,
    step: &'a Step,
    /// The step's wall-clock start time.
    started_at: &'a str,
    scope: ReadScope,
    rollback: RollbackDetector,
    stall: StallDetector,
    dead_end: DeadEndTimer,
    idle: IdleTimer,
    transfer: Option<TransferWatch>,
    late_failure: &'a LateFailure,
    /// The start of the wait, on the world's clock.
    since: Duration,
    /// Tracks replication lag once the step's completion condition holds but replicas are still
    /// catching up. Otherwise `None`.
    replicas: Option<CatchUp>,
    failed_reads: u32,
    /// The time of the next read that bypasses the cache.
    resync_at: Duration,
    /// The result of the Job or the rebalance that the step waits for.
    output: Option<StepOutput>,
    reported: Option<StepEventKind>,
    reported_at: Duration,
}

impl<'a> StepWait<'a> {
    fn new(
        context: &'a StepContext<'a>,
        step: &'a Step,
        started_at: &'a str,
        is_skipped: bool,
        late_failure: &'a LateFailure,
    ) -> Self {
        // The removal was started elsewhere, so a member that is not draining has either been
        // removed or rolled back.
        let rollback = if is_skipped || step.action == Action::Await {
            RollbackDetector::for_draining_member()
        } else {
            RollbackDetector::default()
        };
        Self {
            context,
            step,
            started_at,
            scope: wait::scope(&step.until, context.plan),
            rollback: rollback.with_action(&step.action),
            stall: StallDetector::default(),
            dead_end: DeadEndTimer::default(),
            idle: IdleTimer::default(),
            transfer: TransferWatch::new(step, &context.plan.namespace, context.world.elapsed()),
            late_failure,
            since: context.world.elapsed(),
            replicas: None,
            failed_reads: 0,
            resync_at: context.world.elapsed() + RESYNC_INTERVAL,
            output: None,
            reported: None,
            reported_at: context.world.elapsed(),
        }
    }

    /// Checks the completion condition once, and reports the progress if the step must wait longer.
    async fn poll(&mut self, is_last: bool) -> Result<Polled<WaitOutcome>, StepOutcome> {
        match self.late_failure.take() {
            Some(WriteError::Busy(why)) => return Ok(Polled::Ready(WaitOutcome::RolledBack(why))),
            Some(error) => return Err(error.into()),
            None => {}
        }

        let was_lagging = self.replicas.is_some();
        let (progress, counts) = self.progress(is_last).await?;
        let outcome = match progress {
            StepProgress::Done => WaitOutcome::Done(self.output.take()),
            StepProgress::Repeat { uid, why } => WaitOutcome::Repeat { uid, why },
            StepProgress::RolledBack(why) => WaitOutcome::RolledBack(why),
            StepProgress::Failed(why) => return Err(StepOutcome::Refused(why)),
            StepProgress::Pending { done, total, why } => {
                let first_reason = why.first().cloned().unwrap_or_default();
                self.report(StepEventKind::Waiting { done, total, counts, why });
                self.cancel_if_stalled().await?;
                if let Some(transfer) = &mut self.transfer {
                    match transfer.check(self.context.world).await {
                        TransferState::Stalled => {
                            return Err(StepOutcome::TimedOut(transfer.describe_stall()));
                        }
                        TransferState::Growing if is_last => {
                            return Ok(Polled::Extended(SAMPLE_INTERVAL));
                        }
                        TransferState::Growing | TransferState::Unknown => {}
                    }
                }

                let interval = match self.replicas {
                    None => POLL_INTERVAL,
                    Some(_) if was_lagging => catch_up::POLL_INTERVAL,
                    Some(_) => catch_up::FIRST_POLL_INTERVAL,
                };
                return Ok(Polled::Pending { why: first_reason, interval });
            }
        };
        Ok(Polled::Ready(outcome))
    }

    fn report(&mut self, status: StepEventKind) {
        let now = self.context.world.elapsed();
        if self.reported.as_ref() != Some(&status) || now >= self.reported_at + REPEAT_INTERVAL {
            self.context.report(status.clone());
            (self.reported, self.reported_at) = (Some(status), now);
        }
    }

    /// Reads the cluster once. Returns the step's progress, and counts for the larger operation,
    /// such as a rolling restart.
    async fn progress(
        &mut self,
        is_last: bool,
    ) -> Result<(StepProgress, Vec<ProgressCount>), StepOutcome> {
        let (until, now) = (&self.step.until, self.context.world.elapsed());
        self.scope.allow_cached = !is_last && now < self.resync_at;
        if !self.scope.allow_cached {
            self.resync_at = now + RESYNC_INTERVAL;
        }
        let mut observed = match self.observe().await {
            Ok(observed) => observed,
            Err(error) if self.failed_reads < FAILED_READS_MAX => {
                self.failed_reads += 1;
                let why = vec![error.to_string()];
                return Ok((StepProgress::Pending { done: 0, total: 0, why }, Vec::new()));
            }
            Err(error) => return Err(error.into()),
        };
        self.failed_reads = 0;
        if let Some(cluster_ids) = self.context.cluster_ids {
            cluster_ids.verify_and_save(&observed).await?;
        }
        // A step that only waits continues an earlier operation, so earlier warnings still apply.
        if self.step.action != Action::Await {
            pods::drop_stale_warnings(&mut observed.events, self.started_at);
        }
        let regions_left = rollback::regions_left(until, &observed);
        self.stall.observe(regions_left, self.context.world.elapsed());
        let progress = self.rollback.progress(until, &observed);
        let mut progress = self.idle.observe(self.step, progress, &observed, now)?;
        if matches!(progress, StepProgress::Pending { .. }) {
            self.end_if_hopeless(&observed).await?;
        }
        self.output = wait::output(until, &observed);
        let mut replicas = self.replicas.take().unwrap_or_default();
        if progress == StepProgress::Done
            && let Some(why) = catch_up::check_lag(
                self.context,
                self.step.catch_up_after(),
                &observed,
                &mut replicas,
            )
            .await?
        {
            (progress, self.replicas) = (pending(0, 1, vec![why]), Some(replicas));
        }
        let counts = match progress {
            StepProgress::Pending { done, total, .. } => {
                progress_counts::counts(until, self.context.restarts, &observed, done, total)
            }
            _ => Vec::new(),
        };
        Ok((progress, counts))
    }

    /// Fails the step if it has waited long enough for something that only a person can fix.
    async fn end_if_hopeless(&mut self, observed: &Observed) -> Result<(), StepOutcome> {
        let StepContext { world, plan, .. } = *self.context;
        let mut found = DeadEnd::find(plan, self.step, observed);
        if found.is_none() && world.elapsed() >= self.since + OTHER_PODS_DELAY {
            found = DeadEnd::behind_database(world, plan, self.step, observed).await;
        }

        if let Some(outcome) = self.dead_end.observe(found.as_ref(), self.context.world.elapsed()) {
            return Err(outcome);
        }
        if found.is_some_and(|found| found.is_rejected_login()) {
            self.context.sleep(LOGIN_PAUSE).await?;
        }
        Ok(())
    }

    /// Reads the objects and databases that a waiting step depends on. If cached data would end the
    /// step, reads the API server.
    async fn observe(&self) -> Result<Observed, ReadError> {
        let observed = self.context.world.observe(&self.scope).await?;
        if !observed.is_cached
            || matches!(wait::evaluate(&self.step.until, &observed), StepProgress::Pending { .. })
        {
            return Ok(observed);
        }
        // PVCs and events only explain a delay, and database responses are never cached.
        let (gets, pods_of) = (self.scope.gets.clone(), self.scope.pods_of.clone());
        let fresh = self
            .context
            .world
            .observe(&ReadScope { gets, pods_of, ..ReadScope::default() })
            .await?;
        Ok(Observed { objects: fresh.objects, is_cached: false, ..observed })
    }

    /// Cancels a member's stalled decommission and fails the step, if the database engine supports
    /// canceling.
    async fn cancel_if_stalled(&self) -> Result<(), StepOutcome> {
        let Some(regions_left) = self.stall.stalled_count(self.context.world.elapsed()) else {
            return Ok(());
        };
        stall::cancel_drain(self.context, self.step, regions_left).await.map_or(Ok(()), Err)
    }
}
