//! Computes fingerprints. IoTDB takes the count, the mean and the extremes of a plain column from
//! the statistics in its files. Any other aggregate, or any expression, makes it decode the values.

use serde_json::Value;

use super::by_device::{self, DeviceAggregates};
use super::sql;
use crate::backup::fingerprint::{aggregate, merge};
use crate::backup::{
    Answers, ColumnShape, DatabaseDefinition, Fingerprint, FingerprintMethod, QueryResult,
    SeriesDigest, TableShape, TimeRange, ValueKind, gather,
};
use crate::iotdb::databases::is_tree_model;
use crate::statement::{Answer, ResultTable, Statement};

const SERIES_PER_QUERY: usize = 50;

/// The most values that one query decodes. One CPU needs less than a second for them.
const DECODED_VALUES_MAX: u64 = 4_000_000;

/// The most parts into which one step divides a time range. Its rows may all be in one part.
const PARTS_MAX: u64 = 16;

/// The code with which IoTDB ends a query after `query_timeout_threshold`.
const QUERY_TIMEOUT: i64 = 720;

/// The code with which IoTDB rejects a query that needs more memory than is free (seen on 2.0.12).
const QUERY_MEMORY: i64 = 719;

/// Part of that message. IoTDB's FAQ shows it with the general code 301.
const QUERY_MEMORY_MESSAGE: &str = "not enough memory to execute";

/// The code for a corrupt page (seen on 2.0.12).
pub(super) const UNDECODABLE: i64 = 724;

/// The most timeouts in one read. A database that is too slow for any range must not be queried
/// forever.
const TIMEOUTS_MAX: usize = 30;

/// The longest time range of one query in the table model, in seconds. For a closed range, the
/// ConfigNode lists every time partition of every series slot. With 1,500 devices and a row from 1970,
/// that response exceeds the size of a Thrift frame.
const SPAN_SECONDS_MAX: i64 = 366 * 86_400;

/// The highest `float_precision` whose rounding exceeds the tolerance of a comparison.
const DECIMALS_MAX: i32 = 12;

#[derive(Clone, Copy)]
struct Batch<'a> {
    table: &'a TableShape,
    columns: &'a [ColumnShape],
}

impl Batch<'_> {
    /// Returns smaller batches if IoTDB has rejected this batch's query for lack of memory.
    ///
    /// IoTDB reserves memory for each series of a query, from a pool that all queries share. A query
    /// can therefore fail although many queries of the same size have succeeded.
    fn halves_after(self, answer: &Answer) -> Option<[Self; 2]> {
        let Answer::Refused { code, message } = answer else { return None };
        let lacks_memory = *code == QUERY_MEMORY || message.contains(QUERY_MEMORY_MESSAGE);
        self.halves().filter(|_| lacks_memory)
    }

    /// Returns `None` for a batch with a single series.
    fn halves(self) -> Option<[Self; 2]> {
        if self.columns.len() < 2 {
            return None;
        }

        let (first, second) = self.columns.split_at(self.columns.len() / 2);
        Some([first, second].map(|columns| Self { columns, ..self }))
    }
}

fn batches(tables: &[TableShape]) -> impl Iterator<Item = Batch<'_>> {
    tables.iter().flat_map(|table| {
        table.columns.chunks(SERIES_PER_QUERY).map(move |columns| Batch { table, columns })
    })
}

fn select(
    database: &DatabaseDefinition,
    table: &TableShape,
    expressions: impl Iterator<Item = String>,
    clause: &str,
) -> Statement {
    let list = sql::select_list(expressions);
    let text = format!("SELECT {list} FROM {}{clause}", sql::source(database, table));
    sql::in_dialect(database, Statement::read(text))
}

fn selected(table: &ResultTable, at: usize) -> &Value {
    let cell = || table.rows.first()?.get(table.column(&sql::alias(at))?);
    cell().unwrap_or(&Value::Null)
}

pub(super) fn time_bounds(
    database: &DatabaseDefinition,
    answers: &Answers,
) -> QueryResult<Option<TimeRange>> {
    let DeviceAggregates { series, rest } = by_device::read(database, first_and_last, "", answers)?;
    let mut times =
        gather(batches(&rest).map(|batch| outer_times(database, batch, answers)))?.concat();

    let cells = series.into_iter().flat_map(|(_, cells)| cells);
    times.extend(cells.filter_map(Value::as_i64));
    let bounds = times.iter().min().zip(times.iter().max());
    Ok(bounds.map(|(first, last)| TimeRange { start: *first, end: last.saturating_add(1) }))
}

/// Returns the times of the first and the last value of each series.
fn outer_times(
    database: &DatabaseDefinition,
    batch: Batch<'_>,
    answers: &Answers,
) -> QueryResult<Vec<i64>> {
    let query = bounds_query(database, batch);
    if let Some(halves) = batch.halves_after(answers.answer(&query)?) {
        return Ok(gather(halves.map(|half| outer_times(database, half, answers)))?.concat());
    }

    let cells = answers.table(&query)?.table.rows.iter().flatten();
    Ok(cells.filter_map(Value::as_i64).collect())
}

