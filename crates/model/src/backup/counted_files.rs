//! Decides which row counts of a backup of data directories need no query.
//!
//! A range keeps its counts while its files stay the same and no table is dropped. The backup copies
//! all files in any case, so a wrong decision could only make a later comparison fail.

use std::collections::BTreeSet;

use db_engine::backup::cluster_files::{DataFile, TableCensus};
use db_engine::backup::{DatabaseDefinition, Fingerprint, TimeRange};
use serde::{Deserialize, Serialize};

use super::manifest::RangeFingerprint;
use super::stamps::Stamp;

/// A manifest's record that a range's counts are those of these files and tables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedFiles {
    pub stamp: Stamp,
    pub tables: TableCensus,
}

/// The data files of one database, from one replica of each group, directly after a flush.
#[derive(Clone, Debug, Default)]
pub struct FileListing(pub BTreeSet<DataFile>);

impl FileListing {
    /// Returns the time that each file covers, in seconds.
    pub fn file_seconds(&self) -> Option<i64> {
        self.0.iter().map(|file| file.seconds.end.saturating_sub(file.seconds.start)).max()
    }

    /// Returns `None` for the rows without a timestamp, which are not in these files.
    fn stamp(&self, database: &DatabaseDefinition, range: TimeRange) -> Option<Stamp> {
        if range == TimeRange::TIMELESS {
            return None;
        }
        let is_in_range = |file: &&DataFile| {
            let TimeRange { start, end } = file.seconds;
            range.overlaps(TimeRange { start: database.ticks(start), end: database.ticks(end) })
        };
        let files = Vec::from_iter(self.0.iter().filter(is_in_range));
        // A count is the number of values, so it also depends on the columns.
        Some(Stamp::of(&serde_json::json!([files, database.widths, database.unreadable])))
    }
}

/// The state of a database before its rows are counted.
#[derive(Clone, Debug)]
pub struct CountBaseline {
    pub files: FileListing,
    pub tables: TableCensus,
    /// The ranges of the previous backup, if all of its tables still exist.
    pub earlier: Vec<RangeFingerprint>,
}

impl CountBaseline {
    /// Returns the previous backup's counts, if they are still valid.
    pub fn known_counts(
        &self,
        database: &DatabaseDefinition,
        range: TimeRange,
    ) -> Option<&Fingerprint> {
        let earlier = self.earlier.iter().find(|earlier| earlier.range == range)?;
        let is_same = earlier.counted.as_ref()?.stamp == self.files.stamp(database, range)?;
        is_same.then_some(&earlier.stable.series)
    }

    /// Returns a record if the counts from before the cut are those of the `cut`. `later_tables` is
    /// a census from after the cut, for the time of this baseline's census.
    pub fn confirm(
        &self,
        database: &DatabaseDefinition,
        range: TimeRange,
        cut: &FileListing,
        later_tables: &TableCensus,
    ) -> Option<CountedFiles> {
        let stamp = self.files.stamp(database, range)?;
        let is_same = *later_tables == self.tables && cut.stamp(database, range)? == stamp;
        is_same.then(|| CountedFiles { stamp, tables: self.tables.clone() })
    }
}
