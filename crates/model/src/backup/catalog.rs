//! The list of backups in a repository. It is built from the tags of restic's snapshots, so listing
//! reads no manifest.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::k8s::fields::hex;
use crate::stack::RestoreSource;
use crate::wording::summarize_names;

/// How long the files of a failed backup stay in the repository. Until then, a retry does not
/// upload them again.
const ORPHAN_SECONDS: i64 = 7 * 86_400;

/// A snapshot as `restic snapshots --json` lists it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResticSnapshot {
    pub id: String,
    #[serde(default)]
    pub tags: Vec<String>,
}

impl ResticSnapshot {
    pub fn tag(&self, name: &str) -> Option<&str> {
        self.tags.iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='))
    }

    fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.tag(name)?.parse().ok()
    }

    fn series(&self) -> Option<BackupSeries> {
        let [stack, name, cluster_id] = ["stack", "name", "cluster-id"].map(|name| self.tag(name));
        Some(BackupSeries::new(stack?, name?, cluster_id?))
    }

    fn is(&self, kind: SnapshotKind) -> bool {
        self.tag(KIND) == Some(kind.word())
    }
}

/// The tag that marks tsinfra's snapshots. Other snapshots in the repository are never read or
/// deleted.
const KIND: &str = "tsinfra";

/// The tag with the time at which damage was found.
pub const FOUND: &str = "found";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotKind {
    Files,
    Manifest,
    Drill,
    /// The record that a restore found the backup damaged. It cancels the earlier drills.
    Damage,
}

impl SnapshotKind {
    fn word(self) -> &'static str {
        match self {
            Self::Files => "files",
            Self::Manifest => "manifest",
            Self::Drill => "drill",
            Self::Damage => "damage",
        }
    }
}

/// The backups to which one retention policy applies. A re-created cluster has a new ID, so its
/// backups never displace those of its predecessor.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BackupSeries {
    pub stack: String,
    /// The `NAME` of `[backup.NAME]`.
    pub name: String,
    pub cluster_id: String,
}

impl BackupSeries {
    pub fn new(stack: &str, name: &str, cluster_id: &str) -> Self {
        // restic splits tags at commas.
        Self {
            stack: stack.to_owned(),
            name: name.to_owned(),
            cluster_id: cluster_id.replace(',', "_"),
        }
    }

