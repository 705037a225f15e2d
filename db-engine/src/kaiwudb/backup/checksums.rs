//! The queries that size a time window, and that compute a checksum of each table in it.
//!
//! The checksum is a sum of the hashes of whole rows, so it also changes if values swap places.
//!
//! **Warning:** backups store these results. If an expression changes, every existing backup fails
//! its next restore.

use super::sql::{integer, qualify, quote, row_filter, time_filter};
use crate::backup::fingerprint::fnv1a;
use crate::backup::windows::RangeSize;
use crate::backup::{
    Answers, ColumnShape, DatabaseDefinition, Fingerprint, QueryResult, SeriesDigest, TableShape,
    TimeRange, gather,
};
use crate::statement::Statement;

/// The export of a table without rows takes as long as that of this many values.
const VALUES_PER_TABLE: u64 = 500_000;

pub(super) fn size(
    database: &DatabaseDefinition,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<RangeSize> {
    let size = |table: &TableShape| {
        let Some(filter) = time_filter(table, range) else { return Ok(RangeSize::default()) };
        let from = qualify(&database.name, &table.name);
        let [rows] = read(&format!("SELECT count(*) FROM {from}{filter}"), answers)?;
        let values = rows.saturating_mul(table.columns.len() as u64);
        Ok(RangeSize { values, overhead: if rows > 0 { VALUES_PER_TABLE } else { 0 } })
    };
    Ok(gather(database.tables.iter().map(size))?.into_iter().sum())
}

pub(super) fn fingerprint(
    database: &DatabaseDefinition,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    let digest = |table: &TableShape| {
        let Some(filter) = row_filter(table, range) else { return Ok(None) };
        let list = |item: fn(&ColumnShape) -> String, separator: &str| {
            Vec::from_iter(table.columns.iter().map(item)).join(separator)
        };
        let values = list(|column| format!("({} IS NOT NULL)::INT", quote(&column.name)), " + ");
        let row = list(|column| format!(r"coalesce({}::STRING, '\N')", quote(&column.name)), ", ");
        let from = qualify(&database.name, &table.name);
        let [count, sum] = read(
            &format!(
                "SELECT coalesce(sum({values}), 0), coalesce(sum(crc32c(concat_ws('|', {row}))) % \
                 {}, 0) FROM {from}{filter}",
                i64::MAX
            ),
            answers,
        )?;
        let layout = list(|column| format!("{} {:?}", column.name, column.kind), ",");
        let revision = Some(fnv1a(layout.bytes().chain(sum.to_le_bytes())));
        let digest = SeriesDigest { count, checksum: Some(sum), revision, ..Default::default() };
        Ok((count > 0).then(|| (table.name.clone(), digest)))
    };
    Ok(gather(database.tables.iter().map(digest))?.into_iter().flatten().collect())
}

/// Runs a query whose result is one row of integers.
fn read<const N: usize>(query: &str, answers: &Answers) -> QueryResult<[u64; N]> {
    let response = answers.table(&Statement::read(query))?;
    let row = response.table.rows.first();
    let cells = row.and_then(|row| row.iter().map(integer).collect::<Option<Vec<u64>>>());
    cells.and_then(|cells| cells.try_into().ok()).ok_or_else(|| response.invalid("count"))
}
