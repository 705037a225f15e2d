//! Exports and uploads slices, one at a time on each member that has a Job.
//!
//! A slice is fingerprinted first, and reused if the repository has the same rows. Otherwise it is
//! exported and fingerprinted again. Only a slice that was equal both times is reused later.
//! The export of a large KaiwuDB table is also the source of its hash.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};

use db_engine::backup::fingerprint::StableFingerprint;
use db_engine::backup::windows::{self};
use db_engine::backup::{
    DatabaseDefinition, Fingerprint, FingerprintMethod, OmittedRows, Slice, TimeRange,
};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::manifest::RangeFingerprint;
use tsinfra_model::backup::request::{DataOperation, MemberHandle};
use tsinfra_model::backup::slices::{self, SliceContent, SliceStore, StoredSlice};
use tsinfra_model::backup::summary::BackupSummary;

use super::databases::RowError;
use super::task_run::{TaskRun, Worker, describe_range, out_of_order};
use super::{databases, export_hashes, repository, unreadable};
use crate::apply::outcome::StepOutcome;

#[derive(Clone, Copy)]
pub(super) struct DatabaseWindow<'a> {
    pub(super) database: &'a DatabaseDefinition,
    pub(super) range: TimeRange,
}

/// Windows, or their results, by their position in the backup.
pub(super) type ByWindow<T> = BTreeMap<usize, T>;

pub(super) struct Exported {
    /// `None` if the window has no rows.
    pub(super) slice: Option<StoredSlice>,
    pub(super) parts: Vec<RangeFingerprint>,
    pub(super) omitted: Vec<OmittedRows>,
}

struct FinishedWindow {
    position: usize,
    /// The index of the member and of its Job.
    slot: usize,
    result: Result<Exported, RowError>,
}

struct StagedSlice {
    slice: Slice,
    /// The repository's slice with the same rows.
    stored: Option<StoredSlice>,
    before: Vec<Fingerprint>,
    /// `None` if there is nothing to upload.
    after: Option<Vec<Fingerprint>>,
}

impl StagedSlice {
    fn reused(slice: Slice, stored: &StoredSlice, before: Vec<Fingerprint>) -> Self {
        let slice = Slice { is_reused: true, ..slice };
        Self { slice, stored: Some(stored.clone()), before, after: None }
    }
}

pub(super) struct SliceUploader<'a> {
    pub(super) run: TaskRun<'a>,
    pub(super) summary: &'a BackupSummary,
    pub(super) members: Vec<MemberHandle>,
    pub(super) store: SliceStore,
    next_number: Cell<u64>,
}

impl<'a> SliceUploader<'a> {
    pub(super) async fn new(
        run: TaskRun<'a>,
        catalog: &Catalog,
        summary: &'a BackupSummary,
    ) -> Result<Self, StepOutcome> {
        let members = databases::members(run).await?;
        let store = SliceStore::new(catalog, &summary.series);
        Ok(Self { run, summary, members, next_number: Cell::new(store.next_number), store })
    }

    pub(super) async fn store_all(
        &self,
        windows: &ByWindow<DatabaseWindow<'_>>,
    ) -> Result<ByWindow<Exported>, StepOutcome> {
        let Self { run, members, .. } = self;
        let started = run.context.world.elapsed();
        let mut all = ByWindow::new();
        let mut idle = VecDeque::from_iter(0..members.len());
        let mut pending = windows.iter();
        let mut running = FuturesUnordered::new();
        let mut failure = None;
        loop {
            // After a failure, the slices that have started are still worth their upload.
            while failure.is_none()
                && let Some(slot) = idle.pop_front()
                && let Some((&position, &window)) = pending.next()
            {
                running.push(async move {
                    let result = self.store(window, &run.workers[slot], &members[slot]).await;
                    FinishedWindow { position, slot, result }
                });
            }
            if running.is_empty() {
                return failure.map_or(Ok(all), Err);
            }
            let what = run.progress(started, all.len(), windows.len(), "slices done");
            let next = async { running.next().await.ok_or_else(out_of_order) };
            let FinishedWindow { position, slot, result } = run.watch(&what, next).await?;
            idle.push_back(slot);
            let exported = match result {
                Ok(exported) => exported,
                Err(RowError::Unprocessed(why)) => {
                    let DatabaseWindow { database, range } = windows[&position];
                    let description = format!("{}: {why}", describe_range(database, range));
                    let omitted =
                        vec![OmittedRows { database: database.name.clone(), description }];
                    Exported { slice: None, parts: Vec::new(), omitted }
                }
                Err(RowError::Fatal(outcome)) => {
                    failure.get_or_insert(outcome);
                    continue;
                }
            };
            all.insert(position, exported);
        }
    }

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
        let parts = parts.into_iter().zip(pairs).map(|(range, (before, after))| {
            RangeFingerprint::new(range, StableFingerprint::between(before, after))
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
        let mut before = self.read(database, parts).await?;
        let tables = before.iter().flat_map(|rows| rows.keys().cloned()).collect();
        let slice = Slice { range, tables, is_reused: false };
        let needs_export = before.iter().flatten().any(|(_, digest)| digest.needs_export);
        if !needs_export && let Some(stored) = self.find(window, &before) {
            return Ok(StagedSlice::reused(slice, stored, before));
        }
        if slice.tables.is_empty() {
            return Ok(StagedSlice { slice, stored: None, before, after: None });
        }
        let export = DataOperation::ExportSlice(database, &slice);
        let lines = databases::output(self.run, member, export).await?;
        let mut after = self.read(database, parts).await?;
        // Only rows that expire or are deleted during the export explain a shortfall.
        if lines.iter().any(|line| line == Slice::SHORT) && after == before {
            return Err(export_hashes::short_export(database, member));
        }
        if let ([before], [after]) = (before.as_mut_slice(), after.as_mut_slice()) {
            export_hashes::add_staged(self.run, member, database, before).await?;
            export_hashes::copy(before, after);
        }
        if after == before
            && let Some(stored) = self.find(window, &before)
        {
            return Ok(StagedSlice::reused(slice, stored, before));
        }
        Ok(StagedSlice { slice, stored: None, before, after: Some(after) })
    }

    /// Returns the repository's slice with these rows.
    fn find(&self, window: DatabaseWindow<'_>, parts: &[Fingerprint]) -> Option<&StoredSlice> {
        self.store.find(&self.content(window, parts)?)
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
        let method = match (self.run.engine()?.fingerprint_method(), parts) {
            // The hash of an export cannot be divided among several parts.
            (FingerprintMethod::RowHashes, [whole]) if *whole != TimeRange::TIMELESS => {
                FingerprintMethod::SampledRowHashes
            }
            (method, _) => method,
        };
        let mut all = Vec::new();
        for range in parts {
            all.push(databases::fingerprint_by(self.run, method, database, *range).await?);
        }
        Ok(all)
    }
}
