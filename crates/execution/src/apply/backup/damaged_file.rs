//! Finds the original's data file that a backup has copied with damage.
//!
//! Such a file's values differ from its own statistics. The search narrows that difference down to a
//! short time range in the copy, and then looks the range up in the backup's index files.

use db_engine::backup::{DatabaseDefinition, ExportMethod, FingerprintMethod, TimeRange};
use db_engine::engine::host;
use tsinfra_model::backup::request::{DataOperation, DataResponse, MemberHandle};
use tsinfra_model::backup::worker::WorkerCommand;
use tsinfra_model::wording::summarize_names;

use super::compare::{self, SuspectSeries};
use super::restore_progress::RestoreProgress;
use super::task_run::TaskRun;
use super::{databases, repository};
use crate::apply::outcome::StepOutcome;

/// The search divides the range this often, into this many parts.
const ROUNDS: usize = 8;
const PARTS: u64 = 4;

/// Returns a sentence that names the file, or `None` if the copy shows no such damage.
pub(super) async fn describe(
    run: TaskRun<'_>,
    member: &MemberHandle,
    restore: &RestoreProgress,
    suspect: &SuspectSeries,
) -> Result<Option<String>, StepOutcome> {
    let ExportMethod::Files(engine) = run.engine()?.export_method() else { return Ok(None) };
    let Some(range) = narrow(run, &suspect.database, suspect.range).await? else { return Ok(None) };
    let mut found = Vec::new();
    for files in restore.manifest.files() {
        for unit in files.units.iter().filter(|unit| unit.database == suspect.source) {
            let (snapshot, directory) = (files.snapshot.clone(), unit.directory.clone());
            let only = engine.index_pattern().to_owned();
            let what = "searching for the damaged file";
            repository::command(run, what, WorkerCommand::Download { snapshot, directory, only })
                .await?;
            let find = DataOperation::FindFiles(unit, &suspect.name, range);
            if let DataResponse::Operate(names) =
                databases::operate(run, what, member, find).await?
            {
                let place = format!("region {} on {}", unit.directory, host(&unit.member));
                found.extend(names.iter().map(|name| format!("{name} of {place}")));
            }
        }
    }
    let names = summarize_names(&Vec::from_iter(found.iter().map(String::as_str)));
    Ok(match found.len() {
        0 => None,
        1 => Some(format!("The original's file {names} was damaged before the backup")),
        _ => Some(format!("One of the original's files {names} was damaged before the backup")),
    })
}

/// Returns a short part of the range in which the values differ from their statistics.
async fn narrow(
    run: TaskRun<'_>,
    database: &DatabaseDefinition,
    whole: TimeRange,
) -> Result<Option<TimeRange>, StepOutcome> {
    let (mut damaged, mut parts) = (None, vec![whole]);
    for _ in 0..=ROUNDS {
        let Some(part) = first_damaged(run, database, &parts).await? else { break };
        (damaged, parts) = (Some(part), part.split(PARTS));
    }
    Ok(damaged)
}

async fn first_damaged(
    run: TaskRun<'_>,
    database: &DatabaseDefinition,
    parts: &[TimeRange],
) -> Result<Option<TimeRange>, StepOutcome> {
    for &part in parts {
        let stored =
            match compare::read(run, FingerprintMethod::Statistics, database, part, 0).await {
                // The statistics of a part of a page need its values, which may be unreadable.
                Err(databases::RowError::Unprocessed(_)) => continue,
                stored => stored?,
            };
        let values = stored.values().map(|digest| digest.count).sum();
        let decoded =
            compare::read(run, FingerprintMethod::Decoded, database, part, values).await?;
        let differs =
            |(name, digest)| !decoded.get(name).is_some_and(|found| found.matches(digest));
        if stored.iter().any(differs) {
            return Ok(Some(part));
        }
    }
    Ok(None)
}
