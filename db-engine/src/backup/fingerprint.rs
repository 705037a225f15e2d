//! Fingerprints: aggregates that show whether a restored database has the rows of its source.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The relative difference up to which two aggregates are equal. Floating-point results depend on
/// the order of the rows.
const TOLERANCE: f64 = 1e-6;

/// The digest of each series or table column that has values in a time range. The names exclude the
/// database.
pub type Fingerprint = BTreeMap<String, SeriesDigest>;

/// How the aggregates of a fingerprint are computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FingerprintMethod {
    /// The engine's own aggregates, which read every value.
    #[default]
    Values,
    /// The mean, the minimum and the maximum, from the statistics that the database stored when it
    /// wrote each file.
    Statistics,
    /// The same aggregates, from the values. They differ if a file was damaged after it was
    /// written.
    Decoded,
    /// One digest for each table, whose checksum covers every value with its timestamp.
    Checksums,
    /// Like [`Self::Checksums`], with the MD5 of each row. KaiwuDB's earlier sum of CRCs missed
    /// changes to regular rows.
    RowHashes,
    /// Like [`Self::RowHashes`], but the checksum of a large table covers only a sample. The caller
    /// completes such a digest with [`SeriesDigest::add_export`].
    SampledRowHashes,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SeriesDigest {
    pub count: u64,
    /// The aggregates of the values. `None` stands for a result that is not a finite number.
    ///
    /// Rounding errors must stay small relative to the largest aggregate. A sum alone does not
    /// qualify, because its terms can cancel.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aggregates: Vec<Option<f64>>,
    /// The most by which a lossy encoding may have changed each value after the statistics were
    /// computed.
    #[serde(skip)]
    pub rounding: f64,
    /// A hash of the values that a restore reproduces exactly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<u64>,
    /// True if the checksum covers only some rows, and the hash of the export is still missing.
    #[serde(skip)]
    pub needs_export: bool,
    /// A hash of the table's exported rows. An export of the restored table has the same hash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export_hash: Option<u64>,
    /// A hash of the table's columns and all their values. While it stays the same, an earlier
    /// export is still valid. `None` if the database cannot hash some of the values.
    #[serde(skip)]
    pub revision: Option<u64>,
}

/// Adds the fingerprint of a different time range. Only the aggregates of
/// [`FingerprintMethod::Statistics`] and [`FingerprintMethod::Decoded`] can be combined.
pub fn merge(all: &mut Fingerprint, part: Fingerprint) {
    for (name, digest) in part {
        all.entry(name).and_modify(|known| known.merge(&digest)).or_insert(digest);
    }
}

/// Reads an aggregate from a response, in which it can be a number or text.
pub fn aggregate(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok()).filter(|number| number.is_finite())
}

impl SeriesDigest {
    pub fn new(count: u64, aggregates: Vec<Option<f64>>) -> Self {
        Self { count, aggregates, ..Self::default() }
    }

    pub fn add_export(&mut self, hash: u64) {
        self.needs_export = false;
        self.export_hash = Some(hash);
        self.revision = self.revision.map(|sample| fnv1a(format!("{sample} {hash}").bytes()));
    }

    fn merge(&mut self, other: &Self) {
        self.count = self.count.saturating_add(other.count);
        let share = other.count as f64 / self.count.max(1) as f64;
        let mean = |own: f64, other: f64| own * (1.0 - share) + other * share;
        let combinations: [&dyn Fn(f64, f64) -> f64; 3] = [&mean, &f64::min, &f64::max];
        for ((own, other), combine) in
            self.aggregates.iter_mut().zip(&other.aggregates).zip(combinations)
        {
            *own = own.zip(*other).map(|(own, other)| combine(own, other));
        }
        self.rounding = self.rounding.max(other.rounding);
    }

