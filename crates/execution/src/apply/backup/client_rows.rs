//! Finds what clients have written to a database while `tsinfra restore` was filling it.

use std::collections::BTreeSet;

use db_engine::backup::{DatabaseDefinition, TableShape, TimeRange};

use super::databases;
use super::restore_progress::RestoreProgress;
use super::task_run::TaskRun;
use crate::apply::outcome::StepOutcome;

/// True if the database has values outside `except`.
async fn has_values(
    run: TaskRun<'_>,
    database: &DatabaseDefinition,
    except: Option<TimeRange>,
) -> Result<bool, StepOutcome> {
    let read = async {
        let Some(all) = databases::time_bounds(run, database).await? else { return Ok(false) };
        for range in except.map_or(vec![all], |except| all.without(except)) {
            if !databases::fingerprint(run, database, range).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    };
    run.watch("checking for rows of clients", read).await
}

/// True if the live database has rows at times for which the backup has none. The comparison after
/// the load finds any other rows of clients.
pub(super) async fn exist(
    run: TaskRun<'_>,
    restore: &RestoreProgress,
    live: &DatabaseDefinition,
) -> Result<bool, StepOutcome> {
    has_values(run, live, restore.extent()).await
}

/// Adds to `wanted` each live table whose undefined columns have values, and returns their names.
/// An import re-creates dropped tables and columns, but without values.
pub(super) async fn keep_tables(
    run: TaskRun<'_>,
    wanted: &mut DatabaseDefinition,
    live: &DatabaseDefinition,
) -> Result<Vec<String>, StepOutcome> {
    let mut kept = Vec::new();
    if run.engine()?.drop_extras(wanted, live).is_empty() {
        return Ok(kept);
    }
    let empty = DatabaseDefinition { tables: Vec::new(), definitions: Vec::new(), ..live.clone() };
    for table in &live.tables {
        let defined = wanted.tables.iter().find(|other| other.name == table.name);
        let defined = defined.into_iter().flat_map(|table| &table.columns);
        let defined = BTreeSet::from_iter(defined.map(|column| &column.name));
        let mut columns = table.columns.clone();
        columns.retain(|column| !defined.contains(&column.name));
        let extras = DatabaseDefinition {
            tables: vec![TableShape { columns, ..table.clone() }],
            ..empty.clone()
        };
        if has_values(run, &extras, None).await? {
            wanted.tables.retain(|other| other.name != table.name);
            wanted.tables.push(table.clone());
            kept.push(table.name.clone());
        }
    }
    Ok(kept)
}
