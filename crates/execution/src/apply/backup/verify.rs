//! The second part of a restore: compares the restored rows with the manifest, and only then sets
//! TTLs and trims a time range.

use db_engine::backup::{DatabaseDefinition, RestoreStage, TimeRange};
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::request::{DataOperation, MemberHandle};
use tsinfra_model::backup::task::{BackupResult, RestoreTarget};
use tsinfra_model::stack::DatabaseRestore;

use super::compare::{Comparison, compare, count_values, expiring_values};
use super::define::define;
use super::restore_progress::{RestoreProgress, reset_marks};
use super::task_run::{TaskRun, failed};
use super::{damaged_file, databases, load, repository};
use crate::apply::outcome::StepOutcome;

/// The most mismatches that an error lists.
const MISMATCHES_SHOWN: usize = 5;

pub(super) async fn run(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    mut restore: RestoreProgress,
) -> Result<BackupResult, StepOutcome> {
    let member = load::loader(run).await?;
    let live = restore.live_definitions(run).await?;
    let Comparison { mismatches, compared_values, skipped_values, suspect } =
        compare(run, &restore, &live).await?;
    if !mismatches.is_empty() {
        // Clients can write to a single restored database, so its rows prove nothing about the
        // backup.
        if restore.part.is_none() {
            repository::record_damage(run, catalog, &restore.manifest.backup, None).await;
        }
        // The next run loads every unit again, from the same backup.
        reset_marks(run, &restore.mark).await?;
        let mut shown = summarize(&mismatches);
        // A failed search must not hide the mismatches.
        if let Some(suspect) = &suspect
            && let Ok(Some(file)) = damaged_file::describe(run, &member, &restore, suspect).await
        {
            shown += &format!(". {file}");
        }
        let overwrite = restore.consent(run, RestoreTarget::Existing);
        let is_shared = restore.part.is_some() && restore.target != RestoreTarget::Existing;
        let fix = if is_shared {
            format!(
                ". If clients wrote those rows, keep them with {overwrite}, or restore under a \
                 different name with --as"
            )
        } else {
            String::new()
        };
        return Err(failed(format!(
            "the restored rows differ from backup {}: {shown}{fix}",
            restore.manifest.backup.id
        )));
    }
    let database = restore.part.as_ref().map(|part| part.database.as_str());
    let omitted_rows = super::create::omitted_rows(&restore.manifest.definitions, database);
    let mut kept_values = None;
    if let Some(part) = restore.part.as_ref().filter(|part| part.from.or(part.to).is_some())
        && let Some(extent) = restore.extent()
    {
        for (source, database) in restore.databases() {
            trim(run, &member, &database, part, extent).await?;
            kept_values = Some(count_values(run, &restore, source, &database).await?);
        }
    }
    let expired_values = if restore.target == RestoreTarget::Existing {
        0
    } else {
        expiring_values(run, &restore).await?
    };
    define(run, &member, &mut restore, RestoreStage::Last, live).await?;
    let RestoreProgress { manifest, not_restored, client_tables, .. } = restore;
    Ok(BackupResult::Restored {
        backup: manifest.backup,
        compared_values,
        skipped_values,
        kept_values,
        expired_values,
        omitted_rows,
        not_restored,
        client_tables,
    })
}

/// Compares the rows of a drill's copy after the stack's changes. The restore has matched, so a
/// mismatch is no evidence against the backup.
pub(super) async fn compare_again(
    run: TaskRun<'_>,
    restore: RestoreProgress,
) -> Result<BackupResult, StepOutcome> {
    let live = restore.live_definitions(run).await?;
    let Comparison { mismatches, compared_values, .. } = compare(run, &restore, &live).await?;
    let backup = restore.manifest.backup;
    if mismatches.is_empty() {
        return Ok(BackupResult::Compared { backup, compared_values });
    }
    Err(failed(format!(
        "the stack's changes caused data loss in the copy, so do not apply them to the original. \
         The rows now differ from backup {}: {}",
        backup.id,
        summarize(&mismatches)
    )))
}

fn summarize(mismatches: &[String]) -> String {
    let more = mismatches.len().saturating_sub(MISMATCHES_SHOWN);
    let more = if more > 0 { format!("; and {more} more") } else { String::new() };
    mismatches[..mismatches.len().min(MISMATCHES_SHOWN)].join("; ") + &more
}

/// Deletes the restored rows outside the requested time range, and checks that they are gone.
/// Rows outside the backup's `extent` are from clients, and stay.
async fn trim(
    run: TaskRun<'_>,
    member: &MemberHandle,
    database: &DatabaseDefinition,
    part: &DatabaseRestore,
    extent: TimeRange,
) -> Result<(), StepOutcome> {
    let what = "reading the time range";
    let read_rows = |range| run.watch(what, databases::fingerprint(run, database, range));
    let loaded = run
        .watch(what, databases::time_bounds(run, database))
        .await?
        .map(|all| TimeRange { start: all.start.max(extent.start), end: all.end.min(extent.end) });
    for range in loaded.into_iter().flat_map(|loaded| loaded.without(part.range(database))) {
        let delete = DataOperation::DeleteRows(database, range);
        databases::operate(run, "deleting the rows outside the range", member, delete).await?;
        if !read_rows(range).await?.is_empty() {
            let name = &database.name;
            return Err(failed(format!("{name} still has rows outside the requested range")));
        }
    }
    Ok(())
}
