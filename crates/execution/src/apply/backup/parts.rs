//! Downloads and imports the units of a backup, one at a time on each member that has a Job.

use std::cell::Cell;
use std::collections::BTreeSet;

use db_engine::backup::{DatabaseDefinition, ExportUnit};
use futures_util::future::join_all;
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::request::{DataOperation, DataRequest, MemberHandle};
use tsinfra_model::backup::summary::BackupSummary;
use tsinfra_model::backup::worker::{WorkerCommand, is_damage};

use super::task_run::{TaskRun, Worker, out_of_order};
use super::{databases, jobs, repository};
use crate::apply::outcome::StepOutcome;

/// A unit that is not loaded yet.
pub(super) struct Part<'a> {
    /// The mark that records its load.
    pub(super) mark: String,
    pub(super) snapshot: &'a str,
    pub(super) unit: &'a ExportUnit,
    pub(super) target: &'a DatabaseDefinition,
}

pub(super) async fn load(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    backup: &BackupSummary,
    mut pending: Vec<Part<'_>>,
) -> Result<(), StepOutcome> {
    let members = databases::members(run).await?;
    let (total, started, is_damaged) =
        (pending.len(), run.context.world.elapsed(), Cell::new(false));
    while !pending.is_empty() {
        let done = total - pending.len();
        // The replicas of one region load in their order, because the value that is loaded last
        // wins. So do slices, which all have the same directory.
        let mut directories = BTreeSet::new();
        let next = pending.extract_if(.., |part| {
            directories.len() < members.len() && directories.insert(&part.unit.directory)
        });
        let parts: Vec<Part<'_>> = next.collect();
        let what = run.progress(started, done, total, "parts loaded");
        let loads = parts.iter().zip(run.workers.iter().zip(&members));
        let loads =
            loads.map(|(part, (worker, member))| part.load(run, worker, member, &is_damaged));
        let results = run.watch(&what, async { Ok(join_all(loads).await) }).await?;
        if is_damaged.get() {
            repository::record_damage(run, catalog, backup).await;
        }
        results.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(())
}

impl Part<'_> {
    async fn load(
        &self,
        run: TaskRun<'_>,
        worker: &Worker,
        member: &MemberHandle,
        is_damaged: &Cell<bool>,
    ) -> Result<(), StepOutcome> {
        let download = WorkerCommand::Download {
            snapshot: self.snapshot.to_owned(),
            directory: self.unit.directory.clone(),
            only: None,
        };
        let output = jobs::try_command(run, worker, &download).await?;
        is_damaged.set(is_damaged.get() || is_damage(&output));
        jobs::stdout(run, worker, &download, output).await?;
        run.context.lock.ok_or_else(out_of_order)?.confirm().await?;
        let import = DataOperation::Import(self.unit, self.target);
        databases::request(run, DataRequest::Operate(&run.action.database, member, import)).await?;
        jobs::command(run, run.first_worker()?, &WorkerCommand::Mark(self.mark.clone()))
            .await
            .map(drop)
    }
}
