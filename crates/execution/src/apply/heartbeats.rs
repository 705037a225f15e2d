//! The heartbeats that keep the Jobs of a backup or a restore running. The responses report the
//! progress of restic.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use tsinfra_model::backup::request::{DataRequest, DataResponse};
use tsinfra_model::backup::restic::TransferProgress;
use tsinfra_model::backup::worker::{WorkerCommand, cause};
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::wording::{bytes, seconds};
use tsinfra_model::world::World;

use super::event::StepEventKind;
use super::outcome::StepOutcome;

const INTERVAL: Duration = Duration::from_secs(5);
/// How long restic may report errors without making progress, or a Job may not respond. restic
/// alone would retry for 15 minutes.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(super) struct Heartbeats {
    /// The running pods of the Jobs.
    pub(super) pods: RefCell<Vec<ObjectKey>>,
    sent_at: Cell<Option<Duration>>,
    stall: Cell<Option<TransferStall>>,
    /// The size of each pod's latest transfer, while any pod still has one.
    sizes: RefCell<BTreeMap<ObjectKey, u64>>,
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
        let jobs = join_all(pods.iter().map(|pod| send(world, pod))).await;
        self.sent_at.set(Some(world.elapsed()));

        let bytes_done: u64 = jobs.iter().map(|job| job.bytes_done).sum();
        let total: u64 = jobs.iter().map(|job| job.total_bytes).sum();
        let rate: u64 = jobs.iter().map(|job| job.bytes_done / job.seconds_elapsed.max(1)).sum();
        let left = total.saturating_sub(bytes_done).checked_div(rate);
        let left = left.map(|left| format!(", {} left", seconds(left))).unwrap_or_default();
        let finished = self.finished_bytes(&pods, &jobs);
        let transfer = (total > 0).then(|| {
            let (done, total) = (bytes(finished + bytes_done), bytes(finished + total));
            format!("{done} of {total} at {}/s{left}", bytes(rate))
        });
        let error = jobs.iter().find(|job| !job.error.is_empty()).map(|job| cause(&job.error));
        let why = [Some(activity.to_owned()), transfer, error.clone()].into_iter().flatten();
        report(StepEventKind::Waiting {
            done: 0,
            total: 0,
            counts: Vec::new(),
            why: why.collect(),
        });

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

    /// Returns the size of the transfers that have ended before the others. A Job no longer reports
    /// those, so the total would shrink.
    fn finished_bytes(&self, pods: &[ObjectKey], jobs: &[TransferProgress]) -> u64 {
        let mut sizes = self.sizes.borrow_mut();
        if jobs.iter().all(|job| job.total_bytes == 0) {
            sizes.clear();
        }
        let mut finished = 0;
        for (pod, job) in pods.iter().zip(jobs) {
            if job.total_bytes > 0 {
                sizes.insert(pod.clone(), job.total_bytes);
            } else if job.error.is_empty() {
                finished += sizes.get(pod).copied().unwrap_or(0);
            }
        }
        finished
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
