//! Separate volumes for IoTDB members. Apart from the log files, only a DataNode's write-ahead log
//! (WAL) and its data files can have them.
//!
//! Sources, in apache/iotdb under `iotdb-core/datanode/src/main/java/org/apache/iotdb/db/conf`:
//! - `IoTDBConfig.java` at 00111da3: relative directories resolve against `IOTDB_HOME`; absolute
//!   ones are used as is.
//! - `IoTDBStartCheck.java` at 0c37ee3a: each of `dn_wal_dirs` gets a lock file, except under
//!   RatisConsensus, whose own log replaces the WAL. The restart check against `system.properties`
//!   does not cover these directories, so a DataNode starts with a changed WAL directory and
//!   ignores the contents of the old one.
//! - `IoTDBStartCheck.java` of 2.0.11: under RatisConsensus, a DataNode does not start if its
//!   `dn_data_dirs` are on several mounts.
//!
//! Tiered data directories (`;` in `dn_data_dirs`) are not supported. Only TimechoDB moves data
//! between tiers (iotdb-docs, `Tiered-Storage_timecho.md`). apache/iotdb has no
//! `storageengine/dataregion/migration`, so a cold tier would stay empty.

use std::collections::BTreeMap;

use super::replication::{PROTOCOL, is_ratis};
use crate::cluster::{PoolSpec, Role, VolumeContent};
use crate::engine::Unsupported;
use crate::workload::{DATA_VOLUMES_VARIABLE, PersistentDir};

/// The mount path of a DataNode's WAL volume. It is outside `/iotdb/data` to keep the two mounts
/// distinct.
pub const WAL_DIR: &str = "/iotdb/wal";

/// The mount paths of the data volumes after the first, which is at `/iotdb/data`.
const EXTRA_DATA_MOUNTS: [&str; VolumeContent::DATA_VOLUMES_MAX as usize - 1] = [
    "/iotdb/data2",
    "/iotdb/data3",
    "/iotdb/data4",
    "/iotdb/data5",
    "/iotdb/data6",
    "/iotdb/data7",
    "/iotdb/data8",
];

pub(super) const DATA_DIRS: &str = "dn_data_dirs";

/// Keeps a DataNode from starting without one of its volumes. IoTDB would accept the empty
/// directory, and serve replicas that lack the files of that volume. The first volume gets its mark
/// last, so an interrupted first start can continue.
pub(super) const CHECK_VOLUMES: &str = r#"MARK=tsinfra/in-use
FIRST=/iotdb/data
if [ ! -e "$FIRST/$MARK" ]; then
  for VOLUME in $TSINFRA_DATA_VOLUMES "$FIRST"; do
    mkdir -p "$VOLUME/tsinfra" && : >"$VOLUME/$MARK" && sync -f "$VOLUME" || exit
  done
fi
for VOLUME in $TSINFRA_DATA_VOLUMES; do
  [ ! -e "$VOLUME/$MARK" ] || continue
  echo "tsinfra: the data volume at $VOLUME has lost its files. Restore that volume, or run: tsinfra replace STACK $POD_NAME"
  exit 1
done"#;

/// Returns the directories on a pool's data volumes after the first.
pub(super) fn extra_data_dirs(pool: &PoolSpec) -> Vec<PersistentDir> {
    let volumes = VolumeContent::data().skip(1).zip(EXTRA_DATA_MOUNTS);
    let volumes = volumes.filter(|(content, _)| pool.separate_volumes.contains(content));
    volumes
        .map(|(content, mount_path)| PersistentDir { content, sub_path: "data", mount_path })
        .collect()
}

/// Returns the variables that list a pool's data volumes for IoTDB and for tsinfra's scripts. A pool
/// with one data volume has none.
pub(super) fn data_variables(pool: &PoolSpec) -> Vec<(&'static str, String)> {
    let extra = Vec::from_iter(extra_data_dirs(pool).iter().map(|dir| dir.mount_path));
    if extra.is_empty() {
        return Vec::new();
    }

    let mounts = ["/iotdb/data"].iter().chain(&extra);
    let dirs = Vec::from_iter(mounts.map(|mount| format!("{mount}/datanode/data")));
    vec![(DATA_DIRS, dirs.join(",")), (DATA_VOLUMES_VARIABLE, extra.join(" "))]
}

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
        VolumeContent::ExtraData(_) => check_extra_data(role, settings),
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

fn check_extra_data(role: Role, settings: &BTreeMap<String, String>) -> Result<(), Unsupported> {
    if !role.stores_data() {
        return Err(Unsupported::new(
            "only DataNodes that store data can have several data volumes",
            "remove `data_volumes`",
        ));
    }
    if settings.contains_key(DATA_DIRS) {
        return Err(Unsupported::new(
            "`data_volumes` conflicts with the `dn_data_dirs` setting",
            "remove `dn_data_dirs` from `settings`. tsinfra sets it to one directory on each volume",
        ));
    }
    if settings.get(PROTOCOL).is_some_and(|protocol| is_ratis(protocol)) {
        return Err(Unsupported::new(
            "with RatisConsensus, a DataNode does not start on several data volumes",
            format!("remove either `data_volumes` or `{PROTOCOL}`"),
        ));
    }
    Ok(())
}
