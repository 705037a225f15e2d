//! Typed access to the database of a backup or a restore.

use std::fmt::Display;
use std::time::Duration;

use db_engine::backup::cluster_files::FileTask;
use db_engine::backup::{
    DatabaseDefinition, Definitions, Fingerprint, FingerprintMethod, TimeRange,
};
use db_engine::engine::Topology;
use tsinfra_model::backup::request::{
    DataOperation, DataRequest, DataResponse, MemberHandle, MemberIdentity,
};
use tsinfra_model::observed::{DatabaseView, Observed, ReadScope};

use super::task_run::{TaskRun, Worker, failed, out_of_order};
use crate::apply::lock_guard;
use crate::apply::outcome::StepOutcome;
use crate::apply::step_context::StepContext;

/// How long the database may fail to report its members before a backup or a restore fails.
const RESPONSE_PATIENCE: Duration = Duration::from_secs(120);

/// Reads the database's topology, and the pods of the members that have a Job. Fails if a different
/// database responds.
pub(super) async fn observe(run: TaskRun<'_>) -> Result<(Topology, Observed), StepOutcome> {
    run.watch("checking the members", run.despite_outage(async || read_members(run).await)).await
}

/// Reads again while the database does not respond. A loaded member can exceed the timeout of one
/// query, and a backup adds to its load.
async fn observe_patiently(run: TaskRun<'_>, reads: &ReadScope) -> Result<Observed, StepOutcome> {
    let StepContext { world, stop, .. } = *run.context;
    let deadline = world.elapsed() + RESPONSE_PATIENCE;

    loop {
        let observed = world.observe(reads).await?;
        let is_silent = observed.databases.values().any(|view| {
            // Repeated logins can lock the account.
            matches!(view, DatabaseView::Unreachable { why } if !why.is_login_rejected())
        });
        if !is_silent || world.elapsed() >= deadline {
            return Ok(observed);
        }
        lock_guard::sleep_renewing_lease(world, None, stop, lock_guard::POLL_INTERVAL).await?;
    }
}

async fn read_members(run: TaskRun<'_>) -> Result<(Topology, Observed), StepOutcome> {
    let (scope, plan) = (&run.action.database, run.context.plan);
    let gets = run.members().map(|member| member.pod.clone()).collect();
    let reads = ReadScope { gets, databases: vec![scope.clone()], ..ReadScope::default() };
    let observed = observe_patiently(run, &reads).await?;
    if let Some(cluster_ids) = run.context.cluster_ids {
        cluster_ids.verify_and_save(&observed).await?;
    }
    let topology = match observed.databases.get(&scope.cluster) {
        Some(DatabaseView::Available(topology)) => topology.clone(),
        Some(DatabaseView::Unreachable { why }) => {
            return Err(failed(format!("the database does not respond: {why}")));
        }
        _ => return Err(failed("no member is ready")),
    };
    match plan
        .basis
        .databases
        .get(&scope.cluster)
        .filter(|known| known.cluster_id != topology.cluster_id)
    {
        Some(known) => Err(StepOutcome::ClusterIdMismatch(format!(
            "the database reports cluster ID {} instead of {}",
            topology.cluster_id, known.cluster_id
        ))),
        None => Ok((topology, observed)),
    }
}

/// Returns the member beside which a Job runs.
pub(super) fn member(worker: &Worker, topology: &Topology) -> Result<MemberHandle, StepOutcome> {
    let process = worker.member.clone().ok_or_else(out_of_order)?;
    let unlisted = || failed(format!("the database does not list {}", process.pod.name));
    let (address, _) = topology.on_host(&process.pod.name).ok_or_else(unlisted)?;
    let id = topology.running(address).map_err(|error| failed(error.to_string()))?.id;
    Ok(MemberHandle {
        pod: process.pod,
        container: process.container,
        identity: Some(MemberIdentity { id, version: topology.version.clone() }),
    })
}

/// Returns the member of each Job.
pub(super) async fn members(run: TaskRun<'_>) -> Result<Vec<MemberHandle>, StepOutcome> {
    let (topology, _) = observe(run).await?;
    run.workers.iter().map(|worker| member(worker, &topology)).collect()
}

/// A failed request for the rows of a database.
pub(super) enum RowError {
    /// The failure may concern only these rows.
    Unprocessed(String),
    Fatal(StepOutcome),
}

impl From<StepOutcome> for RowError {
    fn from(outcome: StepOutcome) -> Self {
        Self::Fatal(outcome)
    }
}