fn first_and_last(series: &ColumnShape) -> Vec<String> {
    ["min_time", "max_time"].map(|function| format!("{function}({})", series.name)).into()
}

fn bounds_query(database: &DatabaseDefinition, Batch { table, columns }: Batch<'_>) -> Statement {
    if is_tree_model(&database.name) {
        return select(database, table, columns.iter().flat_map(first_and_last), "");
    }
    let time = sql::time_column(table);
    select(database, table, ["min", "max"].iter().map(|name| format!("{name}({time})")), "")
}

/// The count of a column, followed by the aggregates of its values.
fn expressions(
    method: FingerprintMethod,
    database: &DatabaseDefinition,
    column: &ColumnShape,
) -> Vec<String> {
    use FingerprintMethod::{Decoded, Statistics, Values};
    use ValueKind::{Boolean, Float, Number, Text};
    let is_tree = is_tree_model(&database.name);
    let name = if is_tree { column.name.clone() } else { sql::identifier(&column.name) };
    let [min, max] = if is_tree { ["min_value", "max_value"] } else { ["min", "max"] };
    let of = |functions: &[&str], value: &str| {
        Vec::from_iter(functions.iter().map(|function| format!("{function}({value})")))
    };
    let plain = match column.kind {
        Boolean => format!("cast({name} AS INT32)"),
        Text => format!("length({name})"),
        _ => format!("{name} * 1.0"),
    };
    match (method, column.kind) {
        (Values, Number | Float) => of(&["count", "avg", "stddev_pop"], &name),
        (Values, Boolean | Text) => [of(&["count"], &name), of(&["sum"], &plain)].concat(),
        (Statistics, Number | Float) => of(&["count", "avg", min, max], &name),
        (Decoded, Number | Float) => of(&["count", "avg", min, max], &plain),
        (Decoded, Boolean | Text) => of(&["count"], &plain),
        _ => of(&["count"], &name),
    }
}

pub(super) fn fingerprint(
    method: FingerprintMethod,
    database: &DatabaseDefinition,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    if range.start >= range.end {
        return Ok(Fingerprint::new());
    }

    // Only the statistics have a cost that does not depend on the number of values.
    let DeviceAggregates { series, rest } = if method == FingerprintMethod::Statistics {
        let clause = format!(" WHERE {}", sql::range_filter(sql::TIME, range));
        by_device::read(database, |series| expressions(method, database, series), &clause, answers)?
    } else {
        DeviceAggregates::none(database)
    };

    let reads = batches(&rest).map(|batch| {
        let read = BatchRead { database, batch, range, answers };
        if method == FingerprintMethod::Decoded { read.decode() } else { read.query(method) }
    });
    let mut all = Fingerprint::from_iter(gather(reads)?.into_iter().flatten());

    for (column, cells) in series {
        all.extend(digest(method, column, &cells).map(|digest| (column.name.clone(), digest)));
    }
    Ok(all)
}

/// Reads the results of a column's [`expressions`]. Returns `None` if the column has no values.
fn digest(
    method: FingerprintMethod,
    column: &ColumnShape,
    cells: &[&Value],
) -> Option<SeriesDigest> {
    let (count, aggregates) = cells.split_first()?;
    let count = count.as_u64().filter(|count| *count > 0)?;
    let mut digest = SeriesDigest::new(count, aggregates.iter().copied().map(aggregate).collect());
    if method == FingerprintMethod::Values {
        return Some(digest);
    }

    // With a NaN, the extremes depend on the order of the values.
    if digest.aggregates.contains(&None) {
        digest.aggregates.fill(None);
    }
    // A compaction recomputes the statistics from the rounded values.
    if column.kind == ValueKind::Float {
        digest.rounding = rounding(&digest.aggregates[1..]);
    }
    Some(digest)
}

#[derive(Clone, Copy)]
struct BatchRead<'a> {
    database: &'a DatabaseDefinition,
    batch: Batch<'a>,
    range: TimeRange,
    answers: &'a Answers,
}

