//! The differences between releases of KaiwuDB and its dialects, in one table for each dialect.
//!
//! A row applies from its release up to the next row.

use crate::cluster::{KaiwudbVariant, version_numbers};
use crate::engine::is_same_series;
use crate::engine::{Releases, Unsupported, UpgradeError};
use crate::kaiwudb::Kaiwudb;
use crate::topology::Topology;

#[derive(Debug)]
pub struct KaiwudbReleaseTable {
    pub newest: &'static str,
    /// The release that has run in pods, which new stacks get.
    pub tested: Option<&'static str>,
    /// The releases that changed a relevant behaviour, oldest first. The first entry is the oldest
    /// supported release.
    pub rows: &'static [KaiwudbRelease],
    /// The rule for which upgrades are possible. The rule also applies to releases that tsinfra
    /// does not know.
    upgrades: UpgradePolicy,
}

#[derive(Clone, Copy, Debug)]
pub struct KaiwudbRelease {
    pub since: &'static str,
    /// Zones that every cluster has from this release on.
    new_zones: &'static [&'static str],
    /// The manual step that an upgrade from an earlier release requires: why the step is needed,
    /// and what to do.
    preparation: Option<(&'static str, &'static str)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UpgradePolicy {
    /// A new major version cannot read the data.
    WithinMajor,
    /// It is unknown whether a new major version reads the data.
    UnknownAcrossMajor,
    /// An upgrade cannot skip a release series (two a year: 20.1, 20.2, 21.1). From the series
    /// `needs_all_nodes_after` on, removed nodes must be fully decommissioned before an upgrade to
    /// the next series.
    SeriesBySeries { needs_all_nodes_after: &'static str },
}

const fn release(since: &'static str) -> KaiwudbRelease {
    KaiwudbRelease { since, new_zones: &[], preparation: None }
}

/// KWDB's releases and image tags, from the 3.2.1 manual (`db-operation/db-upgrade.md` of KWDB/docs
/// at d0f4f362). The notes of 3.2.2 (`release-notes/3.2.2.md` at 3099f02b) add no upgrade step.
/// Neither do the "KWDB 3.3.0 Release Notes" of 2026-10-19.
const KWDB: KaiwudbReleaseTable = KaiwudbReleaseTable {
    newest: "3.3.0",
    tested: Some("3.2.1"),
    rows: &[
        release("3.0"),
        KaiwudbRelease {
            preparation: Some((
                "the time-series Raft log must be flushed to disk",
                "run `SET CLUSTER SETTING ts.raft_log.sync_period = '0s'` and wait 5 minutes",
            )),
            ..release("3.2")
        },
    ],
    upgrades: UpgradePolicy::WithinMajor,
};

/// ZNBase's releases. The tag is from `cloud/kubernetes/inspurclouddb-statefulset-secure.yaml` of
/// Yangjxxxxx/ZNBase at dcf993b7.
const ZNBASE: KaiwudbReleaseTable = KaiwudbReleaseTable {
    newest: "2.1.6",
    tested: None,
    rows: &[release("2.0")],
    upgrades: UpgradePolicy::UnknownAcrossMajor,
};

/// CockroachDB's releases. In cockroachdb/cockroach, `pkg/sql/catalog/bootstrap/metadata.go` at
/// 008a5f49 has the zones. Upgrades query every node that is not fully decommissioned
/// (`pkg/migration/migrationcluster/nodes.go` at a5174c42).
const COCKROACH: KaiwudbReleaseTable = KaiwudbReleaseTable {
    newest: "21.2.6",
    tested: None,
    rows: &[
        release("20.1"),
        KaiwudbRelease { new_zones: &["TABLE system.public.tenant_usage"], ..release("21.2") },
    ],
    upgrades: UpgradePolicy::SeriesBySeries { needs_all_nodes_after: "20.2" },
};

/// The releases of KaiwuDB 1. Its source is not public, and `bini:release2.0` is the only known
/// image.
const BINI: KaiwudbReleaseTable = KaiwudbReleaseTable {
    newest: "2.0",
    tested: None,
    rows: &[release("1.0")],
    upgrades: UpgradePolicy::UnknownAcrossMajor,
};

impl KaiwudbReleaseTable {
    pub fn for_variant(variant: KaiwudbVariant) -> &'static Self {
        match variant {
            KaiwudbVariant::Kwdb => &KWDB,
            KaiwudbVariant::Znbase => &ZNBASE,
            KaiwudbVariant::Cockroach => &COCKROACH,
            KaiwudbVariant::Bini => &BINI,
        }
    }

    /// The zones that releases up to this version added.
    pub fn added_zones(&self, version: &str) -> impl Iterator<Item = &'static str> + use<> {
        let version = version_numbers(version);
        let rows = self.rows.iter().filter(move |row| version_numbers(row.since) <= version);
        rows.flat_map(|row| row.new_zones.iter().copied())
    }

    fn check_preparation(&self, from: &str, to: &str) -> Result<(), UpgradeError> {
        let is_crossed = |row: &&KaiwudbRelease| {
            let since = version_numbers(row.since);
            version_numbers(from) < since && since <= version_numbers(to)
        };
        match self.rows.iter().filter(is_crossed).find_map(|row| row.preparation) {
            Some((reason, action)) => Err(UpgradeError::NeedsPreparation(Unsupported::new(
                format!("{reason} before the upgrade from {from} to {to}"),
                action,
            ))),
            None => Ok(()),
        }
    }
}