impl From<RowError> for StepOutcome {
    fn from(error: RowError) -> Self {
        match error {
            RowError::Unprocessed(why) => failed(why),
            RowError::Fatal(outcome) => outcome,
        }
    }
}

pub(super) async fn request(
    run: TaskRun<'_>,
    request: DataRequest<'_>,
) -> Result<DataResponse, RowError> {
    let on_member = |why: &dyn Display| match request {
        DataRequest::Operate(_, member, _) => format!("{}: {why}", member.pod.name),
        _ => why.to_string(),
    };
    if let Some(cluster_ids) = run.context.cluster_ids {
        cluster_ids.allow_action()?;
    }
    match run.context.world.access_data(&request).await {
        Ok(DataResponse::Unprocessed(why)) => Err(RowError::Unprocessed(on_member(&why))),
        Ok(response) => Ok(response),
        Err(error) => Err(failed(on_member(&error)).into()),
    }
}

/// Reads all definitions, or at least those that the database `only` needs.
pub(super) async fn definitions(
    run: TaskRun<'_>,
    only: Option<&str>,
) -> Result<Definitions, StepOutcome> {
    match request(run, DataRequest::Definitions(&run.action.database, only)).await? {
        DataResponse::Definitions(definitions) => Ok(definitions),
        _ => Err(out_of_order()),
    }
}

pub(super) async fn watch_definitions(
    run: TaskRun<'_>,
    only: Option<&str>,
) -> Result<Definitions, StepOutcome> {
    run.watch("reading the definitions", definitions(run, only)).await
}

pub(super) async fn time_bounds(
    run: TaskRun<'_>,
    database: &DatabaseDefinition,
) -> Result<Option<TimeRange>, RowError> {
    match request(run, DataRequest::TimeBounds(&run.action.database, &database.readable())).await? {
        DataResponse::TimeBounds(bounds) => Ok(bounds),
        _ => Err(out_of_order().into()),
    }
}

pub(super) async fn fingerprint(
    run: TaskRun<'_>,
    database: &DatabaseDefinition,
    range: TimeRange,
) -> Result<Fingerprint, RowError> {
    fingerprint_by(run, run.engine()?.fingerprint_method(), database, range).await
}

pub(super) async fn fingerprint_by(
    run: TaskRun<'_>,
    method: FingerprintMethod,
    database: &DatabaseDefinition,
    range: TimeRange,
) -> Result<Fingerprint, RowError> {
    match request(
        run,
        DataRequest::Fingerprint(&run.action.database, &database.readable(), range, method),
    )
    .await?
    {
        DataResponse::Fingerprint(fingerprint) => Ok(fingerprint),
        _ => Err(out_of_order().into()),
    }
}

/// Runs an operation on a member, after proving that this process still holds the lock.
pub(super) async fn operate(
    run: TaskRun<'_>,
    what: &str,
    member: &MemberHandle,
    operation: DataOperation<'_>,
) -> Result<DataResponse, RowError> {
    run.confirm_lock().await?;
    run.watch(what, request(run, DataRequest::Operate(&run.action.database, member, operation)))
        .await
}

/// Runs a task on the member beside a Job, whose database need not be running. Returns the printed
/// lines.
pub(super) async fn file_task(
    run: TaskRun<'_>,
    worker: &Worker,
    task: FileTask<'_>,
) -> Result<Vec<String>, RowError> {
    output(run, &container_of(worker)?, DataOperation::Files(task)).await
}

/// Runs an operation on a member without checking the lock, and returns the printed lines.
pub(super) async fn output(
    run: TaskRun<'_>,
    member: &MemberHandle,
    operation: DataOperation<'_>,
) -> Result<Vec<String>, RowError> {
    match request(run, DataRequest::Operate(&run.action.database, member, operation)).await? {
        DataResponse::Operate(lines) => Ok(lines),
        _ => Err(out_of_order().into()),
    }
}

/// Returns the member beside a Job, for operations that need neither its ID nor its version.
pub(super) fn container_of(worker: &Worker) -> Result<MemberHandle, StepOutcome> {
    let process = worker.member.clone().ok_or_else(out_of_order)?;
    Ok(MemberHandle { pod: process.pod, container: process.container, identity: None })
}

pub(super) async fn file_definitions(run: TaskRun<'_>) -> Result<Definitions, StepOutcome> {
    match request(run, DataRequest::FileDefinitions(&run.action.database)).await? {
        DataResponse::Definitions(definitions) => Ok(definitions),
        _ => Err(out_of_order()),
    }
}
