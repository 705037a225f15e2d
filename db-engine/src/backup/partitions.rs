//! Evidence that a time window is unchanged, from the files of its time partitions.
//!
//! The files lack the rows that are still in memory. Equal listings therefore prove something only
//! about the writes that preceded a complete checkpoint on every member.

use std::collections::BTreeMap;

use super::{Answers, DatabaseDefinition, Instruction, QueryResult, TimeRange};

pub trait PartitionFiles: Sync {
    /// True if the file layout of this release is known.
    fn supports(&self, version: &str) -> bool;

    fn summarize(
        &self,
        database: &DatabaseDefinition,
        windows: &[TimeRange],
        answers: &Answers,
    ) -> QueryResult<WindowSummaries>;

    /// A script whose output is a [`PartitionListing`].
    fn list(&self, database_id: u64) -> Instruction;

    /// A script whose output is [`Checkpoints`]. It fails if a flush has failed.
    fn checkpoints(&self) -> Instruction;
}

/// Everything outside the partitions that determines the rows of windows, such as tags and columns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WindowSummaries {
    pub database_id: u64,
    /// A window without rows has no entry.
    pub windows: BTreeMap<TimeRange, String>,
}

/// The files of one database on one member, by the first second of their partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionListing(BTreeMap<i64, Vec<String>>);

impl PartitionListing {
    /// Each line has a partition's first second, and text that changes with one of its files.
    pub fn parse(mut lines: Vec<String>) -> Option<Self> {
        lines.sort();
        let mut listing = Self::default();
        for line in lines {
            let start = line.split_once(' ')?.0.parse().ok()?;
            listing.0.entry(start).or_default().push(line);
        }
        Some(listing)
    }

    /// Returns the files that may have rows of a window. A partition lasts at most until the next.
    pub fn files(&self, window: TimeRange, ticks_per_second: i64) -> Vec<&String> {
        // The extra second covers any rounding of timestamps before 1970.
        let first = (window.start / ticks_per_second).saturating_sub(1);
        let last = (window.end / ticks_per_second).max(first);
        let enclosing = self.0.range(..=first).next_back().map_or(first, |(start, _)| *start);
        self.0.range(enclosing..=last).flat_map(|(_, files)| files).collect()
    }
}

/// One unique line for each of the last two checkpoints that a member has started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoints(pub Vec<String>);

impl Checkpoints {
    /// True if the files have every row that was in memory at the time of `earlier`.
    ///
    /// A checkpoint does not wait for a flush that is already running in the background. The
    /// interval until the second checkpoint gives such a flush time to finish.
    pub fn have_flushed(&self, earlier: &Self) -> bool {
        self.0.iter().filter(|line| !earlier.0.contains(line)).count() >= 2
    }
}
