//! The safety rules for backups and restores. Their Jobs run without the stack's lock and labels,
//! but their database operations need the lock.

use db_engine::backup::cluster_files::FileTask;
use serde_json::Value;
use tsinfra_model::backup::job::LABEL_BACKUP;
use tsinfra_model::backup::request::{DataOperation, DataRequest};
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::names::is_backup_job;
use tsinfra_model::plan::step::Action;

use super::state::SafetyMonitor;
use crate::sandbox::SimCluster;
use crate::sandbox::values::{label, text};

/// True for a ConfigMap beside the state, such as the list of backups. It has no stack label, and
/// commands rewrite it without the lock.
pub(super) fn is_record(key: &ObjectKey, value: &Value) -> bool {
    let files = ["/data/backups.json", "/data/history.json", "/data/unattended.json"];
    key.kind == Kind::ConfigMap && files.iter().any(|file| !text(value, file).is_empty())
}

impl SafetyMonitor {
    /// True if the action creates a backup Job, or deletes one that is the stack's own or was
    /// created during the trial.
    pub(super) fn is_own_backup_job(&self, live: Option<&Value>, action: &Action) -> bool {
        match (action, live) {
            (Action::Create { object, manifest }, _) => {
                object.kind == Kind::Job && !label(manifest, LABEL_BACKUP).is_empty()
            }
            (Action::Delete { object, .. }, Some(live)) => {
                let owner = label(live, LABEL_BACKUP);
                object.kind == Kind::Job
                    && (owner == self.stack
                        || !owner.is_empty() && !self.foreign.contains_key(object))
            }
            // Another run has already deleted the Job, so the request changes nothing.
            (Action::Delete { object, .. }, None) => is_backup_job(object),
            _ => false,
        }
    }

    /// Rule 11: only the lock holder starts an export of files, or changes a database.
    pub(crate) fn check_data_request(
        &mut self,
        cluster: &SimCluster,
        holder: &str,
        request: &DataRequest<'_>,
    ) {
        match request {
            // The members export concurrently, after one check of the lock. `BeforeExport` covers
            // that check.
            DataRequest::Operate(_, _, DataOperation::Clean | DataOperation::Export(..)) => {}
            // These change no data, and `CutMetadata` covers their check of the lock.
            DataRequest::Operate(
                _,
                _,
                DataOperation::Files(
                    FileTask::DigestMetadata
                    | FileTask::ReadPositions(_)
                    | FileTask::Flush(_)
                    | FileTask::FindDamagedIndexes
                    | FileTask::ListFiles(..)
                    | FileTask::Cut(..),
                ),
            ) => {}
            // A slice is read through queries.
            DataRequest::Operate(
                _,
                _,
                DataOperation::ExportSlice(..)
                | DataOperation::HashExport(..)
                | DataOperation::ListPartitions(_)
                | DataOperation::ReadCheckpoints,
            ) => {}
            DataRequest::Operate(_, member, _) => {
                self.check_lock_holder(cluster, holder, false, &member.pod);
            }
            _ => {}
        }
    }
}
