//! The manifest of a backup: everything that a restore needs apart from the files. It is stored as
//! compressed JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use db_engine::backup::cluster_files::RecordedMember;
use db_engine::backup::fingerprint::StableFingerprint;
use db_engine::backup::{
    DatabaseDefinition, Definitions, ExportUnit, FingerprintMethod, Omission, TimeRange,
};
use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use serde::{Deserialize, Serialize};

use super::counted_files::CountedFiles;
use super::stamps::StampedSlice;
use super::summary::BackupSummary;
use crate::sealed::Format;
use crate::stack::DatabaseRestore;

/// A manifest with a later major version is rejected. Unknown fields of a later minor version are
/// ignored.
pub const MANIFEST_FORMAT: Format = Format { major: 6, minor: 0 };

/// The limit for an uncompressed manifest. A series takes about 700 bytes, including its
/// fingerprints.
pub const MANIFEST_BYTES_MAX: u64 = 1 << 30;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BackupManifest {
    pub format: Format,
    pub backup: BackupSummary,
    pub cluster: String,
    pub engine: EngineKind,
    /// The database's version.
    pub version: String,
    pub tsinfra: String,
    /// What the backup does not contain is listed in `definitions.omitted` and
    /// `definitions.omitted_rows`.
    pub definitions: Definitions,
    /// The files of each member, by the member's address.
    pub members: BTreeMap<String, MemberFiles>,
    /// The members to create again, if the units are parts of their data directories.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub layout: Vec<RecordedMember>,
    /// The slices, each in a snapshot of its own, in the order in which a restore loads them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slices: Vec<MemberFiles>,
    /// The fingerprints of each database. The end of the last range is the database's cut-off time.
    pub fingerprints: BTreeMap<String, Vec<RangeFingerprint>>,
    /// Format 1 has only [`FingerprintMethod::Values`].
    #[serde(default)]
    pub method: FingerprintMethod,
    /// True if the replicas may have differed. The backup then has all replicas, and a restore can
    /// have more rows than the source reported.
    pub has_every_replica: bool,
    /// The members that were down, and exported nothing.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub down_members: BTreeSet<String>,
    /// The timestamps that each database had from before the cut until after it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub extents: BTreeMap<String, TimeRange>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberFiles {
    /// The ID of the restic snapshot. It is also the files' checksum: the SHA-256 at the root of
    /// restic's hash tree.
    pub snapshot: String,
    pub files: u64,
    pub bytes: u64,
    /// The bytes that the upload added to the repository, before compression.
    pub added_bytes: u64,
    pub units: Vec<ExportUnit>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RangeFingerprint {
    pub range: TimeRange,
    #[serde(flatten)]
    pub stable: StableFingerprint,
    /// Only the next backup reads this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<StampedSlice>,
    /// Like `source`, in a backup of data directories.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counted: Option<CountedFiles>,
}

impl RangeFingerprint {
    pub fn new(range: TimeRange, stable: StableFingerprint) -> Self {
        Self { range, stable, source: None, counted: None }
    }

    pub fn values(&self) -> u64 {
        let (stable, changed) = self.stable.counts();
        stable.saturating_add(changed)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    #[error(
        "the manifest exceeds {MANIFEST_BYTES_MAX} bytes, because the cluster has too many series"
    )]
    TooLarge,
    #[error("{0}")]
    Encoding(String),
    #[error("the backup's manifest is corrupt: {0}")]
    Corrupt(String),
    #[error("the backup's manifest has format {0}. Upgrade tsinfra to restore this backup")]
    UnsupportedFormat(Format),
}

impl BackupManifest {
    /// Returns the earliest format that has all of this manifest's fields, so that earlier releases
    /// can restore the backup if possible.
    pub fn required_format(&self) -> Format {
        if self.fingerprints.values().flatten().any(|part| part.stable.has_export_hashes()) {
            Format { major: 6, minor: 0 }
        } else if self.layout.is_empty() {
            Format { major: 4, minor: 1 }
        } else if self.fingerprints.values().flatten().any(|part| part.counted.is_some()) {
            Format { major: 5, minor: 1 }
        } else {
            Format { major: 5, minor: 0 }
        }
    }

