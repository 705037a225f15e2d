//! Chooses the backup of a restore, reads its manifest, and checks that the restore can start or
//! continue.

use std::collections::BTreeSet;

use sha2::{Digest as _, Sha256};
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::choice::{ChosenBackup, choose, covering};
use tsinfra_model::backup::contents::{BackupContents, BackupLookup};
use tsinfra_model::backup::task::{RestorePolicy, RestoreTarget};
use tsinfra_model::k8s::fields::hex;
use tsinfra_model::stack::{DatabaseRestore, RestorePurpose, RestoreSource};

use super::repository::read_manifest;
use super::restore_progress::{RestoreProgress, marks, reset_marks};
use super::task_run::{TaskRun, failed};
use super::{client_rows, databases};
use crate::apply::outcome::StepOutcome;

/// Stands for the backup's ID in a mark until the old databases are dropped.
const DROPPING: &str = "dropping";

pub(super) async fn describe(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    source: &RestoreSource,
    purpose: RestorePurpose,
    part: Option<&DatabaseRestore>,
) -> Result<BackupLookup, StepOutcome> {
    let backups = catalog.backups();
    let database = part.map(|part| part.database.as_str());
    let mut chosen = match choose(&backups, source, database, purpose, run.context.world.now()) {
        Ok(chosen) => chosen,
        Err(error) => return Ok(error.into()),
    };
    let mut manifest = read_manifest(run, catalog, &chosen.backup).await?;
    if let Some(part) = part.filter(|_| source.id.is_none() && source.before.is_none())
        && let Some(from) = part.from
        && let Some(ttl) = manifest
            .definitions
            .database(&part.database)
            .and_then(|database| database.retention_seconds)
        && let Some(older) = covering(&backups, &chosen.backup, from, ttl)
    {
        chosen = ChosenBackup { backup: older.clone(), skipped: Vec::new() };
        manifest = read_manifest(run, catalog, older).await?;
    }
    Ok(BackupLookup::Found(Box::new(BackupContents::new(chosen, &manifest, part))))
}

pub(super) async fn run(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    source: &RestoreSource,
    part: Option<&DatabaseRestore>,
    mut target: RestoreTarget,
    attempt: Option<i64>,
    policy: &RestorePolicy,
) -> Result<RestoreProgress, StepOutcome> {
    let mut request = format!("{} {:?} {part:?}", source.repository.title(), source.made_by);
    request.extend(attempt.map(|attempt| format!(" {attempt}")));
    let prefix = format!("{}.", &hex(&Sha256::digest(request))[..8]);
    let marks = if target == RestoreTarget::Resumed { marks(run).await? } else { BTreeSet::new() };
    let started =
        marks.iter().find_map(|mark| mark.strip_prefix(&prefix).filter(|id| !id.contains('.')));
    let id = source.id.clone().or(started.filter(|id| *id != DROPPING).map(str::to_owned));
    let source = RestoreSource { id, ..source.clone() };
    let (database, now) = (part.map(|part| part.database.as_str()), run.context.world.now());
    let chosen = choose(&catalog.backups(), &source, database, RestorePurpose::Restore, now);
    let chosen =
        chosen.map_err(|error| failed(format!("{error}. How to fix: {}", error.help())))?;
    let mut manifest = read_manifest(run, catalog, &chosen.backup).await?;
    let contents = BackupContents::new(chosen, &manifest, part);
    let version = match policy.recorded_cluster() {
        Some(waiting) => waiting.version.clone(),
        None => databases::observe(run).await?.0.version,
    };
    let checked = contents.check(run.action.database.engine, &version, part);
    checked.map_err(|error| failed(format!("{error}. How to fix: {}", error.help())))?;
    // Without a mark, a database of this name is not the work of an interrupted restore. A new
    // cluster has no other databases.
    if target == RestoreTarget::Resumed && started.is_none() && part.is_some() {
        target = RestoreTarget::New;
    }
    if let Some(part) = part
        && let Some(database) = manifest.definitions.database(&part.database)
    {
        manifest.narrow(&part.database, part.range(database));
    }
    let restore = RestoreProgress {
        mark: format!("{prefix}{}", manifest.backup.id),
        manifest,
        part: part.cloned(),
        target,
        policy: policy.clone(),
        gaps: Vec::new(),
        not_restored: Vec::new(),
        client_tables: Vec::new(),
    };
    check_target(run, &restore, started).await?;
    if target == RestoreTarget::Restarted {
        reset_marks(run, &format!("{prefix}{DROPPING}")).await?;
    } else if started.is_none() {
        reset_marks(run, &restore.mark).await?;
    }
    Ok(restore)
}

/// Fails if the target has rows that this restore has not loaded. `started` is the backup that the
/// marks name.
async fn check_target(
    run: TaskRun<'_>,
    restore: &RestoreProgress,
    started: Option<&str>,
) -> Result<(), StepOutcome> {
    let restart = restore.consent(run, RestoreTarget::Restarted);
    if started.is_some_and(|id| id != restore.manifest.backup.id) {
        return Err(failed(format!(
            "an interrupted restore has loaded a part of a different backup. To delete that part \
             and start over, confirm with {restart}"
        )));
    }
    let Some(DatabaseRestore { target: name, .. }) = &restore.part else { return Ok(()) };
    let live = restore.live_definitions(run).await?;
    let Some(found) = live.database(name) else { return Ok(()) };
    match restore.target {
        RestoreTarget::New => Err(failed(format!(
            "database `{name}` exists, and this restore did not create it. Use --as to restore the \
             backup under a different name. To overwrite its rows, confirm with {}",
            restore.consent(run, RestoreTarget::Existing)
        ))),
        RestoreTarget::Resumed if client_rows::exist(run, restore, found).await? => {
            let overwrite = restore.consent(run, RestoreTarget::Existing);
            Err(failed(format!(
                "clients have written to `{name}` since its restore was interrupted. Use --as to \
                 restore the backup under a different name. To load the whole backup over their \
                 rows, confirm with {overwrite}. To delete `{name}` with their rows, which is data \
                 loss, confirm with {restart}"
            )))
        }
        _ => Ok(()),
    }
}
