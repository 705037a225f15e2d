//! Restores one database of a backup of data directories. A member of the target exports its slices
//! from a temporary copy of the cluster, and imports them.

use db_engine::backup::cluster_files::FileTask;
use db_engine::backup::fingerprint::StableFingerprint;
use db_engine::backup::windows::WindowRequest;
use db_engine::backup::{DatabaseDefinition, ExportMethod, Slice, TimeRange};
use tsinfra_model::backup::manifest::RangeFingerprint;
use tsinfra_model::backup::request::{DataOperation, DataRequest, DataResponse, MemberHandle};
use tsinfra_model::backup::task::BackupAction;
use tsinfra_model::observed::DatabaseScope;

use super::databases::{self, RowError};
use super::restore_progress::RestoreProgress;
use super::task_run::{TaskRun, describe_range, failed, out_of_order};
use super::unreadable;
use crate::apply::outcome::StepOutcome;

/// The rows to read from the copy.
pub(super) struct CopiedDatabase {
    /// The address of a member of the copy.
    address: String,
    database: DatabaseDefinition,
    slices: Vec<Slice>,
}

/// Replaces the definitions and the fingerprints in the manifest with those that a backup of the
/// copy in slices would have.
pub(super) async fn survey(
    run: TaskRun<'_>,
    copy: &DatabaseScope,
    restore: &mut RestoreProgress,
) -> Result<CopiedDatabase, StepOutcome> {
    let action = &BackupAction { database: copy.clone(), ..run.action.clone() };
    let run = TaskRun { action, workers: &[], ..run };
    let RestoreProgress { manifest, part: Some(part), .. } = restore else {
        return Err(out_of_order());
    };
    let ExportMethod::Slices(engine) = run.engine()?.export_method() else {
        return Err(out_of_order());
    };
    let (topology, _) = databases::observe(run).await?;
    if manifest.backup.recorded_cluster().is_none_or(|recorded| recorded.id != topology.cluster_id)
    {
        return Err(failed("the temporary copy does not have the cluster ID of the backup"));
    }
    let address = topology.members.keys().next().ok_or_else(out_of_order)?.clone();
    let mut definitions = databases::watch_definitions(run, None).await?;
    definitions.omitted.append(&mut manifest.definitions.omitted);
    definitions.databases.retain(|database| database.name == part.database);
    let stored = definitions
        .databases
        .first_mut()
        .ok_or_else(|| failed(format!("the temporary copy has no database `{}`", part.database)))?;
    for (table, why) in engine.unexportable_tables(stored) {
        definitions.omitted_rows.push(unreadable::omit(stored, &table, &why.to_string()));
    }
    let database = DatabaseDefinition { retention_seconds: None, ..stored.readable().into_owned() };
    let ranges = windows(run, &database, part.range(&database), manifest.backup.time);
    let ranges = run.watch("counting the rows of the copy", ranges).await?;
    let mut slices = Vec::new();
    let mut fingerprints = Vec::new();
    for range in [TimeRange::TIMELESS].into_iter().chain(ranges) {
        let rows = run
            .watch("reading the rows of the copy", databases::fingerprint(run, &database, range))
            .await?;
        if !rows.is_empty() {
            slices.push(Slice { range, tables: rows.keys().cloned().collect(), is_reused: false });
            fingerprints
                .push(RangeFingerprint::new(range, StableFingerprint::between(&rows, &rows)));
        }
    }
    manifest.definitions = definitions;
    manifest.method = run.engine()?.fingerprint_method();
    manifest.fingerprints = [(database.name.clone(), fingerprints)].into();
    Ok(CopiedDatabase { address, database, slices })
}

async fn windows(
    run: TaskRun<'_>,
    database: &DatabaseDefinition,
    wanted: TimeRange,
    now: i64,
) -> Result<Vec<TimeRange>, RowError> {
    let clip = |range: TimeRange, to: TimeRange| {
        let clipped = TimeRange { start: range.start.max(to.start), end: range.end.min(to.end) };
        (clipped.start < clipped.end).then_some(clipped)
    };
    let Some(bounds) =
        databases::time_bounds(run, database).await?.and_then(|all| clip(all, wanted))
    else {
        return Ok(Vec::new());
    };
    let request = &WindowRequest { database, bounds, stored: &[], now };
    match databases::request(run, DataRequest::Windows(&run.action.database, request)).await? {
        DataResponse::Windows(all) => {
            Ok(all.into_iter().filter_map(|window| clip(window, bounds)).collect())
        }
        _ => Err(out_of_order().into()),
    }
}

impl CopiedDatabase {
    /// Loads every slice that can be loaded, and describes the others.
    pub(super) async fn load(
        &self,
        run: TaskRun<'_>,
        member: &MemberHandle,
        target: &DatabaseDefinition,
    ) -> Result<Vec<String>, StepOutcome> {
        let Self { address, database, slices } = self;
        let started = run.context.world.elapsed();
        let mut gaps = Vec::new();
        for (done, slice) in slices.iter().enumerate() {
            let what = run.progress(started, done, slices.len(), "slices copied");
            let unit = slice.clone().into_unit(&database.name);
            let export = DataOperation::Files(FileTask::ExportFrom { address, database, slice });
            let transfer = async {
                databases::operate(run, &what, member, export).await?;
                databases::operate(run, &what, member, DataOperation::Import(&unit, target)).await
            };
            match transfer.await {
                Ok(_) => {}
                Err(RowError::Unprocessed(why)) => {
                    gaps.push(format!("{}: {why}", describe_range(target, slice.range)))
                }
                Err(RowError::Fatal(outcome)) => return Err(outcome),
            }
        }
        Ok(gaps)
    }
}
