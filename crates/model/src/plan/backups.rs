//! Queries about the backup and restore steps of a plan.

use super::Plan;
use super::step::{Step, StepId};
use crate::backup::task::{BackupAction, BackupTask};

impl Plan {
    pub fn backup_actions(&self) -> impl Iterator<Item = (&StepId, &BackupAction)> {
        self.steps.iter().filter_map(|(id, step)| Some((id, step.action.backup()?)))
    }

    /// Returns the IDs of the backups that the plan deletes, or causes to be deleted.
    pub fn deleted_backups(&self) -> impl Iterator<Item = &String> {
        let now = self.backup_actions().filter_map(|(_, action)| match &action.task {
            BackupTask::Expire { ids, .. } => Some(ids),
            _ => None,
        });
        now.chain(self.expiring_backups.values()).flatten()
    }

    /// True if the plan consists of backup steps, and of the steps that clear a stall for them.
    pub fn is_backup_command(&self) -> bool {
        self.backup_actions().next().is_some()
            && self
                .steps
                .iter()
                .all(|(id, step)| step.action.backup().is_some() || step.clears_stall(id))
    }

    /// True if the plan only copies data or accesses a repository. It then runs without the stack
    /// lock.
    pub fn only_reads_databases(&self) -> bool {
        let only_reads = |step: &Step| {
            step.action.backup().is_some_and(|action| !action.task.changes_database())
        };
        !self.steps.is_empty() && self.steps.values().all(only_reads)
    }

    /// Returns the cluster and the target database of each restore, with the step that completes
    /// it. An empty name stands for the whole cluster.
    pub fn restores(&self) -> impl Iterator<Item = (&str, &str, &StepId)> {
        self.backup_actions().filter_map(|(_, action)| {
            let BackupTask::Select { part, .. } = &action.task else { return None };
            let cluster = action.database.cluster.as_str();
            let is_end = |other: &BackupAction| {
                other.task == BackupTask::Verify && other.database.cluster == cluster
            };
            let (verify, _) = self.backup_actions().find(|(_, other)| is_end(other))?;
            Some((cluster, part.as_ref().map_or("", |part| part.target.as_str()), verify))
        })
    }
}
