//! The list of backups in a repository. It is built from the tags of restic's snapshots, so listing
//! reads no manifest.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::summary::{BackupFlag, BackupSeries, BackupSummary, Verification};

/// How long the files of a failed backup stay in the repository. Until then, a retry does not
/// upload them again.
pub(super) const ORPHAN_SECONDS: i64 = 7 * 86_400;

/// The amount of data that the check after a drill reads, in bytes.
const CHECKED_BYTES: u64 = 10 << 30;

/// The most parts into which restic divides a repository.
const PARTS_MAX: u64 = 256;

/// The tag with the number of a repository's check.
pub const CHECK: &str = "check";

/// One of the equal parts of a repository's data. `number` starts at 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckedPart {
    pub number: u64,
    pub count: u64,
}

/// A snapshot as `restic snapshots --json` lists it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResticSnapshot {
    pub id: String,
    #[serde(default)]
    pub tags: Vec<String>,
    #[serde(default)]
    pub summary: SnapshotSize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotSize {
    pub total_files_processed: u64,
    pub total_bytes_processed: u64,
}

impl ResticSnapshot {
    pub fn new(id: String, tags: Vec<String>) -> Self {
        Self { id, tags, summary: SnapshotSize::default() }
    }

    pub fn tag(&self, name: &str) -> Option<&str> {
        self.tags.iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='))
    }

    pub(super) fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.tag(name)?.parse().ok()
    }

    fn pools(&self) -> impl Iterator<Item = (String, u32)> {
        self.tags.iter().filter_map(|tag| {
            let (name, nodes) = tag.strip_prefix("pool=")?.split_once(':')?;
            Some((name.to_owned(), nodes.parse().ok()?))
        })
    }

    pub(super) fn series(&self) -> Option<BackupSeries> {
        let [stack, name, cluster_id] = ["stack", "name", "cluster-id"].map(|name| self.tag(name));
        Some(BackupSeries::new(stack?, name?, cluster_id?, self.tag("site").unwrap_or_default()))
    }

    fn flags(&self) -> impl Iterator<Item = BackupFlag> {
        let words = self.tags.iter().filter_map(|tag| tag.strip_prefix("flag="));
        words.filter_map(|word| serde_json::from_value(word.into()).ok())
    }

    fn shrunk_databases(&self) -> impl Iterator<Item = String> {
        self.tags.iter().filter_map(|tag| tag.strip_prefix(SHRUNK_PREFIX)).map(str::to_owned)
    }

    fn is(&self, kind: SnapshotKind) -> bool {
        self.tag(KIND) == Some(kind.word())
    }
}

/// The tag that marks tsinfra's snapshots. Other snapshots in the repository are never read or
/// deleted.
const KIND: &str = "tsinfra";

/// The start of each tag with one of [`BackupSummary::shrunk_databases`].
pub(super) const SHRUNK_PREFIX: &str = "shrunk=";

/// The tag with the time at which damage was found.
pub const FOUND: &str = "found";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotKind {
    Files,
    Slice,
    Manifest,
    Drill,
    /// The record that a restore found the backup damaged. It cancels the earlier drills. With the
    /// number of a slice, it applies to every backup that has this slice.
    Damage,
    /// The record of [`BackupFlag::Reviewed`].
    Review,
}

impl SnapshotKind {
    fn word(self) -> &'static str {
        match self {
            Self::Files => "files",
            Self::Slice => "slice",
            Self::Manifest => "manifest",
            Self::Drill => "drill",
            Self::Damage => "damage",
            Self::Review => "review",
        }
    }
}

impl BackupFlag {
    pub fn tag(self) -> String {
        format!("flag={}", self.word())
    }
}

impl BackupSummary {
    /// Returns the tags of one of the backup's snapshots.
    pub fn tags(&self, kind: SnapshotKind) -> Vec<String> {
        let Self { id, series, time, bytes, values, version, flags, .. } = self;
        let BackupSeries { stack, name, cluster_id, site } = series;
        let mut tags = vec![
            format!("{KIND}={}", kind.word()),
            format!("backup={id}"),
            format!("stack={stack}"),
            format!("name={name}"),
            format!("cluster-id={cluster_id}"),
            format!("time={time}"),
        ];
        tags.extend((!site.is_empty()).then(|| format!("site={site}")));
        match (kind, self.verified) {
            // Older releases would delete the slice with the backup that has uploaded it.
            (SnapshotKind::Slice, _) => tags.retain(|tag| !tag.starts_with("backup=")),
            (SnapshotKind::Manifest, _) => {
                tags.extend([format!("bytes={bytes}"), format!("values={values}")]);
                tags.extend(self.seconds.map(|seconds| format!("seconds={seconds}")));
                tags.push(format!("version={}", version.replace(',', "_")));
                tags.extend(flags.iter().map(|flag| flag.tag()));
                tags.extend(self.pools.iter().map(|(name, nodes)| format!("pool={name}:{nodes}")));
            }
            (SnapshotKind::Drill, Some(Verification { time, restore_seconds })) => {
                tags.extend([
                    format!("verified={time}"),
                    format!("restore-seconds={restore_seconds}"),
                ]);
            }
            _ => {}
        }
        tags
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    pub snapshots: Vec<ResticSnapshot>,
    /// The snapshot ID and the encoded text of the last manifest that was read. A backup needs its
    /// predecessor's manifest at its start and at its end.
    pub last_manifest: Option<(String, String)>,
}

impl Catalog {
    pub fn new(snapshots: Vec<ResticSnapshot>) -> Self {
        Self { snapshots, last_manifest: None }
    }

