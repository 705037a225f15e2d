//! Simulates the commands of `worker.sh`, with the output and the exit codes of restic.

use std::time::Duration;

use db_engine::engine::CommandOutput;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tsinfra_model::backup::worker::{LOCKED, NO_REPOSITORY, WorkerCommand};
use tsinfra_model::k8s::fields::hex;
use tsinfra_model::k8s::object::ObjectKey;

use super::state::{SimBackups, SimFiles, SimRepository, SimRows, SimSnapshot, SimWorker, size};
use crate::sandbox::cluster::SimCluster;
use crate::sandbox::databases::SimDataError;

const BYTES_PER_MS: u64 = 100 * 1024;

/// The longest transfer. Each simulated second saves the sandbox file, so larger transfers get a
/// higher rate.
const TRANSFER_MAX_MS: u64 = 60_000;

/// The age at which `restic unlock` removes the lock of another host.
const STALE_LOCK_MS: u64 = 1_800_000;

/// A failure of restic, with its error output.
#[derive(Debug, thiserror::Error)]
enum SimResticError {
    #[error("Fatal: dial tcp: connection refused (simulated failure)")]
    Unreachable,
    #[error("Fatal: ciphertext verification failed (simulated failure)")]
    Corrupt,
    #[error("Fatal: repository does not exist")]
    NoRepository,
    #[error("Fatal: no matching ID found for prefix \"{0}\"")]
    NoSnapshot(String),
    #[error("repository is already locked by PID 7 on {host}")]
    Locked { host: String },
}

impl SimResticError {
    fn exit_code(&self) -> i64 {
        match self {
            Self::NoRepository => NO_REPOSITORY,
            Self::Locked { .. } => LOCKED,
            Self::Unreachable | Self::Corrupt | Self::NoSnapshot(_) => 1,
        }
    }
}

fn transfer_ms(bytes: u64) -> u64 {
    (bytes / BYTES_PER_MS).min(TRANSFER_MAX_MS)
}

fn total(files: &SimFiles) -> u64 {
    files.values().map(size).fold(0, u64::saturating_add)
}

/// Each series of a unit is one data file.
fn file_path(at: usize) -> String {
    format!("/sequence/0/0/0-{at}-0-0.tsfile")
}

fn select(rows: &SimRows, patterns: &str) -> SimRows {
    let all = rows.clone().into_iter().enumerate();
    let selected = all.filter(|(at, _)| patterns.is_empty() || patterns.contains(&file_path(*at)));
    selected.map(|(_, series)| series).collect()
}

/// Locks the repository if the command transfers files, and returns the duration of the transfer.
pub(super) fn begin_transfer(
    cluster: &mut SimCluster,
    pod: &ObjectKey,
    command: &WorkerCommand,
) -> Duration {
    if !matches!(
        command,
        WorkerCommand::Upload { .. }
            | WorkerCommand::Download { .. }
            | WorkerCommand::DownloadDirectories { .. }
    ) {
        return Duration::ZERO;
    }
    let SimBackups { workers, repositories, staging, .. } = &mut *cluster.backups;
    let Some(worker) = workers.get_mut(pod) else { return Duration::ZERO };
    let Some(repository) = repositories.get_mut(&worker.repository) else { return Duration::ZERO };
    let bytes = match command {
        WorkerCommand::Download { snapshot, directory, only } => repository
            .snapshots
            .get(snapshot)
            .and_then(|snapshot| snapshot.files.get(directory))
            .map(|rows| size(&select(rows, only))),
        WorkerCommand::DownloadDirectories { snapshot, directories } => {
            repository.snapshots.get(snapshot).map(|snapshot| {
                directories.iter().filter_map(|name| snapshot.files.get(name)).map(size).sum()
            })
        }
        _ => worker
            .staging
            .as_ref()
            .and_then(|key| staging.get(key))
            .map(|directory| total(&directory.files)),
    };
    repository.locks.insert(worker.host.clone(), cluster.clock_ms);
    worker.transfer = Some((cluster.clock_ms, bytes.unwrap_or(0)));
    Duration::from_millis(transfer_ms(bytes.unwrap_or(0)))
}