    /// Returns the compressed manifest in Base64.
    ///
    /// # Errors
    /// The manifest is too large to be read again.
    pub fn encode(&self) -> Result<String, ManifestError> {
        let json =
            serde_json::to_vec(self).map_err(|error| ManifestError::Encoding(error.to_string()))?;
        if json.len() as u64 > MANIFEST_BYTES_MAX {
            return Err(ManifestError::TooLarge);
        }
        let mut compressed = Vec::new();
        let read =
            GzEncoder::new(json.as_slice(), Compression::fast()).read_to_end(&mut compressed);
        read.map(|_| STANDARD.encode(compressed))
            .map_err(|error| ManifestError::Encoding(error.to_string()))
    }

    /// Reverses [`Self::encode`]. Line breaks are ignored.
    ///
    /// # Errors
    /// The manifest is corrupt, or has a different major version.
    pub fn decode(text: &str) -> Result<Self, ManifestError> {
        #[derive(Deserialize)]
        struct Versioned {
            format: Format,
        }
        let invalid = |error: &dyn std::fmt::Display| ManifestError::Corrupt(error.to_string());
        let compressed =
            STANDARD.decode(text.replace(['\n', '\r'], "")).map_err(|error| invalid(&error))?;
        let mut json = Vec::new();
        let read =
            GzDecoder::new(compressed.as_slice()).take(MANIFEST_BYTES_MAX).read_to_end(&mut json);
        read.map_err(|error| invalid(&error))?;
        let Versioned { format } =
            serde_json::from_slice(&json).map_err(|error| invalid(&error))?;
        if format.major > MANIFEST_FORMAT.major {
            return Err(ManifestError::UnsupportedFormat(format));
        }
        let mut manifest: Self = serde_json::from_slice(&json).map_err(|error| invalid(&error))?;
        if let Some(engine) = driver(manifest.engine).info().backups {
            engine.migrate(&mut manifest.definitions);
        }
        // These names become paths and arguments in a pod.
        let is_plain = |name: &str| {
            name.starts_with(|first: char| first.is_ascii_alphanumeric())
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        let is_valid = |files: &MemberFiles| {
            is_plain(&files.snapshot) && files.units.iter().all(|unit| is_plain(&unit.directory))
        };
        if manifest.files().all(is_valid) {
            Ok(manifest)
        } else {
            Err(invalid(&"it has an invalid snapshot ID or directory"))
        }
    }

    /// Lists the objects that a restore of the cluster, or of a `part`, does not bring back.
    pub fn not_restorable(&self, part: Option<&DatabaseRestore>) -> Vec<Omission> {
        let Some(engine) = driver(self.engine).info().backups else { return Vec::new() };
        self.definitions.not_restorable(engine, part.map(|part| part.database.as_str()))
    }

    pub fn files(&self) -> impl Iterator<Item = &MemberFiles> {
        self.members.values().chain(&self.slices)
    }

    /// Removes the windows of a database that have no rows in `wanted`. A restore then expects no
    /// rows in them.
    pub fn narrow(&mut self, database: &str, wanted: TimeRange) {
        let window = |files: &MemberFiles| {
            let unit = files.units.first().filter(|unit| unit.database == database)?;
            Some(unit.slice.as_ref()?.range)
                .filter(|range| *range != TimeRange::TIMELESS && !range.overlaps(wanted))
        };
        let skipped = Vec::from_iter(self.slices.iter().filter_map(window));
        self.slices.retain(|files| window(files).is_none());
        for fingerprint in self.fingerprints.get_mut(database).into_iter().flatten() {
            if skipped.iter().any(|window| window.overlaps(fingerprint.range)) {
                fingerprint.stable = StableFingerprint::default();
            }
        }
    }

    /// Returns a range that contains every row of a database in the backup.
    pub fn extent(&self, database: &DatabaseDefinition) -> TimeRange {
        // Format 1.0 has no extents. A backup of that format took less than a day.
        let end = database.ticks(self.backup.time.saturating_add(86_400));
        let known =
            self.extents.get(&database.name).copied().unwrap_or(TimeRange { start: i64::MIN, end });
        // Queries hide expired rows, but the files may still have them.
        TimeRange { start: database.retention_seconds.map_or(known.start, |_| i64::MIN), ..known }
    }

    /// Returns the number of values that a restore compares, and the number that changed during the
    /// backup.
    pub fn counts(&self) -> (u64, u64) {
        let counts =
            self.fingerprints.values().flatten().map(|fingerprint| fingerprint.stable.counts());
        counts.fold((0, 0), |sum, counts| {
            (sum.0.saturating_add(counts.0), sum.1.saturating_add(counts.1))
        })
    }
}
