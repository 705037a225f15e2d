//! The context of one running task of a backup or a restore.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use db_engine::backup::cluster_files::ClusterFiles;
use db_engine::backup::{Backups, DatabaseDefinition, Fingerprint, TimeRange};
use db_engine::backup::{ExportMethod, FileExport, SliceExport};
use db_engine::drivers::driver;
use tsinfra_model::backup::counted_files::{CountBaseline, FileListing};
use tsinfra_model::backup::format_time;
use tsinfra_model::backup::job::OUTAGE_TIMEOUT;
use tsinfra_model::backup::manifest::BackupManifest;
use tsinfra_model::backup::stamps::StampReport;
use tsinfra_model::backup::task::{BackupAction, FileSources};
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::observed::ReadScope;
use tsinfra_model::wording::approximate_duration;

use crate::apply::lock_guard::{self, LockRequest};
use crate::apply::outcome::{LockError, StepOutcome};
use crate::apply::step_context::StepContext;
use crate::apply::wait_loop;

/// The time after which a task estimates its remainder. The first parts can be empty, so a shorter
/// sample would promise an immediate end.
const ESTIMATE_AFTER: Duration = Duration::from_secs(30);

/// A Job that runs restic.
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

/// The data files of each database that has any, by the database's name.
pub(super) type FileListings = BTreeMap<String, FileListing>;

/// A backup whose manifest is not written yet.
pub(super) struct PendingBackup {
    pub(super) manifest: BackupManifest,
    /// The fingerprints from before the cut, by database.
    pub(super) before: BTreeMap<String, Vec<(TimeRange, Fingerprint)>>,
    /// The state of each database's data directories when `before` was read, if it is known.
    pub(super) baselines: BTreeMap<String, CountBaseline>,
    pub(super) cut_files: FileListings,
    /// The time windows to export as slices, by database.
    pub(super) windows: BTreeMap<String, Vec<TimeRange>>,
    /// The numbers of the manifest's slices.
    pub(super) slices: BTreeSet<u64>,
    pub(super) method: CopyMethod,
    pub(super) stamp_report: StampReport,
}

/// How a backup reads the rows.
pub(super) enum CopyMethod {
    /// The data files of each region, which a running database can load.
    RegionFiles(&'static dyn FileExport),
    DataDirectories(FileSources),
    Slices {
        engine: &'static dyn SliceExport,
        recheck_percent: Option<u8>,
    },
}

impl CopyMethod {
    pub(super) fn new(
        run: TaskRun<'_>,
        files: Option<&FileSources>,
        recheck_percent: Option<u8>,
    ) -> Result<Self, StepOutcome> {
        Ok(match (files, run.engine()?.export_method()) {
            (Some(sources), _) => Self::DataDirectories(sources.clone()),
            (None, ExportMethod::Files(engine)) => Self::RegionFiles(engine),
            (None, ExportMethod::Slices(engine)) => Self::Slices { engine, recheck_percent },
        })
    }
}

#[derive(Clone, Copy)]
pub(super) struct TaskRun<'a> {
    pub(super) context: &'a StepContext<'a>,
    pub(super) action: &'a BackupAction,
    pub(super) workers: &'a [Worker],
}

pub(super) fn failed(why: impl ToString) -> StepOutcome {
    StepOutcome::Refused(why.to_string())
}

/// The error of a saved plan whose steps were edited.
pub(super) fn out_of_order() -> StepOutcome {
    failed("an earlier step of this backup or restore is missing from the plan")
}

