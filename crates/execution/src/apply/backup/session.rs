//! What the steps of one backup or restore share, and the supervision of their long requests.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use db_engine::backup::{Fingerprint, TimeRange};
use futures_util::future::{Either, join_all, select};
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::manifest::BackupManifest;
use tsinfra_model::backup::request::{DataRequest, DataResponse};
use tsinfra_model::backup::restic::TransferProgress;
use tsinfra_model::backup::task::{BackupAction, RestoreTarget};
use tsinfra_model::backup::worker::{WorkerCommand, cause};
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::observed::ReadScope;
use tsinfra_model::stack::DatabaseRestore;
use tsinfra_model::wording::{bytes, seconds};

use crate::apply::event::StepEventKind;
use crate::apply::lock_guard::{
    LockGuard, LockRequest, {self},
};
use crate::apply::outcome::{LockError, StepOutcome};
use crate::apply::step_context::StepContext;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// How soon a long request ends after Ctrl-C.
const STOP_INTERVAL: Duration = Duration::from_secs(1);

/// How long restic may report errors without making progress, or a Job may not respond. restic alone would retry for 15 minutes.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// The open sessions of an apply, by cluster.
pub(in crate::apply) struct Sessions<'a> {
    pub(super) lock_request: &'a LockRequest,
    open: RefCell<BTreeMap<String, (BackupAction, Rc<BackupSession>)>>,
}

impl<'a> Sessions<'a> {
    pub(in crate::apply) fn new(lock_request: &'a LockRequest) -> Self {
        Self { lock_request, open: RefCell::default() }
    }

    pub(super) fn get(&self, action: &BackupAction) -> Rc<BackupSession> {
        let mut open = self.open.borrow_mut();
        let new = || (action.clone(), Rc::default());
        Rc::clone(&open.entry(action.database.cluster.clone()).or_insert_with(new).1)
    }

    pub(super) fn remove(&self, action: &BackupAction) {
        self.open.borrow_mut().remove(&action.database.cluster);
    }

    pub(super) fn take_all(&self) -> Vec<(BackupAction, Rc<BackupSession>)> {
        self.open.take().into_values().collect()
    }
}

#[derive(Default)]
pub(super) struct BackupSession {
    pub(super) workers: RefCell<Vec<Worker>>,
    /// `None` until the repository has been opened.
    pub(super) catalog: RefCell<Option<Catalog>>,
    pub(super) draft: RefCell<Option<BackupDraft>>,
    pub(super) restore: RefCell<Option<RestoreProgress>>,
    heartbeat_at: Cell<Option<Duration>>,
    /// The last progress of the transfers, and the time since which they have reported errors without progress.
    stall: Cell<Option<(u64, Duration)>>,
}

/// A Job that runs restic.
#[derive(Clone, Debug)]
pub(super) struct Worker {
    pub(super) job: ObjectKey,
    /// The Job's pod, once it is running.
    pub(super) pod: Option<ObjectKey>,
    pub(super) uid: String,
    pub(super) member: Option<MemberProcess>,
}

/// A member's process when its Job started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MemberProcess {
    pub(super) pod: ObjectKey,
    pub(super) uid: String,
    pub(super) container: String,
    pub(super) started_at: String,
}

#[derive(Clone)]
pub(super) struct BackupDraft {
    pub(super) manifest: BackupManifest,
    /// The fingerprints from before the cut, by database.
    pub(super) before: BTreeMap<String, Vec<(TimeRange, Fingerprint)>>,
}

pub(super) struct RestoreProgress {
    pub(super) manifest: BackupManifest,
    pub(super) part: Option<DatabaseRestore>,
    pub(super) target: RestoreTarget,
    /// The start of the names of this restore's marks.
    pub(super) mark: String,
    pub(super) not_restored: Vec<String>,
}

#[derive(Clone, Copy)]
pub(super) struct TaskRun<'a> {
    pub(super) context: &'a StepContext<'a>,
    pub(super) request: &'a LockRequest,
    pub(super) action: &'a BackupAction,
    pub(super) session: &'a BackupSession,
    /// The stack lock, while this process holds it.
    pub(super) lock: Option<&'a LockGuard<'a>>,
    pub(super) report: &'a dyn Fn(StepEventKind),
}

pub(super) fn failed(why: impl Into<String>) -> StepOutcome {
    StepOutcome::Refused(why.into())
}

/// The error of a saved plan whose steps were edited.
pub(super) fn out_of_order() -> StepOutcome {
    failed("an earlier step of this backup or restore is missing from the plan")
}

