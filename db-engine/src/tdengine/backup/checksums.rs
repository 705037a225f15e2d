//! The queries that size a time window, and that compute a checksum of each table in it.
//!
//! A value's term is the square of the value plus its timestamp, modulo a prime. The terms are
//! summed for each child table, and the sums are weighted by the table's name. The checksum thus
//! also changes if values swap places. Every operation is exact, in any order of the rows.
//!
//! **Warning:** backups store these results. If an expression changes, every existing backup fails
//! its next restore.

use std::f64::consts::LOG2_E;

use serde_json::Value;

use super::schema::{self, TaosColumn, TaosTable, TaosType};
use super::{digest, sql};
use crate::backup::fingerprint::fnv1a;
use crate::backup::windows::RangeSize;
use crate::backup::{
    Answers, DatabaseDefinition, Fingerprint, QueryResult, SeriesDigest, TimeRange, gather,
};
use crate::statement::Statement;

/// TDengine computes with doubles, even for `%`. Every operand stays below 2^53, and so is exact.
const PRIME: i64 = 16_777_213;

const TWO_POW_52: i64 = 1 << 52;

/// An estimate of the rows that take taosdump as long as one more child table.
const ROWS_PER_TABLE: u64 = 500;

pub(super) fn size(
    database: &DatabaseDefinition,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<RangeSize> {
    let size = |table: &TaosTable| {
        let source = source(database, table, range);
        let response = answers.table(&Statement::read(format!(
            "SELECT COUNT(*) AS n, SUM(r) AS r FROM (SELECT COUNT(*) AS r FROM {source})"
        )))?;
        let cells = response.values(["n", "r"])?.pop().unwrap_or([&Value::Null; 2]);
        let columns = table.columns.len() as u64;
        let [tables, rows] = cells.map(|cell| cell.as_u64().unwrap_or(0).saturating_mul(columns));
        Ok(RangeSize { values: rows, overhead: tables.saturating_mul(ROWS_PER_TABLE) })
    };
    Ok(gather(schema::tables(database).iter().map(size))?.into_iter().sum())
}

fn source(database: &DatabaseDefinition, table: &TaosTable, range: TimeRange) -> String {
    let path = sql::path(&database.name, &table.name);
    format!("{path} WHERE {} PARTITION BY tbname", table.filter(range))
}

pub(super) fn fingerprint(
    database: &DatabaseDefinition,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    let read = |table: &TaosTable| {
        let source = source(database, table, range);
        let sums = |position: &str| {
            let chunks = table.columns.chunks(digest::COLUMNS_PER_QUERY);
            let sums = chunks.map(|columns| read_sums(position, &source, columns, answers));
            gather(sums).map(|sums| sums.concat())
        };
        let time = format!("{} % {PRIME}", low_bits(&sql::identifier(&table.time)));
        // The rows of a composite key can share a timestamp. Only the revision covers the key's
        // second column, because backups have stored checksums without it.
        let key = table.columns.iter().skip(1).find(|column| column.is_key);
        let by_key = key.map(|key| sums(&format!("{time} + ({}) % {PRIME}", number(key))));
        let mut digest = combine(table, &sums(&time)?, &by_key.transpose()?.unwrap_or_default());
        // The values that a restore rounds are compared with a tolerance.
        if digest.count > 0 {
            let rounded = Vec::from_iter(table.columns.iter().filter(|one| table.rounds(one)));
            digest.aggregates = digest::aggregates(database, table, &rounded, range, answers)?;
        }
        Ok((table.name.clone(), digest))
    };
    let all = gather(schema::tables(database).iter().map(read))?;
    Ok(all.into_iter().filter(|(_, digest)| digest.count > 0).collect())
}

#[derive(Clone, Copy)]
struct ColumnSum<'a> {
    column: &'a TaosColumn,
    count: u64,
    sum: i64,
}

