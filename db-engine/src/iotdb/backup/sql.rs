//! Writes names and values in IoTDB's two SQL dialects.

use serde_json::Value;

use crate::backup::{DatabaseDefinition, TableShape, TimeRange, ValueKind};
use crate::iotdb::databases::is_tree_model;
use crate::statement::Statement;

pub(in crate::iotdb) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Quotes a name in the table dialect.
pub(in crate::iotdb) fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes a name in the tree dialect. IoTDB lists paths in quoted form already.
pub(in crate::iotdb) fn tree_identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Splits a path at its last dot outside of backquotes.
pub(super) fn split_path(path: &str) -> (&str, &str) {
    let mut is_quoted = false;
    let dot = path.char_indices().rev().find(|(_, character)| {
        is_quoted ^= *character == '`';
        *character == '.' && !is_quoted
    });
    dot.map_or(("", path), |(at, _)| (&path[..at], &path[at + 1..]))
}

/// True if `path` is `parent`, or a path below it.
pub(in crate::iotdb) fn is_below(path: &str, parent: &str) -> bool {
    path.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Returns what a query reads from: a table, or a tree-model database.
pub(super) fn source(database: &DatabaseDefinition, table: &TableShape) -> String {
    if is_tree_model(&database.name) {
        database.name.clone()
    } else {
        format!("{}.{}", identifier(&database.name), identifier(&table.name))
    }
}

/// Gives each expression an alias, because the tree dialect omits the columns of series that do not
/// exist.
pub(super) fn select_list(expressions: impl Iterator<Item = String>) -> String {
    let named = expressions.enumerate().map(|(at, text)| format!("{text} AS {}", alias(at)));
    Vec::from_iter(named).join(", ")
}

/// Returns the name of a column of [`select_list`].
pub(super) fn alias(position: usize) -> String {
    format!("c{position}")
}

pub(super) fn in_dialect(database: &DatabaseDefinition, statement: Statement) -> Statement {
    if is_tree_model(&database.name) { statement } else { statement.with_table_dialect() }
}

/// The name of a time column, unless `CREATE TABLE` chose a different one.
pub(super) const TIME: &str = "time";

/// Returns a table's time column as an identifier.
pub(super) fn time_column(table: &TableShape) -> String {
    let named = table.time_column.as_deref().filter(|name| *name != TIME);
    named.map_or(TIME.to_owned(), identifier)
}

pub(super) fn time_filter(table: &TableShape, range: TimeRange) -> String {
    range_filter(&time_column(table), range)
}

pub(super) fn range_filter(time: &str, range: TimeRange) -> String {
    format!("{time} >= {} AND {time} < {}", range.start, range.end)
}

pub(super) fn value_kind(data_type: &str) -> ValueKind {
    match data_type {
        "INT32" | "INT64" => ValueKind::Number,
        "FLOAT" | "DOUBLE" => ValueKind::Float,
        "BOOLEAN" => ValueKind::Boolean,
        "TEXT" | "STRING" => ValueKind::Text,
        _ => ValueKind::Other,
    }
}

/// Reads a TTL, which is in milliseconds at every timestamp precision. `None` stands for no limit.
pub(in crate::iotdb) fn ttl_millis(value: &Value) -> Option<u64> {
    value
        .as_u64()
        .or_else(|| value.as_str()?.parse().ok())
        .filter(|millis| *millis < i64::MAX.unsigned_abs())
}
