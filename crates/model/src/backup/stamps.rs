//! Stamps identify the files of a window on the source. While its stamp stays the same, a window
//! needs no new checksum.

use std::collections::BTreeMap;

use db_engine::backup::partitions::PartitionListing;
use db_engine::backup::{DatabaseDefinition, TimeRange};
use serde::{Deserialize, Serialize};

use super::slices::hash;

const DEFAULT_RECHECK_PERCENT: u8 = 5;

/// A checksum of this many values takes less time than the wait for two checkpoints.
const SKIPPED_VALUES_MIN: u64 = 50_000_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp(String);

impl Stamp {
    pub(super) fn of(content: &serde_json::Value) -> Self {
        Self(hash(&content.to_string()))
    }

    /// `members` is keyed by the ID and the version of each member. Returns `None` if no member has
    /// files for the window.
    pub fn new(
        database: &DatabaseDefinition,
        window: TimeRange,
        summary: &str,
        members: &BTreeMap<String, PartitionListing>,
    ) -> Option<Self> {
        let files =
            members.values().map(|listing| listing.files(window, database.ticks_per_second.max(1)));
        let files = BTreeMap::from_iter(members.keys().zip(files));
        if files.values().all(Vec::is_empty) {
            return None;
        }
        Some(Self::of(&serde_json::json!([summary, files])))
    }
}

/// A manifest's record that a slice has the rows of the files with this stamp.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StampedSlice {
    pub stamp: Stamp,
    pub snapshot: String,
    /// When a checksum last proved the record, in Unix seconds.
    pub checked: i64,
}

/// Returns how many of the `windows` with an unchanged stamp get a checksum anyway. Together, those
/// windows have `values`.
pub fn recheck_count(windows: usize, values: u64, percent: Option<u8>) -> usize {
    let percent = match percent {
        Some(percent) => percent,
        None if values < SKIPPED_VALUES_MIN => 100,
        None => DEFAULT_RECHECK_PERCENT,
    };
    (windows * usize::from(percent)).div_ceil(100).min(windows)
}

/// How a backup has used the stamps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StampReport {
    /// The windows that were reused without a checksum.
    pub skipped: usize,
    pub rechecked: usize,
    /// The windows whose rows have changed although their stamp has not.
    pub missed: Vec<String>,
    /// Why the backup could not rely on some stamps, as a clause.
    pub obstacle: Option<String>,
}