impl<'a> TaskRun<'a> {
    pub(super) fn engine(self) -> Result<&'static dyn Backups, StepOutcome> {
        driver(self.action.database.engine).info().backups.ok_or_else(out_of_order)
    }

    pub(super) fn cluster_files(self) -> Result<&'static dyn ClusterFiles, StepOutcome> {
        self.engine()?.cluster_files().ok_or_else(out_of_order)
    }

    /// Returns the Job that runs the commands that need no particular member.
    pub(super) fn first_worker(self) -> Result<&'a Worker, StepOutcome> {
        self.workers.first().ok_or_else(out_of_order)
    }

    pub(super) fn worker_beside(self, pod: &str) -> Option<&'a Worker> {
        let is_named = |member: &MemberProcess| member.pod.name == pod;
        self.workers.iter().find(|worker| worker.member.as_ref().is_some_and(is_named))
    }

    /// Returns the members that have a Job.
    pub(super) fn members(self) -> impl Iterator<Item = &'a MemberProcess> {
        self.workers.iter().filter_map(|worker| worker.member.as_ref())
    }

    /// Awaits `work`. The Jobs' deadline and the detection of stalled transfers limit the wait.
    pub(super) async fn watch<T, E: From<StepOutcome>>(
        self,
        activity: &str,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        wait_loop::watch(self.context, activity, Duration::MAX, work).await?
    }

    /// Runs idempotent `work`. If it fails while the API server is unreachable, waits for the server
    /// and runs it again.
    pub(super) async fn despite_outage<T>(
        self,
        mut work: impl AsyncFnMut() -> Result<T, StepOutcome>,
    ) -> Result<T, StepOutcome> {
        let StepContext { world, plan, stop, .. } = *self.context;
        let gets = vec![ObjectKey::cluster_scoped(Kind::Namespace, &plan.namespace)];
        let probe = ReadScope { gets, ..ReadScope::default() };
        let result = work().await;
        if result.is_ok() || world.observe(&probe).await.is_ok() {
            return result;
        }
        let deadline = world.elapsed() + OUTAGE_TIMEOUT;
        while world.elapsed() < deadline {
            lock_guard::sleep_renewing_lease(world, None, stop, lock_guard::POLL_INTERVAL).await?;
            if world.observe(&probe).await.is_ok() {
                return work().await;
            }
        }
        result
    }

    /// Proves that this process still holds the stack lock.
    pub(super) async fn confirm_lock(self) -> Result<(), StepOutcome> {
        let lock = self.context.lock.ok_or_else(out_of_order)?;
        self.despite_outage(async || lock.confirm().await).await
    }

    /// Describes the progress of equal parts of a task that began at `started`.
    pub(super) fn progress(
        self,
        started: Duration,
        done: usize,
        total: usize,
        what: &str,
    ) -> String {
        let spent = self.context.world.elapsed().saturating_sub(started);
        let progress = format!("{done} of {total} {what}");
        if spent < ESTIMATE_AFTER || done == 0 {
            return progress;
        }
        let left = (spent.as_secs() * (total - done) as u64).div_ceil(done as u64);
        format!("{progress}, about {} left in total", approximate_duration(left))
    }

    /// Runs `work` with the stack lock. The lock is taken only for that time, unless the apply
    /// holds it anyway.
    pub(super) async fn locked<T>(
        self,
        work: impl AsyncFnOnce(TaskRun<'_>) -> Result<T, StepOutcome>,
    ) -> Result<T, StepOutcome> {
        if self.context.lock.is_some() {
            return work(self).await;
        }
        let StepContext { world, plan, stop, lock_request, .. } = *self.context;
        let request = LockRequest { purpose: "backup".to_owned(), ..lock_request.clone() };
        let acquire = async || {
            let lock =
                lock_guard::acquire(world, &plan.namespace, &plan.stack, &request, stop, |_| ());
            lock.await.map_err(not_locked)
        };
        let lock = self.watch("waiting for the stack lock", self.despite_outage(acquire)).await?;
        let context = &StepContext { lock: Some(&lock), ..*self.context };
        let result = work(TaskRun { context, ..self }).await;
        // A lock that was lost in the meantime has not kept other commands out.
        let confirmed = TaskRun { context, ..self }.confirm_lock().await;
        lock.release().await;
        result.and_then(|value| confirmed.map(|()| value))
    }
}

fn not_locked(error: LockError) -> StepOutcome {
    match error {
        LockError::Taken(lock) => failed(format!(
            "the stack is locked by {} (`{}`). To wait longer for the lock, increase \
             --lock-timeout",
            lock.holder, lock.purpose
        )),
        LockError::Failed(why) => failed(why),
    }
}

pub(super) fn describe_range(database: &DatabaseDefinition, range: TimeRange) -> String {
    let [start, end] =
        [range.start, range.end].map(|ticks| format_time(ticks / database.ticks_per_second.max(1)));
    if range.start < range.end {
        format!("{} from {start} to {end}", database.name)
    } else {
        database.name.clone()
    }
}
