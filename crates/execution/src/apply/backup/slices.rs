//! Divides a backup into slices, and records them in its manifest.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::backup::windows::{self, WindowRequest};
use db_engine::backup::{
    DatabaseDefinition, Definitions, OmittedRows, SliceExport, TimeRange, ranges,
};
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::manifest::{BackupManifest, RangeFingerprint};
use tsinfra_model::backup::request::{DataRequest, DataResponse};
use tsinfra_model::backup::slices::SliceStore;
use tsinfra_model::backup::summary::BackupFlag;

use super::export::{ByWindow, DatabaseWindow, Exported, SliceUploader};
use super::task_run::{PendingBackup, TaskRun, failed, out_of_order};
use super::{databases, repository, unchanged, unreadable};
use crate::apply::outcome::StepOutcome;

/// Divides the rows of each database into time windows.
pub(super) async fn plan(
    run: TaskRun<'_>,
    engine: &dyn SliceExport,
    catalog: &Catalog,
    manifest: &mut BackupManifest,
) -> Result<BTreeMap<String, Vec<TimeRange>>, StepOutcome> {
    let (topology, _) = databases::observe(run).await?;
    engine.check(&topology, &manifest.definitions).map_err(failed)?;
    let (store, mut all) = (SliceStore::new(catalog, &manifest.backup.series), BTreeMap::new());
    for database in &mut manifest.definitions.databases {
        let name = &database.name.clone();
        let bounds = *manifest.extents.get(name).ok_or_else(out_of_order)?;
        let (stored, now) = (&store.windows(name), manifest.backup.time);
        let read = async |database: &DatabaseDefinition| {
            let request = &WindowRequest { database: &database.readable(), bounds, stored, now };
            databases::request(run, DataRequest::Windows(&run.action.database, request)).await
        };
        let read = unreadable::read_others(database, &mut manifest.definitions.omitted_rows, read);
        match run.watch(&format!("counting the rows of {name}"), read).await? {
            DataResponse::Windows(windows) => all.insert(name.clone(), windows),
            _ => return Err(out_of_order()),
        };
    }
    Ok(all)
}

/// Adds every slice and the fingerprints of the windows to the manifest.
pub(super) async fn upload(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    backup: &mut PendingBackup,
    recheck_percent: Option<u8>,
) -> Result<(), StepOutcome> {
    let BackupManifest { definitions, backup: summary, extents, slices, fingerprints, .. } =
        &mut backup.manifest;
    let uploader = SliceUploader::new(run, catalog, summary).await?;
    let (mut groups, mut timed) = (Vec::new(), Vec::new());
    for database in &definitions.databases {
        let surveyed = backup.before.get(&database.name).and_then(|ranges| ranges.first());
        groups.extend(windows::timeless_slices(database, &surveyed.ok_or_else(out_of_order)?.1));
        let ranges = backup.windows.get(&database.name).ok_or_else(out_of_order)?;
        timed.extend(ranges.iter().map(|range| DatabaseWindow { database, range: *range }));
    }
    let timeless =
        groups.iter().map(|database| DatabaseWindow { database, range: TimeRange::TIMELESS });
    let timeless = ByWindow::from_iter(timeless.enumerate());
    let timed = ByWindow::from_iter((timeless.len()..).zip(timed));
    // The child tables come first. They then include each table that has rows in a reused window.
    let mut results = uploader.store_all(&timeless).await?;
    let report = &mut backup.stamp_report;
    results.extend(
        unchanged::store_changed(&uploader, catalog, &timed, recheck_percent, report).await?,
    );
    summary.flags.extend((!report.missed.is_empty()).then_some(BackupFlag::MissedChange));
    let mut reported = BTreeSet::new();
    let windows = timeless.into_values().chain(timed.into_values());
    for (DatabaseWindow { database, range }, exported) in windows.zip(results.into_values()) {
        let Exported { slice, parts, omitted } = exported;
        if range == TimeRange::TIMELESS && !omitted.is_empty() {
            // A restore must not expect these rows.
            backup.before.remove(&database.name);
        }
        // A table can fail in the same way in every window.
        let is_new = |rows: &OmittedRows| reported.insert(rows.description.clone());
        definitions.omitted_rows.extend(omitted.into_iter().filter(is_new));
        backup.slices.extend(slice.as_ref().map(|slice| slice.number));
        slices.extend(slice.map(|slice| slice.files));
        let horizon = ranges::safe_horizon(database, summary.time).unwrap_or(i64::MIN);
        let extent = extents.get(&database.name).ok_or_else(out_of_order)?;
        // The rows without a timestamp are compared with their state after the whole backup.
        let is_compared = |part: &RangeFingerprint| {
            part.range != TimeRange::TIMELESS
                && part.range.start >= horizon
                && (part.values() > 0 || part.range.overlaps(*extent))
        };
        let compared = parts.into_iter().filter(is_compared);
        fingerprints.entry(database.name.clone()).or_default().extend(compared);
    }
    // A backup without any rows would only hide the earlier ones.
    match reported.pop_first() {
        Some(why) if slices.is_empty() => Err(failed(why)),
        _ => Ok(()),
    }
}

/// Fails if a table has changed its columns, so that its slices may not fit one definition.
pub(super) fn check_tables(before: &Definitions, after: &Definitions) -> Result<(), StepOutcome> {
    for database in &before.databases {
        let name = &database.name;
        if let Some(key) = after.database(name).and_then(|after| database.altered_table(after)) {
            return Err(failed(format!(
                "a client altered `{key}` of {name} during the backup. Run the backup again: it \
                 reuses the slices that are still valid"
            )));
        }
    }
    Ok(())
}

/// Fails if a slice was deleted since the backup began. Refreshes the catalog.
pub(super) async fn check_stored(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    manifest: &BackupManifest,
) -> Result<(), StepOutcome> {
    if manifest.slices.is_empty() {
        return Ok(());
    }
    *catalog = repository::list(run).await?;
    let stored = BTreeSet::from_iter(catalog.snapshots.iter().map(|snapshot| &snapshot.id));
    match manifest.slices.iter().find(|files| !stored.contains(&files.snapshot)) {
        Some(files) => Err(failed(format!(
            "snapshot {} was deleted during the backup. Run the backup again",
            files.snapshot
        ))),
        None => Ok(()),
    }
}