/// `position` is an expression that differs between the rows of one table.
fn read_sums<'a>(
    position: &str,
    source: &str,
    columns: &'a [TaosColumn],
    answers: &Answers,
) -> QueryResult<Vec<ColumnSum<'a>>> {
    let (mut inner, mut outer) = (String::new(), String::new());
    for (at, column) in columns.iter().enumerate() {
        let term = format!("POW(({}) % {PRIME} + {position}, 2) % {PRIME}", number(column));
        let name = column.quoted();
        inner += &format!(", COUNT({name}) AS c{at}, SUM(CAST({term} AS BIGINT)) AS s{at}");
        outer +=
            &format!(", SUM(c{at}), SUM(CAST(s{at} % {PRIME} * ({} + 1) AS BIGINT))", hash("t"));
    }
    let response = answers.table(&Statement::read(format!(
        "SELECT MAX({}){outer} FROM (SELECT tbname AS t{inner} FROM {source})",
        hash("'tsinfra'")
    )))?;
    // With `countAlwaysReturnValue` off, a range without rows gives no result row.
    let Some((probe, cells)) = response.table.rows.first().and_then(|row| row.split_first()) else {
        return Ok(Vec::new());
    };
    // A release that did not parse hexadecimal text would give all texts the same hash.
    if probe.as_f64() == Some(0.0) || cells.len() != 2 * columns.len() {
        return Err(response.invalid("MD5"));
    }
    let sums = columns.iter().zip(cells.chunks(2)).map(|(column, cells)| ColumnSum {
        column,
        count: cells[0].as_u64().unwrap_or(0),
        sum: cells[1].as_i64().unwrap_or(0),
    });
    Ok(sums.collect())
}

fn combine(table: &TaosTable, sums: &[ColumnSum<'_>], by_key: &[ColumnSum<'_>]) -> SeriesDigest {
    let bytes = |sum: &ColumnSum<'_>| [sum.count.to_le_bytes(), sum.sum.to_le_bytes()].concat();
    let exact = sums.iter().filter(|sum| !table.rounds(sum.column));
    let layout =
        table.fields().map(|field| format!("{} {:?} {},", field.name, field.kind, field.bytes));
    let mut layout: String = layout.collect();
    // A backup must not reuse rounded values once the table can be exported exactly.
    layout.extend(table.has_awkward_name.then_some("csv"));
    let is_hidden = |sum: &ColumnSum<'_>| {
        sum.count > 0 && matches!(sum.column.kind, TaosType::Varbinary | TaosType::Geometry)
    };
    // Earlier backups count the tags and the table name of each row. Retention compares the totals.
    let labels = if table.tags.is_empty() { 0 } else { table.tags.len() as u64 + 1 };
    let labels = sums.first().map_or(0, |time| time.count.saturating_mul(labels));
    SeriesDigest {
        count: sums.iter().map(|sum| sum.count).fold(labels, u64::saturating_add),
        checksum: Some(fnv1a(exact.flat_map(bytes))),
        revision: (!sums.iter().any(is_hidden))
            .then(|| fnv1a(layout.bytes().chain(sums.iter().chain(by_key).flat_map(bytes)))),
        ..SeriesDigest::default()
    }
}

/// Converts a column's value to a number.
fn number(column: &TaosColumn) -> String {
    let name = column.quoted();
    match column.kind {
        TaosType::Int => name,
        TaosType::Bool | TaosType::Integer | TaosType::Timestamp => {
            format!("{} + FLOOR(CAST({name} AS BIGINT) / {TWO_POW_52})", low_bits(&name))
        }
        // The mantissa and the exponent. The offset keeps powers of two away from the point at
        // which the rounding of `LOG` would matter.
        TaosType::Float | TaosType::Double => {
            let exponent = format!("FLOOR(LOG(ABS({name}) + 1e-300) * {LOG2_E} + 0.0001)");
            format!("{name} / POW(2, {exponent}) * {TWO_POW_52} % {PRIME} + {exponent}")
        }
        TaosType::Varchar => hash(&name),
        TaosType::Decimal | TaosType::Nchar => hash(&column.as_text()),
        // `ST_AsText` rounds, and no function reads the content of the remaining types.
        TaosType::Geometry => hash(&format!("ST_AsText({name})")),
        TaosType::Varbinary | TaosType::Json | TaosType::Blob | TaosType::Unknown => {
            format!("LENGTH({name})")
        }
    }
}

fn low_bits(integer: &str) -> String {
    format!("(CAST({integer} AS BIGINT) & {})", TWO_POW_52 - 1)
}

/// Returns 24 bits of the MD5 hash. `CRC32` needs a later release.
fn hash(text: &str) -> String {
    format!("CAST(CONCAT('0x', SUBSTR(MD5({text}), 1, 6)) AS DOUBLE)")
}
