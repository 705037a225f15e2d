//! Divides a database's history into the time ranges that a backup fingerprints separately.
//!
//! Late writes change the newest rows, and a TTL removes the oldest. The ranges are therefore short
//! at both ends, so that such a change excludes few rows from the comparison.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::DatabaseDefinition;

/// The distances of the range boundaries from either end, in seconds: a minute, an hour, a day, 30
/// days and a year.
const STEPS: [i64; 5] = [60, 3_600, 86_400, 2_592_000, 31_536_000];

/// Like [`STEPS`], in the time that one data file covers. A range is then at most a few times as
/// long as it is old, which limits the rows that a late write causes to be counted again.
const FILES_PER_STEP: [i64; 4] = [1, 4, 16, 64];

/// Each range costs IoTDB about 1 ms per series, even without rows. With more series than this,
/// a database gets only a few of the boundaries.
const SERIES_MAX: usize = 2_000;

/// Rows that expire within this many seconds are not fingerprinted, because they could expire
/// during the backup.
const EXPIRY_MARGIN: i64 = 3_600;

/// A half-open range of timestamps, in the database's precision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TimeRange {
    pub start: i64,
    pub end: i64,
}

impl TimeRange {
    /// The range that stands for the rows without a timestamp.
    pub const TIMELESS: Self = Self { start: 0, end: 0 };

    pub fn overlaps(self, other: Self) -> bool {
        self.start.max(other.start) < self.end.min(other.end)
    }

    /// Divides the range at those `cuts` that are inside it.
    pub fn cut(self, cuts: impl IntoIterator<Item = i64>) -> Vec<Self> {
        let all = cuts.into_iter().chain([self.start, self.end]);
        let cuts: BTreeSet<i64> = all.filter(|cut| (self.start..=self.end).contains(cut)).collect();
        let pairs = cuts.iter().zip(cuts.iter().skip(1));
        pairs.map(|(start, end)| Self { start: *start, end: *end }).collect()
    }

    /// Divides the range into at most `count` adjacent parts of equal length.
    pub fn split(self, count: u64) -> Vec<Self> {
        let length = self.end.abs_diff(self.start).div_ceil(count.max(1));
        let next = |start: &i64| {
            Some(start.saturating_add_unsigned(length))
                .filter(|next| next > start && *next < self.end)
        };
        let part = |start: i64| Self { start, end: next(&start).unwrap_or(self.end) };
        std::iter::successors(Some(self.start), next).map(part).collect()
    }

    /// Returns the parts of this range before and after `other`.
    pub fn without(self, other: Self) -> Vec<Self> {
        let parts = [
            Self { end: self.end.min(other.start), ..self },
            Self { start: self.start.max(other.end), ..self },
        ];
        parts.into_iter().filter(|part| part.start < part.end).collect()
    }
}

/// Returns the timestamp below which rows may have expired at `now`, which is in Unix seconds.
pub fn expiry_horizon(database: &DatabaseDefinition, now: i64) -> Option<i64> {
    let retention = i64::try_from(database.retention_seconds?).unwrap_or(i64::MAX);
    Some(database.ticks(now.saturating_sub(retention)))
}

/// True if rows in `range` may have expired at `now`, which is in Unix seconds.
pub fn has_expired_rows(database: &DatabaseDefinition, range: TimeRange, now: i64) -> bool {
    range.start < range.end
        && expiry_horizon(database, now).is_some_and(|horizon| range.start < horizon)
}

/// Returns the timestamp below which rows may expire during a backup that starts at `now`.
pub fn safe_horizon(database: &DatabaseDefinition, now: i64) -> Option<i64> {
    let half_life = database.retention_seconds.and_then(|seconds| i64::try_from(seconds / 2).ok());
    let margin = half_life.unwrap_or(EXPIRY_MARGIN).min(EXPIRY_MARGIN);
    expiry_horizon(database, now.saturating_add(margin))
}

/// Divides `bounds` into ascending, adjacent ranges. They end at the cut-off time, which is `now`
/// or the newest row if that is older. They start after the rows that expire soon.
///
/// `file_seconds` is the time that each data file covers. With it, the boundaries that are more than
/// a day from either end lie between files, and most of them stay the same in the next backup.
pub fn divide(
    database: &DatabaseDefinition,
    bounds: TimeRange,
    now: i64,
    file_seconds: Option<i64>,
) -> Vec<TimeRange> {
    let horizon = safe_horizon(database, now);
    let start = bounds.start.max(horizon.unwrap_or(i64::MIN));
    let end = bounds.end.min(database.ticks(now.saturating_add(1)));
    let series: usize = database.tables.iter().map(|table| table.columns.len()).sum();
    let has_many_series = series > SERIES_MAX;
    let [_, hour, day, month, _] = STEPS;
    let mut steps = if has_many_series { vec![day, month] } else { STEPS.into() };
    let mut cuts = Vec::new();
    if let Some(file_seconds) = file_seconds {
        steps.retain(|step| *step <= day);
        for files in FILES_PER_STEP {
            let length = database.ticks(file_seconds.saturating_mul(files)).max(1);
            let round_down = |time: i64| time.saturating_sub(time.rem_euclid(length));
            cuts.push(round_down(end.saturating_sub(length)));
            cuts.extend(horizon.map(|horizon| round_down(horizon).saturating_add(length)));
        }
    }
    if has_many_series {
        cuts.push(database.ticks(now.saturating_sub(hour)));
    } else {
        cuts.extend(steps.iter().map(|step| end.saturating_sub(database.ticks(*step))));
    }
    if let Some(horizon) = horizon {
        cuts.extend(steps.iter().map(|step| horizon.saturating_add(database.ticks(*step))));
    }
    TimeRange { start, end }.cut(cuts)
}
