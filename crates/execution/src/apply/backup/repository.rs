//! The tasks that concern a repository as a whole: opening it, retention, checks, and the record of a drill.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use tsinfra_model::backup::catalog::{
    BackupSummary, Catalog, FOUND, ResticSnapshot, SnapshotKind, Verification,
};
use tsinfra_model::backup::task::BackupResult;
use tsinfra_model::backup::worker::{NO_REPOSITORY, WorkerCommand, is_damage};
use tsinfra_model::backup::{cache, restic, retention};
use tsinfra_model::inventory::Inventory;
use tsinfra_model::observed::{LiveObject, ReadScope};
use tsinfra_model::stack::{RestoreSource, Retention};

use super::jobs;
use super::session::{TaskRun, failed, out_of_order};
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
    run.watch(what, jobs::command(run, &jobs::first(run)?, &command)).await
}

pub(super) async fn open(run: TaskRun<'_>, create: bool) -> Result<(), StepOutcome> {
    let (what, open) = ("opening the repository", WorkerCommand::Open { create: false });
    let workers = run.session.workers.borrow().clone();
    // Each Job can remove only the locks that its own predecessor has left.
    let outputs = run
        .watch(what, try_join_all(workers.iter().map(|it| jobs::try_command(run, it, &open))))
        .await?;
    match outputs.iter().find(|it| it.exit_code != 0) {
        // Concurrent `restic init` commands all succeed, and leave a repository that cannot be opened.
        Some(output) if output.exit_code == NO_REPOSITORY && create => {
            let init = async |run: TaskRun<'_>| {
                command(run, "creating the repository", WorkerCommand::Open { create }).await
            };
            run.locked(init).await?;
        }
        Some(output) => return Err(failed(open.explain(output, &run.action.repository))),
        None => {}
    }
    refresh(run).await.map(drop)
}

async fn refresh(run: TaskRun<'_>) -> Result<Catalog, StepOutcome> {
    let catalog =
        restic::catalog(&command(run, "listing the backups", WorkerCommand::Snapshots).await?)
            .map_err(failed)?;
    run.session.catalog.replace(Some(catalog.clone()));
    Ok(catalog)
}

pub(super) fn catalog(run: TaskRun<'_>) -> Result<Catalog, StepOutcome> {
    run.session.catalog.borrow().clone().ok_or_else(out_of_order)
}

/// Stores a document as a snapshot, and adds the snapshot to the session's catalog.
pub(super) async fn write(
    run: TaskRun<'_>,
    tags: Vec<String>,
    document: String,
) -> Result<(), StepOutcome> {
    let output = command(
        run,
        "writing to the repository",
        WorkerCommand::Write { tags: tags.clone(), document },
    )
    .await?;
    let snapshot = ResticSnapshot { id: restic::snapshot_id(&output).map_err(failed)?, tags };
    run.session.catalog.borrow_mut().get_or_insert_default().snapshots.push(snapshot);
    Ok(())
}

/// Deletes the `approved` backups that are still expired. A drill may have verified one of them since the plan was made.
pub(super) async fn expire(
    run: TaskRun<'_>,
    approved: &BTreeSet<String>,
    keep: Retention,
) -> Result<Option<BackupResult>, StepOutcome> {
    let series = run
        .session
        .draft
        .borrow()
        .as_ref()
        .map(|it| it.manifest.backup.series.clone())
        .ok_or_else(out_of_order)?;
    let catalog = if approved.is_empty() { catalog(run)? } else { refresh(run).await? };
    let backups: Vec<BackupSummary> =
        catalog.backups().into_iter().filter(|it| it.series == series).collect();
    let ids = &retention::expired(&backups, keep) & approved;
    let lists = catalog.snapshots_to_delete(&series, &ids, run.now());
    if lists.iter().all(Vec::is_empty) {
        return Ok(None);
    }
    for snapshots in lists.iter().flat_map(|list| list.chunks(FORGET_MAX)) {
        command(run, "deleting snapshots", WorkerCommand::Forget { snapshots: snapshots.to_vec() })
            .await?;
        // restic exits with 0 even if it could not delete a snapshot.
        if let Some(left) =
            refresh(run).await?.snapshots.iter().find(|it| snapshots.contains(&it.id))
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
    id: &str,
    restore_seconds: u64,
) -> Result<BackupResult, StepOutcome> {
    let source = RestoreSource {
        repository: run.action.repository.clone(),
        made_by: None,
        id: Some(id.to_owned()),
    };
    let backup = catalog(run)?.select(&source).map_err(failed)?;
    let backup = BackupSummary {
        verified: Some(Verification { time: run.now(), restore_seconds }),
        ..backup
    };
    write(run, backup.tags(SnapshotKind::Drill), EMPTY_DOCUMENT.to_owned()).await?;
    Ok(BackupResult::Verified { backup })
}

/// Cancels the verification of a backup that a restore has found damaged. The store may be read-only, so a failure is ignored.
pub(super) async fn record_damage(run: TaskRun<'_>, backup: &BackupSummary) {
    if backup.verified.is_some() {
        let tags = [backup.tags(SnapshotKind::Damage), vec![format!("{FOUND}={}", run.now())]];
        let _ = write(run, tags.concat(), EMPTY_DOCUMENT.to_owned()).await;
    }
}

/// Runs a command that reads a part of `backup`, and returns its output.
pub(super) async fn read(
    run: TaskRun<'_>,
    (what, backup): (&str, &BackupSummary),
    command: WorkerCommand,
) -> Result<String, StepOutcome> {
    let worker = jobs::first(run)?;
    let output = run.watch(what, jobs::try_command(run, &worker, &command)).await?;
    if is_damage(&output) {
        record_damage(run, backup).await;
    }
    jobs::stdout(run, (&worker, &command), output).await
}

/// Copies the backups of `[backup.NAME]` from the session's catalog to the ConfigMap that plans read.
pub(super) async fn save_catalog(run: TaskRun<'_>, name: Option<&str>) -> Result<(), StepOutcome> {
    let (world, plan) = (run.context.world, run.context.plan);
    let Some((name, catalog)) = name.zip(catalog(run).ok()) else { return Ok(()) };
    let mut backups = catalog.backups();
    backups.retain(|it| it.series.stack == plan.stack && it.series.name == name);
    let (key, state) = (
        cache::key(&plan.namespace, &plan.stack, name),
        Inventory::key(&plan.namespace, &plan.stack),
    );
    let observed = world
        .observe(&ReadScope { gets: vec![key.clone(), state.clone()], ..ReadScope::default() })
        .await?;
    let manifest =
        cache::manifest(&key, &run.action.repository, &backups, observed.objects.get(&state));
    let version = observed.objects.get(&key).map(LiveObject::version);
    Ok(world.compare_and_swap(&key, &manifest, version.as_ref()).await.map(drop)?)
}
