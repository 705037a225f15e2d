//! Proves that a drill's copy keeps working: it accepts new tables and rows, and still has all its
//! rows after a restart.

use std::time::Duration;

use db_engine::backup::cluster_files::FileTask;
use db_engine::backup::{DatabaseDefinition, test_rows};
use tsinfra_model::backup::request::{DataOperation, DataRequest, DataResponse};
use tsinfra_model::backup::task::{BackupResult, RestoreTarget};

use super::compare::compare;
use super::databases::{self, RowError};
use super::restore_progress::RestoreProgress;
use super::task_run::{TaskRun, failed, out_of_order};
use super::{load, verify};
use crate::apply::lock_guard;
use crate::apply::outcome::StepOutcome;
use crate::apply::step_context::StepContext;

/// How long the replicas may need after the restart until they serve all rows.
const RECOVERY_PATIENCE: Duration = Duration::from_secs(120);

struct CopiedDatabases {
    tested: Vec<DatabaseDefinition>,
    untested: Vec<String>,
}

fn divide(run: TaskRun<'_>, restore: &RestoreProgress) -> Result<CopiedDatabases, StepOutcome> {
    let engine = run.engine()?;
    let mut all = CopiedDatabases { tested: Vec::new(), untested: Vec::new() };

    for (_, database) in restore.databases() {
        if test_rows::can_keep(&database) && engine.test_rows(&database, 0).is_some() {
            all.tested.push(database);
        } else {
            all.untested.push(database.name);
        }
    }
    Ok(all)
}

pub(super) async fn write(run: TaskRun<'_>, restore: &RestoreProgress) -> Result<(), StepOutcome> {
    let member = Box::pin(load::loader(run)).await?;

    for database in &divide(run, restore)?.tested {
        let name = &database.name;
        let operation = DataOperation::WriteTestRows(database, run.context.world.now());
        let what = format!("writing to {name}");
        match Box::pin(databases::operate(run, &what, &member, operation)).await {
            Ok(_) => {}
            Err(RowError::Unprocessed(why)) => {
                return Err(failed(format!(
                    "the restored database {name} rejects new rows: {why}"
                )));
            }
            Err(RowError::Fatal(outcome)) => return Err(outcome),
        }
    }
    Ok(())
}

pub(super) async fn read(
    run: TaskRun<'_>,
    restore: RestoreProgress,
) -> Result<BackupResult, StepOutcome> {
    let CopiedDatabases { tested, untested } = divide(run, &restore)?;
    for database in &tested {
        run.watch(&format!("reading {}", database.name), Box::pin(await_rows(run, database)))
            .await?;
    }
    if !restore.manifest.layout.is_empty() {
        Box::pin(check_indexes(run)).await?;
    }

    // The copy now has more rows than the backup. Restored continuous queries may also have written.
    let restore = RestoreProgress { target: RestoreTarget::Existing, ..restore };
    let live = Box::pin(restore.live_definitions(run)).await?;
    let comparison = Box::pin(compare(run, &restore, &live)).await?;
    if !comparison.is_equal() {
        return Err(failed(format!(
            "after a restart, the copy lacks rows of backup {}: {}",
            restore.manifest.backup.id,
            verify::summarize(&[comparison.unread, comparison.mismatches].concat())
        )));
    }

    let tested = tested.into_iter().map(|database| database.name).collect();
    Ok(BackupResult::Exercised { tested, untested })
}

async fn await_rows(run: TaskRun<'_>, database: &DatabaseDefinition) -> Result<(), StepOutcome> {
    let StepContext { world, stop, .. } = *run.context;
    let deadline = world.elapsed() + RECOVERY_PATIENCE;

    loop {
        let request = DataRequest::TestRows(&run.action.database, database);
        let problem = match databases::request(run, request).await {
            Ok(DataResponse::TestRows(count)) if count == u64::from(test_rows::ROWS) => {
                return Ok(());
            }
            Ok(DataResponse::TestRows(count)) => {
                format!("has {count} of its {} test rows", test_rows::ROWS)
            }
            Ok(_) => return Err(out_of_order()),
            Err(RowError::Unprocessed(why)) => format!("cannot be read: {why}"),
            Err(RowError::Fatal(outcome)) => return Err(outcome),
        };

        if world.elapsed() >= deadline {
            let name = &database.name;
            return Err(failed(format!("after a restart, the restored database {name} {problem}")));
        }
        lock_guard::sleep_renewing_lease(world, None, stop, lock_guard::POLL_INTERVAL).await?;
    }
}

/// A damaged table index can return the right rows, and only its size shows the damage.
async fn check_indexes(run: TaskRun<'_>) -> Result<(), StepOutcome> {
    for worker in run.workers {
        let find = databases::file_task(run, worker, FileTask::FindDamagedIndexes);
        let damaged = run.watch("checking the table indexes", find).await?;
        if !damaged.is_empty() {
            return Err(failed(format!(
                "the restored table index of {} is damaged: new tables have made it a huge sparse \
                 file. Take a new backup, and drill that backup",
                damaged.join(", ")
            )));
        }
    }
    Ok(())
}
