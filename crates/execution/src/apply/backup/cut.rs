//! The cut of a backup: the members export their data to their staging directories, while the stack
//! lock keeps applies out.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::backup::{Definitions, ExportUnit};
use db_engine::drivers::driver;
use db_engine::engine::{Topology, host};
use db_engine::replication::CatchUp;
use futures_util::future::try_join_all;
use tsinfra_model::backup::request::{DataOperation, DataRequest};
use tsinfra_model::observed::ReadScope;
use tsinfra_model::plan::step::{GroupSelection, GroupSelector};

use super::task_run::{PendingBackup, TaskRun, failed};
use super::{databases, jobs};
use crate::apply::catch_up;
use crate::apply::outcome::StepOutcome;
use crate::apply::wait_loop::{self, Polled};

pub(super) async fn run(
    run: TaskRun<'_>,
    mut backup: PendingBackup,
    every_replica: bool,
) -> Result<PendingBackup, StepOutcome> {
    let definitions = &backup.manifest.definitions;
    let units =
        run.locked(async |run: TaskRun<'_>| export(run, definitions, every_replica).await).await?;
    backup.manifest.has_every_replica = every_replica;
    for unit in units {
        backup.manifest.members.entry(unit.member.clone()).or_default().units.push(unit);
    }
    Ok(backup)
}

async fn export(
    run: TaskRun<'_>,
    definitions: &Definitions,
    every_replica: bool,
) -> Result<Vec<ExportUnit>, StepOutcome> {
    await_replicas(run).await?;
    let (topology, units) = read_units(run, definitions, every_replica).await?;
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
    let first = databases::member(run.first_worker()?, &topology)?;
    databases::operate(run, "flushing", &first, DataOperation::BeforeExport).await?;
    let export = async |(member, units): &(_, Vec<ExportUnit>)| {
        let operation = DataOperation::Export(units, definitions);
        let request = DataRequest::Operate(&run.action.database, member, operation);
        let response = run.context.world.access_data(&request).await;
        response.map_err(|why| failed(format!("{}: {why}", member.pod.name)))
    };
    let exported = run.watch("exporting", try_join_all(exports.iter().map(export))).await;
    if exported == Err(StepOutcome::Interrupted) {
        return Err(StepOutcome::Interrupted);
    }
    // A restart explains a failed export, and a region that has moved away looks like an empty one.
    let after: BTreeSet<ExportUnit> =
        read_units(run, definitions, every_replica).await?.1.into_iter().collect();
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
    definitions: &Definitions,
    every_replica: bool,
) -> Result<(Topology, Vec<ExportUnit>), StepOutcome> {
    let (topology, observed) = databases::observe(run).await?;
    for before in run.members() {
        let now =
            observed.objects.get(&before.pod).and_then(|live| jobs::process(&before.pod, live));
        if now.as_ref() != Some(before) {
            return Err(failed(format!("{} restarted during the backup", before.pod.name)));
        }
    }
    // An engine that exports through queries is not affected by moving replicas.
    let copies_files = driver(run.action.database.engine).info().replication.is_some();
    if let Some(why) = topology.busy_reason().filter(|_| copies_files) {
        return Err(failed(format!("the data files are not stable: {why}")));
    }
    let units = run.engine()?.units(&topology, definitions, every_replica).map_err(failed)?;
    Ok((topology, units))
}

/// Waits until every replica has the rows that were acknowledged before now, so that any one of
/// them can be exported.
async fn await_replicas(run: TaskRun<'_>) -> Result<(), StepOutcome> {
    let all =
        GroupSelection { cluster: &run.action.database.cluster, selector: GroupSelector::All };
    let mut replicas = CatchUp::default();
    let poll = async |is_last| {
        let (_, observed) = databases::observe(run).await?;
        match catch_up::check_lag(run.context, Some(all), &observed, &mut replicas).await? {
            None => Ok(Polled::Ready(())),
            Some(why) if is_last => Err(catch_up::timed_out(&why)),
            Some(why) => Ok(Polled::Pending { why, interval: catch_up::POLL_INTERVAL }),
        }
    };
    wait_loop::until(run.context, catch_up::TIMEOUT, &ReadScope::default(), poll).await
}
