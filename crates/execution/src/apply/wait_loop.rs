//! The wait loop of a step: polls the completion condition and reports progress until the step completes or times out.

use std::sync::atomic::Ordering;
use std::time::Duration;

use db_engine::replication::CatchUp;
use tsinfra_model::observed::{Observed, ReadScope};
use tsinfra_model::plan::step::{Action, Step, Until};
use tsinfra_model::wording::seconds;
use tsinfra_model::world::{ReadError, StepOutput};

use super::event::StepEventKind;
use super::lock_guard::{POLL_INTERVAL, sleep_renewing_lease};
use super::outcome::StepOutcome;
use super::progress_counts::{
    ProgressCount, {self},
};
use super::retry::ActionAttempt;
use super::rollback::{
    RollbackDetector, {self},
};
use super::stall::{
    StallDetector, {self},
};
use super::step_context::StepContext;
use super::step_progress::{StepProgress, pending};
use super::{catch_up, jobs, pods, wait};

/// How often a waiting step repeats an unchanged status, so that it never appears to hang.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

/// How often a waiting step reads from the API server instead of the watch cache, because a watch can die silently.
const RESYNC_INTERVAL: Duration = Duration::from_secs(60);

/// The number of consecutive failed reads that a waiting step tolerates.
const FAILED_READS_MAX: u32 = 5;

pub(super) enum WaitOutcome {
    Done(Option<StepOutput>),
    /// Kubernetes re-created a pod from the old template. The step's action must be repeated for the new pod, which has `uid`.
    Repeat {
        uid: String,
        why: String,
    },
    /// The database rolled the operation back.
    RolledBack(String),
}

/// Waits for a step to complete. `started_at` is the step's wall-clock start time.
pub(super) async fn until(
    context: &StepContext<'_>,
    (step, started_at): (&Step, &str),
    attempt: ActionAttempt,
    report: &impl Fn(StepEventKind),
) -> Result<WaitOutcome, StepOutcome> {
    let output = match &attempt {
        ActionAttempt::Done(output) => output.clone(),
        _ => None,
    };
    if !step.until.waits() {
        return Ok(WaitOutcome::Done(output));
    }
    let world = context.world;
    if let Until::Elapsed { seconds } = step.until {
        let lock_guard = context.guards.map(|(lock_guard, _)| lock_guard);
        sleep_renewing_lease(world, lock_guard, context.stop, Duration::from_secs(seconds)).await?;
        return Ok(WaitOutcome::Done(output));
    }
    let mut wait = StepWait::new(context, (step, started_at), &attempt);
    let deadline = world.elapsed() + Duration::from_secs(step.timeout_seconds);
    let (mut reported, mut reported_at) = (None, world.elapsed());
    loop {
        let is_timed_out = world.elapsed() >= deadline;
        let (progress, counts) = wait.poll(is_timed_out).await?;
        match progress {
            StepProgress::Done => return Ok(WaitOutcome::Done(wait.job_output.or(output))),
            StepProgress::Repeat { uid, why } => return Ok(WaitOutcome::Repeat { uid, why }),
            StepProgress::RolledBack(why) => return Ok(WaitOutcome::RolledBack(why)),
            StepProgress::Failed(why) => return Err(StepOutcome::Refused(why)),
            StepProgress::Pending { done, total, why } => {
                let last = why.first().cloned();
                let status = StepEventKind::Waiting { done, total, counts, why };
                let is_heartbeat_due =
                    world.elapsed().saturating_sub(reported_at) >= HEARTBEAT_INTERVAL;
                if reported.as_ref() != Some(&status) || is_heartbeat_due {
                    reported_at = world.elapsed();
                    report(status.clone());
                    reported = Some(status);
                }
                wait.cancel_if_stalled().await?;
                if is_timed_out {
                    let timeout = seconds(step.timeout_seconds);
                    let why = last.unwrap_or_default();
                    return Err(StepOutcome::TimedOut(format!("not done after {timeout}: {why}")));
                }
            }
        }
        if context.stop.load(Ordering::Relaxed) {
            return Err(StepOutcome::Interrupted);
        }
        if let Some((lock_guard, _)) = context.guards {
            lock_guard.renew().await?;
        }
        let remaining = deadline.saturating_sub(world.elapsed());
        let pause = if wait.replicas.is_some() { catch_up::POLL_INTERVAL } else { POLL_INTERVAL };
        world.wait_for_change(&wait.scope, pause.min(remaining)).await;
        // A simulated `World` never sleeps, so yield to concurrent steps.
        tokio::task::yield_now().await;
    }
}

struct StepWait<'a> {
    context: &'a StepContext<'a>,
    step: &'a Step,
    /// The step's wall-clock start time.
    started_at: &'a str,
    scope: ReadScope,
    rollback: RollbackDetector,
    stall: StallDetector,
    /// Tracks replication lag once the step's completion condition holds but replicas are still catching up. Otherwise `None`.
    replicas: Option<CatchUp>,
    failed_reads: u32,
    /// The time of the next read that bypasses the cache.
    resync_at: Duration,
    /// The result of the Job that the step waits for.
    job_output: Option<StepOutput>,
}

impl<'a> StepWait<'a> {
    fn new(
        context: &'a StepContext<'a>,
        (step, started_at): (&'a Step, &'a str),
        attempt: &ActionAttempt,
    ) -> Self {
        // The removal was started elsewhere, so a member that is not draining has either been removed or rolled back.
        let rollback = if *attempt == ActionAttempt::Skipped || step.action == Action::Await {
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
            replicas: None,
            failed_reads: 0,
            resync_at: context.world.elapsed() + RESYNC_INTERVAL,
            job_output: None,
        }
    }

    /// Reads the cluster once. Returns the step's progress, and counts for the larger operation, such as a rolling restart.
    async fn poll(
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
        if let Some((_, cluster_ids)) = self.context.guards {
            cluster_ids.verify_and_save(&observed).await?;
        }
        // A step that only waits continues an earlier operation, so earlier warnings still apply.
        if self.step.action != Action::Await {
            pods::drop_stale_warnings(&mut observed.events, self.started_at);
        }
        let regions_left = rollback::regions_left(until, &observed);
        self.stall.observe(regions_left, self.context.world.elapsed());
        let mut progress = self.rollback.progress(until, &observed);
        if let Until::JobCompleted { object } = until {
            self.job_output = jobs::output(object, &observed);
        }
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
                progress_counts::counts(until, self.context.restarts, &observed, (done, total))
            }
            _ => Vec::new(),
        };
        Ok((progress, counts))
    }

    /// Reads the objects and databases that a waiting step depends on. If cached data would end the step, reads the API server.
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

    /// Cancels a member's stalled decommission and fails the step, if the database engine supports canceling.
    async fn cancel_if_stalled(&self) -> Result<(), StepOutcome> {
        let Some(regions_left) = self.stall.stalled_count(self.context.world.elapsed()) else {
            return Ok(());
        };
        stall::cancel_drain(self.context, self.step, regions_left).await.map_or(Ok(()), Err)
    }
}
