//! Separate volumes for IoTDB members. Apart from the log files, only a DataNode's write-ahead log
//! (WAL) can have one.
//!
//! Sources, in apache/iotdb under `iotdb-core/datanode/src/main/java/org/apache/iotdb/db/conf`:
//! - `IoTDBConfig.java` at 00111da3: relative directories resolve against `IOTDB_HOME`; absolute
//!   ones are used as is.
//! - `IoTDBStartCheck.java` at 0c37ee3a: each of `dn_wal_dirs` gets a lock file, except under
//!   RatisConsensus, whose own log replaces the WAL. The restart check against `system.properties`
//!   does not cover these directories, so a DataNode starts with a changed WAL directory and
//!   ignores the contents of the old one.
//!
//! Tiered data directories (`;` in `dn_data_dirs`) are not supported. Only TimechoDB moves data
//! between tiers (iotdb-docs, `Tiered-Storage_timecho.md`). apache/iotdb has no
//! `storageengine/dataregion/migration`, so a cold tier would stay empty.

use std::collections::BTreeMap;

use super::replication::{PROTOCOL, is_ratis};
use crate::cluster::{Role, VolumeContent};
use crate::engine::Unsupported;

/// The mount path of a DataNode's WAL volume. It is outside `/iotdb/data` to keep the two mounts
/// distinct.
pub const WAL_DIR: &str = "/iotdb/wal";

/// Checks that members with `role` and `settings` can store `content` on a separate volume.
///
/// # Errors
/// [`Unsupported`] if they cannot.
pub fn check(
    role: Role,
    content: VolumeContent,
    settings: &BTreeMap<String, String>,
) -> Result<(), Unsupported> {
    match content {
        VolumeContent::Data | VolumeContent::Logs => Ok(()),
        VolumeContent::Wal if role == Role::Control => Err(Unsupported::new(
            "ConfigNodes do not support a separate volume for the write-ahead log",
            "remove `wal`. A ConfigNode's log is small and is stored on its data volume",
        )),
        VolumeContent::Wal if !role.stores_data() => Err(Unsupported::new(
            "compute members store no data, so they have no write-ahead log",
            "remove `wal`",
        )),
        VolumeContent::Wal if settings.contains_key("dn_wal_dirs") => Err(Unsupported::new(
            "`wal` conflicts with the `dn_wal_dirs` setting",
            "remove `dn_wal_dirs` from `settings`. tsinfra sets `dn_wal_dirs` to the mount path \
             of the `wal` volume",
        )),
        VolumeContent::Wal if settings.get(PROTOCOL).is_some_and(|protocol| is_ratis(protocol)) => {
            Err(Unsupported::new(
                "with RatisConsensus, a DataNode writes only the Ratis log, which is stored on \
                 its data volume",
                format!("remove either `wal` or `{PROTOCOL}`"),
            ))
        }
        VolumeContent::Wal => Ok(()),
    }
}
