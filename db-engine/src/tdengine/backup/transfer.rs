//! The arguments of the export and import scripts.
//!
//! taosdump moves most rows. CSV files from the `taos` client cover two defects of taosdump: it
//! fails on a table with a DECIMAL column, and it imports empty NCHAR and VARBINARY values and the
//! smallest INT as NULL.

use super::schema::{self, TaosColumn, TaosTable, TaosType};
use super::sql;
use crate::backup::{DatabaseDefinition, ExportUnit, Instruction, Unexportable};

const EXPORT: &str = concat!(include_str!("client.sh"), include_str!("export.sh"));
const IMPORT: &str = concat!(include_str!("client.sh"), include_str!("import.sh"));

/// Checks that the scripts can export every table of a database.
///
/// # Errors
/// The first table that they cannot export, as a clause.
pub(super) fn check(database: &DatabaseDefinition) -> Result<(), Unexportable> {
    let tables = schema::tables(database);
    let lists_tables = listed_tables(database, &tables).is_some();
    for table in &tables {
        let has = |kind| table.fields().any(|field| field.kind == kind);
        let problem = if !is_safe(&table.name) || !table.fields().all(|field| is_safe(&field.name))
        {
            "has a backtick, a backslash, `>>` or a control character in its name or in a column \
             name"
        } else if has(TaosType::Blob) || has(TaosType::Unknown) {
            "has a column whose type tsinfra cannot back up"
        } else if table.needs_csv() && (has(TaosType::Geometry) || has(TaosType::Json)) {
            "combines DECIMAL with GEOMETRY or JSON, which neither taosdump nor a CSV export \
             supports"
        } else if lists_tables && !table.needs_csv() && table.name.starts_with('-') {
            "has a name that taosdump would read as an option"
        } else {
            continue;
        };
        return Err(Unexportable::Table { path: sql::path(&database.name, &table.name), problem });
    }
    Ok(())
}

/// False if `taos` or taosdump would split a statement inside the name, and run the rest of the
/// name as SQL.
fn is_safe(name: &str) -> bool {
    !name.contains(['`', '\\']) && !name.contains(">>") && !name.contains(char::is_control)
}

/// See `export.sh` for the arguments.
pub(super) fn export(unit: &ExportUnit, database: Option<&DatabaseDefinition>) -> Instruction {
    let tables = database.map(schema::tables).unwrap_or_default();
    let mut arguments = vec![unit.directory.clone(), unit.database.clone()];
    match database.and_then(|database| listed_tables(database, &tables)) {
        Some(names) => arguments.extend([names.len().to_string()].into_iter().chain(names)),
        None => arguments.push("all".to_owned()),
    }
    arguments.extend(tables.iter().flat_map(csv_files).flatten());
    Instruction::Script { text: EXPORT, arguments }
}

pub(super) fn import(unit: &ExportUnit, target: &str) -> Instruction {
    let arguments = vec![unit.directory.clone(), unit.database.clone(), target.to_owned()];
    Instruction::Script { text: IMPORT, arguments }
}

/// Returns the tables for taosdump, or `None` if taosdump can export the whole database.
fn listed_tables(database: &DatabaseDefinition, tables: &[TaosTable]) -> Option<Vec<String>> {
    let names: Vec<String> =
        tables.iter().filter(|table| !table.needs_csv()).map(|table| table.name.clone()).collect();
    // The shapes also include the omitted tables: those with a BLOB column, and the virtual ones,
    // which taosdump would export as copies of their rows.
    (names.len() < database.tables.len()).then_some(names)
}

/// Returns the arguments for each CSV file of a table: its kind, the table, the column names, the
/// expressions and the filter.
fn csv_files(table: &TaosTable) -> Vec<[String; 5]> {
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
    if table.needs_csv() {
        // The tags are exported after the rows, so that they include every child table that has
        // rows.
        let rows = file("rows", table.columns.iter().collect(), String::new());
        let tags = (!table.tags.is_empty())
            .then(|| file("tags", table.tags.iter().collect(), String::new()));
        return [rows].into_iter().chain(tags).collect();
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
    vec![file("rows", columns, format!("WHERE {}", tests.join(" OR ")))]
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
