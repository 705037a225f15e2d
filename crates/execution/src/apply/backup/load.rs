//! The first part of a restore: creates the backup's definitions, and loads its files.

use std::collections::BTreeMap;

use db_engine::backup::{DatabaseDefinition, RestoreStage};
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::request::{DataOperation, MemberHandle};
use tsinfra_model::backup::task::{FileRestore, RestoreTarget};

use super::define::{create_as_declared, define};
use super::restore_progress::{RestoreProgress, marks, reset_marks};
use super::task_run::{TaskRun, failed};
use super::{client_rows, databases, from_copy, install, parts};
use crate::apply::outcome::StepOutcome;

/// Deletes what an unfinished restore has created.
async fn start_over(
    run: TaskRun<'_>,
    member: &MemberHandle,
    restore: &RestoreProgress,
) -> Result<(), StepOutcome> {
    let live = restore.live_definitions(run).await?;
    let is_target = |database: &&DatabaseDefinition| {
        restore.part.as_ref().is_none_or(|part| part.target == database.name)
    };
    for database in live.databases.iter().filter(is_target) {
        let what = format!("dropping {}", database.name);
        databases::operate(run, &what, member, DataOperation::Drop(database)).await?;
    }
    reset_marks(run, &restore.mark).await
}

/// Returns the member that runs the statements.
pub(super) async fn loader(run: TaskRun<'_>) -> Result<MemberHandle, StepOutcome> {
    let (topology, _) = databases::observe(run).await?;
    databases::member(run.first_worker()?, &topology)
}

pub(super) async fn run(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    mut restore: RestoreProgress,
) -> Result<RestoreProgress, StepOutcome> {
    let copied = match restore.policy.files.clone().as_deref() {
        Some(FileRestore::Install { pools, keeps_expired_rows, .. }) => {
            Box::pin(install::run(run, catalog, &restore.manifest, pools, *keeps_expired_rows))
                .await?;
            return Ok(restore);
        }
        Some(FileRestore::FromCopy(copy)) => {
            Some(Box::pin(from_copy::survey(run, copy, &mut restore)).await?)
        }
        None if restore.manifest.layout.is_empty() => None,
        None => {
            return Err(failed(format!(
                "backup {} has data files, but this plan was made without reading the backup. \
                 Create a new plan",
                restore.manifest.backup.id
            )));
        }
    };
    let member = loader(run).await?;
    if restore.target == RestoreTarget::Restarted {
        start_over(run, &member, &restore).await?;
    }
    let marks = marks(run).await?;
    let existing = restore.live_definitions(run).await?;
    create_as_declared(run, &member, &mut restore, &existing).await?;
    let live = define(run, &member, &mut restore, RestoreStage::First, existing.clone()).await?;
    let live = define(run, &member, &mut restore, RestoreStage::BeforeRows, live).await?;
    let selected = BTreeMap::from_iter(
        restore.databases().into_iter().map(|(name, database)| (name.to_owned(), database)),
    );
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
    let gaps = if let Some((copied, target)) = copied.zip(selected.values().next()) {
        copied.load(run, &member, target).await?
    } else {
        let mut pending = parts::list(run, catalog, &restore, &selected).await?;
        let is_accepted = restore.policy.accepts_gaps && marks.contains(&restore.mismatch_mark());
        pending.retain(|part| {
            let name = &part.target.name;
            let is_loaded =
                (is_accepted || part.is_loaded(&marks)) && existing.database(name).is_some();
            !is_loaded && live.database(name).is_some()
        });
        parts::load(run, catalog, &restore.manifest.backup, pending).await?
    };
    restore.gaps.extend(gaps);
    let live = restore.live_definitions(run).await?;
    for wanted in selected.values().filter(|_| restore.target != RestoreTarget::Existing) {
        if let Some(found) = live.database(&wanted.name) {
            let mut wanted = wanted.clone();
            // Clients can reach a database that `tsinfra restore` fills.
            if restore.part.is_some() {
                restore.client_tables = client_rows::keep_tables(run, &mut wanted, found).await?;
                // A tree-model database has one table, without a name.
                restore.client_tables.retain(|table| !table.is_empty());
            } else if run.engine()?.loads_new_series(found) {
                client_rows::keep_tables(run, &mut wanted, found).await?;
            }
            let operation = DataOperation::DropExtras { wanted: &wanted, found };
            databases::operate(run, "dropping deleted tables and columns", &member, operation)
                .await?;
        }
    }
    define(run, &member, &mut restore, RestoreStage::AfterRows, live).await?;
    Ok(restore)
}
