//! Decides which objects of a database a backup contains, and in which order a restore creates
//! them.

use super::catalog::{Column, Database, Object, PUBLIC};
use super::sql::{literal, qualify, quote};
use super::{routines, statements};
use crate::backup::{
    ColumnShape, DatabaseDefinition, Definition, DefinitionPart, QueryResult, RestoreStage,
    TableShape, Unanswered, ValueKind,
};

const SECONDS_PER_DAY: u64 = 86_400;

pub(super) struct Schema<'a> {
    pub(super) database: DatabaseDefinition,
    /// The objects that a restore creates.
    pub(super) objects: Vec<&'a Object>,
    pub(super) omitted: Vec<String>,
}

pub(super) fn define(source: &Database) -> QueryResult<Schema<'_>> {
    let database = DatabaseDefinition {
        name: source.name.clone(),
        ticks_per_second: 1_000,
        retention_seconds: None,
        tables: Vec::new(),
        definitions: containers(source),
        ..Default::default()
    };
    let mut schema = Schema { database, objects: Vec::new(), omitted: Vec::new() };
    // A table can use a newer sequence, and a view can use both.
    for kind in ["sequence", "table", "view"] {
        for object in source.objects.iter().filter(|object| object.kind == kind) {
            schema.add(source, object).ok_or_else(|| {
                let name = qualify(&source.name, &object.path());
                Unanswered::Failed(format!("the definition of {kind} {name} has an unknown format"))
            })?;
        }
    }
    schema.add_routines(source);
    Ok(schema)
}

/// The database and its schemas (`create_ts_database_stmt` and `create_schema_stmt` in
/// `sql/parser/sql.y`).
fn containers(source: &Database) -> Vec<Definition> {
    let (start, options) = if source.is_time_series {
        let days = source.partition_interval / SECONDS_PER_DAY;
        let interval = (days > 0).then(|| format!(" PARTITION INTERVAL {days}d"));
        let retention =
            (source.retention > 0).then(|| format!(" RETENTIONS {}s", source.retention));
        ("CREATE TS DATABASE ", [retention, interval].into_iter().flatten().collect())
    } else {
        // An empty `defaultdb` exists in the target, but has no definitions.
        ("CREATE DATABASE IF NOT EXISTS ", String::new())
    };
    let database = Definition::new("database", RestoreStage::BeforeRows, start);
    // A schema's name cannot include a database.
    let schemas = source.schemas.iter().filter(|schema| *schema != PUBLIC).map(|name| {
        let name = quote(name);
        Definition::new(format!("schema {name}"), RestoreStage::BeforeRows, "USE ")
            .then(DefinitionPart::Database, format!("; CREATE SCHEMA {name}; USE defaultdb"))
    });
    let comment = source.comment.iter().map(|comment| {
        Definition::new("comment", RestoreStage::AfterRows, "COMMENT ON DATABASE ")
            .then(DefinitionPart::Database, format!(" IS {}", literal(comment)))
    });
    [database.then(DefinitionPart::Database, options)]
        .into_iter()
        .chain(schemas)
        .chain(comment)
        .collect()
}

impl<'a> Schema<'a> {
    fn add(&mut self, source: &Database, object: &'a Object) -> Option<()> {
        let dependencies = object.dependencies.iter();
        let known: Vec<&Object> = dependencies
            .filter_map(|[id, _]| self.objects.iter().find(|known| known.id == *id).copied())
            .collect();
        match object.kind.as_str() {
            "sequence" => self.database.definitions.push(statements::sequence(object)?),
            "table" => self.add_table(source, object, &known)?,
            _ if known.len() < object.dependencies.len() => {
                let name = qualify(&source.name, &object.path());
                self.omitted
                    .push(format!("the view {name}, which depends on a different database"));
                return Some(());
            }
            _ => self.database.definitions.extend(statements::view(source, object)?),
        }
        self.objects.push(object);
        Some(())
    }

    /// Adds the procedures and the triggers, which can use every other object.
    fn add_routines(&mut self, source: &'a Database) {
        for object in &source.objects {
            let name = qualify(&source.name, &object.path());
            if object.kind == "procedure" {
                match routines::procedure(source, object) {
                    Some(definitions) => {
                        self.database.definitions.extend(definitions);
                        self.objects.push(object);
                    }
                    None => self.omitted.push(format!("the procedure {name}")),
                }
            }
            for text in &object.triggers {
                match routines::trigger(source, object, text) {
                    Some(definition) => self.database.definitions.push(definition),
                    None => self.omitted.push(format!("a trigger of table {name}")),
                }
            }
        }
    }

