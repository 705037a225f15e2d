//! The definitions of the child tables that a dump would not reproduce. All other child tables come
//! with the rows.
//!
//! taosdump drops the TTL and the comment of a child table. It also reads tags as text from
//! `ins_tags`, which rounds numbers, and writes them into SQL without escaping (`appendValues` in
//! `taosdump.c`). It leaves an existing child table unchanged.

use std::collections::BTreeMap;

use serde_json::Value;

use super::schema::{TaosColumn, TaosTable, TaosType};
use super::sql::{self, NAME_BYTES, PagedList};
use crate::backup::{Answers, Definition, DefinitionPart, QueryResult, RestoreStage};

/// The most names in the filter of a query. With more names, all child tables are read, so that the
/// query stays below 1 MiB.
const MAX_NAMES: usize = 1000;

/// The `TTL` and `COMMENT` options of the child tables that have any, by name.
pub(super) type ChildOptions = BTreeMap<String, String>;

pub(super) fn read(
    database: &str,
    table: &TaosTable,
    options: &ChildOptions,
    answers: &Answers,
) -> QueryResult<Vec<Definition>> {
    let Some(filter) = filter(table, options) else { return Ok(Vec::new()) };
    let tags: Vec<String> = table.tags.iter().map(selected).collect();
    let from = sql::path(database, &table.name);
    let select = format!("SELECT TAGS tbname, {} FROM {from}", tags.join(", "));
    let row_bytes = table.tags.iter().map(|tag| tag.bytes).sum::<usize>() + NAME_BYTES;
    let list = PagedList { select: &select, filter: &filter, key: "tbname", row_bytes };
    let mut definitions = Vec::new();
    for page in list.pages(answers)? {
        for row in &page.table.rows {
            let (name, values) = match row.split_first() {
                Some((Value::String(name), values)) if values.len() == tags.len() => (name, values),
                _ => return Err(page.invalid("tbname")),
            };
            let (tags, options) = (|| table.tags.iter().zip(values), options.get(name));
            if options.is_none() && tags().all(|(tag, value)| survives_dump(tag.kind, value)) {
                continue;
            }
            let values: Vec<String> = tags().map(|(tag, value)| literal(tag.kind, value)).collect();
            let (parent, values) = (sql::identifier(&table.name), values.join(", "));
            let options = options.map_or("", String::as_str);
            let start = "CREATE TABLE IF NOT EXISTS ";
            definitions.push(
                Definition::new(format!("child/{name}"), RestoreStage::BeforeRows, start)
                    .then(DefinitionPart::Database, format!(".{} USING ", sql::identifier(name)))
                    .then(DefinitionPart::Database, format!(".{parent} TAGS ({values}){options}")),
            );
        }
    }
    Ok(definitions)
}

/// Returns a condition that holds for at least the child tables that need a definition, or `None`
/// if no table can need one.
fn filter(table: &TaosTable, options: &ChildOptions) -> Option<String> {
    if options.len() > MAX_NAMES || table.tags.iter().any(|tag| tag.kind == TaosType::Json) {
        return Some("tbname IS NOT NULL".to_owned());
    }
    let condition = |tag: &TaosColumn| {
        let name = tag.quoted();
        match tag.kind {
            TaosType::Bool | TaosType::Int | TaosType::Integer | TaosType::Timestamp => None,
            TaosType::Varchar | TaosType::Nchar => {
                Some(format!("{name} MATCH {} OR LENGTH({name}) = 0", sql::literal(r#"['"\\]"#)))
            }
            _ => Some(format!("{name} IS NOT NULL")),
        }
    };
    let names: Vec<String> = options.keys().map(|name| sql::literal(name)).collect();
    let named = (!names.is_empty()).then(|| format!("tbname IN ({})", names.join(", ")));
    let all: Vec<String> = table.tags.iter().filter_map(condition).chain(named).collect();
    (!all.is_empty()).then(|| all.join(" OR "))
}

/// Selects a tag in a form that a statement accepts.
fn selected(tag: &TaosColumn) -> String {
    match tag.kind {
        TaosType::Timestamp => format!("CAST({} AS BIGINT)", tag.quoted()),
        TaosType::Geometry => format!("ST_AsText({})", tag.quoted()),
        _ => tag.quoted(),
    }
}

fn survives_dump(kind: TaosType, value: &Value) -> bool {
    let number = value.as_f64().unwrap_or_default();
    let is_exact = |text: String| text.parse() == Ok(number);
    match (kind, value) {
        (_, Value::Null)
        | (TaosType::Bool | TaosType::Int | TaosType::Integer | TaosType::Timestamp, _) => true,
        (TaosType::Float, _) => is_exact(format!("{number:.5}")),
        // The second format is that of a CSV file.
        (TaosType::Double, _) => {
            is_exact(format!("{number:.6}")) && is_exact(format!("{number:.15e}"))
        }
        (TaosType::Varchar | TaosType::Nchar, Value::String(text)) => {
            !text.is_empty() && !text.contains(['\'', '"', '\\'])
        }
        (TaosType::Json, _) => !value.to_string().contains(['\'', '\\']),
        _ => false,
    }
}

fn literal(kind: TaosType, value: &Value) -> String {
    match (kind, value) {
        (_, Value::Null) => "NULL".to_owned(),
        (TaosType::Varbinary, Value::String(hex))
            if hex.bytes().all(|byte| byte.is_ascii_hexdigit()) =>
        {
            format!(r"'\x{hex}'")
        }
        (_, Value::String(text)) => sql::literal(text),
        (_, Value::Bool(_) | Value::Number(_)) => value.to_string(),
        (_, Value::Array(_) | Value::Object(_)) => sql::literal(&value.to_string()),
    }
}
