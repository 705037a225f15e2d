//! Lists or copies the files of one replica of each region group, once they have every acknowledged row.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::backup::ExportUnit;
use db_engine::backup::cluster_files::{DataFile, FileTask, LogPositions};
use db_engine::engine::{Topology, host};
use futures_util::future::{join_all, try_join_all};
use tsinfra_model::backup::task::FileSources;

use super::databases::{RowError, file_task};
use super::task_run::{FileListings, TaskRun, Worker, failed, out_of_order};
use crate::apply::outcome::StepOutcome;

/// The running members that have a current replica of each group, by the group's ID.
type Candidates<'a> = BTreeMap<i64, Vec<&'a String>>;

#[derive(Clone, Copy)]
pub(super) enum Access {
    List,
    /// Also writes the files to the staging directories.
    Copy,
}

#[derive(Default)]
pub(super) struct ReplicaFiles {
    pub(super) units: Vec<ExportUnit>,
    pub(super) listings: FileListings,
}

pub(super) fn worker_at<'a>(run: TaskRun<'a>, address: &str) -> Result<&'a Worker, StepOutcome> {
    let name = host(address);
    run.worker_beside(name)
        .ok_or_else(|| StepOutcome::Stale(format!("{name} was not running when the plan was made")))
}

/// Flushes all databases, and then reads one current replica of each group.
pub(super) async fn read(
    run: TaskRun<'_>,
    topology: &Topology,
    sources: &FileSources,
    access: Access,
) -> Result<ReplicaFiles, RowError> {
    let mut candidates = Candidates::new();
    let mut by_member: BTreeMap<&String, Vec<ExportUnit>> = BTreeMap::new();
    let mut flushed = BTreeSet::new();
    let Some(map) = &topology.replicas else { return Ok(ReplicaFiles::default()) };
    for (id, holders) in map.holders_by_id() {
        let directory = id.to_string();
        let is_current = |address: &&String| {
            let is_lagging =
                sources.lagging.get(&directory).is_some_and(|all| all.contains(*address));
            !is_lagging && topology.running(address).is_ok() && worker_at(run, address).is_ok()
        };
        let current =
            candidates.entry(id).or_insert(holders.into_iter().filter(is_current).collect());
        // The files of replicas differ. A fixed choice lets restic skip the files that it has.
        let chosen =
            usize::try_from(id).unwrap_or(0).checked_rem(current.len()).map(|at| current[at]);
        let chosen = chosen.ok_or_else(|| {
            failed(format!("no running member has a current replica of group {id}"))
        })?;
        let database = map.database_of(id).ok_or_else(out_of_order)?;
        flushed.insert(database);
        by_member.entry(chosen).or_default().push(ExportUnit {
            member: chosen.clone(),
            directory,
            database: database.to_owned(),
            slice: None,
        });
    }
    let positions = read_positions(run, &candidates).await?;
    file_task(run, run.first_worker()?, FileTask::Flush(&flushed)).await?;
    let reads = by_member.iter().map(async |(address, units)| {
        let task = match access {
            Access::List => FileTask::ListFiles(units, &positions),
            Access::Copy => FileTask::Cut(units, &positions),
        };
        file_task(run, worker_at(run, address)?, task).await
    });
    // No script may still be running when the cut is repeated.
    let outputs: Result<Vec<_>, _> = join_all(reads).await.into_iter().collect();
    let units = Vec::from_iter(by_member.into_values().flatten());
    let listings = by_database(&units, &outputs?.concat())?;
    Ok(ReplicaFiles { units, listings })
}

fn by_database(units: &[ExportUnit], lines: &[String]) -> Result<FileListings, StepOutcome> {
    let databases = BTreeMap::from_iter(units.iter().map(|unit| (&unit.directory, &unit.database)));
    let mut listings = FileListings::new();
    for line in lines {
        let invalid = || failed(format!("the list of data files has an invalid line: {line}"));
        let file = DataFile::parse(line).ok_or_else(invalid)?;
        let database = *databases.get(&file.unit).ok_or_else(invalid)?;
        listings.entry(database.clone()).or_default().0.insert(file);
    }
    Ok(listings)
}

/// Returns the highest log index of each group. The chosen replica may not have it yet.
async fn read_positions(
    run: TaskRun<'_>,
    candidates: &Candidates<'_>,
) -> Result<LogPositions, RowError> {
    let mut held: BTreeMap<&String, Vec<String>> = BTreeMap::new();
    for (id, addresses) in candidates {
        addresses.iter().for_each(|address| held.entry(address).or_default().push(id.to_string()));
    }
    let reads = held.iter().map(async |(address, units)| {
        let units = Vec::from_iter(units.iter().map(String::as_str));
        file_task(run, worker_at(run, address)?, FileTask::ReadPositions(&units)).await
    });
    let mut positions = LogPositions::new();
    for line in try_join_all(reads).await?.concat() {
        let (unit, index) = line.split_once(' ').ok_or_else(out_of_order)?;
        let index = index.parse().map_err(failed)?;
        let highest = positions.entry(unit.to_owned()).or_insert(index);
        *highest = index.max(*highest);
    }
    Ok(positions)
}
