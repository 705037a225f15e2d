//! An engine's releases and their images.

use crate::database_change::DatabaseChange;
use crate::engine::Unsupported;
use crate::topology::Topology;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpgradeError {
    Impossible(Unsupported),
    /// The upgrade needs a manual step, which only the user can confirm.
    NeedsPreparation(Unsupported),
}

pub trait Releases {
    /// Checks that tsinfra can manage this database release. Plans refuse other releases; `status`
    /// and `destroy` still work.
    ///
    /// # Errors
    /// Why the release cannot work, and which release to use.
    fn check_release(&self, _version: &str) -> Result<(), Unsupported> {
        Ok(())
    }

    /// Whether this release accepts the statement of
    /// [`Movement::raise_group_count`](crate::engine::Movement::raise_group_count).
    fn can_raise_group_count(&self, _version: &str) -> bool {
        true
    }

    /// A warning for a cluster whose members get this new value of an environment variable at their
    /// next restart.
    fn variable_change_warning(&self, _variable: &str, _value: &str) -> Option<String> {
        None
    }

    /// Normalizes a version that the user may have written as an image tag.
    fn normalize_version<'v>(&self, version: &'v str) -> &'v str {
        version
    }

    /// Whether members of these two versions can run in one cluster. If not, all members restart at
    /// once.
    fn versions_interoperate(&self, _one: &str, _other: &str) -> bool {
        true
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
