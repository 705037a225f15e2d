//! The cut of a cluster's data directories: the metadata, and one replica of each region group.
//!
//! Each group is copied at a commit of its own. The parts fit together only if no schema has changed
//! and no replica has moved in between, so the cut is repeated until that holds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use db_engine::backup::ExportUnit;
use db_engine::backup::cluster_files::{FileTask, LogPositions, RecordedMember};
use db_engine::engine::{Topology, host};
use futures_util::future::{join_all, try_join_all};
use tsinfra_model::backup::manifest::BackupManifest;
use tsinfra_model::backup::request::DataOperation;
use tsinfra_model::backup::task::FileSources;
use tsinfra_model::observed::ReadScope;

use super::databases::{self, RowError, file_task};
use super::task_run::{TaskRun, Worker, failed, out_of_order};
use crate::apply::outcome::StepOutcome;
use crate::apply::wait_loop::{self, Polled};

/// How long the cut is repeated while schemas change or replicas move.
const TIMEOUT: Duration = Duration::from_secs(600);

struct Cut {
    members: Vec<RecordedMember>,
    units: Vec<ExportUnit>,
}

/// The running members that have a current replica of each group, by the group's ID.
type Candidates<'a> = BTreeMap<i64, Vec<&'a String>>;

pub(super) async fn run(
    run: TaskRun<'_>,
    manifest: &mut BackupManifest,
    sources: &FileSources,
) -> Result<(), StepOutcome> {
    let poll = async |_| {
        let result = attempt(run, sources).await?;
        if matches!(result, Polled::Pending { .. }) {
            for worker in run.workers {
                let member = databases::container_of(worker)?;
                databases::operate(run, "discarding the cut", &member, DataOperation::Clean)
                    .await?;
            }
        }
        Ok(result)
    };
    let Cut { members, units } =
        wait_loop::until(run.context, TIMEOUT, &ReadScope::default(), poll).await?;
    manifest.layout = with_pools(members, sources)?;
    for member in &manifest.layout {
        *manifest.backup.pools.entry(member.pool.clone()).or_default() += 1;
    }
    for unit in units {
        manifest.members.entry(unit.member.clone()).or_default().units.push(unit);
    }
    Ok(())
}

fn again(why: impl ToString) -> Result<Polled<Cut>, StepOutcome> {
    Ok(Polled::Pending { why: why.to_string(), interval: Duration::from_secs(1) })
}

async fn attempt(run: TaskRun<'_>, sources: &FileSources) -> Result<Polled<Cut>, StepOutcome> {
    let engine = run.cluster_files()?;
    let (earlier, _) = databases::observe(run).await?;
    if !engine.supports(&earlier.version) {
        return Err(StepOutcome::Stale(format!("the database now runs {}", earlier.version)));
    }
    let Some((leader, _)) = earlier.voters.iter().find(|(_, voter)| voter.is_leader) else {
        return again("the database has no leader");
    };
    let on_leader = worker_at(run, leader)?;
    run.confirm_lock().await?;
    let before =
        run.watch("copying the metadata", file_task(run, on_leader, FileTask::CutMetadata)).await?;
    if before == [FileTask::BUSY] {
        return again("the database is changing a schema or moving a replica");
    }
    // The two digests enclose this read.
    let (topology, _) = databases::observe(run).await?;
    let members = match engine.members(&topology) {
        Ok(members) => members,
        Err(why) => return again(why),
    };
    let copied = run.watch("copying the files", copy_groups(run, &topology, sources)).await;
    // Such a change also explains a failed copy.
    if before
        != run
            .watch("checking the metadata", file_task(run, on_leader, FileTask::DigestMetadata))
            .await?
    {
        return again("a schema has changed, or a replica has moved, during the cut");
    }
    let mut units = copied?;
    units.extend(engine.metadata_units().iter().map(|name| ExportUnit {
        member: leader.clone(),
        directory: (*name).to_owned(),
        ..ExportUnit::default()
    }));
    Ok(Polled::Ready(Cut { members, units }))
}

fn worker_at<'a>(run: TaskRun<'a>, address: &str) -> Result<&'a Worker, StepOutcome> {
    let name = host(address);
    run.worker_beside(name)
        .ok_or_else(|| StepOutcome::Stale(format!("{name} was not running when the plan was made")))
}

async fn copy_groups(
    run: TaskRun<'_>,
    topology: &Topology,
    sources: &FileSources,
) -> Result<Vec<ExportUnit>, RowError> {
    let mut candidates = Candidates::new();
    let mut by_member: BTreeMap<&String, Vec<ExportUnit>> = BTreeMap::new();
    let mut flushed = BTreeSet::new();
    let Some(map) = &topology.replicas else { return Ok(Vec::new()) };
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
    let cuts = by_member.iter().map(async |(address, units)| {
        file_task(run, worker_at(run, address)?, FileTask::Cut(units, &positions)).await
    });
    // No script may still be running when the cut is repeated.
    for result in join_all(cuts).await {
        result?;
    }
    Ok(by_member.into_values().flatten().collect())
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

fn with_pools(
    members: Vec<RecordedMember>,
    sources: &FileSources,
) -> Result<Vec<RecordedMember>, StepOutcome> {
    let changed =
        || StepOutcome::Stale("the members have changed since the plan was made".to_owned());
    let mut members =
        BTreeMap::from_iter(members.into_iter().map(|member| (member.address.clone(), member)));
    let mut placed = Vec::new();
    for (pool, addresses) in &sources.pools {
        for (ordinal, address) in addresses.iter().enumerate() {
            placed.push(RecordedMember {
                pool: pool.clone(),
                ordinal,
                ..members.remove(address).ok_or_else(changed)?
            });
        }
    }
    if members.is_empty() { Ok(placed) } else { Err(changed()) }
}
