//! The differences between TDengine releases. Paths, issues and pull requests refer to
//! <https://github.com/taosdata/TDengine>.
//!
//! The images' entrypoints differ too, but tsinfra replaces them (see
//! [`lifecycle`](crate::tdengine::lifecycle)):
//! - `packaging/docker/bin/entrypoint.sh` at 80e229ce (3.3.6.6) outlives taosd and never restarts
//!   taosAdapter.
//! - The same file at 0a31fff5 ends with a login, and exits if the cluster has no leader.
//! - `packaging/docker/v3/tsdb/entrypoint.sh` at 17789461 exits together with taosd, and starts
//!   taosX.

use crate::cluster::version_numbers;
use crate::database_change::DatabaseChange;
use crate::engine::{DowngradeSupport, Releases, Topology, Unsupported, UpgradeError};
use crate::tdengine::{Tdengine, streams};

/// The behaviour of a range of TDengine releases, from version `since` up to the next entry in the
/// release table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TdengineRelease {
    /// The first TDengine version in the range of releases.
    pub since: &'static str,
    /// The repository of the vendor's container image, without a tag.
    pub repository: &'static str,
    /// Whether the mnodes store the global settings, so that only `ALTER ALL DNODES` changes them.
    pub stores_global_settings: bool,
    /// Whether tsinfra sets `forceReadConfig`, without which a dnode keeps the local settings of
    /// its first start.
    pub forces_read_config: bool,
    /// Whether the privileges on a database are `READ` and `WRITE`, which are the ones that tsinfra
    /// manages.
    pub has_simple_privileges: bool,
}

const OLD_IMAGE: &str = "docker.io/tdengine/tdengine";
const NEW_IMAGE: &str = "docker.io/tdengine/tsdb";

/// The TDengine releases in which behaviour changed, oldest first.
pub(super) const RELEASES: [TdengineRelease; 5] = [
    // Up to 3.1.0.3, `ins_vnodes` lacks `start_time` and `restored`, which show that a restart is
    // complete (`source/common/src/systable.c` at the tags ver-3.1.0.3 and ver-3.1.1.0). These
    // releases ignore `forceReadConfig`.
    TdengineRelease {
        since: "3.1.1.0",
        repository: OLD_IMAGE,
        stores_global_settings: false,
        forces_read_config: true,
        has_simple_privileges: true,
    },
    // Settings are persisted (`docs/en/27-train-faq/index.md` at 80e229ce).
    TdengineRelease {
        since: "3.3.5.0",
        repository: OLD_IMAGE,
        stores_global_settings: true,
        forces_read_config: true,
        has_simple_privileges: true,
    },
    // The image is renamed (pull request 32346). The old name ends at 3.3.6.13 (pull request
    // 35368).
    TdengineRelease {
        since: "3.3.7.0",
        repository: NEW_IMAGE,
        stores_global_settings: true,
        forces_read_config: true,
        has_simple_privileges: true,
    },
    // Roles and privileges on single objects replace `READ` and `WRITE`. `ins_user_privileges` has
    // `priv_type` instead of `privilege` (`docs/en/05-tdengine-sql/09-system-info/01-meta.md` at
    // 0c78dcd1).
    TdengineRelease {
        since: "3.4.0.0",
        repository: NEW_IMAGE,
        stores_global_settings: true,
        forces_read_config: true,
        has_simple_privileges: false,
    },
    // `forceReadConfig` is removed (`docs/en/28-releases/03-notes/3.4.1.0.md` at 314f63cb).
    TdengineRelease {
        since: "3.4.1.0",
        repository: NEW_IMAGE,
        stores_global_settings: true,
        forces_read_config: false,
        has_simple_privileges: false,
    },
];

/// The newest TDengine release that tsinfra covers. The vendor documents its image in
/// `docs/en/12-operations-and-tooling/02-operations/03-deployment/02-docker.md` at e43d1472. The
/// queries follow the system tables of 3.4 (`docs/en/05-tdengine-sql/09-system-info/01-meta.md` at
/// 0c78dcd1), but have not run on it.
pub(super) const NEWEST: &str = "3.3.8.8";

/// The last community image of the only series that has run in pods under tsinfra (issue 35351).
pub(super) const DEFAULT: &str = "3.3.6.13";

/// Returns the behaviour of a TDengine version. A version older than all known releases is treated
/// as the oldest one.
pub fn for_version(version: &str) -> &'static TdengineRelease {
    let row = RELEASES.iter().rfind(|row| is_at_least(version, row.since));
    row.unwrap_or(&RELEASES[0])
}

/// True if a version is `since` or later. Missing numbers count as 0.
pub(super) fn is_at_least(version: &str, since: &str) -> bool {
    let mut numbers = version_numbers(version);
    numbers.resize(numbers.len().max(4), 0);
    version_numbers(since) <= numbers
}

impl Releases for Tdengine {
    fn downgrade_support(&self, newer: &str, older: &str) -> DowngradeSupport {
        super::downgrade::support(newer, older)
    }

    fn check_upgrade(
        &self,
        from: &str,
        to: &str,
        topology: Option<&Topology>,
    ) -> Result<(), UpgradeError> {
        // `docs/en/17-release-history/01-notes/3.4.2.2.md` at 63737d74 lists the supported sources.
        if is_at_least(to, "3.4.2.0") && !is_at_least(from, "3.3.7.0") {
            return Err(UpgradeError::Impossible(Unsupported::new(
                format!(
                    "TDengine {to} supports a direct upgrade only from 3.3.7 or later, and not from {from}"
                ),
                format!("set `version` to {NEWEST}, and apply. Then upgrade to {to}"),
            )));
        }
        streams::check_upgrade(from, to, topology)
    }

    fn earlier_release(&self, version: &str) -> Option<&'static str> {
        [NEWEST, DEFAULT]
            .into_iter()
            .find(|known| version_numbers(known) < version_numbers(version))
    }

    fn upgrade_preparation(&self, to: &str, topology: &Topology) -> Vec<DatabaseChange> {
        streams::upgrade_preparation(to, topology)
    }

    /// A dnode rejects messages from a dnode whose version differs in the first three numbers
    /// (`dmProcessRpcMsg` in `source/dnode/mgmt/node_mgmt/src/dmTransport.c`).
    fn versions_interoperate(&self, one: &str, other: &str) -> bool {
        let release = |version| version_numbers(version).into_iter().take(3).collect::<Vec<u64>>();
        release(one) == release(other)
    }
}