impl BatchRead<'_> {
    fn name(self, column: &ColumnShape) -> String {
        self.batch.table.series_name(column)
    }

    /// Decodes the values in queries of bounded cost. The statistics show how to divide the range.
    fn decode(self) -> QueryResult<Fingerprint> {
        let values: u64 =
            self.query(FingerprintMethod::Statistics)?.values().map(|digest| digest.count).sum();
        let parts = self.range.split(values.div_ceil(DECODED_VALUES_MAX).min(PARTS_MAX));
        match (values, parts.len()) {
            (0, _) => Ok(Fingerprint::new()),
            (_, 1) => self.query(FingerprintMethod::Decoded),
            _ => self.in_parts(parts, Self::decode),
        }
    }

    fn in_parts(
        self,
        parts: Vec<TimeRange>,
        read: impl Fn(Self) -> QueryResult<Fingerprint>,
    ) -> QueryResult<Fingerprint> {
        let mut all = Fingerprint::new();
        for part in gather(parts.into_iter().map(|range| read(Self { range, ..self })))? {
            merge(&mut all, part);
        }
        Ok(all)
    }

    fn in_halves(
        self,
        halves: [Batch<'_>; 2],
        method: FingerprintMethod,
    ) -> QueryResult<Fingerprint> {
        let reads = halves.map(|batch| BatchRead { batch, ..self }.query_once(method));
        Ok(gather(reads)?.into_iter().flatten().collect())
    }

    /// Reads the range in parts that each span at most [`SPAN_SECONDS_MAX`], and skips the time
    /// without rows.
    fn query(self, method: FingerprintMethod) -> QueryResult<Fingerprint> {
        if !self.is_too_long() {
            return self.query_once(method);
        }

        let Some(range) = self.occupied_range()? else { return Ok(Fingerprint::new()) };
        let occupied = Self { range, ..self };

        // The standard deviations of manifest format 1 cannot be combined.
        if occupied.is_too_long() && method != FingerprintMethod::Values {
            return self.in_parts(range.split(2), |part| part.query(method));
        }
        occupied.query_once(method)
    }

    fn is_too_long(self) -> bool {
        let limit = self.database.ticks(SPAN_SECONDS_MAX).unsigned_abs();
        !is_tree_model(&self.database.name) && self.range.end.abs_diff(self.range.start) > limit
    }

    /// Returns the part of the range from its first row to its last. Each query has only one bound.
    fn occupied_range(self) -> QueryResult<Option<TimeRange>> {
        let Self { database, batch: Batch { table, .. }, range, answers } = self;
        let time = sql::time_column(table);
        let queries = [("min", ">=", range.start), ("max", "<", range.end)].map(
            |(function, operator, bound)| {
                let expression = std::iter::once(format!("{function}({time})"));
                select(database, table, expression, &format!(" WHERE {time} {operator} {bound}"))
            },
        );
        answers.require(queries.clone())?;

        let first = selected(answers.table(&queries[0])?.table, 0).as_i64();
        let last = selected(answers.table(&queries[1])?.table, 0).as_i64();
        let rows = first.zip(last).filter(|(first, last)| first <= last);
        Ok(rows.map(|(first, last)| TimeRange { start: first, end: last + 1 }))
    }

    /// Runs one query. If IoTDB ends it, divides the range or the series.
    fn query_once(self, method: FingerprintMethod) -> QueryResult<Fingerprint> {
        let Self { database, batch: Batch { table, columns }, range, answers } = self;
        let all = columns.iter().flat_map(|column| expressions(method, database, column));
        let query =
            select(database, table, all, &format!(" WHERE {}", sql::time_filter(table, range)));
        if let Answer::Refused { code: QUERY_TIMEOUT, .. } = answers.answer(&query)?
            && method != FingerprintMethod::Values
            && timeouts(answers) < TIMEOUTS_MAX
            && let parts @ [_, _, ..] = range.split(4).as_slice()
        {
            return self.in_parts(parts.to_vec(), |part| part.query(method));
        }
        if let Some(halves) = self.batch.halves_after(answers.answer(&query)?) {
            return self.in_halves(halves, method);
        }
        // A series that cannot be decoded has no values, which the comparison reports by name.
        if let Answer::Refused { code: UNDECODABLE, .. } = answers.answer(&query)?
            && method == FingerprintMethod::Decoded
        {
            let Some(halves) = self.batch.halves() else { return Ok(Fingerprint::new()) };
            return self.in_halves(halves, method);
        }
        let (result, mut next, mut found) = (answers.table(&query)?.table, 0, Fingerprint::new());
        for column in columns {
            let first = next;
            next += expressions(method, database, column).len();
            let cells = Vec::from_iter((first..next).map(|at| selected(result, at)));
            found.extend(digest(method, column, &cells).map(|digest| (self.name(column), digest)));
        }
        Ok(found)
    }
}

fn timeouts(answers: &Answers) -> usize {
    answers
        .0
        .values()
        .filter(|answer| matches!(answer, Answer::Refused { code: QUERY_TIMEOUT, .. }))
        .count()
}

/// Returns half a unit of the last decimal that the `extremes` have. `RLE` and `TS_2DIFF` round
/// floats to `float_precision` after the statistics are computed, and no query shows the precision
/// of a file.
fn rounding(extremes: &[Option<f64>]) -> f64 {
    let mut scales = (0..=DECIMALS_MAX).map(|decimals| 10_f64.powi(decimals));
    let is_whole =
        |value: f64, scale: f64| ((value * scale).round() / scale) as f32 == value as f32;
    let scale =
        scales.find(|scale| extremes.iter().flatten().all(|value| is_whole(*value, *scale)));
    scale.map_or(0.0, |scale| 0.5 / scale)
}
