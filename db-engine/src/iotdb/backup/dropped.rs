//! Handles the dropped tables and columns that are still in the data files of a table-model
//! database.
//!
//! `LOAD` creates them again if the file has their schema. If the file has only their rows, `LOAD`
//! fails unless the table exists; see `tables.sh`.

use std::collections::{BTreeMap, BTreeSet};

use super::sql::{self, identifier};
use crate::backup::{DatabaseDefinition, TableShape};
use crate::iotdb::releases;
use crate::iotdb::repair::load_tables_statement;
use crate::statement::Statement;

/// Returns the names of the tables in the notation of `tables.sh`.
pub(super) fn encode_tables(database: &DatabaseDefinition) -> Vec<String> {
    database.tables.iter().map(|table| encode(&table.name)).collect()
}

pub(super) fn encode(name: &str) -> String {
    name.bytes().map(|byte| format!(",{byte}")).collect()
}

fn decode_table(line: &str) -> Option<String> {
    let bytes = line.strip_prefix(',')?.split(',').map(|byte| byte.parse().ok());
    String::from_utf8(bytes.collect::<Option<_>>()?).ok()
}

/// Creates each table in the script's `output`. It gets no columns, so that `LOAD` can add those of
/// any file.
pub(super) fn create_placeholders(database: &DatabaseDefinition, output: &str) -> Vec<Statement> {
    let create = |table: String| {
        let (database, table) = (identifier(&database.name), identifier(&table));
        Statement::change(format!("CREATE TABLE IF NOT EXISTS {database}.{table}()"))
    };
    output
        .lines()
        .filter_map(decode_table)
        .map(|table| create(table).with_table_dialect())
        .collect()
}

/// Creates the devices of the files that have a dropped column, if the script has found such files.
///
/// `LOAD` mistakes the column's deletion for that of the whole device. It stores the rows, but does
/// not create the device, so no query finds them. With the threshold, `LOAD` inserts the rows
/// instead, which is slower. The usual `LOAD` of all files follows, so that the newest value still
/// wins.
pub(super) fn create_devices(
    database: &DatabaseDefinition,
    version: &str,
    output: &str,
) -> Option<Statement> {
    let is_needed = releases::for_version(version).loses_devices_with_dropped_columns
        && output.lines().any(|line| line == "columns");
    is_needed.then(|| {
        let threshold = format!(", 'tablet-conversion-threshold'='{}'", i64::MAX);
        load_tables_statement("restore-columns", &database.name, &threshold)
    })
}

/// Deletes the tree-model series that `wanted` does not have. `LOAD` creates a deleted series again
/// if its aligned device has other rows in the same file.
pub(super) fn delete_series_again(
    wanted: &DatabaseDefinition,
    found: &DatabaseDefinition,
) -> Vec<Statement> {
    let columns = wanted.tables.iter().flat_map(|table| &table.columns);
    let wanted =
        BTreeSet::from_iter(columns.map(|column| format!("{}.{}", found.name, column.name)));

    let mut statements = Vec::new();
    // The series of a template have no definition, and cannot be deleted alone.
    for definition in &found.definitions {
        let series = definition.key.strip_prefix("series ").and_then(|rest| rest.rsplit_once(' '));
        let Some((path, _)) = series else { continue };

        // IoTDB reads such a path as a pattern, which could match other series.
        let is_pattern = path.contains(|character| "*?+[](){}|\\^$".contains(character))
            || sql::split_path(path).1.contains('.');
        if !wanted.contains(path) && !is_pattern {
            statements.push(Statement::long_running(format!("DELETE TIMESERIES {path}")));
        }
    }
    statements
}

/// Drops the tables and field columns that `wanted` does not have.
pub(super) fn drop_again(
    wanted: &DatabaseDefinition,
    found: &DatabaseDefinition,
) -> Vec<Statement> {
    let wanted: BTreeMap<&str, BTreeSet<&str>> = wanted
        .tables
        .iter()
        .map(|table| (&*table.name, table.columns.iter().map(|column| &*column.name).collect()))
        .collect();
    let drop = |table: &TableShape| -> Vec<String> {
        let source = sql::source(found, table);
        let Some(columns) = wanted.get(&*table.name) else {
            return vec![format!("DROP TABLE {source}")];
        };
        let extras = table.columns.iter().filter(|column| !columns.contains(&*column.name));
        extras
            .map(|column| format!("ALTER TABLE {source} DROP COLUMN {}", identifier(&column.name)))
            .collect()
    };
    found
        .tables
        .iter()
        .flat_map(drop)
        .map(|text| Statement::change(text).with_table_dialect())
        .collect()
}
