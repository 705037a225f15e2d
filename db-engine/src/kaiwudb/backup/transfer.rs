//! Exports and imports the rows of a KWDB database, one table at a time.
//!
//! `EXPORT ... FROM DATABASE` is not used, because it turns the failure of a table into a notice
//! and uses table names as paths (`dispatchExportDB` in `sql/export_details.go`). The statements
//! are tested in `imp_exp_select.sql` and `imp_exp_name.sql`.

use std::collections::{BTreeMap, BTreeSet};

use super::catalog::{PUBLIC, SCRATCH_TABLE};
use super::sql::{qualify, quote, time_filter};
use super::tags::Tags;
use crate::backup::fingerprint::fnv1a;
use crate::backup::{
    DatabaseDefinition, ExportUnit, Instruction, Slice, TableShape, Unexportable, ValueKind,
};
use crate::kaiwudb::dialect::ServerBinary;
use crate::kaiwudb::dialect::kwdb::KWDB;
use crate::statement::Statement;

/// `nodelocal` URLs are relative to the `extern` directory of the store.
pub(super) const STAGING: &str = "/kaiwudb/deploy/kwdb-container/extern/tsinfra-backup";
const STAGING_IN_URL: &str = "tsinfra-backup";

const FINISH_EXPORT: &str = include_str!("finish_export.sh");
const HASH_EXPORT: &str = include_str!("hash_export.sh");
const INSERT_ROWS: &str = include_str!("insert_rows.sh");

/// Limits the rows that each node buffers. By default, a node buffers two chunks of 100,000 rows
/// per CPU of its host (`sql/importer/exportcsv.go`).
const EXPORT_THREADS: u32 = 2;

/// Derives a directory from an untrusted name, with FNV-1a. Restores of existing backups depend on
/// the result.
fn directory(name: &str) -> String {
    format!("{:016x}", fnv1a(name.bytes()))
}

pub(super) fn unexportable_tables(database: &DatabaseDefinition) -> BTreeMap<String, Unexportable> {
    let (mut used, mut found) = (BTreeSet::new(), BTreeMap::new());
    for table in &database.tables {
        if !used.insert(directory(&table.name)) {
            found.insert(table.name.clone(), Unexportable::HashCollision(table.name.clone()));
        }
        // The client that runs the inserts would take the next line for a command of its own.
        if needs_inserts(table) && insert_target(database, table).contains(['\n', '\r']) {
            found.insert(table.name.clone(), Unexportable::Table("has a line break in a name"));
        }
    }
    found
}

/// A table's directory, relative to the staging directory.
fn table_directory(unit: &str, table: &TableShape) -> String {
    format!("files/{unit}/{}", directory(&table.name))
}

fn url(member_id: i64, path: &str) -> String {
    super::sql::literal(&format!("nodelocal://{member_id}/{STAGING_IN_URL}/{path}"))
}

fn column_list(table: &TableShape) -> String {
    table.columns.iter().map(|column| quote(&column.name)).collect::<Vec<_>>().join(", ")
}

/// `IMPORT` converts every time-series timestamp to milliseconds, whatever the column's precision
/// (`TSParseAndRequireString` in `sql/sem/tree/parse_string.go`).
fn needs_inserts(table: &TableShape) -> bool {
    table
        .columns
        .iter()
        .any(|column| matches!(column.kind, ValueKind::Microseconds | ValueKind::Nanoseconds))
}

fn insert_target(database: &DatabaseDefinition, table: &TableShape) -> String {
    format!("{} ({})", qualify(&database.name, &table.name), column_list(table))
}

/// Loads a table with `INSERT`. An `INSERT ... SELECT` from a relational table would need a cluster
/// setting.
fn insert_rows(unit: &ExportUnit, target: &DatabaseDefinition, table: &TableShape) -> Instruction {
    let kinds = table.columns.iter().map(|column| match column.kind {
        ValueKind::Number | ValueKind::Boolean => 'n',
        _ => 's',
    });
    let ServerBinary { path, certificates, .. } = KWDB.program;
    let rows = format!("{}/rows", table_directory(&unit.directory, table));
    let arguments =
        [path.into(), certificates.into(), rows, insert_target(target, table), kinds.collect()];
    Instruction::Script { text: INSERT_ROWS, arguments: arguments.into() }
}

fn run(text: String) -> Instruction {
    Instruction::Sql(Statement::long_running(text))
}