/// Runs a command in a pod. Fails if the pod's script is not running.
pub(super) fn run(
    cluster: &mut SimCluster,
    pod: &ObjectKey,
    command: &WorkerCommand,
) -> Result<CommandOutput, SimDataError> {
    let now = cluster.clock_ms;
    let worker = cluster.backups.workers.get_mut(pod).ok_or(SimDataError::WorkerStopped)?;
    let result = if *command == WorkerCommand::Heartbeat {
        worker.heartbeat_ms = now;
        Ok(worker
            .transfer
            .map(|(start_ms, bytes)| progress(bytes, now.saturating_sub(start_ms)))
            .unwrap_or_default())
    } else {
        worker.transfer = None;
        let worker = worker.clone();
        execute(cluster, &worker, command)
    };
    Ok(match result {
        Ok(stdout) => CommandOutput { exit_code: 0, stdout, stderr: String::new() },
        Err(error) => {
            let (exit_code, stderr) = (error.exit_code(), error.to_string());
            CommandOutput { exit_code, stdout: String::new(), stderr }
        }
    })
}

fn progress(bytes: u64, elapsed_ms: u64) -> String {
    let done = (bytes / transfer_ms(bytes).max(1)).saturating_mul(elapsed_ms).min(bytes);
    json!({ "bytes_done": done, "total_bytes": bytes, "seconds_elapsed": elapsed_ms / 1000 })
        .to_string()
}

fn execute(
    cluster: &mut SimCluster,
    worker: &SimWorker,
    command: &WorkerCommand,
) -> Result<String, SimResticError> {
    // The ID of a new snapshot. A copy of the sandbox repeats the UIDs, but not the host name.
    let id = &hex(&Sha256::digest(cluster.next_uid() + &worker.host));
    let (now, backups) = (cluster.clock_ms, &mut *cluster.backups);
    let key = worker.staging.clone().unwrap_or_default();
    let mut staging = backups.staging.get(&key).cloned().unwrap_or_default();
    let is_corrupt = backups.is_corrupt;
    let missing = |id: &str| SimResticError::NoSnapshot(id.to_owned());
    let mut output = String::new();
    match command {
        WorkerCommand::Heartbeat => {}
        WorkerCommand::Marks => output.extend(staging.marks.iter().map(|mark| format!("{mark}\n"))),
        WorkerCommand::Mark(name) => {
            staging.marks.insert(name.clone());
        }
        WorkerCommand::Reset(name) => {
            staging.marks.retain(|mark| mark.split('.').next() != name.split('.').next());
            staging.marks.insert(name.clone());
        }
        WorkerCommand::Open { create } => {
            let locks = &mut open(backups, worker, *create)?.locks;
            locks.retain(|_, since| now < *since + STALE_LOCK_MS);
        }
        WorkerCommand::Snapshots => {
            let snapshots = open(backups, worker, false)?.snapshots.iter();
            let listed = snapshots.map(|(id, snapshot)| {
                json!({ "id": id, "tags": snapshot.tags, "summary": summary(&snapshot.files) })
            });
            output = listed.collect::<Value>().to_string();
        }
        WorkerCommand::Upload { tags, .. } => {
            let files = std::mem::take(&mut staging.files);
            let count: usize = files.values().map(|rows| rows.len()).sum();
            let snapshot = SimSnapshot { tags: tags.clone(), files, document: String::new() };
            output = format!("{count}\n{}", store(open(backups, worker, false)?, id, snapshot));
        }
        WorkerCommand::Write { tags, document } => {
            let (tags, document) = (tags.clone(), document.clone());
            let snapshot = SimSnapshot { tags, document, files: SimFiles::new() };
            output = store(open(backups, worker, false)?, id, snapshot);
        }
        WorkerCommand::Files { snapshot } => {
            let stored = open(backups, worker, false)?.snapshots.get(snapshot);
            for (directory, rows) in &stored.ok_or_else(|| missing(snapshot))?.files {
                output.extend(rows.values().enumerate().map(|(at, series)| {
                    format!("{} /files/{directory}{}\n", series.bytes, file_path(at))
                }));
            }
        }
        WorkerCommand::Download { snapshot, directory, only } => {
            let stored = open(backups, worker, false)?.snapshots.get(snapshot);
            let rows = stored.and_then(|snapshot| snapshot.files.get(directory));
            let rows = rows.ok_or_else(|| missing(&format!("{snapshot}:files/{directory}")))?;
            if is_corrupt && !rows.is_empty() {
                return Err(SimResticError::Corrupt);
            }
            staging.files = [(directory.clone(), select(rows, only))].into();
        }
        WorkerCommand::DownloadDirectories { snapshot, directories } => {
            let stored = open(backups, worker, false)?.snapshots.get(snapshot);
            let mut files = stored.ok_or_else(|| missing(snapshot))?.files.clone();
            files.retain(|name, _| directories.contains(name));
            if is_corrupt && files.values().any(|rows| !rows.is_empty()) {
                return Err(SimResticError::Corrupt);
            }
            staging.files = files;
        }
        WorkerCommand::Read { snapshot } => {
            let stored = open(backups, worker, false)?.snapshots.get(snapshot);
            output.clone_from(&stored.ok_or_else(|| missing(snapshot))?.document);
        }
        WorkerCommand::Forget { snapshots } => {
            let repository = exclusive(open(backups, worker, false)?)?;
            repository.snapshots.retain(|id, _| !snapshots.contains(id));
        }
        WorkerCommand::Prune => {
            exclusive(open(backups, worker, false)?)?;
        }
        WorkerCommand::Check(_) => {
            open(backups, worker, false)?;
            if is_corrupt {
                return Err(SimResticError::Corrupt);
            }
        }
    }
    backups.staging.insert(key, staging);
    backups.clean(None);
    Ok(output)
}