    pub(super) fn of_kind(&self, kind: SnapshotKind) -> impl Iterator<Item = &ResticSnapshot> {
        self.snapshots.iter().filter(move |snapshot| snapshot.is(kind))
    }

    /// Returns the complete backups, oldest first.
    pub fn backups(&self) -> Vec<BackupSummary> {
        let mut drills: BTreeMap<&str, Verification> = BTreeMap::new();
        for drill in self.of_kind(SnapshotKind::Drill) {
            let times = drill.number("verified").zip(drill.number("restore-seconds"));
            if let Some((id, (time, restore_seconds))) = drill.tag("backup").zip(times) {
                let newest = drills.entry(id).or_default();
                *newest = Verification { time, restore_seconds }.max(*newest);
            }
        }
        let mut flags: BTreeMap<&str, Vec<BackupFlag>> = BTreeMap::new();
        for damage in self.of_kind(SnapshotKind::Damage) {
            let ids = Vec::from_iter(
                damage.tag("backup").into_iter().chain(self.backups_with_slice(damage)),
            );
            let mut verified = ids.iter().filter_map(|id| drills.get(id));
            if verified.all(|drill| Some(drill.time) <= damage.number(FOUND)) {
                for id in ids {
                    drills.remove(id);
                    flags.entry(id).or_default().push(BackupFlag::Damaged);
                }
            }
        }
        for review in self.of_kind(SnapshotKind::Review) {
            let id = review.tag("backup").unwrap_or_default();
            flags.entry(id).or_default().extend(review.flags().chain([BackupFlag::Reviewed]));
        }
        let summary = |manifest: &ResticSnapshot| {
            let id = manifest.tag("backup")?;
            Some(BackupSummary {
                id: id.to_owned(),
                series: manifest.series()?,
                time: manifest.number("time")?,
                bytes: manifest.number("bytes")?,
                values: manifest.number("values")?,
                seconds: manifest.number("seconds"),
                pools: manifest.pools().collect(),
                shrunk_databases: manifest.shrunk_databases().collect(),
                verified: drills.get(id).copied(),
                version: manifest.tag("version").unwrap_or_default().to_owned(),
                flags: manifest
                    .flags()
                    .chain(flags.get(id).into_iter().flatten().copied())
                    .collect(),
            })
        };
        let manifests = self.of_kind(SnapshotKind::Manifest);
        let mut backups: Vec<BackupSummary> = manifests.filter_map(summary).collect();
        backups.sort_by(|one, other| (one.time, &one.id).cmp(&(other.time, &other.id)));
        backups.dedup_by(|one, other| one.id == other.id);
        backups
    }

    /// Returns the number of the next check. Each drill record has the number of its own.
    pub fn next_check(&self) -> u64 {
        let numbers =
            self.of_kind(SnapshotKind::Drill).filter_map(|drill| drill.number::<u64>(CHECK));
        numbers.max().map_or(0, |last| last.saturating_add(1))
    }

    /// Returns the part that the next check reads. The largest backup stands for the repository's
    /// size.
    pub fn next_part(&self) -> CheckedPart {
        let bytes = self.backups().iter().map(|backup| backup.bytes).max().unwrap_or(0);
        let count = bytes.div_ceil(CHECKED_BYTES).clamp(1, PARTS_MAX);
        CheckedPart { number: self.next_check() % count + 1, count }
    }

    /// Returns the ID of the snapshot that holds a backup's manifest.
    pub fn manifest(&self, id: &str) -> Option<&str> {
        let mut manifests = self.of_kind(SnapshotKind::Manifest);
        manifests
            .find(|snapshot| snapshot.tag("backup") == Some(id))
            .map(|snapshot| snapshot.id.as_str())
    }

    /// Returns the snapshots to delete with the backups `expired`: first their manifests, then
    /// everything else. The second list includes what failed backups of the series have left.
    pub fn snapshots_to_delete(
        &self,
        series: &BackupSeries,
        expired: &BTreeSet<String>,
        now: i64,
    ) -> [Vec<String>; 2] {
        let complete: BTreeSet<&str> = self
            .of_kind(SnapshotKind::Manifest)
            .filter_map(|snapshot| snapshot.tag("backup"))
            .collect();
        let damaged = self.backups().into_iter().filter(|backup| backup.has(BackupFlag::Damaged));
        let damaged = &BTreeSet::from_iter(damaged.map(|backup| backup.id)) - expired;
        let is_deleted = |snapshot: &&ResticSnapshot| {
            let Some((id, time)) = snapshot.tag("backup").zip(snapshot.number::<i64>("time"))
            else {
                return false;
            };
            let is_orphan = !complete.contains(id) && now.saturating_sub(time) > ORPHAN_SECONDS;
            snapshot.tag(KIND).is_some()
                && snapshot.series().is_some_and(|own| series.includes(&own))
                && (expired.contains(id) || is_orphan)
                // The record of a damaged slice stays with the other backups that have the slice.
                && !self.backups_with_slice(snapshot).iter().any(|id| damaged.contains(*id))
        };
        let (manifests, others): (Vec<_>, Vec<_>) = self
            .snapshots
            .iter()
            .filter(is_deleted)
            .partition(|snapshot| snapshot.is(SnapshotKind::Manifest));
        let others = others.into_iter().chain(self.unused_slices(series, expired, now)).collect();
        [manifests, others]
            .map(|all: Vec<_>| all.into_iter().map(|snapshot| snapshot.id.clone()).collect())
    }
}
