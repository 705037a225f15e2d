//! Computes the time bounds of a KWDB database, and the fingerprints of manifest formats 1 and 2.
//!
//! The functions and casts are from `functions-ts-db.md` and `data-type-ts-db.md`. KWDB's tests
//! apply `sum(length())` and `sum(crc32c())` to time-series tables in `select_iot_timebucket.sql`,
//! and `stddev` in `vectorize.sql`.

use jiff::Timestamp;

use super::sql::{integer, qualify, quote, row_filter};
use crate::backup::fingerprint::aggregate;
use crate::backup::{
    Answers, ColumnShape, DatabaseDefinition, Fingerprint, QueryResult, SeriesDigest, TableShape,
    TimeRange, ValueKind,
};
use crate::statement::Statement;

/// A table can have 4,096 columns. This limit keeps each query below 200 aggregates.
const COLUMNS_PER_QUERY: usize = 64;

pub(super) fn time_bounds(
    database: &DatabaseDefinition,
    answers: &Answers,
) -> QueryResult<Option<TimeRange>> {
    let query = |table: &TableShape| {
        let (time, table) =
            (quote(table.time_column.as_ref()?), qualify(&database.name, &table.name));
        Some(Statement::read(format!(
            "SELECT min({time}) AS oldest, max({time}) AS newest FROM {table}"
        )))
    };
    let queries: Vec<Statement> = database.tables.iter().filter_map(query).collect();
    answers.require(queries.iter().cloned())?;
    let mut times = Vec::new();
    for query in &queries {
        let table = answers.table(query)?;
        for column in ["oldest", "newest"] {
            for [text] in table.texts([column])?.iter().filter(|[text]| !text.is_empty()) {
                times.push(milliseconds(text).ok_or_else(|| table.invalid(column))?);
            }
        }
    }
    let bounds = times.iter().min().zip(times.iter().max());
    Ok(bounds.map(|(oldest, newest)| TimeRange { start: *oldest, end: newest + 1 }))
}

/// Parses a timestamp such as `2023-05-31 10:00:00.5+00:00`, and rounds it down. A timestamp
/// without an offset is in UTC.
pub(super) fn milliseconds(text: &str) -> Option<i64> {
    let time = text.parse::<Timestamp>().or_else(|_| format!("{text}Z").parse());
    i64::try_from(time.ok()?.as_nanosecond().div_euclid(1_000_000)).ok()
}

pub(super) fn fingerprint(
    database: &DatabaseDefinition,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    let mut reads = Vec::new();
    for table in &database.tables {
        let Some(filter) = row_filter(table, range) else { continue };
        for columns in table.columns.chunks(COLUMNS_PER_QUERY) {
            let list: Vec<String> =
                columns.iter().flat_map(|column| aggregates(table, column)).collect();
            let from = qualify(&database.name, &table.name);
            let query = format!("SELECT {} FROM {from}{filter}", list.join(", "));
            reads.push((Statement::read(query), table, columns));
        }
    }
    answers.require(reads.iter().map(|(query, ..)| query.clone()))?;
    let mut fingerprint = Fingerprint::new();
    for (query, table, columns) in reads {
        let result = answers.table(&query)?;
        let Some(row) = result.table.rows.first() else { continue };
        let mut cells = row.iter();
        for column in columns {
            let count = cells.next().and_then(integer).ok_or_else(|| result.invalid("count"))?;
            let values = aggregates(table, column).into_iter().skip(1);
            let values =
                values.map(|name| cells.next().map(aggregate).ok_or_else(|| result.invalid(&name)));
            let digest = SeriesDigest::new(count, values.collect::<QueryResult<_>>()?);
            if count > 0 {
                fingerprint.insert(format!("{}.{}", table.name, quote(&column.name)), digest);
            }
        }
    }
    Ok(fingerprint)
}

/// The count of a column's values, followed by the aggregates that read them.
fn aggregates(table: &TableShape, column: &ColumnShape) -> Vec<String> {
    let name = quote(&column.name);
    let values = match column.kind {
        // Without the cast, `abs` would overflow for the smallest integer.
        ValueKind::Number | ValueKind::Float => {
            vec![format!("sum(abs({name}::FLOAT8))"), format!("stddev({name}::FLOAT8)")]
        }
        ValueKind::Boolean => vec![format!("sum({name}::INT4)")],
        ValueKind::Text => {
            let cast = if table.time_column.is_some() { "" } else { "::STRING" };
            vec![format!("sum(length({name}{cast}))"), format!("sum(crc32c({name}{cast}))")]
        }
        ValueKind::Microseconds | ValueKind::Nanoseconds => {
            vec![format!("sum(crc32c({name}::STRING))")]
        }
        ValueKind::Other => Vec::new(),
    };
    [format!("count({name})")].into_iter().chain(values).collect()
}