/// Opens the worker's repository, and releases the lock that its host still holds.
fn open<'a>(
    backups: &'a mut SimBackups,
    worker: &SimWorker,
    create: bool,
) -> Result<&'a mut SimRepository, SimResticError> {
    if backups.is_unreachable {
        return Err(SimResticError::Unreachable);
    }
    if create {
        backups.repositories.entry(worker.repository.clone()).or_default();
    }
    let repository =
        backups.repositories.get_mut(&worker.repository).ok_or(SimResticError::NoRepository)?;
    repository.locks.remove(&worker.host);
    Ok(repository)
}

fn exclusive(repository: &mut SimRepository) -> Result<&mut SimRepository, SimResticError> {
    match repository.locks.keys().next() {
        Some(host) => Err(SimResticError::Locked { host: host.clone() }),
        None => Ok(repository),
    }
}

/// Adds a snapshot, and returns restic's summary. A series that an earlier snapshot has adds no
/// bytes.
fn store(repository: &mut SimRepository, id: &str, snapshot: SimSnapshot) -> String {
    let stored = || repository.snapshots.values().flat_map(|snapshot| snapshot.files.values());
    let all = || snapshot.files.values().flatten();
    let new = all().filter(|(name, series)| !stored().any(|rows| rows.get(*name) == Some(series)));
    let mut summary = summary(&snapshot.files);
    summary["snapshot_id"] = json!(id);
    summary["data_added"] =
        json!(new.fold(0, |sum: u64, (_, series)| sum.saturating_add(series.bytes)));
    repository.snapshots.insert(id.to_owned(), snapshot);
    summary.to_string()
}

fn summary(files: &SimFiles) -> Value {
    let count = files.values().flatten().count();
    json!({ "total_files_processed": count, "total_bytes_processed": total(files) })
}
