//! Reuses the windows whose files have not changed since the last backup, without reading their rows.
//!
//! The other windows are stored first, while the members flush their memory. A stamp counts only if it
//! is still the same afterwards. Whenever evidence is missing, the windows get their checksums.

use db_engine::backup::partitions::Checkpoints;
use db_engine::backup::{Slice, windows};
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::stamps::{Stamp, StampReport, StampedSlice, recheck_count};
use tsinfra_model::backup::summary::BackupFlag;

use super::databases::RowError;
use super::evidence::{note_obstacle, stored_ranges};
use super::export::{ByWindow, DatabaseWindow, Exported, SliceUploader};
use super::task_run::describe_range;
use crate::apply::outcome::StepOutcome;

/// A window that has the stamp of its stored slice.
struct UnchangedWindow {
    position: usize,
    record: StampedSlice,
    values: u64,
    reused: Exported,
}

/// The state of the source before any window is read.
struct Baseline {
    checkpoints: Vec<Checkpoints>,
    stamps: ByWindow<Stamp>,
    /// The oldest check comes first.
    candidates: Vec<UnchangedWindow>,
}

/// Returns a result for each of `windows`.
pub(super) async fn store_changed(
    uploader: &SliceUploader<'_>,
    catalog: &mut Catalog,
    windows: &ByWindow<DatabaseWindow<'_>>,
    recheck_percent: Option<u8>,
    report: &mut StampReport,
) -> Result<ByWindow<Exported>, StepOutcome> {
    if uploader.run.engine()?.partition_files().is_none() || recheck_percent == Some(100) {
        return uploader.store_all(windows).await;
    }
    let now = uploader.summary.time;
    let mut settled = windows.clone();
    settled.retain(|_, window| windows::parts(window.database, window.range, now).len() == 1);
    let baseline = read_baseline(uploader, catalog, &settled).await;
    let Some(Baseline { checkpoints, mut stamps, mut candidates }) =
        note_obstacle(baseline, report)?
    else {
        return uploader.store_all(windows).await;
    };
    let values = candidates.iter().map(|candidate| candidate.values).sum();
    report.rechecked = recheck_count(candidates.len(), values, recheck_percent);
    let skipped = candidates.split_off(report.rechecked);
    let mut pending = windows.clone();
    for candidate in &skipped {
        pending.remove(&candidate.position);
    }
    let mut results = uploader.store_all(&pending).await?;
    let mut suspects = candidates;
    suspects.retain(|candidate| has_other_rows(&results[&candidate.position], &candidate.record));

    let confirm = async {
        if stamps.is_empty() {
            return Ok(ByWindow::new());
        }
        if !suspects.is_empty() {
            // A client may have changed these rows after the backup began.
            uploader.await_flush(&uploader.read_checkpoints().await?).await?;
        } else if !skipped.is_empty() {
            uploader.await_flush(&checkpoints).await?;
        }
        uploader.read_stamps(&settled).await
    };
    let later = note_obstacle(confirm.await, report)?.unwrap_or_default();
    stamps.retain(|position, stamp| later.get(position) == Some(stamp));
    for missed in suspects.iter().filter(|suspect| stamps.contains_key(&suspect.position)) {
        let DatabaseWindow { database, range } = windows[&missed.position];
        report.missed.push(describe_range(database, range));
    }
    if !report.missed.is_empty() {
        stamps.clear();
    }
    for (position, exported) in &mut results {
        if let Some(stamp) = stamps.get(position) {
            record_stamp(exported, stamp, now);
        }
    }
    pending.clear();
    for UnchangedWindow { position, reused, .. } in skipped {
        if stamps.contains_key(&position) {
            report.skipped += 1;
            results.insert(position, reused);
        } else {
            pending.insert(position, windows[&position]);
        }
    }
    results.extend(uploader.store_all(&pending).await?);
    Ok(results)
}

fn has_other_rows(exported: &Exported, record: &StampedSlice) -> bool {
    let snapshot = exported.slice.as_ref().map(|slice| &slice.files.snapshot);
    exported.omitted.is_empty() && snapshot != Some(&record.snapshot)
}

fn record_stamp(exported: &mut Exported, stamp: &Stamp, checked: i64) {
    if let Some(slice) = &exported.slice
        && let [whole] = exported.parts.as_mut_slice()
        && exported.omitted.is_empty()
    {
        let snapshot = slice.files.snapshot.clone();
        whole.source = Some(StampedSlice { stamp: stamp.clone(), snapshot, checked });
    }
}

async fn read_baseline(
    uploader: &SliceUploader<'_>,
    catalog: &mut Catalog,
    windows: &ByWindow<DatabaseWindow<'_>>,
) -> Result<Baseline, RowError> {
    let SliceUploader { run, summary, .. } = *uploader;
    let version = &summary.version;
    if !run.engine()?.partition_files().is_some_and(|files| files.supports(version)) {
        return Err(RowError::Unprocessed(format!(
            "the file layout of version {version} is unknown"
        )));
    }
    let mut earlier = catalog.backups();
    earlier.retain(|backup| backup.series == summary.series && !backup.has(BackupFlag::Damaged));
    if let Some(backup) = earlier.iter().find(|backup| backup.has(BackupFlag::MissedChange)) {
        return Err(RowError::Unprocessed(format!(
            "backup {} found changed rows in unchanged files",
            backup.id
        )));
    }
    let checkpoints = uploader.read_checkpoints().await?;
    let stamps = uploader.read_stamps(windows).await?;
    let newest = earlier.iter().max_by_key(|backup| backup.time);
    let previous = stored_ranges(run, catalog, newest.filter(|_| !stamps.is_empty())).await?;
    let stored = uploader.store.by_snapshot();
    let candidate = |(&position, stamp): (&usize, &Stamp)| {
        let DatabaseWindow { database, range } = windows[&position];
        let whole = previous.get(&database.name)?.iter().find(|part| part.range == range)?;
        let record = whole.source.clone().filter(|record| record.stamp == *stamp)?;
        // The store has only intact slices whose rows did not change during their export.
        let mut slice = (*stored.get(&record.snapshot)?).clone();
        let tables = whole.stable.series.keys().cloned().collect();
        slice.files.units =
            vec![Slice { range, tables, is_reused: true }.into_unit(&database.name)];
        let reused =
            Exported { slice: Some(slice), parts: vec![whole.clone()], omitted: Vec::new() };
        Some(UnchangedWindow { position, record, values: whole.values(), reused })
    };
    let mut candidates = Vec::from_iter(stamps.iter().filter_map(candidate));
    candidates.sort_by_key(|candidate| candidate.record.checked);
    Ok(Baseline { checkpoints, stamps, candidates })
}