impl TaskRun<'_> {
    pub(super) fn now(self) -> i64 {
        tsinfra_model::backup::unix_seconds(&self.context.world.timestamp())
    }

    pub(super) async fn sleep(self, time: Duration) {
        self.context.world.wait_for_change(&ReadScope::default(), time).await;
        // A simulated `World` never sleeps, so yield to concurrent work.
        tokio::task::yield_now().await;
    }

    /// Waits for `work`. Meanwhile, keeps the Jobs and the lock alive, and reports `what` with the progress of any transfer.
    pub(super) async fn watch<T>(
        self,
        what: &str,
        work: impl Future<Output = Result<T, StepOutcome>>,
    ) -> Result<T, StepOutcome> {
        let mut work = pin!(work);
        loop {
            self.tick(what).await?;
            if let Either::Left((result, _)) =
                select(work.as_mut(), pin!(self.sleep(STOP_INTERVAL))).await
            {
                return result;
            }
        }
    }

    pub(super) async fn tick(self, what: &str) -> Result<(), StepOutcome> {
        let (world, session) = (self.context.world, self.session);
        if self.context.stop.load(Ordering::Relaxed) {
            return Err(StepOutcome::Interrupted);
        }
        if let Some(lock) = self.lock {
            lock.renew().await?;
        }
        let last = session.heartbeat_at.get().unwrap_or(world.elapsed());
        session.heartbeat_at.set(Some(last));
        if world.elapsed() < last + HEARTBEAT_INTERVAL {
            return Ok(());
        }
        let all = self.heartbeats().await;
        session.heartbeat_at.set(Some(world.elapsed()));
        let (done, total) =
            all.iter().fold((0, 0), |sum, it| (sum.0 + it.bytes_done, sum.1 + it.total_bytes));
        let rate: u64 = all.iter().map(|it| it.bytes_done / it.seconds_elapsed.max(1)).sum();
        let transfer = (total > 0)
            .then(|| format!("{} of {} at {}/s", bytes(done), bytes(total), bytes(rate)));
        let error = all.iter().find(|it| !it.error.is_empty()).map(|it| cause(&it.error));
        let why = [Some(what.to_owned()), transfer, error.clone()].into_iter().flatten().collect();
        (self.report)(StepEventKind::Waiting { done: 0, total: 0, counts: Vec::new(), why });
        let since = session
            .stall
            .get()
            .filter(|(before, _)| *before == done)
            .map_or(world.elapsed(), |it| it.1);
        session.stall.set(error.is_some().then_some((done, since)));
        match error.filter(|_| world.elapsed() >= since + STALL_TIMEOUT) {
            Some(error) => Err(failed(format!(
                "no progress for {}: {error}",
                seconds(STALL_TIMEOUT.as_secs())
            ))),
            None => Ok(()),
        }
    }

    /// A failed heartbeat counts as an error of restic. If the Job is gone, its running command reports that sooner.
    async fn heartbeats(self) -> Vec<TransferProgress> {
        let pods: Vec<ObjectKey> =
            self.session.workers.borrow().iter().filter_map(|it| it.pod.clone()).collect();
        let heartbeat = async |pod: &ObjectKey| match self
            .context
            .world
            .access_data(&DataRequest::Worker(pod, &WorkerCommand::Heartbeat))
            .await
        {
            Ok(DataResponse::Worker(output)) => TransferProgress::parse(&output.stdout),
            _ => TransferProgress {
                error: format!("{pod} does not respond"),
                ..TransferProgress::default()
            },
        };
        join_all(pods.iter().map(heartbeat)).await
    }

    /// Runs `work` with the stack lock. The lock is taken only for that time, unless the apply holds it anyway.
    pub(super) async fn locked<T>(
        self,
        work: impl AsyncFnOnce(TaskRun<'_>) -> Result<T, StepOutcome>,
    ) -> Result<T, StepOutcome> {
        if self.lock.is_some() {
            return work(self).await;
        }
        let StepContext { world, plan, stop, .. } = *self.context;
        let request = LockRequest { purpose: "backup".to_owned(), ..self.request.clone() };
        let acquire = async {
            Ok(lock_guard::acquire(world, &plan.namespace, &plan.stack, &request, stop, |_| ())
                .await)
        };
        let lock = self.watch("waiting for the stack lock", acquire).await?.map_err(|error| match error {
            LockError::Taken(lock) => failed(format!(
                "the stack is locked by {} (`{}`). To wait longer for the lock, increase --lock-timeout",
                lock.holder, lock.purpose
            )),
            LockError::Failed(why) => failed(why),
        })?;
        let result = work(TaskRun { lock: Some(&lock), ..self }).await;
        // A lock that was lost in the meantime has not kept other commands out.
        let confirmed = lock.confirm().await;
        lock.release().await;
        result.and_then(|value| confirmed.map(|()| value))
    }
}
