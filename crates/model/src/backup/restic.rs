//! Parses the JSON that restic prints.

use serde::Deserialize;

use super::catalog::{Catalog, SnapshotSize};
use super::manifest::MemberFiles;

/// The progress of an upload or a download.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct TransferProgress {
    #[serde(alias = "bytes_restored")]
    pub bytes_done: u64,
    pub total_bytes: u64,
    pub seconds_elapsed: u64,
    /// restic's last error, which it may be retrying.
    #[serde(skip)]
    pub error: String,
}

impl TransferProgress {
    /// Parses the output of a heartbeat.
    pub fn parse(output: &str) -> Self {
        let (status, error) = output.split_once('\n').unwrap_or((output, ""));
        Self { error: error.trim().to_owned(), ..serde_json::from_str(status).unwrap_or_default() }
    }
}

/// Output of restic that is invalid or shows an incomplete upload.
#[derive(Debug, thiserror::Error)]
pub enum ResticOutputError {
    #[error("restic printed no valid summary: {0}")]
    Summary(serde_json::Error),
    #[error("restic printed no valid list of snapshots: {0}")]
    Snapshots(serde_json::Error),
    #[error("restic uploaded {uploaded} of {expected} files")]
    Incomplete { uploaded: u64, expected: String },
}

#[derive(Deserialize)]
struct BackupReport {
    snapshot_id: String,
    #[serde(flatten)]
    size: SnapshotSize,
    data_added: u64,
}

fn report(output: &str) -> Result<BackupReport, ResticOutputError> {
    let summary = output.lines().next_back().unwrap_or_default();
    serde_json::from_str(summary).map_err(ResticOutputError::Summary)
}

/// Returns the ID of the snapshot that a command has created.
///
/// # Errors
/// The output has no valid summary.
pub fn snapshot_id(output: &str) -> Result<String, ResticOutputError> {
    Ok(report(output)?.snapshot_id)
}

/// Parses the output of an upload.
///
/// # Errors
/// The output is invalid, or restic has left out some files.
pub fn uploaded(output: &str) -> Result<MemberFiles, ResticOutputError> {
    let BackupReport { snapshot_id, size, data_added } = report(output)?;
    let SnapshotSize { total_files_processed, total_bytes_processed } = size;
    let expected = output.lines().next().unwrap_or_default().trim();
    if expected != total_files_processed.to_string() {
        return Err(ResticOutputError::Incomplete {
            uploaded: total_files_processed,
            expected: expected.to_owned(),
        });
    }
    Ok(MemberFiles {
        snapshot: snapshot_id,
        files: total_files_processed,
        bytes: total_bytes_processed,
        added_bytes: data_added,
        units: Vec::new(),
    })
}

/// # Errors
/// The output is not a list of snapshots.
pub fn catalog(output: &str) -> Result<Catalog, ResticOutputError> {
    let snapshots = serde_json::from_str(output).map_err(ResticOutputError::Snapshots)?;
    Ok(Catalog::new(snapshots))
}
