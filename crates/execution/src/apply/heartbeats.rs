//! The heartbeats that keep the Jobs of a backup or a restore running. The responses report the
//! progress of restic.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use tsinfra_model::backup::request::{DataRequest, DataResponse};
use tsinfra_model::backup::restic::TransferProgress;
use tsinfra_model::backup::transfers::ConcurrentTransfers;
use tsinfra_model::backup::worker::{WorkerCommand, cause};
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::wording::seconds;
use tsinfra_model::world::World;

use super::event::StepEventKind;
use super::outcome::StepOutcome;

const INTERVAL: Duration = Duration::from_secs(5);
/// A Job without a command has no progress to report, and each heartbeat starts processes on a
/// member's node.
const IDLE_INTERVAL: Duration = Duration::from_secs(20);
/// How long restic may report errors without making progress, or a Job may not respond. restic
/// alone would retry for 15 minutes.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(super) struct Heartbeats {
    /// The running pods of the Jobs.
    pub(super) pods: RefCell<Vec<ObjectKey>>,
    sent_at: Cell<Option<Duration>>,
    stall: Cell<Option<TransferStall>>,
    jobs: RefCell<BTreeMap<ObjectKey, JobState>>,
    transfers: RefCell<ConcurrentTransfers>,
}

#[derive(Default)]
struct JobState {
    running_commands: usize,
    /// `None` if the last heartbeat has failed, or has reported an error.
    healthy_at: Option<Duration>,
}

impl JobState {
    fn needs_heartbeat(&self, now: Duration) -> bool {
        // Otherwise, the next round would come too late.
        let is_recent = self.healthy_at.is_some_and(|time| now + INTERVAL <= time + IDLE_INTERVAL);
        self.running_commands > 0 || !is_recent
    }
}

/// Transfers that report errors, and have stayed at `bytes_done` since the time `since`.
#[derive(Clone, Copy)]
struct TransferStall {
    bytes_done: u64,
    since: Duration,
}

impl Heartbeats {
    /// Sends the heartbeats if they are due, and reports `activity` with the progress of any
    /// transfer. Fails if the transfers have stalled.
    pub(super) async fn send_if_due(
        &self,
        world: &dyn World,
        activity: &str,
        report: &dyn Fn(StepEventKind),
    ) -> Result<(), StepOutcome> {
        let last = self.sent_at.get().unwrap_or(world.elapsed());
        self.sent_at.set(Some(last));
        if world.elapsed() < last + INTERVAL {
            return Ok(());
        }
        let pods = self.pods.borrow().clone();
        let polls = pods.into_iter().map(async |pod| {
            let progress = self.poll(world, &pod).await;
            (pod, progress)
        });
        let jobs = BTreeMap::from_iter(join_all(polls).await);
        self.sent_at.set(Some(world.elapsed()));

        let transfer = self.transfers.borrow_mut().describe(&jobs);
        let error = jobs.values().find(|job| !job.error.is_empty()).map(|job| cause(&job.error));
        let why = [Some(activity.to_owned()), transfer, error.clone()].into_iter().flatten();
        report(StepEventKind::Waiting {
            done: 0,
            total: 0,
            counts: Vec::new(),
            why: why.collect(),
        });

        let bytes_done: u64 = jobs.values().map(|job| job.bytes_done).sum();
        let ongoing = self.stall.take().filter(|stall| stall.bytes_done == bytes_done);
        let Some(error) = error else { return Ok(()) };
        let stall = ongoing.unwrap_or(TransferStall { bytes_done, since: world.elapsed() });
        self.stall.set(Some(stall));
        if world.elapsed() < stall.since + STALL_TIMEOUT {
            return Ok(());
        }
        let timeout = seconds(STALL_TIMEOUT.as_secs());
        Err(StepOutcome::Refused(format!("no progress for {timeout}: {error}")))
    }

    /// Awaits a command in a Job. Meanwhile, every round of heartbeats reads the Job's progress.
    pub(super) async fn during<T>(&self, pod: &ObjectKey, command: impl Future<Output = T>) -> T {
        self.job(pod).running_commands += 1;
        let result = command.await;
        self.job(pod).running_commands -= 1;
        result
    }

    async fn poll(&self, world: &dyn World, pod: &ObjectKey) -> TransferProgress {
        let now = world.elapsed();
        if !self.job(pod).needs_heartbeat(now) {
            return TransferProgress::default();
        }
        let progress = send(world, pod).await;
        self.job(pod).healthy_at = progress.error.is_empty().then_some(now);
        progress
    }

    fn job(&self, pod: &ObjectKey) -> RefMut<'_, JobState> {
        RefMut::map(self.jobs.borrow_mut(), |jobs| jobs.entry(pod.clone()).or_default())
    }
}

/// A failed heartbeat counts as an error of restic. If the Job is gone, its running command reports
/// that sooner.
async fn send(world: &dyn World, pod: &ObjectKey) -> TransferProgress {
    match world.access_data(&DataRequest::Worker(pod, &WorkerCommand::Heartbeat)).await {
        Ok(DataResponse::Worker(output)) => TransferProgress::parse(&output.stdout),
        _ => TransferProgress { error: format!("{pod} does not respond"), ..Default::default() },
    }
}
