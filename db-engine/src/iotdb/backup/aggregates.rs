//! Computes fingerprints. IoTDB takes `count` and `avg` from file statistics, so only the other
//! aggregates read the values.

use serde_json::Value;

use super::sql;
use crate::backup::fingerprint::aggregate;
use crate::backup::{
    Answers, ColumnShape, DatabaseDefinition, Fingerprint, QueryResult, SeriesDigest, TableShape,
    TimeRange, ValueKind,
};
use crate::iotdb::databases::is_tree_model;
use crate::statement::{ResultTable, Statement};

/// The number of series in one query. IoTDB ends a query after `query_timeout_threshold`, which is
/// 60 s by default.
const SERIES_PER_QUERY: usize = 50;

struct Batch<'a> {
    table: &'a TableShape,
    columns: &'a [ColumnShape],
}

fn batches(database: &DatabaseDefinition) -> impl Iterator<Item = Batch<'_>> {
    let tables = database.tables.iter();
    tables.flat_map(|table| {
        table.columns.chunks(SERIES_PER_QUERY).map(move |columns| Batch { table, columns })
    })
}

/// Selects `expressions`, each with an alias, because the tree dialect omits the columns of series
/// that do not exist.
fn select(
    database: &DatabaseDefinition,
    table: &TableShape,
    expressions: impl Iterator<Item = String>,
    clause: &str,
) -> Statement {
    let list: Vec<String> =
        expressions.enumerate().map(|(at, expression)| format!("{expression} AS c{at}")).collect();
    let text = format!("SELECT {} FROM {}{clause}", list.join(", "), sql::source(database, table));
    sql::in_dialect(database, Statement::read(text))
}

fn selected(table: &ResultTable, at: usize) -> &Value {
    let cell = || table.rows.first()?.get(table.column(&format!("c{at}"))?);
    cell().unwrap_or(&Value::Null)
}

pub(super) fn time_bounds(
    database: &DatabaseDefinition,
    answers: &Answers,
) -> QueryResult<Option<TimeRange>> {
    let query = |Batch { table, columns }| {
        let bounds = |column: &ColumnShape| {
            ["min_time", "max_time"].map(|name| format!("{name}({})", column.name))
        };
        if is_tree_model(&database.name) {
            return select(database, table, columns.iter().flat_map(bounds), "");
        }
        let time = sql::time_column(table);
        select(database, table, ["min", "max"].iter().map(|name| format!("{name}({time})")), "")
    };
    let queries: Vec<Statement> = batches(database).map(query).collect();
    answers.require(queries.iter().cloned())?;
    let mut times = Vec::new();
    for query in &queries {
        times.extend(answers.table(query)?.table.rows.iter().flatten().filter_map(Value::as_i64));
    }
    let bounds = times.iter().min().zip(times.iter().max());
    Ok(bounds.map(|(first, last)| TimeRange { start: *first, end: last.saturating_add(1) }))
}

/// The count of a column, followed by the aggregates of its values.
fn expressions(database: &DatabaseDefinition, column: &ColumnShape) -> Vec<String> {
    let name = if is_tree_model(&database.name) {
        column.name.clone()
    } else {
        sql::identifier(&column.name)
    };
    let values = match column.kind {
        ValueKind::Number => vec![format!("avg({name})"), format!("stddev_pop({name})")],
        ValueKind::Boolean => vec![format!("sum(cast({name} AS INT32))")],
        ValueKind::Text => vec![format!("sum(length({name}))")],
        ValueKind::Microseconds | ValueKind::Nanoseconds | ValueKind::Other => Vec::new(),
    };
    [format!("count({name})")].into_iter().chain(values).collect()
}

pub(super) fn fingerprint(
    database: &DatabaseDefinition,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    let mut found = Fingerprint::new();
    if range.start >= range.end {
        return Ok(found);
    }
    let query = |batch: &Batch<'_>| {
        let filter = format!(" WHERE {}", sql::time_filter(batch.table, range));
        let all = batch.columns.iter().flat_map(|column| expressions(database, column));
        select(database, batch.table, all, &filter)
    };
    let queries: Vec<_> = batches(database).map(|batch| (query(&batch), batch)).collect();
    answers.require(queries.iter().map(|(query, _)| query.clone()))?;
    for (query, Batch { table, columns }) in &queries {
        let (result, mut next) = (answers.table(query)?.table, 0);
        for column in *columns {
            let first = next;
            next += expressions(database, column).len();
            let count = selected(result, first).as_u64().unwrap_or_default();
            let aggregates = (first + 1..next).map(|at| aggregate(selected(result, at))).collect();
            let name = [table.name.as_str(), &column.name].join(".");
            if count > 0 {
                found.insert(
                    name.trim_start_matches('.').to_owned(),
                    SeriesDigest { count, aggregates },
                );
            }
        }
    }
    Ok(found)
}
