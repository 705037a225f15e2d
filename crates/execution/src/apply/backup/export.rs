//! Exports and uploads slices, one at a time on each member that has a Job.
//!
//! A slice is fingerprinted first, and reused if the repository has the same rows. Otherwise it is
//! exported and fingerprinted again. Only a slice that was equal both times is reused later.

use std::cell::Cell;
use std::collections::BTreeMap;

use db_engine::backup::fingerprint::StableFingerprint;
use db_engine::backup::windows::{self};
use db_engine::backup::{DatabaseDefinition, Fingerprint, OmittedRows, Slice, TimeRange};
use futures_util::future::join_all;
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::manifest::RangeFingerprint;
use tsinfra_model::backup::request::{DataOperation, DataRequest, DataResponse, MemberHandle};
use tsinfra_model::backup::slices::{self, SliceContent, SliceStore, StoredSlice};
use tsinfra_model::backup::summary::BackupSummary;

use super::databases::RowError;
use super::task_run::{TaskRun, Worker, describe_range, out_of_order};
use super::{databases, repository, unreadable};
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

struct StagedSlice {
    slice: Slice,
    /// The repository's slice with the same rows.
    stored: Option<StoredSlice>,
    before: Vec<Fingerprint>,
    /// `None` if nothing was exported.
    after: Option<Vec<Fingerprint>>,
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
        for round in Vec::from_iter(windows).chunks(members.len().max(1)) {
            let exports = round.iter().zip(run.workers.iter().zip(members));
            let exports =
                exports.map(|((_, window), (worker, member))| self.store(**window, worker, member));
            let what = run.progress(started, all.len(), windows.len(), "slices done");
            // After a failure, the other slices of the round are still worth their upload.
            let results =
                run.watch(&what, async { Ok::<_, StepOutcome>(join_all(exports).await) }).await?;
            for (&(position, &DatabaseWindow { database, range }), result) in
                round.iter().zip(results)
            {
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
                all.insert(*position, exported);
            }
        }
        Ok(all)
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
        let parts = parts.into_iter().zip(pairs).map(|(range, (before, after))| RangeFingerprint {
            range,
            stable: StableFingerprint::between(before, after),
            source: None,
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
