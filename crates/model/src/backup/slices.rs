//! The slices in a repository: which of them a backup can reuse, and which retention deletes.
//!
//! The slices of a series are numbered. A manifest's tags list the numbers of its slices, so neither
//! decision reads a manifest. The slices of an interrupted backup can be reused like any others.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use db_engine::backup::{Fingerprint, TimeRange};
use sha2::{Digest as _, Sha256};

use super::catalog::{Catalog, ORPHAN_SECONDS, ResticSnapshot, SnapshotKind};
use super::manifest::MemberFiles;
use super::summary::{BackupFlag, BackupSeries, BackupSummary};
use crate::k8s::fields::hex;

/// The most ranges of numbers in a manifest's tag, which is part of a URL.
const RUNS_MAX: usize = 256;

const NUMBER: &str = "number";

/// The tag that `restic repair snapshots` adds to a snapshot that has lost files.
const REPAIRED: &str = "repaired";

/// The numbers of the slices that a manifest names, and possibly a few more.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SliceNumbers(Vec<RangeInclusive<u64>>);

impl SliceNumbers {
    /// Joins the closest ranges until they fit into a tag.
    pub fn new(numbers: &BTreeSet<u64>) -> Self {
        let numbers = Vec::from_iter(numbers.iter().copied());
        let runs = |bits: u32| {
            let runs = numbers.chunk_by(|one, next| next - one <= 1 << bits);
            Vec::from_iter(runs.map(|run| run[0]..=run[run.len() - 1]))
        };
        Self((0..u64::BITS).map(runs).find(|runs| runs.len() <= RUNS_MAX).unwrap_or_default())
    }

    pub fn tag(&self) -> Option<String> {
        let runs = self.0.iter().map(|run| format!("{}:{}", run.start(), run.end()));
        (!self.0.is_empty()).then(|| format!("slices={}", Vec::from_iter(runs).join(".")))
    }

    /// An invalid range stands for all numbers.
    fn of<'a>(manifests: impl Iterator<Item = &'a ResticSnapshot>) -> Self {
        let parse = |run: &str| {
            let (first, last) = run.split_once(':')?;
            Some(first.parse().ok()?..=last.parse().ok()?)
        };
        let runs = manifests.filter_map(|manifest| manifest.tag("slices"));
        let runs = runs.flat_map(|runs| runs.split('.'));
        Self(runs.map(|run| parse(run).unwrap_or(0..=u64::MAX)).collect())
    }

    fn contains(&self, slice: &ResticSnapshot) -> bool {
        let number = slice.number(NUMBER);
        number.is_some_and(|number| self.0.iter().any(|run| run.contains(&number)))
    }
}

/// Identifies the rows of a slice.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SliceContent {
    /// A hash, because a tag cannot contain every name.
    database: String,
    range: TimeRange,
    revision: String,
}

impl SliceContent {
    /// Returns `None` if the fingerprint could miss a change. A different `version` of the database
    /// may export the same rows differently.
    pub fn new(
        database: &str,
        range: TimeRange,
        version: &str,
        rows: &Fingerprint,
    ) -> Option<Self> {
        if rows.values().any(|digest| digest.needs_export) {
            return None;
        }
        let tables = rows.iter().map(|(name, digest)| Some((name, digest.count, digest.revision?)));
        let tables = tables.collect::<Option<Vec<_>>>()?;
        let revision = hash(&serde_json::json!([version, tables]).to_string());
        Some(Self { database: hash(database), range, revision })
    }

    fn parse(slice: &ResticSnapshot) -> Option<Self> {
        Some(Self {
            database: slice.tag("database")?.to_owned(),
            range: TimeRange { start: slice.number("start")?, end: slice.number("end")? },
            revision: slice.tag("revision")?.to_owned(),
        })
    }
}

pub(super) fn hash(text: &str) -> String {
    hex(&Sha256::digest(text))[..32].to_owned()
}

fn number_tag(number: u64) -> String {
    format!("{NUMBER}={number}")
}

