//! Finds the time range of a database's rows.
//!
//! `ORDER BY` with `LIMIT 1` is exact, but slow for a supertable with many child tables. `FIRST` and
//! `LAST` are faster, but can read a stale cache. Their result therefore only narrows the search.

use super::schema::{self, EARLIEST, TaosTable};
use super::sql;
use crate::backup::{Answers, DatabaseDefinition, QueryResult, TimeRange, gather};
use crate::statement::Statement;

/// The SQL for one end of a table.
struct Edge {
    function: &'static str,
    order: &'static str,
    beyond: &'static str,
}

const EDGES: [Edge; 2] = [
    Edge { function: "FIRST", order: "ASC", beyond: "<" },
    Edge { function: "LAST", order: "DESC", beyond: ">" },
];

pub(super) fn read(
    database: &DatabaseDefinition,
    answers: &Answers,
) -> QueryResult<Option<TimeRange>> {
    let tables = schema::tables(database);
    let edges =
        tables.iter().flat_map(|table| EDGES.map(|edge| edge.read(&database.name, table, answers)));
    let times: Vec<Option<i64>> = gather(edges)?;
    let first = times.iter().flatten().min();
    let last = times.iter().flatten().max();
    Ok(first
        .zip(last)
        .map(|(first, last)| TimeRange { start: *first, end: last.saturating_add(1) }))
}

impl Edge {
    /// Returns `None` for a table without rows.
    fn read(
        &self,
        database: &str,
        table: &TaosTable,
        answers: &Answers,
    ) -> QueryResult<Option<i64>> {
        let Self { function, order, beyond } = self;
        let time = sql::identifier(&table.time);
        let path = sql::path(database, &table.name);
        let select = |value: &str, clauses: &str| {
            timestamp(
                format!("SELECT CAST({value} AS BIGINT) AS edge FROM {path} {clauses}"),
                answers,
            )
        };
        let outermost = format!("ORDER BY {time} {order} LIMIT 1");
        if table.tags.is_empty() {
            return select(&time, &outermost);
        }
        // The filter keeps TDengine from loading the cache for every child table.
        let candidate =
            select(&format!("{function}({time})"), &format!("WHERE {time} >= {EARLIEST}"))?;
        if let Some(candidate) = candidate {
            let rows: Vec<Option<i64>> = gather([
                select(&time, &format!("WHERE {time} {beyond} {candidate} {outermost}")),
                select(&time, &format!("WHERE {time} = {candidate} LIMIT 1")),
            ])?;
            if let Some(found) = rows.into_iter().flatten().next() {
                return Ok(Some(found));
            }
        }
        select(&time, &outermost)
    }
}

fn timestamp(query: String, answers: &Answers) -> QueryResult<Option<i64>> {
    let response = answers.table(&Statement::read(query))?;
    match response.values(["edge"])?.first() {
        Some([time]) if !time.is_null() => {
            time.as_i64().map(Some).ok_or_else(|| response.invalid("edge"))
        }
        _ => Ok(None),
    }
}
