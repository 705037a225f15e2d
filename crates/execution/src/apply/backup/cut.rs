//! The cut of a backup: the members export their data to their staging directories, while the stack
//! lock keeps applies out. An engine that exports slices needs no lock.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::backup::{ExportUnit, FileExport};
use db_engine::engine::{Topology, host};
use db_engine::replication::CatchUp;
use futures_util::future::try_join_all;
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::manifest::BackupManifest;
use tsinfra_model::backup::request::{DataOperation, DataRequest};
use tsinfra_model::backup::summary::BackupFlag;
use tsinfra_model::observed::ReadScope;
use tsinfra_model::plan::step::{GroupSelection, GroupSelector};

use super::task_run::{CopyMethod, PendingBackup, TaskRun, failed};
use super::{cut_directories, databases, jobs, slices};
use crate::apply::catch_up;
use crate::apply::outcome::StepOutcome;
use crate::apply::wait_loop::{self, Polled};

pub(super) async fn run(
    run: TaskRun<'_>,
    catalog: &Catalog,
    mut backup: PendingBackup,
    every_replica: bool,
    down: &BTreeSet<String>,
) -> Result<PendingBackup, StepOutcome> {
    let manifest = &mut backup.manifest;
    manifest.down_members.clone_from(down);
    manifest.backup.flags.extend((!down.is_empty()).then_some(BackupFlag::Degraded));
    let engine = match backup.method {
        CopyMethod::RegionFiles(engine) => engine,
        CopyMethod::DataDirectories(ref sources) => {
            let cut = async |run: TaskRun<'_>| cut_directories::run(run, manifest, sources).await;
            backup.cut_files = run.locked(cut).await?;
            return Ok(backup);
        }
        CopyMethod::Slices { engine, .. } => {
            backup.windows = slices::plan(run, engine, catalog, manifest).await?;
            return Ok(backup);
        }
    };
    let cut = async |run: TaskRun<'_>| {
        let ReplicaCheck { is_in_sync, read_only } = await_replicas(run).await?;
        manifest.has_every_replica = every_replica || !is_in_sync;
        export(run, engine, manifest, &read_only).await
    };
    let mut regions = BTreeSet::new();
    for unit in run.locked(cut).await? {
        // A region without a writable replica is exported from each of its holders.
        manifest.has_every_replica |= !regions.insert(unit.directory.clone());
        manifest.members.entry(unit.member.clone()).or_default().units.push(unit);
    }
    Ok(backup)
}

async fn export(
    run: TaskRun<'_>,
    engine: &dyn FileExport,
    manifest: &BackupManifest,
    unchecked: &BTreeSet<String>,
) -> Result<Vec<ExportUnit>, StepOutcome> {
    let (topology, units) = read_units(run, engine, manifest).await?;
    let is_writable =
        |address: &&String| topology.members.get(*address).is_some_and(|member| member.is_active());
    if let Some(address) = unchecked.iter().find(is_writable) {
        return Err(failed(format!(
            "{} became writable during the cut, and may lack rows",
            host(address)
        )));
    }
    let mut by_member: BTreeMap<&str, Vec<ExportUnit>> = BTreeMap::new();
    for unit in &units {
        by_member.entry(host(&unit.member)).or_default().push(unit.clone());
    }
    let mut exports = Vec::new();
    for (name, units) in by_member {
        let worker = run.worker_beside(name).ok_or_else(|| {
            StepOutcome::Stale(format!("{name} has joined since the plan was made"))
        })?;
        exports.push((databases::member(worker, &topology)?, units));
    }
    let flushes = exports.iter().map(|(member, _)| {
        DataRequest::Operate(&run.action.database, member, DataOperation::BeforeExport)
    });
    run.confirm_lock().await?;
    run.watch("flushing", try_join_all(flushes.map(|flush| databases::request(run, flush))))
        .await?;
    let export = async |(member, units): &(_, Vec<ExportUnit>)| {
        let operation = DataOperation::Export(units);
        let request = DataRequest::Operate(&run.action.database, member, operation);
        databases::request(run, request).await.map_err(StepOutcome::from)
    };
    let exported = run.watch("exporting", try_join_all(exports.iter().map(export))).await;
    if exported == Err(StepOutcome::Interrupted) {
        return Err(StepOutcome::Interrupted);
    }
    // A restart explains a failed export, and a region that has moved away looks like an empty one.
    let after: BTreeSet<ExportUnit> =
        read_units(run, engine, manifest).await?.1.into_iter().collect();
    exported?;
    match units.iter().find(|unit| !after.contains(unit)) {
        Some(unit) => Err(failed(format!(
            "data of {} moved to or from {} during the cut",
            unit.database,
            host(&unit.member)
        ))),
        None => Ok(units),
    }
}

/// Divides the data among the members. Fails if a member has restarted since its Job started, or if
/// its files may be incomplete.
async fn read_units(
    run: TaskRun<'_>,
    engine: &dyn FileExport,
    manifest: &BackupManifest,
) -> Result<(Topology, Vec<ExportUnit>), StepOutcome> {
    let (mut topology, observed) = databases::observe(run).await?;
    for (address, member) in &mut topology.members {
        // A member that has recovered since the plan has no Job.
        if manifest.down_members.contains(host(address)) {
            member.assume_unreachable();
        }
    }
    for before in run.members() {
        let now =
            observed.objects.get(&before.pod).and_then(|live| jobs::process(&before.pod, live));
        if now.as_ref() != Some(before) {
            return Err(failed(format!("{} restarted during the backup", before.pod.name)));
        }
    }
    // A member that has failed since the plan may have rows that no other member has.
    for member in run.members() {
        let address = topology.on_host(&member.pod.name).map(|(address, _)| address);
        address.map(|address| topology.running(address)).transpose().map_err(failed)?;
    }
    if let Some(why) = topology.busy_reason() {
        return Err(failed(format!("the data files are not stable: {why}")));
    }
    let units = engine.units(&topology, &manifest.definitions, manifest.has_every_replica);
    Ok((topology, units.map_err(failed)?))
}

struct ReplicaCheck {
    /// False if replication is stalled, blocked or too slow.
    is_in_sync: bool,
    /// The addresses of the members that reject replicated writes, and so were not awaited.
    read_only: BTreeSet<String>,
}

/// Waits until every replica has the rows that were acknowledged before now, so that any one of
/// them can be exported.
async fn await_replicas(run: TaskRun<'_>) -> Result<ReplicaCheck, StepOutcome> {
    let all =
        GroupSelection { cluster: &run.action.database.cluster, selector: GroupSelector::All };
    let mut replicas = CatchUp::default();
    let poll = async |is_last: bool| {
        let (topology, observed) = databases::observe(run).await?;
        let mut members = topology.members;
        members.retain(|_, member| member.is_read_only());
        let read_only = members.into_keys().collect();
        Ok(match catch_up::check_lag(run.context, Some(all), &observed, &mut replicas).await {
            Ok(None) => Polled::Ready(ReplicaCheck { is_in_sync: true, read_only }),
            Ok(Some(why)) if !is_last => Polled::Pending { why, interval: catch_up::POLL_INTERVAL },
            Ok(Some(_)) | Err(_) => Polled::Ready(ReplicaCheck { is_in_sync: false, read_only }),
        })
    };
    wait_loop::until(run.context, catch_up::TIMEOUT, &ReadScope::default(), poll).await
}
