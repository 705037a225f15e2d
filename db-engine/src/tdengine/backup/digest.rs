//! The queries that find the time range of a database's rows, and that fingerprint the rows.
//!
//! Each column gets a checksum: a sum of integers, which is exact in any order of the rows. One
//! changed value among millions therefore changes the fingerprint. `STDDEV` is not used, because
//! its rounding error is unbounded for a constant column.
//!
//! **Warning:** backups store these results. If an expression changes, every existing backup fails
//! its next restore.

use serde_json::Value;

use super::schema::{self, TaosColumn, TaosTable, TaosType};
use super::sql;
use crate::backup::fingerprint::aggregate;
use crate::backup::{
    Answers, DatabaseDefinition, Fingerprint, QueryResult, SeriesDigest, TimeRange, gather,
};
use crate::statement::Statement;

/// The most columns in one query. A table can have 4,096 columns, but so can a result.
const COLUMNS_PER_QUERY: usize = 200;

/// Checksums are reduced modulo this prime. Below 500,000, a difference of 1 exceeds the tolerance
/// of a comparison.
const MODULUS: i64 = 499_979;

/// Magnitudes above this value are stored on a logarithmic scale. A larger aggregate would widen
/// the tolerance for the checksum.
const MAX_LINEAR: f64 = 1e9;

/// The longest VARCHAR, in bytes.
const MAX_VARCHAR: usize = 65_517;

enum DigestSum {
    /// The sum of an integer expression.
    Exact(String),
    /// The sum of an expression that is never negative.
    Magnitude(String),
}

/// `FIRST` and `LAST` would be faster, but together they fail with code 1842 on a table with a
/// composite key.
pub(super) fn time_bounds(
    database: &DatabaseDefinition,
    answers: &Answers,
) -> QueryResult<Option<TimeRange>> {
    let bounds = |table: &TaosTable| {
        let (time, from) = (sql::identifier(&table.time), sql::path(&database.name, &table.name));
        let response = answers.table(&Statement::read(format!(
            "SELECT MIN(CAST({time} AS BIGINT)) AS oldest, MAX(CAST({time} AS BIGINT)) AS newest \
             FROM {from}"
        )))?;
        let times = response.values(["oldest", "newest"])?.concat();
        let times = times.into_iter().filter(|time| !time.is_null());
        times.map(|time| time.as_i64().ok_or_else(|| response.invalid("oldest"))).collect()
    };
    let times: Vec<Vec<i64>> = gather(schema::tables(database).iter().map(bounds))?;
    let (first, last) = (times.iter().flatten().min(), times.iter().flatten().max());
    Ok(first
        .zip(last)
        .map(|(first, last)| TimeRange { start: *first, end: last.saturating_add(1) }))
}

pub(super) fn fingerprint(
    database: &DatabaseDefinition,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    let mut reads = Vec::new();
    for table in schema::tables(database) {
        let source =
            format!("{} WHERE {}", sql::path(&database.name, &table.name), table.filter(range));
        let fields = table.fields().map(|field| (field.quoted(), sums(field, &table)));
        let child_names =
            (!table.tags.is_empty()).then(|| ("tbname".to_owned(), vec![hash("tbname")]));
        let fields: Vec<_> = fields.chain(child_names).collect();
        let chunks = fields.chunks(COLUMNS_PER_QUERY);
        reads.extend(chunks.map(|fields| digests(&table.name, &source, fields, answers)));
    }
    Ok(gather(reads)?.into_iter().flatten().collect())
}

/// Returns the digests of those `fields` that have values.
fn digests(
    table: &str,
    source: &str,
    fields: &[(String, Vec<DigestSum>)],
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    let mut selected = Vec::new();
    for (name, sums) in fields {
        selected.push(format!("COUNT({name})"));
        selected.extend(sums.iter().map(
            |(DigestSum::Exact(expression) | DigestSum::Magnitude(expression))| {
                format!("SUM({expression})")
            },
        ));
    }
    let response =
        answers.table(&Statement::read(format!("SELECT {} FROM {source}", selected.join(", "))))?;
    // With `countAlwaysReturnValue` off, a range without rows gives no result row.
    let Some(row) = response.table.rows.first() else { return Ok(Fingerprint::new()) };
    let (mut cells, mut digests) = (row.iter(), Fingerprint::new());
    for (name, sums) in fields {
        let invalid = || response.invalid(name);
        let count = cells.next().and_then(Value::as_u64).ok_or_else(invalid)?;
        let aggregates = sums.iter().map(|sum| cells.next().map(|cell| reduce(sum, cell)));
        let aggregates = aggregates.collect::<Option<Vec<_>>>().ok_or_else(invalid)?;
        if count > 0 {
            let series = format!("{}.{name}", sql::identifier(table));
            digests.insert(series, SeriesDigest::new(count, aggregates));
        }
    }
    Ok(digests)
}

fn reduce(sum: &DigestSum, cell: &Value) -> Option<f64> {
    match sum {
        DigestSum::Exact(_) => cell.as_i64().map(|total| total.rem_euclid(MODULUS) as f64),
        DigestSum::Magnitude(_) => aggregate(cell).map(|total| {
            if total > MAX_LINEAR { MAX_LINEAR * (1.0 + (total / MAX_LINEAR).ln()) } else { total }
        }),
    }
}

fn sums(column: &TaosColumn, table: &TaosTable) -> Vec<DigestSum> {
    let name = column.quoted();
    // The square root keeps the sum of the largest DOUBLE values finite.
    let magnitude = DigestSum::Magnitude(format!("SQRT(ABS(CAST({name} AS DOUBLE)))"));
    let length = DigestSum::Exact(format!("LENGTH({name})"));
    let as_text = format!("CAST({name} AS VARCHAR({}))", column.bytes.min(MAX_VARCHAR));
    // A sum of 64-bit integers wraps around, so it stays exact.
    let integer = DigestSum::Exact(format!("CAST({name} AS BIGINT)"));
    match column.kind {
        TaosType::Bool | TaosType::Timestamp => vec![integer],
        TaosType::Int | TaosType::Integer => vec![integer, magnitude],
        // A CSV file rounds the last digit.
        TaosType::Double if table.needs_csv() => vec![magnitude],
        TaosType::Float | TaosType::Double => {
            vec![DigestSum::Exact(format!("CAST({name} % 1009 * 1000000 AS BIGINT)")), magnitude]
        }
        TaosType::Decimal => vec![hash(&as_text)],
        TaosType::Varchar => vec![hash(&name), length],
        TaosType::Nchar => vec![hash(&as_text), length],
        TaosType::Geometry => vec![hash(&format!("ST_AsText({name})"))],
        // No function reads the content of the remaining types.
        TaosType::Varbinary => vec![length],
        TaosType::Json | TaosType::Blob | TaosType::Unknown => Vec::new(),
    }
}

/// Sums three digits of each value's MD5 hash. `CRC32` would be simpler, but needs a later release
/// than `ASCII` and `MD5`.
fn hash(text: &str) -> DigestSum {
    let digit = |at: u32| format!("ASCII(SUBSTR(MD5({text}), {at}, 1))");
    DigestSum::Exact(format!(
        "CAST({} + {} * 61 + {} * 3721 AS BIGINT)",
        digit(1),
        digit(2),
        digit(3)
    ))
}
