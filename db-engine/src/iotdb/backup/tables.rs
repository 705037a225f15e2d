//! Reads the definitions of the table model: databases, tables, device attributes and TTLs.

use std::collections::BTreeSet;

use serde_json::Value;

use super::aggregates::UNDECODABLE;
use super::pages;
use super::sql::{self, identifier};
use crate::backup::RestoreStage::{AfterRows, BeforeRows, Last};
use crate::backup::{
    Answers, ColumnShape, DatabaseDefinition, Definition, DefinitionPart, Definitions, QueryResult,
    RestoreStage, TableShape, Unanswered, gather,
};
use crate::statement::{Answer, SqlDialect, Statement};

fn query(text: String) -> Statement {
    Statement::read(text).with_table_dialect()
}

/// A statement that has the database's name between `before` and `after`.
fn define(key: String, stage: RestoreStage, before: &str, after: String) -> Definition {
    let definition = Definition::new(key, stage, before).then(DefinitionPart::Database, after);
    Definition { dialect: SqlDialect::TableModel, ..definition }
}

pub(super) fn add_definitions(
    answers: &Answers,
    ticks_per_second: i64,
    all: &mut Definitions,
) -> QueryResult<()> {
    let databases =
        answers.table(&query("SHOW DATABASES".to_owned()))?.values(["Database", "TTL(ms)"])?;
    let databases =
        databases.iter().filter_map(|[name, ttl]| Some((name.as_str()?, sql::ttl_millis(ttl))));
    let databases: BTreeSet<(&str, Option<u64>)> = databases
        .filter(|(name, _)| *name != "information_schema" && !name.starts_with("__"))
        .collect();
    let list = |name: &str| query(format!("SHOW TABLES DETAILS FROM {}", identifier(name)));
    answers.require(databases.iter().map(|(name, _)| list(name)))?;
    for (name, ttl) in databases {
        let definitions =
            vec![define("database".to_owned(), BeforeRows, "CREATE DATABASE ", String::new())];
        let mut database = DatabaseDefinition {
            name: name.to_owned(),
            ticks_per_second,
            definitions,
            ..Default::default()
        };
        let listed = answers.table(&list(name))?;
        let kinds = listed.table.column("TableType");
        let mut tables = BTreeSet::new();
        for ([table, ttl], row) in
            listed.values(["TableName", "TTL(ms)"])?.into_iter().zip(&listed.table.rows)
        {
            let table = table.as_str().ok_or_else(|| listed.invalid("TableName"))?;
            if kinds.and_then(|at| row.get(at)?.as_str()).is_some_and(|kind| kind.contains("VIEW"))
            {
                all.omitted.push(describe_view(answers, name, table)?);
            } else {
                tables.insert((table, sql::ttl_millis(ttl)));
            }
        }
        answers.require(tables.iter().map(|(table, _)| describe(name, table)))?;
        let mut devices = Vec::new();
        for (table, ttl) in tables {
            devices.extend(add_table(answers, &mut database, table, ttl)?);
        }
        let updates = devices.iter().map(|list| match list.attribute_updates(answers) {
            Err(Unanswered::Failed(_)) if list.is_undecodable(answers) => Ok(None),
            updates => updates.map(Some),
        });
        for (list, updates) in devices.iter().zip(gather(updates)?) {
            match updates {
                Some(updates) => database.definitions.extend(updates),
                None => all
                    .omitted
                    .push(format!("the attributes of the unreadable table {name}.{}", list.table)),
            }
        }
        // The database's TTL is only the default of new tables, so it must follow the tables.
        let set = |ttl| {
            define(
                format!("TTL {ttl}"),
                Last,
                "ALTER DATABASE ",
                format!(" SET PROPERTIES TTL={ttl}"),
            )
        };
        database.definitions.extend(ttl.map(set));
        all.databases.push(database);
    }
    Ok(())
}

fn describe_view(answers: &Answers, database: &str, view: &str) -> QueryResult<String> {
    let show = query(format!("SHOW CREATE VIEW {}.{}", identifier(database), identifier(view)));
    let statement = match answers.answer(&show)? {
        Answer::ResultTable(table) => table.rows.first().and_then(|row| row.get(1)?.as_str()),
        Answer::Accepted | Answer::Refused { .. } => None,
    };
    Ok(format!(
        "the view {database}.{view}{}",
        statement.map(|text| format!(" ({text})")).unwrap_or_default()
    ))
}

