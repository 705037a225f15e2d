//! The state that the steps of one restore share.
//!
//! A mark on the loading member's volume records each loaded part, so an interrupted restore
//! continues with the same backup.

use std::collections::BTreeSet;

use db_engine::backup::{DatabaseDefinition, Definitions, TimeRange};
use db_engine::drivers::driver;
use tsinfra_model::backup::manifest::BackupManifest;
use tsinfra_model::backup::task::{RestorePolicy, RestoreTarget};
use tsinfra_model::backup::worker::WorkerCommand;
use tsinfra_model::stack::DatabaseRestore;

use super::task_run::TaskRun;
use super::{databases, repository};
use crate::apply::outcome::StepOutcome;

/// A restore whose backup is selected.
pub(super) struct RestoreProgress {
    pub(super) manifest: BackupManifest,
    pub(super) part: Option<DatabaseRestore>,
    pub(super) target: RestoreTarget,
    /// The start of the names of this restore's marks.
    pub(super) mark: String,
    pub(super) policy: RestorePolicy,
    /// The parts and the tables that could not be loaded, with the reasons.
    pub(super) gaps: Vec<String>,
    pub(super) not_restored: Vec<String>,
    pub(super) client_tables: Vec<String>,
}

pub(super) async fn marks(run: TaskRun<'_>) -> Result<BTreeSet<String>, StepOutcome> {
    let output = repository::command(run, "reading the progress", WorkerCommand::Marks).await?;
    Ok(output.lines().map(str::to_owned).collect())
}

/// Replaces the marks of this restore with `mark`, so that no unit counts as loaded.
pub(super) async fn reset_marks(run: TaskRun<'_>, mark: &str) -> Result<(), StepOutcome> {
    let command = WorkerCommand::Reset(mark.to_owned());
    repository::command(run, "recording the progress", command).await.map(drop)
}

impl RestoreProgress {
    /// The mark which records that every part was loaded, and that the rows differed.
    pub(super) fn mismatch_mark(&self) -> String {
        format!("{}.mismatch", self.mark)
    }

    /// Returns the `--consent` option for a different target of this restore.
    pub(super) fn consent(&self, run: TaskRun<'_>, target: RestoreTarget) -> String {
        let cluster = format!("cluster.{}", run.context.plan.called(&run.action.database.cluster));
        format!(
            "--consent {}",
            target.consent(&cluster, self.part.as_ref().map(|part| &*part.target))
        )
    }

    /// Returns the range of the backup's rows, if the restore concerns one database.
    pub(super) fn extent(&self) -> Option<TimeRange> {
        Some(
            self.manifest
                .extent(self.manifest.definitions.database(&self.part.as_ref()?.database)?),
        )
    }

    /// Reads the definitions that exist in the target.
    pub(super) async fn live_definitions(
        &self,
        run: TaskRun<'_>,
    ) -> Result<Definitions, StepOutcome> {
        if self.part.is_none() && !self.manifest.layout.is_empty() {
            return run.watch("reading the definitions", databases::file_definitions(run)).await;
        }
        databases::watch_definitions(run, self.part.as_ref().map(|part| part.target.as_str())).await
    }

    /// Returns the databases to restore: each one's name in the backup, and its definition under
    /// the target's name.
    pub(super) fn databases(&self) -> Vec<(&str, DatabaseDefinition)> {
        let restored = self.manifest.definitions.databases.iter().filter_map(|source| {
            let name = match &self.part {
                Some(part) if part.database != source.name => return None,
                Some(part) => part.target.clone(),
                None => source.name.clone(),
            };
            let mut target = DatabaseDefinition { name, ..source.clone() };
            if let Some(engine) = driver(self.manifest.engine)
                .info()
                .backups
                .filter(|_| self.part.as_ref().is_some_and(DatabaseRestore::is_archive))
            {
                engine.remove_ttls(&mut target);
                target.retention_seconds = None;
            }
            Some((source.name.as_str(), target))
        });
        restored.collect()
    }
}
