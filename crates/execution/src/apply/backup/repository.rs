//! The tasks that concern a repository as a whole: opening it, retention, checks, and the record of
//! a drill.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use tsinfra_model::backup::catalog::{
    BackupSeries, BackupSummary, Catalog, FOUND, ResticSnapshot, SnapshotKind, Verification,
};
use tsinfra_model::backup::task::BackupResult;
use tsinfra_model::backup::worker::{NO_REPOSITORY, WorkerCommand, is_damage};
use tsinfra_model::backup::{cache, restic, retention};
use tsinfra_model::inventory::Inventory;
use tsinfra_model::observed::{LiveObject, ReadScope};
use tsinfra_model::stack::{RestoreSource, Retention};

use super::jobs;
use super::task_run::{TaskRun, failed};
use crate::apply::outcome::StepOutcome;

/// The most snapshots that one command deletes. Its arguments are part of a URL.
const FORGET_MAX: usize = 50;

/// `{}` in Base64. It is the document of a snapshot whose tags are the record.
const EMPTY_DOCUMENT: &str = "e30=";

/// Runs a command in the first Job, and returns its output.
pub(super) async fn command(
    run: TaskRun<'_>,
    what: &str,
    command: WorkerCommand,
) -> Result<String, StepOutcome> {
    run.watch(what, jobs::command(run, run.first_worker()?, &command)).await
}

/// Opens the repository in each Job, and returns its catalog.
pub(super) async fn open(run: TaskRun<'_>, create: bool) -> Result<Catalog, StepOutcome> {
    let open = WorkerCommand::Open { create: false };
    // Each Job can remove only the locks that its own predecessor has left.
    let commands = run.workers.iter().map(|worker| jobs::try_command(run, worker, &open));
    let outputs = run.watch("opening the repository", try_join_all(commands)).await?;
    match outputs.iter().find(|output| output.exit_code != 0) {
        // Concurrent `restic init` commands all succeed, and leave a repository that cannot be
        // opened.
        Some(output) if output.exit_code == NO_REPOSITORY && create => {
            let init = async |run: TaskRun<'_>| {
                command(run, "creating the repository", WorkerCommand::Open { create }).await
            };
            run.locked(init).await?;
        }
        Some(output) => return Err(failed(open.explain(output, &run.action.repository))),
        None => {}
    }
    list(run).await
}

async fn list(run: TaskRun<'_>) -> Result<Catalog, StepOutcome> {
    let output = command(run, "listing the backups", WorkerCommand::Snapshots).await?;
    restic::catalog(&output).map_err(failed)
}

/// Stores a document as a snapshot.
pub(super) async fn write(
    run: TaskRun<'_>,
    tags: Vec<String>,
    document: String,
) -> Result<ResticSnapshot, StepOutcome> {
    let write = WorkerCommand::Write { tags: tags.clone(), document };
    let output = command(run, "writing to the repository", write).await?;
    Ok(ResticSnapshot { id: restic::snapshot_id(&output).map_err(failed)?, tags })
}

/// Deletes the `approved` backups that are still expired. A drill may have verified one of them
/// since the plan was made.
pub(super) async fn expire(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    series: &BackupSeries,
    approved: &BTreeSet<String>,
    keep: Retention,
) -> Result<Option<BackupResult>, StepOutcome> {
    if !approved.is_empty() {
        *catalog = list(run).await?;
    }
    let mut backups = catalog.backups();
    backups.retain(|backup| backup.series == *series);
    let ids = &retention::expired(&backups, keep) & approved;
    let lists = catalog.snapshots_to_delete(series, &ids, run.context.world.now());
    if lists.iter().all(Vec::is_empty) {
        return Ok(None);
    }
    for snapshots in lists.iter().flat_map(|list| list.chunks(FORGET_MAX)) {
        command(run, "deleting snapshots", WorkerCommand::Forget { snapshots: snapshots.to_vec() })
            .await?;
        // restic exits with 0 even if it could not delete a snapshot.
        *catalog = list(run).await?;
        if let Some(left) =
            catalog.snapshots.iter().find(|snapshot| snapshots.contains(&snapshot.id))
        {
            return Err(failed(format!(
                "the store did not delete snapshot {}. Check that its keys permit deletion",
                left.id
            )));
        }
    }
    command(run, "freeing the space of deleted backups", WorkerCommand::Prune).await?;
    Ok((!ids.is_empty()).then_some(BackupResult::Deleted { ids }))
}

pub(super) async fn check(run: TaskRun<'_>) -> Result<(), StepOutcome> {
    command(run, "reading all data in the repository", WorkerCommand::Check).await.map(drop)
}

pub(super) async fn record(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    id: &str,
    restore_seconds: u64,
) -> Result<BackupResult, StepOutcome> {
    let source = RestoreSource {
        repository: run.action.repository.clone(),
        made_by: None,
        id: Some(id.to_owned()),
    };
    let backup = catalog.select(&source).map_err(failed)?;
    let backup = BackupSummary {
        verified: Some(Verification { time: run.context.world.now(), restore_seconds }),
        ..backup
    };
    let tags = backup.tags(SnapshotKind::Drill);
    catalog.snapshots.push(write(run, tags, EMPTY_DOCUMENT.to_owned()).await?);
    Ok(BackupResult::Verified { backup })
}

/// Cancels the verification of a backup that a restore has found damaged. The store may be
/// read-only, so a failure is ignored.
pub(super) async fn record_damage(run: TaskRun<'_>, backup: &BackupSummary) {
    if backup.verified.is_some() {
        let tags = [
            backup.tags(SnapshotKind::Damage),
            vec![format!("{FOUND}={}", run.context.world.now())],
        ];
        let _ = write(run, tags.concat(), EMPTY_DOCUMENT.to_owned()).await;
    }
}

/// Runs a command that reads a part of `backup`, and returns its output.
pub(super) async fn read(
    run: TaskRun<'_>,
    what: &str,
    backup: &BackupSummary,
    command: WorkerCommand,
) -> Result<String, StepOutcome> {
    let worker = run.first_worker()?;
    let output = run.watch(what, jobs::try_command(run, worker, &command)).await?;
    if is_damage(&output) {
        record_damage(run, backup).await;
    }
    jobs::stdout(run, worker, &command, output).await
}

/// Copies the backups of `[backup.NAME]` from the catalog to the ConfigMap that plans read.
pub(super) async fn save_catalog(
    run: TaskRun<'_>,
    catalog: &Catalog,
    name: &str,
) -> Result<(), StepOutcome> {
    let (world, plan) = (run.context.world, run.context.plan);
    let mut backups = catalog.backups();
    backups.retain(|backup| backup.series.stack == plan.stack && backup.series.name == name);
    let key = cache::key(&plan.namespace, &plan.stack, name);
    let state = Inventory::key(&plan.namespace, &plan.stack);
    let observed = world
        .observe(&ReadScope { gets: vec![key.clone(), state.clone()], ..ReadScope::default() })
        .await?;
    let manifest =
        cache::manifest(&key, &run.action.repository, &backups, observed.objects.get(&state));
    let version = observed.objects.get(&key).map(LiveObject::version);
    Ok(world.compare_and_swap(&key, &manifest, version.as_ref()).await.map(drop)?)
}