fn describe(database: &str, table: &str) -> Statement {
    query(format!("DESC {}.{}", identifier(database), identifier(table)))
}

/// Adds a table's definitions. Returns the query for its devices, if the table has attributes.
fn add_table(
    answers: &Answers,
    database: &mut DatabaseDefinition,
    name: &str,
    ttl: Option<u64>,
) -> QueryResult<Option<DeviceList>> {
    let columns = answers.table(&describe(&database.name, name))?.texts([
        "ColumnName",
        "DataType",
        "Category",
    ])?;
    let of = |wanted: &'static str| columns.iter().filter(move |[.., category]| category == wanted);
    let table = identifier(name);
    // By default, a table starts with the column `time`. Older releases cannot declare any other
    // time column.
    let has_default_time =
        columns.first().is_some_and(|[name, _, category]| name == sql::TIME && category == "TIME");
    let declared = columns
        .iter()
        .skip(has_default_time.into())
        .map(|[name, data_type, category]| format!("{} {data_type} {category}", identifier(name)));
    let create = format!(".{table}({}) WITH (TTL='INF')", declared.collect::<Vec<_>>().join(", "));
    database.definitions.push(define(
        format!("table {table}"),
        BeforeRows,
        "CREATE TABLE ",
        create,
    ));
    if let Some(ttl) = ttl {
        let set = format!(".{table} SET PROPERTIES TTL={ttl}");
        database.definitions.push(define(
            format!("TTL {ttl} on {table}"),
            Last,
            "ALTER TABLE ",
            set,
        ));
        database.retention_seconds =
            database.retention_seconds.into_iter().chain([ttl / 1000]).min();
    }
    let fields = of("FIELD").map(|[name, data_type, _]| ColumnShape {
        name: name.clone(),
        kind: sql::value_kind(data_type),
    });
    let shape = TableShape {
        name: name.to_owned(),
        time_column: of("TIME").next().map(|[name, ..]| name.clone()),
        columns: fields.collect(),
    };
    let [tags, attributes] = ["TAG", "ATTRIBUTE"]
        .map(|category| of(category).map(|[name, ..]| identifier(name)).collect::<Vec<_>>());
    // `SHOW DEVICES` would also list devices without rows, which a restore does not create.
    let list = [tags.as_slice(), &attributes].concat().join(", ");
    let select = format!(
        "SELECT {list}, count(*) FROM {} GROUP BY {list} ORDER BY {list}",
        sql::source(database, &shape)
    );
    database.tables.push(shape);
    Ok((!attributes.is_empty()).then_some(DeviceList { table, tags, attributes, select }))
}

/// The query for the devices of a table. Its result has the tags, followed by the attributes. All
/// names are quoted.
struct DeviceList {
    table: String,
    tags: Vec<String>,
    attributes: Vec<String>,
    select: String,
}

impl DeviceList {
    fn is_undecodable(&self, answers: &Answers) -> bool {
        answers.0.iter().any(|(query, answer)| {
            query.text.starts_with(&self.select)
                && matches!(answer, Answer::Refused { code: UNDECODABLE, .. })
        })
    }

    fn attribute_updates(&self, answers: &Answers) -> QueryResult<Vec<Definition>> {
        let equals = |name: &String, value: &Value| {
            Some(format!("{name} = {}", sql::literal(value.as_str()?)))
        };
        let mut updates = BTreeSet::new();
        let pages = pages::read(answers, |offset, limit| {
            query(format!("{} OFFSET {offset} LIMIT {limit}", self.select))
        })?;
        for row in pages.iter().flat_map(|page| &page.table.rows) {
            let values = self.attributes.iter().zip(row.iter().skip(self.tags.len()));
            let values: Vec<String> =
                values.filter_map(|(name, value)| equals(name, value)).collect();
            let device = self.tags.iter().zip(row).map(|(name, value)| {
                equals(name, value).unwrap_or_else(|| format!("{name} IS NULL"))
            });
            let device: Vec<String> = device.collect();
            let filter = if device.is_empty() {
                String::new()
            } else {
                format!(" WHERE {}", device.join(" AND "))
            };
            updates.extend(
                (!values.is_empty())
                    .then(|| format!("{} SET {}{filter}", self.table, values.join(", "))),
            );
        }
        let update = |text: String| {
            define(format!("attributes of {text}"), AfterRows, "UPDATE ", format!(".{text}"))
        };
        Ok(updates.into_iter().map(update).collect())
    }
}
