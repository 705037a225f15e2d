//! Exports and uploads a backup in slices, one at a time on each member that has a Job.
//!
//! A slice is fingerprinted first, and reused if the repository has the same rows. Otherwise it is
//! exported and fingerprinted again. Only a slice that was equal both times is reused later.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use db_engine::backup::fingerprint::StableFingerprint;
use db_engine::backup::windows::{self, WindowRequest};
use db_engine::backup::{
    DatabaseDefinition, Definitions, Fingerprint, OmittedRows, Slice, SliceExport, TimeRange,
    ranges,
};
use futures_util::future::join_all;
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::manifest::{BackupManifest, RangeFingerprint};
use tsinfra_model::backup::request::{DataOperation, DataRequest, DataResponse, MemberHandle};
use tsinfra_model::backup::slices::{self, SliceContent, SliceStore, StoredSlice};
use tsinfra_model::backup::summary::BackupSummary;

use super::databases::RowError;
use super::task_run::{PendingBackup, TaskRun, Worker, describe_range, failed, out_of_order};
use super::{databases, repository, unreadable};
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
    catalog: &Catalog,
    backup: &mut PendingBackup,
) -> Result<(), StepOutcome> {
    let BackupManifest { definitions, backup: summary, extents, slices, fingerprints, .. } =
        &mut backup.manifest;
    let members = databases::members(run).await?;
    let store = SliceStore::new(catalog, &summary.series);
    let uploader = SliceUploader { run, summary, next_number: Cell::new(store.next_number), store };
    let (mut groups, mut timed) = (Vec::new(), Vec::new());
    for database in &definitions.databases {
        let surveyed = backup.before.get(&database.name).and_then(|ranges| ranges.first());
        groups.extend(windows::timeless_slices(database, &surveyed.ok_or_else(out_of_order)?.1));
        let ranges = backup.windows.get(&database.name).ok_or_else(out_of_order)?;
        timed.extend(ranges.iter().map(|range| DatabaseWindow { database, range: *range }));
    }
    let timeless =
        groups.iter().map(|database| DatabaseWindow { database, range: TimeRange::TIMELESS });
    let timeless = Vec::from_iter(timeless);
    let (started, total) = (run.context.world.elapsed(), timeless.len() + timed.len());
    let mut done = 0;
    let mut reported = BTreeSet::new();
    // The child tables come first. They then include each table that has rows in a reused window.
    for round in [&timeless, &timed].into_iter().flat_map(|all| all.chunks(members.len().max(1))) {
        let exports = round.iter().zip(run.workers.iter().zip(&members));
        let exports =
            exports.map(|(window, (worker, member))| uploader.store(*window, worker, member));
        let what = run.progress(started, done, total, "slices done");
        // After a failure, the other slices of the round are still worth their upload.
        let results =
            run.watch(&what, async { Ok::<_, StepOutcome>(join_all(exports).await) }).await?;
        for (&DatabaseWindow { database, range }, result) in round.iter().zip(results) {
            let exported = match result {
                Ok(exported) => exported,
                Err(RowError::Unprocessed(why)) => {
                    let description = format!("{}: {why}", describe_range(database, range));
                    let omitted =
                        vec![OmittedRows { database: database.name.clone(), description }];
                    Exported { slice: None, parts: Vec::new(), omitted }
                }
                Err(RowError::Fatal(outcome)) => return Err(outcome),
            };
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
        done += round.len();
    }
    // A backup without any rows would only hide the earlier ones.
    match reported.pop_first() {
        Some(why) if slices.is_empty() => Err(failed(why)),
        _ => Ok(()),
    }
}

#[derive(Clone, Copy)]
struct DatabaseWindow<'a> {
    database: &'a DatabaseDefinition,
    range: TimeRange,
}

struct Exported {
    /// `None` if the window has no rows.
    slice: Option<StoredSlice>,
    parts: Vec<RangeFingerprint>,
    omitted: Vec<OmittedRows>,
}

