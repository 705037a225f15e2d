//! The queries that size a time window, and that compute a checksum of each table in it.
//!
//! The checksum is a sum of the hashes of whole rows, so it also changes if values swap places.
//!
//! The time-series engine cannot compute it: its cast to text gives `0.1` for `0.10000000000000002`.
//!
//! **Warning:** backups store these results. If an expression changes, every existing backup fails
//! its next restore.

use std::collections::BTreeSet;

use super::sql::{self, integer, qualify, quote, row_filter, time_filter};
use crate::backup::fingerprint::fnv1a;
use crate::backup::windows::RangeSize;
use crate::backup::{
    Answers, ColumnShape, DatabaseDefinition, Fingerprint, QueryResult, SeriesDigest, TableShape,
    TimeRange, gather,
};
use crate::statement::Statement;

/// An estimate of the values whose export takes as long as that of one more table.
const VALUES_PER_TABLE: u64 = 500_000;

/// By default, the cast of a float to text keeps only 15 digits.
const ALL_DIGITS: &str = "SET extra_float_digits = 3";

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

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RowHash {
    /// Only verifies the backups of manifest format 3. A CRC is linear, so the same edit to regular
    /// rows can leave the sum unchanged.
    Crc,
    Md5,
}

pub(super) fn fingerprint(
    hash: RowHash,
    database: &DatabaseDefinition,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    let digest = |table: &TableShape| {
        let Some(filter) = row_filter(table, range) else { return Ok(None) };
        let tags = Tags::of(database, table).unwrap_or_default();
        let columns = || table.columns.iter();
        let stable = || columns().filter(|column| !tags.is_mutable(&column.name));
        let values = stable().map(|column| format!(" + count({})", quote(&column.name)));
        let query = format!(
            "{ALL_DIGITS}; SELECT count(*) * {}{}, {} FROM {}{filter}",
            table.columns.len() - stable().count(),
            String::from_iter(values),
            total(&row_hash(hash, stable())),
            qualify(&database.name, &table.name)
        );
        let [count, sum] = read(&query, answers)?;
        if count == 0 {
            return Ok(None);
        }
        let tag_sum = devices(database, table, range, answers)?.tag_sum;
        let layout = columns().map(|column| format!("{} {:?},", column.name, column.kind));
        let revision = (hash == RowHash::Md5)
            .then(|| fnv1a(format!("md5 {} {sum} {tag_sum}", String::from_iter(layout)).bytes()));
        let digest = SeriesDigest { count, checksum: Some(sum), revision, ..Default::default() };
        Ok(Some((table.name.clone(), digest)))
    };
    Ok(gather(database.tables.iter().map(digest))?.into_iter().flatten().collect())
}

/// A summary of the devices that have rows in a window.
#[derive(Default)]
pub(super) struct DeviceSummary {
    pub(super) rows: u64,
    /// The sum of the hashes of each row's tags.
    pub(super) tag_sum: u64,
}

/// Reads no values, because KWDB stores the row count of each block.
pub(super) fn devices(
    database: &DatabaseDefinition,
    table: &TableShape,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<DeviceSummary> {
    let Some(filter) = time_filter(table, range) else { return Ok(DeviceSummary::default()) };
    let Some(tags) = Tags::of(database, table) else { return Ok(DeviceSummary::default()) };
    let tags = || table.columns.iter().filter(|column| tags.all.contains(&column.name));
    let query = format!(
        "{ALL_DIGITS}; SELECT {}, {} FROM (SELECT {}, count(*) FROM {}{filter} GROUP BY {}) AS devices (hash, size)",
        total("size"),
        total("hash * size"),
        row_hash(RowHash::Md5, tags()),
        qualify(&database.name, &table.name),
        Vec::from_iter(tags().map(|column| quote(&column.name))).join(", ")
    );
    let [rows, tag_sum] = read(&query, answers)?;
    Ok(DeviceSummary { rows, tag_sum })
}

pub(super) fn has_known_tags(database: &DatabaseDefinition, table: &TableShape) -> bool {
    Tags::of(database, table).is_some()
}

fn total(expression: &str) -> String {
    format!("coalesce(sum({expression}) % {}, 0)", i64::MAX)
}

fn row_hash<'a>(hash: RowHash, columns: impl Iterator<Item = &'a ColumnShape>) -> String {
    let texts = String::from_iter(columns.map(|column| match hash {
        RowHash::Crc => format!(r", coalesce({}::STRING, '\N')", quote(&column.name)),
        // Each value follows a flag for NULL.
        RowHash::Md5 => {
            format!(r", coalesce(e'false\x1f' || {}::STRING, 'true')", quote(&column.name))
        }
    }));
    match hash {
        _ if texts.is_empty() => "0".to_owned(),
        RowHash::Crc => format!(r"crc32c(concat_ws(e'\x1f'{texts}))"),
        RowHash::Md5 => format!(r"crc32c(md5(concat_ws(e'\x1f'{texts})))"),
    }
}

/// The names of the tags of a time-series table.
#[derive(Default)]
struct Tags {
    all: BTreeSet<String>,
    primary: BTreeSet<String>,
}

impl Tags {
    fn of(database: &DatabaseDefinition, table: &TableShape) -> Option<Self> {
        let key = format!("table {}", table.name);
        let definition = database.definitions.iter().find(|definition| definition.key == key)?;
        let text = definition.statement("d", "").text;
        let tokens = sql::tokens(&text)?;
        let mut lists = (0..tokens.len()).filter(|at| tokens[*at].text == "TAGS").map(|at| {
            let list = &tokens[at + 1..sql::closing(&tokens, at + 1)?];
            // A name follows the opening parenthesis or a comma.
            let starts =
                list.windows(2).enumerate().filter(|(at, pair)| *at == 0 || pair[0].text == ",");
            Some(starts.map(|(_, pair)| pair[1].name()).collect())
        });
        Some(Self { all: lists.next()??, primary: lists.next()?? })
    }

    /// An update of such a tag changes every window of its device, even those that a running backup
    /// has exported already. A restore therefore cannot compare these tags.
    fn is_mutable(&self, column: &String) -> bool {
        self.all.contains(column) && !self.primary.contains(column)
    }
}

/// Runs a query whose result is one row of integers.
fn read<const N: usize>(query: &str, answers: &Answers) -> QueryResult<[u64; N]> {
    let response = answers.table(&Statement::read(query))?;
    let row = response.table.rows.first();
    let cells = row.and_then(|row| row.iter().map(integer).collect::<Option<Vec<u64>>>());
    cells.and_then(|cells| cells.try_into().ok()).ok_or_else(|| response.invalid("count"))
}
