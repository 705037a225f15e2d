//! Divides the history of a database into the time windows that a backup exports one at a time.
//!
//! The windows of earlier backups keep their boundaries, so that an unchanged window can be reused.

use super::{DatabaseDefinition, Fingerprint, QueryResult, TableShape, TimeRange, gather, ranges};

/// The most values in a window: about 1 GB of dump files, or 2 GB of CSV.
pub const VALUES_MAX: u64 = 100_000_000;

/// Each window starts several programs, which is not worthwhile for fewer values.
const VALUES_MIN: u64 = 1_000_000;

/// A smaller database gets at least this many windows, so that 1% of new rows export less than 10%
/// again. Each further window costs a few CPU seconds for its queries and its run of restic. Evenly
/// spread rows get one window more, and 2, 3, 4 or 6 members can share those 12 equally.
const WINDOWS_MIN: u64 = 11;

/// The most parts into which one step divides a range. Its rows may all be in one part.
const PARTS_MAX: u64 = 64;

/// The ages at which a window is fingerprinted in separate parts, in seconds. Late writes then
/// exclude only the newest rows from the comparison.
const RECENT_SECONDS: [i64; 3] = [3_600, 60, -1];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RangeSize {
    pub values: u64,
    /// The fixed cost of an export, as the number of values that take as long. It grows with the
    /// number of tables. Windows may have this many values, whatever the other limits are.
    pub overhead: u64,
}

impl std::iter::Sum for RangeSize {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::default(), |sum, size| Self {
            values: sum.values.saturating_add(size.values),
            overhead: sum.overhead.saturating_add(size.overhead),
        })
    }
}

/// What determines the windows of one database, apart from the number of its rows.
#[derive(Clone, Copy, Debug)]
pub struct WindowRequest<'a> {
    pub database: &'a DatabaseDefinition,
    /// The timestamps of the database's rows.
    pub bounds: TimeRange,
    /// The windows of the slices that can be reused. They do not overlap.
    pub stored: &'a [TimeRange],
    /// The start of the backup, in Unix seconds.
    pub now: i64,
}

#[derive(Clone, Copy)]
struct Window {
    range: TimeRange,
    values: u64,
    is_stored: bool,
}

impl WindowRequest<'_> {
    /// Returns adjacent, ascending windows, from the earliest possible timestamp until at least
    /// `now`. Neither a wrong size nor wrong bounds can therefore exclude a row from the backup.
    pub fn plan(
        self,
        size: &dyn Fn(TimeRange) -> QueryResult<RangeSize>,
    ) -> QueryResult<Vec<TimeRange>> {
        let Self { database, mut bounds, stored, now } = self;
        let present = database.ticks(now.saturating_add(1));
        let settled = database.ticks(now.saturating_sub(RECENT_SECONDS[0]));
        if bounds.end > settled {
            bounds.end = bounds.end.max(present);
        }
        let stored = Vec::from_iter(stored.iter().filter(|range| range.overlaps(bounds)));
        let edges = || stored.iter().flat_map(|range| [range.start, range.end]);
        let hull = TimeRange {
            start: edges().fold(bounds.start, i64::min),
            end: edges().fold(bounds.end, i64::max),
        };
        let ranges = hull.cut(edges());
        let sizes = gather(ranges.iter().map(|range| size(*range)))?;
        let overhead = sizes.iter().map(|size| size.overhead).max().unwrap_or(0);
        let total = sizes.iter().copied().sum::<RangeSize>().values;
        let limit = (total / WINDOWS_MIN).clamp(VALUES_MIN, VALUES_MAX).max(overhead);
        let divided = ranges.iter().zip(sizes).map(|(range, RangeSize { values, .. })| {
            if stored.contains(&range) && values <= VALUES_MAX.max(limit) {
                Ok(vec![Window { range: *range, values, is_stored: true }])
            } else {
                divide(*range, limit, size)
            }
        });
        let inner = join(gather(divided)?.concat(), limit);
        let all = TimeRange { start: i64::MIN, end: hull.end.max(present) };
        let mut cuts = Vec::new();
        for Window { range, values, .. } in inner {
            cuts.extend([range.start, range.end]);
            // A window with recent rows has the slowest checksums, and is never reused.
            if (range.start..range.end).contains(&settled) && values > VALUES_MIN.max(overhead) {
                cuts.push(settled);
            }
        }
        Ok(all.cut(cuts))
    }
}

/// The recursion ends because each part is shorter than its range.
fn divide(
    range: TimeRange,
    limit: u64,
    size: &dyn Fn(TimeRange) -> QueryResult<RangeSize>,
) -> QueryResult<Vec<Window>> {
    let values = size(range)?.values;
    let parts = range.split((values / limit + 1).min(PARTS_MAX));
    if values <= limit || parts.len() == 1 {
        return Ok(vec![Window { range, values, is_stored: false }]);
    }
    Ok(gather(parts.into_iter().map(|part| divide(part, limit, size)))?.concat())
}

/// Joins each new window with as many of its predecessors as fit. Otherwise, every backup would add
/// a small window for good. The result is in descending order.
fn join(windows: Vec<Window>, limit: u64) -> Vec<Window> {
    let mut joined: Vec<Window> = Vec::new();
    for window in windows.into_iter().rev() {
        let has_room = |next: &&mut Window| {
            !next.is_stored
                && (next.values > 0 || !window.is_stored)
                && next.values.saturating_add(window.values) <= limit
        };
        match joined.last_mut().filter(has_room) {
            Some(next) => {
                next.range.start = window.range.start;
                next.values += window.values;
            }
            None => joined.push(window),
        }
    }
    joined
}

/// Divides a window into the ranges that are fingerprinted separately. Only a window with recent or
/// expiring rows has several.
pub fn parts(database: &DatabaseDefinition, window: TimeRange, now: i64) -> Vec<TimeRange> {
    let recent = RECENT_SECONDS.map(|age| database.ticks(now.saturating_sub(age)));
    window.cut(recent.into_iter().chain(ranges::safe_horizon(database, now)))
}

/// Divides the rows without a timestamp, whose fingerprint is `rows`. Each large relational table is
/// a slice of its own, and the first slice has everything else. A table is never divided, because
/// only a single export reads a consistent state of it.
pub fn timeless_slices(
    database: &DatabaseDefinition,
    rows: &Fingerprint,
) -> Vec<DatabaseDefinition> {
    let is_large = |table: &TableShape| {
        table.time_column.is_none()
            && rows.get(&table.name).is_some_and(|digest| digest.count >= VALUES_MIN)
    };
    let (large, others): (Vec<_>, Vec<_>) = database.tables.iter().cloned().partition(is_large);
    let groups = [others].into_iter().chain(large.into_iter().map(|table| vec![table]));
    groups.map(|tables| DatabaseDefinition { tables, ..database.clone() }).collect()
}
