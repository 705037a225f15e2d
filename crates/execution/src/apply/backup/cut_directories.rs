//! The cut of a cluster's data directories: the metadata, and one replica of each region group.
//!
//! Each group is copied at a commit of its own. The parts fit together only if no schema has changed
//! and no replica has moved in between, so the cut is repeated until that holds.

use std::collections::BTreeMap;
use std::time::Duration;

use db_engine::backup::ExportUnit;
use db_engine::backup::cluster_files::{FileTask, RecordedMember};
use tsinfra_model::backup::manifest::BackupManifest;
use tsinfra_model::backup::request::DataOperation;
use tsinfra_model::backup::task::FileSources;
use tsinfra_model::observed::ReadScope;

use super::databases::{self, file_task};
use super::replica_files::{self, Access, ReplicaFiles, worker_at};
use super::task_run::{FileListings, TaskRun};
use crate::apply::outcome::StepOutcome;
use crate::apply::wait_loop::{self, Polled};

/// How long the cut is repeated while schemas change or replicas move.
const TIMEOUT: Duration = Duration::from_secs(600);

struct Cut {
    members: Vec<RecordedMember>,
    files: ReplicaFiles,
}

/// Returns the data files of the cut.
pub(super) async fn run(
    run: TaskRun<'_>,
    manifest: &mut BackupManifest,
    sources: &FileSources,
) -> Result<FileListings, StepOutcome> {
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
    let Cut { members, files } =
        wait_loop::until(run.context, TIMEOUT, &ReadScope::default(), poll).await?;
    manifest.layout = with_pools(members, sources)?;
    for member in &manifest.layout {
        *manifest.backup.pools.entry(member.pool.clone()).or_default() += 1;
    }
    for unit in files.units {
        manifest.members.entry(unit.member.clone()).or_default().units.push(unit);
    }
    Ok(files.listings)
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
    let copy = replica_files::read(run, &topology, sources, Access::Copy);
    let copied = run.watch("copying the files", copy).await;
    // Such a change also explains a failed copy.
    if before
        != run
            .watch("checking the metadata", file_task(run, on_leader, FileTask::DigestMetadata))
            .await?
    {
        return again("a schema has changed, or a replica has moved, during the cut");
    }
    let mut files = copied?;
    files.units.extend(engine.metadata_units().iter().map(|name| ExportUnit {
        member: leader.clone(),
        directory: (*name).to_owned(),
        ..ExportUnit::default()
    }));
    Ok(Polled::Ready(Cut { members, files }))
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
