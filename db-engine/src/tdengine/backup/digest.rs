//! The queries that fingerprint single columns: tags, rounded values, and every column of manifest
//! formats 1 and 2.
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
pub(super) const COLUMNS_PER_QUERY: usize = 200;

/// Checksums are reduced modulo this prime. Below 500,000, a difference of 1 exceeds the tolerance
/// of a comparison.
const MODULUS: i64 = 499_979;

/// Magnitudes above this value are stored on a logarithmic scale. A larger aggregate would widen
/// the tolerance for the checksum.
const MAX_LINEAR: f64 = 1e9;

/// The alias of `tbname` in a subquery. It must differ from the names of the tags.
const CHILD_NAME: &str = "tsinfra_child_name";

enum DigestSum {
    /// The sum of an integer expression.
    Exact(String),
    /// The sum of an expression that is never negative.
    Magnitude(String),
}

/// Returns a digest of the names and the tags of each supertable's child tables.
pub(super) fn child_tables(
    database: &DatabaseDefinition,
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    let read = |table: &TaosTable| {
        let tags = table.tags.iter().map(|tag| (tag.quoted(), sums(tag, table)));
        let mut fields = Vec::from_iter(tags);
        let list: String = fields.iter().map(|(name, _)| format!(", {name}")).collect();
        let path = sql::path(&database.name, &table.name);
        let source = format!("(SELECT TAGS tbname AS {CHILD_NAME}{list} FROM {path})");
        fields.push((CHILD_NAME.to_owned(), vec![hash(CHILD_NAME)]));
        let digests = digests(&table.name, &source, &fields, answers)?;
        let count = digests.values().map(|digest| digest.count).sum();
        let aggregates = digests.into_values().flat_map(|digest| digest.aggregates).collect();
        Ok((table.name.clone(), SeriesDigest::new(count, aggregates)))
    };
    let tables = schema::tables(database);
    let all = gather(tables.iter().filter(|table| !table.tags.is_empty()).map(read))?;
    Ok(all.into_iter().filter(|(_, digest)| digest.count > 0).collect())
}

/// Returns the aggregates of some columns of a table.
pub(super) fn aggregates(
    database: &DatabaseDefinition,
    table: &TaosTable,
    columns: &[&TaosColumn],
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<Vec<Option<f64>>> {
    let fields = Vec::from_iter(columns.iter().map(|field| (field.quoted(), sums(field, table))));
    let digests = in_range(database, table, &fields, range, answers)?;
    Ok(digests.into_values().flat_map(|digest| digest.aggregates).collect())
}

pub(super) fn fingerprint(
    database: &DatabaseDefinition,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    let read = |table: &TaosTable| {
        let fields = table.fields().map(|field| (field.quoted(), sums(field, table)));
        let child_names =
            (!table.tags.is_empty()).then(|| ("tbname".to_owned(), vec![hash("tbname")]));
        in_range(database, table, &Vec::from_iter(fields.chain(child_names)), range, answers)
    };
    Ok(gather(schema::tables(database).iter().map(read))?.into_iter().flatten().collect())
}

fn in_range(
    database: &DatabaseDefinition,
    table: &TaosTable,
    fields: &[(String, Vec<DigestSum>)],
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    let source =
        format!("{} WHERE {}", sql::path(&database.name, &table.name), table.filter(range));
    let chunks = fields.chunks(COLUMNS_PER_QUERY);
    let reads = chunks.map(|fields| digests(&table.name, &source, fields, answers));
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
    let as_text = column.as_text();
    // A sum of 64-bit integers wraps around, so it stays exact.
    let integer = DigestSum::Exact(format!("CAST({name} AS BIGINT)"));
    match column.kind {
        TaosType::Bool | TaosType::Timestamp => vec![integer],
        TaosType::Int | TaosType::Integer => vec![integer, magnitude],
        _ if table.rounds(column) => vec![magnitude],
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
