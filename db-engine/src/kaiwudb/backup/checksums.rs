//! The queries that size a time window, and that compute a checksum of each table in it.
//!
//! The checksum is a sum of the hashes of whole rows, so it also changes if values swap places.
//!
//! The time-series engine cannot compute it: its cast to text gives `0.1` for `0.10000000000000002`.
//!
//! **Warning:** backups store these results. If an expression or the sample changes, every existing
//! backup fails its next restore.

use super::digests::milliseconds;
use super::sql::{integer, qualify, quote, row_filter, time_filter};
use super::tags::Tags;
use crate::backup::fingerprint::fnv1a;
use crate::backup::windows::RangeSize;
use crate::backup::{
    Answers, ColumnShape, DatabaseDefinition, Fingerprint, QueryResult, SeriesDigest, TableShape,
    TimeRange, gather,
};
use crate::statement::Statement;

/// An estimate of the values whose export takes as long as that of one more table.
const VALUES_PER_TABLE: u64 = 500_000;

/// With this many values in a window, a table's checksum takes longer than its export.
const SAMPLED_VALUES_MIN: u64 = 100_000;

/// A sample covers the first of this many parts of the time between the oldest and the newest row.
const SAMPLE_PARTS: i64 = 200;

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
    each_table(database, |table| {
        let query = TableQuery::new(database, table, answers);
        query.digest(hash, range, query.sum(hash, range)?)
    })
}

/// Hashes only a sample of each large table. The hash of its export then covers all rows, and the
/// sample shows that exports keep the values.
pub(super) fn sample(
    database: &DatabaseDefinition,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    let hash = RowHash::Md5;
    each_table(database, |table| {
        let query = TableQuery::new(database, table, answers);
        let Some(Extent { values, bounds }) = query.extent(range)? else { return Ok(None) };
        if values < SAMPLED_VALUES_MIN {
            return query.digest(hash, range, query.sum(hash, range)?);
        }
        let end = bounds.start + (bounds.end - 1 - bounds.start) / SAMPLE_PARTS + 1;
        let sample = query.sum(hash, TimeRange { end, ..bounds })?;
        let digest = query.digest(hash, range, RowSum { values, ..sample })?;
        Ok(digest.map(|digest| SeriesDigest { needs_export: true, ..digest }))
    })
}

fn each_table(
    database: &DatabaseDefinition,
    digest: impl Fn(&TableShape) -> QueryResult<Option<SeriesDigest>>,
) -> QueryResult<Fingerprint> {
    let named = |table: &TableShape| Ok(digest(table)?.map(|digest| (table.name.clone(), digest)));
    Ok(gather(database.tables.iter().map(named))?.into_iter().flatten().collect())
}

#[derive(Default)]
struct RowSum {
    values: u64,
    sum: u64,
}

struct Extent {
    values: u64,
    bounds: TimeRange,
}

struct TableQuery<'a> {
    database: &'a DatabaseDefinition,
    table: &'a TableShape,
    answers: &'a Answers,
    /// The columns that a restore compares.
    stable: Vec<&'a ColumnShape>,
}

impl<'a> TableQuery<'a> {
    fn new(database: &'a DatabaseDefinition, table: &'a TableShape, answers: &'a Answers) -> Self {
        let tags = Tags::of(database, table).unwrap_or_default();
        let stable = table.columns.iter().filter(|column| !tags.is_mutable(&column.name)).collect();
        Self { database, table, answers, stable }
    }

    fn value_count(&self) -> String {
        let counts = self.stable.iter().map(|column| format!(" + count({})", quote(&column.name)));
        let mutable_tags = self.table.columns.len() - self.stable.len();
        format!("count(*) * {mutable_tags}{}", String::from_iter(counts))
    }

    /// Returns `None` if the range has no time-series rows.
    fn extent(&self, range: TimeRange) -> QueryResult<Option<Extent>> {
        let time = self.table.time_column.as_deref().map(quote);
        let Some((time, filter)) = time.zip(time_filter(self.table, range)) else {
            return Ok(None);
        };
        let response = self.answers.table(&Statement::read(format!(
            "SELECT {} AS size, min({time}) AS oldest, max({time}) AS newest FROM {}{filter}",
            self.value_count(),
            qualify(&self.database.name, &self.table.name)
        )))?;
        let row = response.texts(["size", "oldest", "newest"])?.pop();
        let [size, oldest, newest] = row.ok_or_else(|| response.invalid("size"))?;
        let values = size.parse().map_err(|_| response.invalid("size"))?;
        if values == 0 {
            return Ok(None);
        }
        let start = milliseconds(&oldest).ok_or_else(|| response.invalid("oldest"))?;
        let end = milliseconds(&newest).ok_or_else(|| response.invalid("newest"))? + 1;
        Ok(Some(Extent { values, bounds: TimeRange { start, end } }))
    }

    fn sum(&self, hash: RowHash, range: TimeRange) -> QueryResult<RowSum> {
        let Some(filter) = row_filter(self.table, range) else { return Ok(RowSum::default()) };
        let query = format!(
            "{ALL_DIGITS}; SELECT {}, {} FROM {}{filter}",
            self.value_count(),
            total(&row_hash(hash, self.stable.iter().copied())),
            qualify(&self.database.name, &self.table.name)
        );
        let [values, sum] = read(&query, self.answers)?;
        Ok(RowSum { values, sum })
    }

    fn digest(
        &self,
        hash: RowHash,
        range: TimeRange,
        RowSum { values, sum }: RowSum,
    ) -> QueryResult<Option<SeriesDigest>> {
        if values == 0 {
            return Ok(None);
        }
        let tag_sum = devices(self.database, self.table, range, self.answers)?.tag_sum;
        let columns = self.table.columns.iter();
        let layout = columns.map(|column| format!("{} {:?},", column.name, column.kind));
        let revision = (hash == RowHash::Md5)
            .then(|| fnv1a(format!("md5 {} {sum} {tag_sum}", String::from_iter(layout)).bytes()));
        Ok(Some(SeriesDigest {
            count: values,
            checksum: Some(sum),
            revision,
            ..Default::default()
        }))
    }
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

/// Runs a query whose result is one row of integers.
fn read<const N: usize>(query: &str, answers: &Answers) -> QueryResult<[u64; N]> {
    let response = answers.table(&Statement::read(query))?;
    let row = response.table.rows.first();
    let cells = row.and_then(|row| row.iter().map(integer).collect::<Option<Vec<u64>>>());
    cells.and_then(|cells| cells.try_into().ok()).ok_or_else(|| response.invalid("count"))
}