/// Every node sends its rows to the member, and ignores an error with which the member ends the
/// transfer (`remoteClient.AppendWrite` in `blobs/client.go`). The script therefore compares the
/// files with the table's row count.
pub(super) fn export(
    member_id: i64,
    database: &DatabaseDefinition,
    slice: &Slice,
) -> Vec<Instruction> {
    let export_table = |table: &TableShape| {
        let path = table_directory(Slice::DIRECTORY, table);
        let name = qualify(&database.name, &table.name);
        let filter = time_filter(table, slice.range).unwrap_or_default();
        let export = |part: &str, list: &str| {
            let url = url(member_id, &format!("{path}/{part}"));
            run(format!(
                "EXPORT INTO CSV {url} FROM SELECT {list} FROM {name}{filter} WITH nullas = 'NULL', \
                 thread_concurrency = '{EXPORT_THREADS}'"
            ))
        };
        let kind = match (&table.time_column, database.retention_seconds) {
            (None, _) => "relational",
            (Some(_), Some(_)) => "expiring",
            (Some(_), None) => "growing",
        };
        let arguments = vec![path.clone(), kind.to_owned(), name.clone()];
        [
            export("before", "count(*)"),
            export("rows", &column_list(table)),
            export("after", "count(*)"),
            Instruction::Script { text: FINISH_EXPORT, arguments },
        ]
    };
    let tables = database.tables.iter().filter(|table| slice.tables.contains(&table.name));
    tables.flat_map(export_table).collect()
}

pub(super) fn hash_export(database: &DatabaseDefinition, table: &TableShape) -> Instruction {
    let tags = Tags::of(database, table).unwrap_or_default();
    let mutable = (1..).zip(&table.columns).filter(|(_, column)| tags.is_mutable(&column.name));
    let ignored = Vec::from_iter(mutable.map(|(field, _)| field.to_string()));
    let rows = format!("{}/rows", table_directory(Slice::DIRECTORY, table));
    Instruction::Script { text: HASH_EXPORT, arguments: vec![rows, ignored.join(",")] }
}

pub(super) fn import(
    member_id: i64,
    unit: &ExportUnit,
    target: &DatabaseDefinition,
) -> Vec<Instruction> {
    let scratch = qualify(&target.name, &format!("{PUBLIC}.{SCRATCH_TABLE}"));
    let import_table = |table: &TableShape| {
        let path = table_directory(&unit.directory, table);
        let name = qualify(&target.name, &table.name);
        let columns = column_list(table);
        let data = |file: &str| {
            format!("CSV DATA ({}) WITH nullif = 'NULL'", url(member_id, &format!("{path}/{file}")))
        };
        // A time-series import reads a directory, and overwrites rows that have the same primary
        // tags and timestamp. It must keep the default of one thread, because several threads fail
        // on values with newlines.
        if table.time_column.is_some() {
            return vec![format!("IMPORT INTO {name} ({columns}) {}", data("rows"))];
        }
        // A relational import rejects tables with defaults
        // (`sql/importer/import_table_details.go`) and existing keys (`import_processor.go`), and
        // takes the table offline. `CREATE TABLE AS` copies only the types (`sql/create_table.go`).
        let aliases = table.columns.iter().enumerate();
        let aliases: Vec<String> =
            aliases.map(|(at, column)| format!("{} AS c{at}", quote(&column.name))).collect();
        vec![
            format!("DROP TABLE IF EXISTS {scratch}"),
            format!("CREATE TABLE {scratch} AS SELECT {} FROM {name} LIMIT 0", aliases.join(", ")),
            format!("IMPORT INTO {scratch} {}", data("rows/all.csv")),
            format!("UPSERT INTO {name} ({columns}) SELECT * FROM {scratch}"),
            format!("DROP TABLE {scratch}"),
        ]
    };
    let load = |table: &TableShape| {
        if needs_inserts(table) {
            vec![insert_rows(unit, target, table)]
        } else {
            import_table(table).into_iter().map(run).collect()
        }
    };
    let is_exported = |table: &&TableShape| {
        unit.slice.as_ref().is_none_or(|slice| slice.tables.contains(&table.name))
    };
    let tables: Vec<Vec<Instruction>> =
        target.tables.iter().filter(is_exported).map(load).collect();
    tables.join(&Instruction::NextObject)
}