    pub fn matches(&self, other: &Self) -> bool {
        // A result near zero is mostly the rounding error of larger terms, so those set a lower
        // bound for the tolerance.
        let largest =
            self.aggregates.iter().flatten().fold(0.0, |max, aggregate| aggregate.abs().max(max));
        let rounding = self.rounding.max(other.rounding);
        let is_close = |pair: (&Option<f64>, &Option<f64>)| match pair {
            (Some(one), Some(other)) => {
                (one - other).abs() <= TOLERANCE * one.abs().max(largest * TOLERANCE) + rounding
            }
            (one, other) => one == other,
        };
        self.count == other.count
            && self.checksum == other.checksum
            && self.export_hash == other.export_hash
            && self.aggregates.len() == other.aggregates.len()
            && self.aggregates.iter().zip(&other.aggregates).all(is_close)
    }
}

/// The fingerprint that a restore must reproduce in one time range.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StableFingerprint {
    pub series: Fingerprint,
    /// The series that clients changed during the backup, with their number of values afterwards.
    /// They are not compared.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub changed: BTreeMap<String, u64>,
}

/// A series in which a restored database differs from its backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{series} has {found} values{}", if found == wanted { ", but they differ".to_owned() } else { format!(" instead of {wanted}") })]
pub struct Mismatch {
    pub series: String,
    found: u64,
    wanted: u64,
}

/// How strictly a restored database must match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    Exact,
    /// The database may have further rows, so only a lower count is a mismatch.
    AtLeast,
}

impl StableFingerprint {
    /// Combines the fingerprints from before and after an export. A series that is equal in both is
    /// equal in the export.
    pub fn between(before: &Fingerprint, after: &Fingerprint) -> Self {
        let mut stable = Self::default();
        for name in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            match (before.get(name), after.get(name)) {
                (Some(old), Some(new)) if old.matches(new) => {
                    stable.series.insert(name.clone(), new.clone());
                }
                (_, new) => {
                    stable.changed.insert(name.clone(), new.map_or(0, |digest| digest.count));
                }
            }
        }
        stable
    }

    pub fn has_export_hashes(&self) -> bool {
        self.series.values().any(|digest| digest.export_hash.is_some())
    }

    /// True if only the hashes of exports distinguish `found` from this fingerprint.
    pub fn differs_only_in_exports(&self, found: &Fingerprint) -> bool {
        let mut aligned = found.clone();
        for (name, digest) in &mut aligned {
            digest.export_hash = self.series.get(name).and_then(|wanted| wanted.export_hash);
        }
        let is_equal = |rows| self.mismatches(rows, Strictness::Exact).is_empty();
        is_equal(&aligned) && !is_equal(found)
    }

    /// Returns each series in which `found` differs.
    pub fn mismatches(&self, found: &Fingerprint, strictness: Strictness) -> Vec<Mismatch> {
        let none = SeriesDigest::default();
        let names: BTreeSet<&String> = self.series.keys().chain(found.keys()).collect();
        let compared = names.into_iter().filter(|name| !self.changed.contains_key(*name));
        let describe = |name: &String| {
            let (wanted, found) =
                (self.series.get(name).unwrap_or(&none), found.get(name).unwrap_or(&none));
            let differs = match strictness {
                Strictness::Exact => !wanted.matches(found),
                Strictness::AtLeast => found.count < wanted.count,
            };
            differs.then(|| Mismatch {
                series: name.clone(),
                found: found.count,
                wanted: wanted.count,
            })
        };
        compared.filter_map(describe).collect()
    }

    /// The number of values that are compared, and the number that are not.
    pub fn counts(&self) -> (u64, u64) {
        let compared = self.series.values().map(|digest| digest.count).fold(0, u64::saturating_add);
        (compared, self.changed.values().copied().fold(0, u64::saturating_add))
    }
}

/// Hashes bytes with FNV-1a, which unlike the standard library's hasher is the same in every build.
pub(crate) fn fnv1a(bytes: impl Iterator<Item = u8>) -> u64 {
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.fold(0xcbf2_9ce4_8422_2325, mix)
}