struct StagedSlice {
    slice: Slice,
    /// The repository's slice with the same rows.
    stored: Option<StoredSlice>,
    before: Vec<Fingerprint>,
    /// `None` if nothing was exported.
    after: Option<Vec<Fingerprint>>,
}

struct SliceUploader<'a> {
    run: TaskRun<'a>,
    summary: &'a BackupSummary,
    store: SliceStore,
    next_number: Cell<u64>,
}

impl SliceUploader<'_> {
    async fn store(
        &self,
        DatabaseWindow { database, range }: DatabaseWindow<'_>,
        worker: &Worker,
        member: &MemberHandle,
    ) -> Result<Exported, RowError> {
        let Self { run, summary, .. } = *self;
        let parts = match range {
            TimeRange::TIMELESS => vec![range],
            _ => windows::parts(database, range, summary.time),
        };
        // A table can be unreadable in only this window.
        let database = &mut database.clone();
        let mut omitted = Vec::new();
        let stage = async |database: &DatabaseDefinition| {
            self.stage(DatabaseWindow { database, range }, &parts, member).await
        };
        let StagedSlice { slice, mut stored, before, after } =
            unreadable::read_others(database, &mut omitted, stage).await?;
        if let Some(after) = &after {
            let content = |rows| self.content(DatabaseWindow { database, range }, rows);
            let stable = content(after).filter(|after| content(&before).as_ref() == Some(after));
            let number = self.next_number.replace(self.next_number.get().saturating_add(1));
            let tags = slices::tags(summary, number, stable.as_ref());
            let files = repository::upload(run, worker, summary.series.site.clone(), tags).await?;
            stored = Some(StoredSlice { number, files });
        }
        if let Some(stored) = &mut stored {
            stored.files.units = vec![slice.into_unit(&database.name)];
        }
        let pairs = before.iter().zip(after.as_ref().unwrap_or(&before));
        let parts = parts.into_iter().zip(pairs).map(|(range, (before, after))| RangeFingerprint {
            range,
            stable: StableFingerprint::between(before, after),
        });
        Ok(Exported { slice: stored, parts: parts.collect(), omitted })
    }

    /// Exports a window to the member's staging directory, unless the repository has its rows.
    async fn stage(
        &self,
        window: DatabaseWindow<'_>,
        parts: &[TimeRange],
        member: &MemberHandle,
    ) -> Result<StagedSlice, RowError> {
        let DatabaseWindow { database, range } = window;
        let before = self.read(database, parts).await?;
        let tables = before.iter().flat_map(|rows| rows.keys().cloned()).collect();
        let stored =
            self.content(window, &before).and_then(|content| self.store.find(&content)).cloned();
        let slice = Slice { range, tables, is_reused: stored.is_some() };
        if stored.is_some() || slice.tables.is_empty() {
            return Ok(StagedSlice { slice, stored, before, after: None });
        }
        let export = DataOperation::ExportSlice(database, &slice);
        let request = DataRequest::Operate(&self.run.action.database, member, export);
        let DataResponse::Operate(lines) = databases::request(self.run, request).await? else {
            return Err(out_of_order().into());
        };
        let after = self.read(database, parts).await?;
        // Only rows that expire or are deleted during the export explain a shortfall.
        if lines.iter().any(|line| line == Slice::SHORT) && after == before {
            return Err(RowError::Unprocessed(format!(
                "the export of {} on {} lacks rows. Check the member's log and its free space",
                database.name, member.pod.name
            )));
        }
        Ok(StagedSlice { slice, stored, before, after: Some(after) })
    }

    fn content(&self, window: DatabaseWindow<'_>, parts: &[Fingerprint]) -> Option<SliceContent> {
        let [whole] = parts else { return None };
        SliceContent::new(&window.database.name, window.range, &self.summary.version, whole)
    }

    async fn read(
        &self,
        database: &DatabaseDefinition,
        parts: &[TimeRange],
    ) -> Result<Vec<Fingerprint>, RowError> {
        let mut all = Vec::new();
        for range in parts {
            all.push(databases::fingerprint(self.run, database, *range).await?);
        }
        Ok(all)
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
