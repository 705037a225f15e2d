//! Reads the evidence with which a backup skips unchanged rows. Missing evidence only makes the backup
//! slower, and its result reports the reason.

use std::collections::BTreeMap;

use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::manifest::RangeFingerprint;
use tsinfra_model::backup::stamps::StampReport;
use tsinfra_model::backup::summary::BackupSummary;

use super::databases::RowError;
use super::repository;
use super::task_run::TaskRun;
use crate::apply::outcome::StepOutcome;

/// The fingerprints of a backup, by database.
pub(super) type StoredRanges = BTreeMap<String, Vec<RangeFingerprint>>;

/// Returns `None` if the evidence is missing, and records the first reason.
pub(super) fn note_obstacle<T>(
    result: Result<T, RowError>,
    report: &mut StampReport,
) -> Result<Option<T>, StepOutcome> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(RowError::Unprocessed(why)) => {
            report.obstacle.get_or_insert(why);
            Ok(None)
        }
        Err(RowError::Fatal(outcome)) => Err(outcome),
    }
}

/// Treats a failed read as missing evidence. If its cause also prevents the backup, a later request
/// fails too.
pub(super) fn tolerate(error: impl Into<StepOutcome>) -> RowError {
    match error.into() {
        StepOutcome::Refused(why) => RowError::Unprocessed(why),
        outcome => RowError::Fatal(outcome),
    }
}

/// Returns no ranges if there is no earlier backup.
pub(super) async fn stored_ranges(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    earlier: Option<&BackupSummary>,
) -> Result<StoredRanges, RowError> {
    let Some(backup) = earlier else { return Ok(StoredRanges::new()) };
    let manifest = repository::read_manifest(run, catalog, backup).await.map_err(tolerate)?;
    Ok(manifest.fingerprints)
}