    fn add_table(&mut self, source: &Database, table: &Object, used: &[&Object]) -> Option<()> {
        let (path, definitions) = (table.path(), &mut self.database.definitions);
        let name = qualify(&source.name, &path);
        // The statement of a time-series table lacks its tag indexes. They precede the comments,
        // which can refer to them.
        for (index, columns) in table.indexes.iter().filter(|_| source.is_time_series) {
            let (index, columns) = (quote(index), columns.iter().map(|column| quote(column)));
            let columns = columns.collect::<Vec<_>>().join(", ");
            let (key, start) =
                (format!("index {path}@{index}"), format!("CREATE INDEX {index} ON "));
            let definition = Definition::new(key, RestoreStage::AfterRows, start);
            definitions
                .push(definition.then(DefinitionPart::Database, format!(".{path} ({columns})")));
        }
        definitions.extend(statements::table(source, table, used)?);
        let keys = table
            .alterations
            .iter()
            .map(|alteration| statements::foreign_key(source, table, alteration));
        let keys: Vec<Definition> = keys.flatten().collect();
        if keys.len() < table.alterations.len() {
            self.omitted.push(format!(
                "the interleaved indexes of table {name}, and its foreign keys to different \
                 databases"
            ));
        }
        definitions.extend(keys);
        let retentions = [self.database.retention_seconds, Some(table.retention)];
        self.database.retention_seconds =
            retentions.into_iter().flatten().filter(|seconds| *seconds > 0).min();
        self.database.tables.push(shape(source, table));
        Some(())
    }
}

/// The shape's name is the table's quoted path. Its columns are the ones that are exported.
fn shape(source: &Database, table: &Object) -> TableShape {
    // A table without a primary key has the hidden key `rowid`. Exporting it makes a repeated
    // import overwrite the same rows.
    let has_hidden_key = !source.is_time_series && !statements::has_primary_key(table);
    let stored = table
        .columns
        .iter()
        .filter(|column| !column.is_computed && (!column.is_hidden || has_hidden_key));
    let column = |column: &Column| ColumnShape {
        name: column.name.clone(),
        kind: value_kind(&column.sql_type, source.is_time_series),
    };
    TableShape {
        name: table.path(),
        time_column: table
            .columns
            .first()
            .filter(|_| source.is_time_series)
            .map(|column| column.name.clone()),
        columns: stored.map(column).collect(),
    }
}

/// Every relational value can be cast to text. The time-series types are from `data-type-ts-db.md`.
fn value_kind(sql_type: &str, is_time_series: bool) -> ValueKind {
    match sql_type.split('(').next().unwrap_or_default() {
        _ if sql_type.ends_with("[]") => ValueKind::Text,
        // A `DECIMAL` can exceed the range of the aggregates, so it counts as text.
        "INT" | "INT2" | "INT4" | "INT8" | "FLOAT" | "FLOAT4" | "FLOAT8" => ValueKind::Number,
        "TIMESTAMP" | "TIMESTAMPTZ" if is_time_series && sql_type.ends_with("(6)") => {
            ValueKind::Microseconds
        }
        "TIMESTAMP" | "TIMESTAMPTZ" if is_time_series && sql_type.ends_with("(9)") => {
            ValueKind::Nanoseconds
        }
        "BOOL" => ValueKind::Boolean,
        "CHAR" | "NCHAR" | "VARCHAR" | "NVARCHAR" | "VARBYTES" => ValueKind::Text,
        _ if is_time_series => ValueKind::Other,
        _ => ValueKind::Text,
    }
}

/// Makes a time-series database or table keep its rows forever.
pub(super) fn remove_retention(definition: &mut Definition) {
    const CLAUSE: &str = " RETENTIONS ";
    let is_database = definition.key == "database";
    let is_table = definition.key.starts_with("table ");
    if let Some(DefinitionPart::Text(text)) = definition.parts.last_mut()
        && (is_database || is_table && text.contains(" PRIMARY TAGS("))
        && let Some((before, after)) = text.rsplit_once(CLAUSE)
        && let Some((seconds, rest)) = after.split_once('s')
        && seconds.parse::<u64>().is_ok()
    {
        let clause = if is_database { String::new() } else { format!("{CLAUSE}0s") };
        *text = format!("{before}{clause}{rest}");
    }
}
