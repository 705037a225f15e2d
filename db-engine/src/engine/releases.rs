//! An engine's releases and their images.

use serde::{Deserialize, Serialize};

use crate::cluster::version_numbers;
use crate::database_change::DatabaseChange;
use crate::engine::Unsupported;
use crate::topology::Topology;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpgradeError {
    Impossible(Unsupported),
    /// The upgrade needs a manual step, which only the user can confirm.
    NeedsPreparation(Unsupported),
}

/// How a cluster can return to an older release with the data that a newer release has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DowngradeSupport {
    /// The members restart one at a time.
    Rolling,
    /// All members restart at once.
    FullStop,
    /// The older release may not read the data. The way back is a backup.
    Unsupported,
}

pub trait Releases {
    /// Returns how a cluster that has run `newer` can return to `older`.
    ///
    /// IoTDB's maintainers advise against a downgrade, and KWDB's manual describes only a
    /// reinstallation with a restore.
    fn downgrade_support(&self, _newer: &str, _older: &str) -> DowngradeSupport {
        DowngradeSupport::Unsupported
    }

    /// Checks that tsinfra can manage this database release. Plans refuse other releases; `status`
    /// and `destroy` still work.
    ///
    /// # Errors
    /// Why the release cannot work, and which release to use.
    fn check_release(&self, _version: &str) -> Result<(), Unsupported> {
        Ok(())
    }

    /// A warning for a cluster whose members get this new value of an environment variable at their
    /// next restart.
    fn variable_change_warning(&self, _variable: &str, _value: &str) -> Option<String> {
        None
    }

    /// Returns a release with a published image, for a user whose `version` has none.
    fn earlier_release(&self, _version: &str) -> Option<&'static str> {
        None
    }

    /// Normalizes a version that the user may have written as an image tag.
    fn normalize_version<'v>(&self, version: &'v str) -> &'v str {
        version
    }

    /// Whether members of these two versions are known to work in one cluster. If not, all members
    /// restart at once. Two release series need evidence, from a run or from the vendor.
    fn versions_interoperate(&self, one: &str, other: &str) -> bool {
        is_same_series(one, other)
    }

    /// The doubt about a rolling upgrade within one release series, without its full stop.
    fn rolling_upgrade_warning(&self) -> Option<&'static str> {
        None
    }

    /// Returns the changes that must be complete before any member stops for an upgrade.
    fn upgrade_preparation(&self, _to: &str, _: &Topology) -> Vec<DatabaseChange> {
        Vec::new()
    }

    /// Checks an upgrade to a later release. The topology is `None` if the database does not
    /// respond.
    ///
    /// # Errors
    /// Why the upgrade is impossible, or what must be done first.
    fn check_upgrade(
        &self,
        _from: &str,
        _to: &str,
        _: Option<&Topology>,
    ) -> Result<(), UpgradeError> {
        Ok(())
    }
}

/// True if two versions agree in those of their first two numbers that both have.
pub(crate) fn is_same_series(one: &str, other: &str) -> bool {
    let pairs = version_numbers(one).into_iter().zip(version_numbers(other));
    pairs.take(2).all(|(one, other)| one == other)
}
