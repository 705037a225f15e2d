//! Restores a cluster's data directories onto members that wait on empty volumes, and starts them.
//!
//! No member starts until all have their files. Each member's volume records what it has received,
//! so an interrupted restore continues.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use db_engine::backup::cluster_files::{FileTask, MemberInstall, RecordedMember};
use db_engine::engine::host;
use db_engine::statement::Statement;
use futures_util::future::{join_all, try_join_all};
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::manifest::BackupManifest;
use tsinfra_model::backup::request::{DataRequest, DataResponse};
use tsinfra_model::backup::task::PoolAddresses;
use tsinfra_model::backup::worker::{WorkerCommand, is_damage};
use tsinfra_model::observed::{Observed, ReadScope};

use super::databases::{self, file_task};
use super::task_run::{TaskRun, Worker, failed, out_of_order};
use super::{jobs, repository};
use crate::apply::dead_end::{DeadEnd, DeadEndTimer};
use crate::apply::outcome::StepOutcome;
use crate::apply::wait_loop::{self, Polled};

/// The files need no replay of a log, but each replica opens its index of tables.
const START_TIMEOUT: Duration = Duration::from_secs(900);

/// How long a member may crash on its restored files. The same files cause the same crash, so this
/// only allows for the back-off that follows the restart of the container.
const CRASH_PATIENCE: Duration = Duration::from_secs(60);

/// Each start of restic derives a key and loads the index. An interrupted download repeats all of its parts.
const PARTS_PER_DOWNLOAD: usize = 3;

struct WaitingMember<'a> {
    member: &'a RecordedMember,
    worker: &'a Worker,
}

pub(super) async fn run(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    manifest: &BackupManifest,
    pools: &PoolAddresses,
    keeps_expired_rows: bool,
) -> Result<(), StepOutcome> {
    let mut addresses = BTreeMap::new();
    let mut targets = Vec::new();
    for member in &manifest.layout {
        // A member without a new address would make the copy contact the original.
        let address = pools.get(&member.pool).and_then(|all| all.get(member.ordinal));
        let address = address.ok_or_else(|| {
            failed(format!("the plan has no member in place of {}", host(&member.address)))
        })?;
        addresses.insert(member.id, address.clone());
        targets.push(WaitingMember {
            member,
            worker: run.worker_beside(host(address)).ok_or_else(out_of_order)?,
        });
    }
    let damaged = Cell::new(None);
    let downloads =
        try_join_all(targets.iter().map(|target| download(run, manifest, target, &damaged)));
    let downloaded = run.watch("downloading", downloads).await;
    if damaged.get().is_some() {
        repository::record_damage(run, catalog, &manifest.backup, damaged.take()).await;
    }
    downloaded?;
    run.confirm_lock().await?;
    let installs = targets.iter().map(async |&WaitingMember { member, worker }| {
        let installation = MemberInstall { member, addresses: &addresses, keeps_expired_rows };
        file_task(run, worker, FileTask::Install(&installation)).await
    });
    run.watch("placing the files", try_join_all(installs)).await?;
    run.confirm_lock().await?;
    // A container can end before it responds. The following wait shows the result.
    let starts =
        join_all(targets.iter().map(|target| file_task(run, target.worker, FileTask::Start)));
    run.watch("starting the members", async { Ok::<_, StepOutcome>(starts.await) }).await?;
    wait_for_members(run).await
}

async fn wait_for_members(run: TaskRun<'_>) -> Result<(), StepOutcome> {
    let world = run.context.world;
    let gets = Vec::from_iter(run.members().map(|member| member.pod.clone()));
    let scope = ReadScope { gets, ..ReadScope::default() };
    let mut crashes = DeadEndTimer::default();

    let poll = async |_| {
        let pods = world.observe(&scope).await?;
        let crash = DeadEnd::of_crash_loop(&pods, CRASH_PATIENCE);
        if let Some(outcome) = crashes.observe(crash.as_ref(), world.elapsed()) {
            return Err(outcome);
        }

        match take_over(run, &pods).await {
            Ok(()) => Ok(Polled::Ready(())),
            Err(StepOutcome::Refused(why)) => {
                Ok(Polled::Pending { why, interval: Duration::from_secs(1) })
            }
            Err(outcome) => Err(outcome),
        }
    };
    wait_loop::until(run.context, START_TIMEOUT, &ReadScope::default(), poll).await
}

/// Sets `damaged` to a snapshot of which the repository has lost data.
async fn download<'a>(
    run: TaskRun<'_>,
    manifest: &'a BackupManifest,
    &WaitingMember { member, worker }: &WaitingMember<'_>,
    damaged: &Cell<Option<&'a str>>,
) -> Result<(), StepOutcome> {
    let receive = async || {
        run.confirm_lock().await?;
        file_task(run, worker, FileTask::Receive { backup: &manifest.backup.id }).await
    };
    let received = receive().await?;
    let mut by_snapshot: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for directory in member.units.iter().filter(|directory| !received.contains(directory)) {
        let files = manifest
            .files()
            .find(|files| files.units.iter().any(|unit| unit.directory == *directory));
        let files = files.ok_or_else(|| failed(format!("the manifest lacks part {directory}")))?;
        by_snapshot.entry(&files.snapshot).or_default().push(directory.clone());
    }
    for (snapshot, missing) in by_snapshot {
        for directories in missing.chunks(PARTS_PER_DOWNLOAD) {
            let command = WorkerCommand::DownloadDirectories {
                snapshot: snapshot.to_owned(),
                directories: directories.to_vec(),
            };
            let output = jobs::try_command(run, worker, &command).await?;
            if is_damage(&output) {
                damaged.set(Some(snapshot));
            }
            jobs::stdout(run, worker, &command, output).await?;
            let received = receive().await?;
            if let Some(lost) = directories.iter().find(|directory| !received.contains(directory)) {
                return Err(failed(format!("{} has lost the download of part {lost}", worker.job)));
            }
        }
    }
    Ok(())
}

/// Sets the password and drops the streams, which have no state in the copy. Succeeds once every
/// replica serves.
async fn take_over(run: TaskRun<'_>, observed: &Observed) -> Result<(), StepOutcome> {
    for member in run.members() {
        if !observed.objects.get(&member.pod).is_some_and(|pod| pod.pod_state().serves()) {
            return Err(failed(format!("{} is not ready", member.pod.name)));
        }
    }
    run.confirm_lock().await?;
    run.watch("setting the password", file_task(run, run.first_worker()?, FileTask::SetPassword))
        .await?;
    let (topology, _) = databases::observe(run).await?;
    for address in topology.members.keys() {
        topology.running(address).map_err(failed)?;
    }
    if let Some(why) = topology.leaderless.first() {
        return Err(failed(why));
    }
    let streams =
        topology.streams.as_ref().ok_or_else(|| failed("the streams cannot be listed"))?;
    for text in &streams.drops {
        let statement = Statement::change(text);
        let request = databases::request(run, DataRequest::Query(&run.action.database, &statement));
        let DataResponse::Query(answer) = run.watch("dropping the streams", request).await? else {
            return Err(out_of_order());
        };
        statement.check_accepted(answer).map_err(failed)?;
    }
    topology.busy_reason().map_or(Ok(()), |why| Err(failed(why)))
}
