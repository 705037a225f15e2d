//! The first part of a restore: selects the backup, creates its definitions, and loads its files
//! through one member.
//!
//! A mark on that member's volume records each loaded unit, so an interrupted restore continues
//! with the same backup.

use std::collections::BTreeSet;

use db_engine::backup::{DatabaseDefinition, RestoreStage};
use db_engine::cluster::version_numbers;
use sha2::{Digest as _, Sha256};
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::manifest::BackupManifest;
use tsinfra_model::backup::request::{DataOperation, MemberHandle};
use tsinfra_model::backup::task::RestoreTarget;
use tsinfra_model::backup::worker::WorkerCommand;
use tsinfra_model::k8s::fields::hex;
use tsinfra_model::stack::{DatabaseRestore, RestoreSource};
use tsinfra_model::wording::summarize_names;

use super::define::define;
use super::restore_progress::RestoreProgress;
use super::task_run::{TaskRun, failed, out_of_order};
use super::{databases, repository};
use crate::apply::outcome::StepOutcome;

async fn marks(run: TaskRun<'_>) -> Result<BTreeSet<String>, StepOutcome> {
    let output = repository::command(run, "reading the progress", WorkerCommand::Marks).await?;
    Ok(output.lines().map(str::to_owned).collect())
}

/// Replaces all marks with `mark`, so that no unit of the backup counts as loaded.
pub(super) async fn reset_marks(run: TaskRun<'_>, mark: &str) -> Result<(), StepOutcome> {
    for command in [WorkerCommand::Unmark, WorkerCommand::Mark(mark.to_owned())] {
        repository::command(run, "recording the progress", command).await?;
    }
    Ok(())
}

pub(super) async fn select(
    run: TaskRun<'_>,
    catalog: &Catalog,
    source: &RestoreSource,
    part: Option<&DatabaseRestore>,
    target: RestoreTarget,
) -> Result<RestoreProgress, StepOutcome> {
    let request = format!("{} {:?} {part:?}", source.repository.title(), source.made_by);
    let prefix = format!("{}.", &hex(&Sha256::digest(request))[..8]);
    let marks = if target == RestoreTarget::Resumed { marks(run).await? } else { BTreeSet::new() };
    let started =
        marks.iter().find_map(|mark| mark.strip_prefix(&prefix).filter(|id| !id.contains('.')));
    let id = source.id.clone().or(started.map(str::to_owned));
    let backup = catalog.select(&RestoreSource { id, ..source.clone() }).map_err(failed)?;
    if let Some(started) = started.filter(|id| *id != backup.id) {
        return Err(failed(format!(
            "an interrupted restore has loaded a part of backup {started}. Restore that backup, \
             or delete what was loaded first"
        )));
    }
    let snapshot = catalog.manifest(&backup.id).ok_or_else(out_of_order)?.to_owned();
    let read = WorkerCommand::Read { snapshot };
    let text = repository::read(run, "reading the manifest", &backup, read).await?;
    let manifest = BackupManifest::decode(&text).map_err(failed)?;
    // Without a mark, a database of this name is not the work of an interrupted restore. A new
    // cluster has no other databases.
    let target = if target == RestoreTarget::Resumed && started.is_none() && part.is_some() {
        RestoreTarget::New
    } else {
        target
    };
    let mark = format!("{prefix}{}", backup.id);
    let manifest = BackupManifest { backup, ..manifest };
    let restore =
        RestoreProgress { manifest, part: part.cloned(), target, mark, not_restored: Vec::new() };
    check(run, &restore).await?;
    if started.is_none() {
        reset_marks(run, &restore.mark).await?;
    }
    Ok(restore)
}