/// Returns the tags of a new slice. Without a `content`, no later backup reuses the slice.
pub fn tags(backup: &BackupSummary, number: u64, content: Option<&SliceContent>) -> Vec<String> {
    let mut tags = backup.tags(SnapshotKind::Slice);
    tags.push(number_tag(number));
    if let Some(SliceContent { database, range: TimeRange { start, end }, revision }) = content {
        tags.extend([format!("database={database}"), format!("revision={revision}")]);
        tags.extend([format!("start={start}"), format!("end={end}")]);
    }
    tags
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSlice {
    pub number: u64,
    /// The snapshot, without its unit.
    pub files: MemberFiles,
}

/// The slices of one series that a new backup can reuse.
#[derive(Clone, Debug, Default)]
pub struct SliceStore {
    slices: BTreeMap<SliceContent, StoredSlice>,
    /// A number that no slice and no manifest has.
    pub next_number: u64,
}

impl SliceStore {
    pub fn new(catalog: &Catalog, series: &BackupSeries) -> Self {
        let backups = catalog.backups().into_iter();
        let damaged = backups.filter(|backup| backup.has(BackupFlag::Damaged));
        let damaged = BTreeSet::from_iter(damaged.map(|backup| backup.id));
        let suspect = catalog.slice_numbers(series, |id| damaged.contains(id));
        let named = catalog.slice_numbers(series, |_| true).0;
        let last = named.iter().map(|run| *run.end()).filter(|end| *end < u64::MAX).max();
        let all = catalog.of_series(SnapshotKind::Slice, series);
        let numbered = all.filter_map(|slice| Some((slice.number::<u64>(NUMBER)?, slice)));
        let numbered = BTreeMap::from_iter(numbered);
        let last = last.max(numbered.keys().next_back().copied()).unwrap_or(0);
        let reusable = numbered.into_iter().filter_map(|(number, slice)| {
            let is_sound =
                !suspect.contains(slice) && !slice.tags.iter().any(|tag| tag == REPAIRED);
            let files = MemberFiles {
                snapshot: slice.id.clone(),
                files: slice.summary.total_files_processed,
                bytes: slice.summary.total_bytes_processed,
                ..MemberFiles::default()
            };
            Some((SliceContent::parse(slice).filter(|_| is_sound)?, StoredSlice { number, files }))
        });
        Self { slices: reusable.collect(), next_number: last.saturating_add(1) }
    }

    pub fn find(&self, content: &SliceContent) -> Option<&StoredSlice> {
        self.slices.get(content)
    }

    pub fn by_snapshot(&self) -> BTreeMap<&String, &StoredSlice> {
        self.slices.values().map(|slice| (&slice.files.snapshot, slice)).collect()
    }

    /// Returns the windows of a database's slices. Of overlapping windows, the newest counts.
    pub fn windows(&self, database: &str) -> Vec<TimeRange> {
        let database = hash(database);
        let own = self.slices.iter().filter(|(content, _)| {
            content.database == database && content.range != TimeRange::TIMELESS
        });
        let own = BTreeMap::from_iter(own.map(|(content, slice)| (slice.number, content.range)));
        let mut windows: Vec<TimeRange> = Vec::new();
        for range in own.into_values().rev() {
            if !windows.iter().any(|newer| newer.overlaps(range)) {
                windows.push(range);
            }
        }
        windows
    }
}

impl Catalog {
    fn of_series<'a>(
        &'a self,
        kind: SnapshotKind,
        series: &BackupSeries,
    ) -> impl Iterator<Item = &'a ResticSnapshot> {
        self.of_kind(kind).filter(move |snapshot| snapshot.series().as_ref() == Some(series))
    }

    /// Returns the slices that the backups with the selected IDs name.
    fn slice_numbers(&self, series: &BackupSeries, selects: impl Fn(&str) -> bool) -> SliceNumbers {
        let manifests = self.of_series(SnapshotKind::Manifest, series);
        SliceNumbers::of(manifests.filter(|one| selects(one.tag("backup").unwrap_or_default())))
    }

    /// Returns the tag with which a record refers to a snapshot, if that is a slice.
    pub fn slice_tag(&self, snapshot: &str) -> Option<String> {
        let slice = self.of_kind(SnapshotKind::Slice).find(|slice| slice.id == snapshot)?;
        slice.number(NUMBER).map(number_tag)
    }

    /// Returns the IDs of the backups that have the slice to which a record refers.
    pub(super) fn backups_with_slice(&self, record: &ResticSnapshot) -> Vec<&str> {
        let Some(series) = record.tag(NUMBER).and(record.series()) else { return Vec::new() };
        let manifests = self.of_kind(SnapshotKind::Manifest).filter(|manifest| {
            manifest.series().as_ref() == Some(&series)
                && SliceNumbers::of([*manifest].into_iter()).contains(record)
        });
        manifests.filter_map(|manifest| manifest.tag("backup")).collect()
    }

    /// Returns the slices that only the `expired` backups name, and the old ones of failed backups.
    pub(super) fn unused_slices<'a>(
        &'a self,
        series: &BackupSeries,
        expired: &BTreeSet<String>,
        now: i64,
    ) -> impl Iterator<Item = &'a ResticSnapshot> {
        let kept = self.slice_numbers(series, |id| !expired.contains(id));
        let released = self.slice_numbers(series, |id| expired.contains(id));
        self.of_series(SnapshotKind::Slice, series).filter(move |slice| {
            let is_old = |time: i64| now.saturating_sub(time) > ORPHAN_SECONDS;
            !kept.contains(slice)
                && (released.contains(slice) || slice.number("time").is_some_and(is_old))
        })
    }
}
