//! Completes the fingerprints of large tables with the hashes of their exported rows. KWDB exports a
//! row in less than half the time that it needs to hash the row.

use db_engine::backup::{DatabaseDefinition, Fingerprint, Slice, TimeRange, ranges};
use tsinfra_model::backup::request::{DataOperation, MemberHandle};

use super::databases::{self, RowError};
use super::task_run::{TaskRun, failed};

/// Exports the tables whose digests need it, and adds their hashes. The export replaces the member's
/// staged files.
pub(super) async fn export_and_add(
    run: TaskRun<'_>,
    member: &MemberHandle,
    database: &DatabaseDefinition,
    range: TimeRange,
    rows: &mut Fingerprint,
) -> Result<(), RowError> {
    let sampled = rows.iter().filter(|(_, digest)| digest.needs_export);
    let tables = sampled.map(|(table, _)| table.clone()).collect();
    let slice = Slice { range, tables, is_reused: false };
    if slice.tables.is_empty() {
        return Ok(());
    }
    let lines =
        databases::output(run, member, DataOperation::ExportSlice(database, &slice)).await?;
    // The hash of an incomplete export would make an intact backup look damaged.
    if lines.iter().any(|line| line == Slice::SHORT)
        && !ranges::has_expired_rows(database, range, run.context.world.now())
    {
        return Err(short_export(database, member));
    }
    add_staged(run, member, database, rows).await
}

pub(super) fn short_export(database: &DatabaseDefinition, member: &MemberHandle) -> RowError {
    RowError::Unprocessed(format!(
        "the export of {} on {} lacks rows. Check the member's log and its free space",
        database.name, member.pod.name
    ))
}

/// Adds the hashes from the slice that the member has just exported.
pub(super) async fn add_staged(
    run: TaskRun<'_>,
    member: &MemberHandle,
    database: &DatabaseDefinition,
    rows: &mut Fingerprint,
) -> Result<(), RowError> {
    for (table, digest) in rows.iter_mut().filter(|(_, digest)| digest.needs_export) {
        let operation = DataOperation::HashExport(database, table);
        let text = databases::output(run, member, operation).await?.concat();
        let hash = u64::from_str_radix(&text, 16).map_err(|_| {
            failed(format!("{} printed {text:?} instead of the hash of {table}", member.pod.name))
        })?;
        digest.add_export(hash);
    }
    Ok(())
}

/// Adds the hashes to a second fingerprint of the same export.
pub(super) fn copy(from: &Fingerprint, to: &mut Fingerprint) {
    for (table, digest) in to {
        if let Some(hash) = from.get(table).and_then(|known| known.export_hash) {
            digest.add_export(hash);
        }
    }
}
