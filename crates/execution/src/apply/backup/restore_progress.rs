//! The state that the steps of one restore share.

use db_engine::backup::{DatabaseDefinition, Definitions};
use tsinfra_model::backup::manifest::BackupManifest;
use tsinfra_model::backup::task::RestoreTarget;
use tsinfra_model::stack::DatabaseRestore;

use super::databases;
use super::task_run::TaskRun;
use crate::apply::outcome::StepOutcome;

/// A restore whose backup is selected.
pub(super) struct RestoreProgress {
    pub(super) manifest: BackupManifest,
    pub(super) part: Option<DatabaseRestore>,
    pub(super) target: RestoreTarget,
    /// The start of the names of this restore's marks.
    pub(super) mark: String,
    pub(super) not_restored: Vec<String>,
}

impl RestoreProgress {
    /// Reads the definitions that exist in the target.
    pub(super) async fn live_definitions(
        &self,
        run: TaskRun<'_>,
    ) -> Result<Definitions, StepOutcome> {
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
            Some((source.name.as_str(), DatabaseDefinition { name, ..source.clone() }))
        });
        restored.collect()
    }
}
