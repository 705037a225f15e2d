//! The arguments of the export and import scripts.
//!
//! taosdump moves most rows. CSV files from the `taos` client cover two defects of taosdump: it
//! fails on a table with a DECIMAL column, and it imports empty NCHAR and VARBINARY values and the
//! smallest INT as NULL.

use std::collections::BTreeMap;

use super::schema::{self, TaosColumn, TaosTable, TaosType};
use super::sql;
use crate::backup::{DatabaseDefinition, ExportUnit, Instruction, Slice, TimeRange, Unexportable};

const EXPORT: &str = concat!(include_str!("client.sh"), include_str!("export.sh"));
const EXPORT_FROM: &str =
    concat!("TSINFRA_SERVER=$1; shift\n", include_str!("client.sh"), include_str!("export.sh"));
const IMPORT: &str = concat!(include_str!("client.sh"), include_str!("import.sh"));

pub(super) fn unexportable_tables(database: &DatabaseDefinition) -> BTreeMap<String, Unexportable> {
    let mut found = BTreeMap::new();
    for table in &schema::tables(database) {
        let has = |kind| table.fields().any(|field| field.kind == kind);
        let problem = if !is_safe(&table.name) || !table.fields().all(|field| is_safe(&field.name))
        {
            "has a backtick, a backslash, `>>` or a control character in its name or in a column \
             name"
        } else if has(TaosType::Blob) || has(TaosType::Unknown) {
            "has a column whose type tsinfra cannot back up"
        } else if table.needs_csv() && (has(TaosType::Geometry) || has(TaosType::Json)) {
            "has GEOMETRY or JSON, which a CSV export lacks, and a DECIMAL column or a name on \
             which taosdump fails"
        } else {
            continue;
        };
        found.insert(table.name.clone(), Unexportable::Table(problem));
    }
    found
}

/// False if `taos` or taosdump would split a statement inside the name, and run the rest of the
/// name as SQL.
fn is_safe(name: &str) -> bool {
    !name.contains(['`', '\\']) && !name.contains(">>") && !name.contains(char::is_control)
}

pub(super) fn export(database: &DatabaseDefinition, slice: &Slice) -> Instruction {
    Instruction::Script { text: EXPORT, arguments: export_arguments(database, slice) }
}

pub(super) fn export_from(
    address: &str,
    database: &DatabaseDefinition,
    slice: &Slice,
) -> Instruction {
    let arguments = [vec![address.to_owned()], export_arguments(database, slice)].concat();
    Instruction::Script { text: EXPORT_FROM, arguments }
}

/// See `export.sh`.
fn export_arguments(database: &DatabaseDefinition, slice: &Slice) -> Vec<String> {
    let mut tables = schema::tables(database);
    tables.retain(|table| slice.tables.contains(&table.name));
    let dumped = tables.iter().filter(|table| !table.needs_csv());
    let dumped = Vec::from_iter(dumped.map(|table| table.name.clone()));
    let options = match slice.range {
        // With `--schemaonly`, taosdump 3.3.6 misreads the names that follow it.
        TimeRange::TIMELESS => format!("-S {0} -E {0}", schema::EARLIEST),
        TimeRange { start, end } => format!("-S {} -E {}", start.max(schema::EARLIEST), end - 1),
    };
    let mut arguments =
        vec![Slice::DIRECTORY.to_owned(), database.name.clone(), options, dumped.len().to_string()];
    arguments.extend(dumped);
    arguments.extend(tables.iter().flat_map(|table| csv_files(table, slice.range)).flatten());
    arguments
}

pub(super) fn import(unit: &ExportUnit, target: &str) -> Instruction {
    let is_reused = unit.slice.as_ref().is_some_and(|slice| slice.is_reused);
    let kind = if is_reused { "rows" } else { "all" };
    let arguments = [&unit.directory, &unit.database, target, kind].map(str::to_owned);
    Instruction::Script { text: IMPORT, arguments: arguments.into() }
}

/// Returns the arguments for each CSV file of a table: its kind, the table, the column names, the
/// expressions and the filter.
fn csv_files(table: &TaosTable, range: TimeRange) -> Vec<[String; 5]> {
    let file = |kind: &str, columns: Vec<&TaosColumn>, filter: String| {
        let list = |item: fn(&TaosColumn) -> String, child: String| {
            let child = (!table.tags.is_empty()).then_some(child);
            child
                .into_iter()
                .chain(columns.iter().copied().map(item))
                .collect::<Vec<_>>()
                .join(", ")
        };
        let (names, values) =
            (list(TaosColumn::quoted, "tbname".to_owned()), list(exported, escaped("tbname")));
        [kind.to_owned(), sql::identifier(&table.name), names, values, filter]
    };
    let tags = |filter: String| {
        let is_needed = table.needs_csv() && !table.tags.is_empty();
        is_needed.then(|| file("tags", table.tags.iter().collect(), filter))
    };
    if range == TimeRange::TIMELESS {
        return Vec::from_iter(tags(String::new()));
    }
    let filter = format!("WHERE {}", table.filter(range));
    if table.needs_csv() {
        // The tags are exported after the rows, so that they include every child table that has
        // rows.
        let rows = file("rows", table.columns.iter().collect(), filter.clone());
        return [rows].into_iter().chain(tags(filter)).collect();
    }
    let tests: Vec<String> = table.columns.iter().filter_map(lost_value).collect();
    if tests.is_empty() {
        return Vec::new();
    }
    let columns = table
        .columns
        .iter()
        .filter(|column| column.is_key || lost_value(column).is_some())
        .collect();
    vec![file("rows", columns, format!("{filter} AND ({})", tests.join(" OR ")))]
}

/// Returns the condition for the value that taosdump imports as NULL (`dumpInAvroDataNChar`,
/// `dumpInAvroDataInt`).
fn lost_value(column: &TaosColumn) -> Option<String> {
    match column.kind {
        TaosType::Nchar | TaosType::Varbinary => Some(format!("LENGTH({}) = 0", column.quoted())),
        TaosType::Int => Some(format!("{} = {}", column.quoted(), i32::MIN)),
        _ => None,
    }
}

/// Selects a column so that `taos` prints it in a form that `INSERT ... FILE` reads back
/// (`shellDumpFieldToFile`).
fn exported(column: &TaosColumn) -> String {
    let name = column.quoted();
    match column.kind {
        // As text, a timestamp has no time zone, and a FLOAT has too few digits.
        TaosType::Timestamp => format!("CAST({name} AS BIGINT)"),
        TaosType::Float => format!("CAST({name} AS DOUBLE)"),
        TaosType::Varchar | TaosType::Nchar => escaped(&name),
        _ => name,
    }
}

/// `taos` escapes only double quotes, but the import reads one line per row and interprets
/// backslashes.
fn escaped(text: &str) -> String {
    format!(r"REPLACE(REPLACE({text}, '\\', '\\\\'), '\n', '\\n')")
}
