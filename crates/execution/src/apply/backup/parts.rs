//! Downloads and imports the parts of a backup, one at a time on each member that has a Job.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use db_engine::backup::{DatabaseDefinition, ExportMethod, ExportUnit, TimeRange};
use futures_util::future::join_all;
use tsinfra_model::backup::batches::{self, FileBatch};
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::request::{DataOperation, DataRequest, MemberHandle};
use tsinfra_model::backup::summary::BackupSummary;
use tsinfra_model::backup::worker::{WorkerCommand, is_damage};

use super::databases::RowError;
use super::restore_progress::RestoreProgress;
use super::task_run::{TaskRun, Worker, describe_range, failed};
use super::{databases, jobs, repository};
use crate::apply::outcome::StepOutcome;

/// A unit, or one batch of its files.
pub(super) struct Part<'a> {
    /// The mark that records its load.
    mark: String,
    /// The mark of the unit's last batch. Earlier releases set and read only this mark.
    unit_mark: String,
    snapshot: &'a str,
    unit: &'a ExportUnit,
    batch: FileBatch,
    pub(super) target: &'a DatabaseDefinition,
}

/// Returns the parts that restore the `targets`, which are keyed by their names in the backup.
pub(super) async fn list<'a>(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    restore: &'a RestoreProgress,
    targets: &'a BTreeMap<String, DatabaseDefinition>,
) -> Result<Vec<Part<'a>>, StepOutcome> {
    let (mut parts, mut numbers) = (Vec::new(), 0_usize..);
    for files in restore.manifest.files() {
        let units = files.units.iter();
        let units =
            Vec::from_iter(units.filter_map(|unit| Some((unit, targets.get(&unit.database)?))));
        let mut divided = BTreeMap::new();
        if let ExportMethod::Files(engine) = run.engine()?.export_method()
            && !units.is_empty()
            && !batches::is_small(files)
        {
            let command = WorkerCommand::Files { snapshot: files.snapshot.clone() };
            let backup = &restore.manifest.backup;
            let list = repository::read(run, catalog, "listing the files", backup, command).await?;
            divided = batches::divide(engine, files, &list).map_err(failed)?;
        }
        for ((unit, target), number) in units.into_iter().zip(&mut numbers) {
            let batches = divided.remove(&unit.directory).unwrap_or_else(|| vec![FileBatch::new()]);
            let (last, unit_mark) = (batches.len() - 1, format!("{}.{number}", restore.mark));
            parts.extend(batches.into_iter().enumerate().map(|(at, batch)| {
                let mark = if at == last { unit_mark.clone() } else { format!("{unit_mark}.{at}") };
                Part {
                    mark,
                    unit_mark: unit_mark.clone(),
                    snapshot: &files.snapshot,
                    unit,
                    batch,
                    target,
                }
            }));
        }
    }
    Ok(parts)
}

/// Loads every part that can be loaded, and describes the others.
pub(super) async fn load(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    backup: &BackupSummary,
    mut pending: Vec<Part<'_>>,
) -> Result<Vec<String>, StepOutcome> {
    let members = databases::members(run).await?;
    let (total, started, damaged) = (pending.len(), run.context.world.elapsed(), Cell::new(None));
    let mut gaps = Vec::new();
    let mut failed_regions = BTreeSet::new();
    while !pending.is_empty() {
        let done = total - pending.len();
        let mut queues = BTreeSet::new();
        let next = pending
            .extract_if(.., |part| queues.len() < members.len() && queues.insert(part.queue()));
        let parts: Vec<Part<'_>> = next.collect();
        let what = run.progress(started, done, total, "parts loaded");
        let loads = parts.iter().zip(run.workers.iter().zip(&members));
        let loads = loads.map(async |(part, (worker, member))| {
            part.load(run, worker, member, &damaged).await?;
            // A repeated restore must load the failed batch before this one again.
            if !failed_regions.contains(&part.unit.directory) {
                jobs::command(run, run.first_worker()?, &WorkerCommand::Mark(part.mark.clone()))
                    .await?;
            }
            Ok(())
        });
        let results =
            run.watch(&what, async { Ok::<_, StepOutcome>(join_all(loads).await) }).await?;
        if damaged.get().is_some() {
            repository::record_damage(run, catalog, backup, damaged.take()).await;
        }
        for (part, result) in parts.iter().zip(results) {
            match result {
                Ok(()) => {}
                Err(RowError::Unprocessed(why)) => {
                    gaps.push(format!("{}: {why}", part.describe()));
                    failed_regions
                        .extend(part.unit.slice.is_none().then_some(&part.unit.directory));
                }
                Err(RowError::Fatal(outcome)) => return Err(outcome),
            }
        }
    }
    Ok(gaps)
}

/// The parts of one queue load in their order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum LoadQueue<'a> {
    /// The batches and replicas of a region, because the value that is loaded last wins.
    Region(&'a str),
    /// All relational rows of a database are one window, because they share a scratch table.
    Window { database: &'a str, range: TimeRange },
}

impl<'a> Part<'a> {
    fn queue(&self) -> LoadQueue<'a> {
        match &self.unit.slice {
            Some(slice) => LoadQueue::Window { database: &self.unit.database, range: slice.range },
            None => LoadQueue::Region(&self.unit.directory),
        }
    }

    pub(super) fn is_loaded(&self, marks: &BTreeSet<String>) -> bool {
        marks.contains(&self.mark) || marks.contains(&self.unit_mark)
    }

    /// Sets `damaged` to the snapshot if the repository has lost any of its data.
    async fn load(
        &self,
        run: TaskRun<'_>,
        worker: &Worker,
        member: &MemberHandle,
        damaged: &Cell<Option<&'a str>>,
    ) -> Result<(), RowError> {
        let download = WorkerCommand::Download {
            snapshot: self.snapshot.to_owned(),
            directory: self.unit.directory.clone(),
            only: self.batch.join("\n"),
        };
        let output = jobs::try_command(run, worker, &download).await?;
        if is_damage(&output) {
            damaged.set(Some(self.snapshot));
            return Err(RowError::Unprocessed(download.explain(&output, &run.action.repository)));
        }
        jobs::stdout(run, worker, &download, output).await?;
        run.confirm_lock().await?;
        let import = DataOperation::Import(self.unit, self.target);
        databases::request(run, DataRequest::Operate(&run.action.database, member, import)).await?;
        Ok(())
    }

    fn describe(&self) -> String {
        match &self.unit.slice {
            Some(slice) => describe_range(self.target, slice.range),
            None => format!("part {} of {}", self.unit.directory, self.target.name),
        }
    }
}