    /// Returns the ID of the backup that starts at `time`, such as `20260301-020000-5e1f`.
    pub fn backup_id(&self, time: i64) -> String {
        let digest = hex(&Sha256::digest(format!("{self:?}")));
        let time = jiff::Timestamp::from_second(time).unwrap_or_default();
        format!("{}-{}", time.strftime("%Y%m%d-%H%M%S"), &digest[..4])
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSummary {
    pub id: String,
    #[serde(flatten)]
    pub series: BackupSeries,
    /// The start of the backup in Unix seconds. The backup has every row that was acknowledged
    /// before this time.
    pub time: i64,
    /// The size of the files, before deduplication and compression.
    pub bytes: u64,
    /// The number of values in the fingerprints.
    pub values: u64,
    /// The newest successful drill.
    pub verified: Option<Verification>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Verification {
    pub time: i64,
    pub restore_seconds: u64,
}

impl BackupSummary {
    /// Returns the tags of one of the backup's snapshots.
    pub fn tags(&self, kind: SnapshotKind) -> Vec<String> {
        let Self {
            id, series: BackupSeries { stack, name, cluster_id }, time, bytes, values, ..
        } = self;
        let mut tags = vec![
            format!("{KIND}={}", kind.word()),
            format!("backup={id}"),
            format!("stack={stack}"),
            format!("name={name}"),
            format!("cluster-id={cluster_id}"),
            format!("time={time}"),
        ];
        match (kind, self.verified) {
            (SnapshotKind::Manifest, _) => {
                tags.extend([format!("bytes={bytes}"), format!("values={values}")])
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

/// The reason that a catalog has no single backup to restore.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupChoiceError {
    #[error("backup {id} does not exist. {repository} has {known}")]
    UnknownId { id: String, repository: String, known: String },
    #[error(
        "{repository} has the backups of several clusters. Set `at` to one of their IDs. The \
         newest are {newest}"
    )]
    SeveralClusters { repository: String, newest: String },
    #[error("{repository} has no backup{origin}")]
    NoBackup { repository: String, origin: String },
    /// After a loss, the newest backup can be that of an empty replacement cluster.
    #[error(
        "the newest backup, {}, has {} values, but backup {} of an earlier cluster has {}. Choose \
         one of them with `at` or --at",
        newest.id, newest.values, earlier.id, earlier.values
    )]
    EarlierIsLarger { newest: Box<BackupSummary>, earlier: Box<BackupSummary> },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    pub snapshots: Vec<ResticSnapshot>,
}

impl Catalog {
    fn of_kind(&self, kind: SnapshotKind) -> impl Iterator<Item = &ResticSnapshot> {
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
        for damage in self.of_kind(SnapshotKind::Damage) {
            let (id, time) = (damage.tag("backup").unwrap_or_default(), damage.number(FOUND));
            if drills.get(id).is_some_and(|drill| Some(drill.time) <= time) {
                drills.remove(id);
            }
        }
        let summary = |manifest: &ResticSnapshot| {
            let id = manifest.tag("backup")?;
            Some(BackupSummary {
                id: id.to_owned(),
                series: manifest.series()?,
                time: manifest.number("time")?,
                bytes: manifest.number("bytes")?,
                values: manifest.number("values")?,
                verified: drills.get(id).copied(),
            })
        };
        let manifests = self.of_kind(SnapshotKind::Manifest);
        let mut backups: Vec<BackupSummary> = manifests.filter_map(summary).collect();
        backups.sort_by(|one, other| (one.time, &one.id).cmp(&(other.time, &other.id)));
        backups.dedup_by(|one, other| one.id == other.id);
        backups
    }

    /// Returns the ID of the snapshot that holds a backup's manifest.
    pub fn manifest(&self, id: &str) -> Option<&str> {
        let mut manifests = self.of_kind(SnapshotKind::Manifest);
        manifests
            .find(|snapshot| snapshot.tag("backup") == Some(id))
            .map(|snapshot| snapshot.id.as_str())
    }

    /// Selects the backup to restore.
    pub fn select(&self, source: &RestoreSource) -> Result<BackupSummary, BackupChoiceError> {
        let (mut backups, repository) = (self.backups(), source.repository.title());
        if let Some(id) = &source.id {
            let newest: Vec<&str> = backups.iter().rev().map(|backup| backup.id.as_str()).collect();
            let known =
                if newest.is_empty() { "no backups".to_owned() } else { summarize_names(&newest) };
            let missing = BackupChoiceError::UnknownId { id: id.clone(), repository, known };
            return backups.into_iter().find(|backup| backup.id == *id).ok_or(missing);
        }
        let maker =
            |backup: &BackupSummary| (backup.series.stack.clone(), backup.series.name.clone());
        backups
            .retain(|backup| source.made_by.as_ref().is_none_or(|wanted| *wanted == maker(backup)));
        let newest: BTreeMap<_, _> =
            backups.iter().map(|backup| (maker(backup), backup.id.clone())).collect();
        if newest.len() > 1 {
            let all = newest
                .iter()
                .map(|((stack, name), id)| format!("{id} (backup.{name} of stack `{stack}`)"));
            let newest = all.collect::<Vec<_>>().join(", ");
            return Err(BackupChoiceError::SeveralClusters { repository, newest });
        }
        let Some(newest) = backups.pop() else {
            let origin = |(stack, name): &(_, _)| format!(" from backup.{name} of stack `{stack}`");
            let origin = source.made_by.as_ref().map(origin).unwrap_or_default();
            return Err(BackupChoiceError::NoBackup { repository, origin });
        };
        let earlier: BTreeMap<_, _> =
            backups.iter().map(|backup| (&backup.series, backup)).collect();
        let earlier = earlier.into_values().filter(|backup| backup.series != newest.series);
        match earlier
            .filter(|backup| backup.values > newest.values)
            .max_by_key(|backup| backup.time)
        {
            None => Ok(newest),
            Some(larger) => Err(BackupChoiceError::EarlierIsLarger {
                newest: Box::new(newest),
                earlier: Box::new(larger.clone()),
            }),
        }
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
        let is_deleted = |snapshot: &&ResticSnapshot| {
            let Some((id, time)) = snapshot.tag("backup").zip(snapshot.number::<i64>("time"))
            else {
                return false;
            };
            let is_orphan = !complete.contains(id) && now.saturating_sub(time) > ORPHAN_SECONDS;
            snapshot.tag(KIND).is_some()
                && snapshot.series().as_ref() == Some(series)
                && (expired.contains(id) || is_orphan)
        };
        let (manifests, others): (Vec<_>, Vec<_>) = self
            .snapshots
            .iter()
            .filter(is_deleted)
            .partition(|snapshot| snapshot.is(SnapshotKind::Manifest));
        [manifests, others].map(|all| all.into_iter().map(|snapshot| snapshot.id.clone()).collect())
    }
}