impl UpgradePolicy {
    fn check(self, from: &str, to: &str) -> Result<(), UpgradeError> {
        let (old, new) = (version_numbers(from), version_numbers(to));
        let changes_major = old.first() != new.first();
        match self {
            Self::WithinMajor if changes_major => Err(UpgradeError::Impossible(Unsupported::new(
                format!("KaiwuDB {to} cannot read data written by {from}"),
                "declare a new cluster, then export the data from this cluster and import it into \
                 the new one",
            ))),
            Self::UnknownAcrossMajor if changes_major && !old.is_empty() => {
                Err(UpgradeError::NeedsPreparation(Unsupported::new(
                    format!("version {to} may not be able to read data written by {from}"),
                    "check the vendor's upgrade notes and back up the data",
                )))
            }
            Self::SeriesBySeries { needs_all_nodes_after } => {
                check_series(from, to, old >= version_numbers(needs_all_nodes_after))
            }
            Self::WithinMajor | Self::UnknownAcrossMajor => Ok(()),
        }
    }
}

fn check_series(from: &str, to: &str, needs_all_nodes: bool) -> Result<(), UpgradeError> {
    let series = |version: &str| match version_numbers(version)[..] {
        [year, number, ..] => Some(year.saturating_mul(2).saturating_add(number)),
        _ => None,
    };
    let Some((old, new)) = series(from).zip(series(to)).filter(|(old, new)| old != new) else {
        return Ok(());
    };
    if new.saturating_sub(old) > 1 {
        return Err(UpgradeError::Impossible(Unsupported::new(
            format!(
                "CockroachDB cannot upgrade directly from {from} to {to}, because that skips a \
                 release series"
            ),
            "upgrade one release series at a time, for example from 20.1 to 20.2 to 21.1",
        )));
    }
    if !needs_all_nodes {
        return Ok(());
    }
    Err(UpgradeError::NeedsPreparation(Unsupported::new(
        format!("the upgrade to {to} requires all removed nodes to be fully decommissioned"),
        "run `cockroach node decommission ID` again for each node that `cockroach node status \
         --decommission` lists as decommissioning and not live",
    )))
}

impl Releases for Kaiwudb {
    /// The notes of KWDB 3.1.0 to 3.3.0 promise only offline upgrades (`release-notes` in
    /// KWDB/docs). The other dialects keep CockroachDB's rolling upgrades.
    fn versions_interoperate(&self, one: &str, other: &str) -> bool {
        self.dialect.variant != KaiwudbVariant::Kwdb || is_same_series(one, other)
    }

    fn rolling_upgrade_warning(&self) -> Option<&'static str> {
        (self.dialect.variant == KaiwudbVariant::Kwdb).then_some(
            "KWDB's manual upgrades one node at a time, but its release notes promise only offline \
             upgrades. Take a backup, and stop all writes first",
        )
    }

    fn check_upgrade(
        &self,
        from: &str,
        to: &str,
        _: Option<&Topology>,
    ) -> Result<(), UpgradeError> {
        let table = KaiwudbReleaseTable::for_variant(self.dialect.variant);
        table.upgrades.check(from, to)?;
        table.check_preparation(from, to)
    }
}