async fn check(run: TaskRun<'_>, restore: &RestoreProgress) -> Result<(), StepOutcome> {
    let RestoreProgress { manifest, part, target, .. } = restore;
    let (id, engine) = (&manifest.backup.id, run.action.database.engine);
    if manifest.engine != engine {
        return Err(failed(format!(
            "backup {id} is from {}, but the cluster runs {}",
            manifest.engine.title(),
            engine.title()
        )));
    }
    let (topology, _) = databases::observe(run).await?;
    let series = |version: &str| Vec::from_iter(version_numbers(version).into_iter().take(2));
    if !topology.version.is_empty() && series(&topology.version) < series(&manifest.version) {
        return Err(failed(format!(
            "backup {id} is from version {}, which version {} may be unable to read. Restore it \
             into the same version or a newer one",
            manifest.version, topology.version
        )));
    }
    let Some(part) = part else { return Ok(()) };
    if manifest.definitions.database(&part.database).is_none() {
        let names: Vec<&str> =
            manifest.definitions.databases.iter().map(|database| database.name.as_str()).collect();
        let known =
            if names.is_empty() { "no databases".to_owned() } else { summarize_names(&names) };
        return Err(failed(format!(
            "backup {id} has no database `{}`. It has {known}",
            part.database
        )));
    }
    let live = restore.live_definitions(run).await?;
    if *target == RestoreTarget::New && live.database(&part.target).is_some() {
        Err(failed(format!(
            "database `{}` exists. Use --as to restore the backup under a different name",
            part.target
        )))
    } else {
        Ok(())
    }
}

/// Returns the member that runs the statements and imports.
pub(super) async fn loader(run: TaskRun<'_>) -> Result<MemberHandle, StepOutcome> {
    let (topology, _) = databases::observe(run).await?;
    databases::member(run.first_worker()?, &topology)
}

pub(super) async fn run(
    run: TaskRun<'_>,
    mut restore: RestoreProgress,
) -> Result<RestoreProgress, StepOutcome> {
    let (member, marks) = (loader(run).await?, marks(run).await?);
    let existing = restore.live_definitions(run).await?;
    let live = define(run, &member, &mut restore, RestoreStage::First, existing.clone()).await?;
    let live = define(run, &member, &mut restore, RestoreStage::BeforeRows, live).await?;
    let selected = restore.databases();
    let ticks = |database: &DatabaseDefinition| {
        live.database(&database.name).map(|found| found.ticks_per_second)
    };
    if let Some((name, _)) = selected.iter().find(|(_, database)| {
        ticks(database).is_some_and(|found| found != database.ticks_per_second)
    }) {
        return Err(failed(format!(
            "`{name}` has a different timestamp precision in the backup. Restore it with the \
             precision of its source"
        )));
    }
    let units = restore
        .manifest
        .members
        .values()
        .flat_map(|files| files.units.iter().map(move |unit| (files, unit)));
    let units = units.filter_map(|(files, unit)| {
        Some((files, unit, &selected.iter().find(|(source, _)| *source == unit.database)?.1))
    });
    let units: Vec<_> = units.collect();
    for (at, (files, unit, target)) in units.iter().enumerate() {
        let mark = format!("{}.{at}", restore.mark);
        if marks.contains(&mark) && existing.database(&target.name).is_some() {
            continue;
        }
        let what = format!("part {} of {} ({})", at + 1, units.len(), unit.database);
        let download = WorkerCommand::Download {
            snapshot: files.snapshot.clone(),
            directory: unit.directory.clone(),
        };
        let backup = &restore.manifest.backup;
        repository::read(run, &format!("downloading {what}"), backup, download).await?;
        let import = DataOperation::Import(unit, target);
        databases::operate(run, &format!("loading {what}"), &member, import).await?;
        repository::command(run, "recording the progress", WorkerCommand::Mark(mark)).await?;
    }
    let live = restore.live_definitions(run).await?;
    for (_, wanted) in selected.iter().filter(|_| restore.target != RestoreTarget::Existing) {
        if let Some(found) = live.database(&wanted.name) {
            let operation = DataOperation::DropExtras { wanted, found };
            databases::operate(run, "dropping deleted tables and columns", &member, operation)
                .await?;
        }
    }
    define(run, &member, &mut restore, RestoreStage::AfterRows, live).await?;
    Ok(restore)
}
