//! Commands that concern a repository as a whole, and the records about its backups.

use futures_util::future::try_join_all;
use tsinfra_model::backup::catalog::{
    CHECK, Catalog, CheckedPart, FOUND, ResticSnapshot, SnapshotKind,
};
use tsinfra_model::backup::manifest::BackupManifest;
use tsinfra_model::backup::manifest::MemberFiles;
use tsinfra_model::backup::restic;
use tsinfra_model::backup::summary::{BackupFlag, BackupSummary, Verification};
use tsinfra_model::backup::task::BackupResult;
use tsinfra_model::backup::worker::{NO_REPOSITORY, WorkerCommand, is_damage};

use super::jobs;
use super::task_run::out_of_order;
use super::task_run::{TaskRun, Worker, failed};
use crate::apply::outcome::StepOutcome;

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

/// Opens the repository in each Job. Returns the error message if the repository does not exist.
pub(super) async fn open(run: TaskRun<'_>) -> Result<Option<String>, StepOutcome> {
    let open = WorkerCommand::Open { create: false };
    // Each Job can remove only the locks that its own predecessor has left.
    let commands = run.workers.iter().map(|worker| jobs::try_command(run, worker, &open));
    let outputs = run.watch("opening the repository", try_join_all(commands)).await?;
    let Some(output) = outputs.iter().find(|output| output.exit_code != 0) else { return Ok(None) };
    let why = open.explain(output, &run.action.repository);
    if output.exit_code == NO_REPOSITORY { Ok(Some(why)) } else { Err(failed(why)) }
}

pub(super) async fn list(run: TaskRun<'_>) -> Result<Catalog, StepOutcome> {
    let output = command(run, "listing the backups", WorkerCommand::Snapshots).await?;
    restic::catalog(&output).map_err(failed)
}

/// Uploads the staging directory beside a Job as a snapshot. restic skips the files that are
/// unchanged since the last snapshot of the same `host`.
pub(super) async fn upload(
    run: TaskRun<'_>,
    worker: &Worker,
    host: String,
    tags: Vec<String>,
) -> Result<MemberFiles, StepOutcome> {
    let upload = WorkerCommand::Upload { host, tags, limit: run.action.repository.upload_limit };
    let output = jobs::command(run, worker, &upload).await?;
    restic::uploaded(&output).map_err(|why| failed(format!("{}: {why}", worker.job)))
}

/// Stores a document as a snapshot.
pub(super) async fn write(
    run: TaskRun<'_>,
    tags: Vec<String>,
    document: String,
) -> Result<ResticSnapshot, StepOutcome> {
    let write = WorkerCommand::Write { tags: tags.clone(), document };
    let output = command(run, "writing to the repository", write).await?;
    Ok(ResticSnapshot::new(restic::snapshot_id(&output).map_err(failed)?, tags))
}

/// Stores a record about a backup, and adds it to the catalog.
pub(super) async fn write_record(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    tags: Vec<String>,
) -> Result<(), StepOutcome> {
    catalog.snapshots.push(write(run, tags, EMPTY_DOCUMENT.to_owned()).await?);
    Ok(())
}

pub(super) async fn check(run: TaskRun<'_>, part: CheckedPart) -> Result<(), StepOutcome> {
    let what = format!("reading part {} of {} of the repository", part.number, part.count);
    command(run, &what, WorkerCommand::Check(part)).await.map(drop)
}

pub(super) async fn record(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    id: &str,
    restore_seconds: u64,
) -> Result<BackupResult, StepOutcome> {
    let backup = catalog.backups().into_iter().find(|backup| backup.id == id);
    let backup =
        backup.ok_or_else(|| failed(format!("backup {id} was deleted during the drill")))?;
    let verified = Some(Verification { time: run.context.world.now(), restore_seconds });
    let mut backup = BackupSummary { verified, ..backup };
    backup.flags.remove(&BackupFlag::Damaged);
    let mut tags = backup.tags(SnapshotKind::Drill);
    tags.push(format!("{CHECK}={}", catalog.next_check()));
    write_record(run, catalog, tags).await?;
    Ok(BackupResult::Verified { backup })
}

/// Marks a backup as damaged, and all others that have the damaged `snapshot`. If the store is
/// read-only, only the copy of the list gets the mark.
pub(super) async fn record_damage(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    backup: &BackupSummary,
    snapshot: Option<&str>,
) {
    let mut tags = backup.tags(SnapshotKind::Damage);
    tags.extend(snapshot.and_then(|snapshot| catalog.slice_tag(snapshot)));
    tags.push(format!("{FOUND}={}", run.context.world.now()));
    if write_record(run, catalog, tags.clone()).await.is_err() {
        catalog.snapshots.push(ResticSnapshot::new(String::new(), tags));
    }
}

/// Runs a command that reads a part of `backup`, and returns its output.
pub(super) async fn read(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    what: &str,
    backup: &BackupSummary,
    command: WorkerCommand,
) -> Result<String, StepOutcome> {
    let worker = run.first_worker()?;
    let output = run.watch(what, jobs::try_command(run, worker, &command)).await?;
    if is_damage(&output) {
        record_damage(run, catalog, backup, None).await;
    }
    jobs::stdout(run, worker, &command, output).await
}

pub(super) async fn read_manifest(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    backup: &BackupSummary,
) -> Result<BackupManifest, StepOutcome> {
    let snapshot = catalog.manifest(&backup.id).ok_or_else(out_of_order)?.to_owned();
    let text = match catalog.last_manifest.take() {
        Some((known, text)) if known == snapshot => text,
        _ => {
            let command = WorkerCommand::Read { snapshot: snapshot.clone() };
            read(run, catalog, "reading the manifest", backup, command).await?
        }
    };

    let manifest = BackupManifest::decode(&text).map_err(failed)?;
    catalog.last_manifest = Some((snapshot, text));
    Ok(BackupManifest { backup: backup.clone(), ..manifest })
}
