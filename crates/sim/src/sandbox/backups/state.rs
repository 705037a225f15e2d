//! The simulated repositories, staging directories and rows.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::backup::OmittedRows;
use serde::{Deserialize, Serialize};
use tsinfra_model::k8s::object::ObjectKey;

/// The series of one database or one file, by name.
pub(crate) type SimRows = BTreeMap<String, SimSeries>;

/// The files of a staging directory or a snapshot, by the directory of their export unit.
pub(crate) type SimFiles = BTreeMap<String, SimRows>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SimBackups {
    /// The repositories, by location or by the UID of their PVC.
    pub repositories: BTreeMap<String, SimRepository>,
    /// The staging directories, by the ID of their volume's data.
    pub staging: BTreeMap<String, SimStaging>,
    /// The rows of each database, by `namespace/cluster/ID` and database name. The first backup
    /// derives them from the regions.
    pub rows: BTreeMap<String, BTreeMap<String, SimRows>>,
    /// The imported windows whose neighbors are still missing, by cluster, database and series.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) detached: BTreeMap<String, Vec<SimSeries>>,
    /// The running pods of backup Jobs.
    pub(super) workers: BTreeMap<ObjectKey, SimWorker>,
    /// An injected fault: no repository responds.
    pub is_unreachable: bool,
    /// An injected fault: the files in every repository fail their checksums.
    pub is_corrupt: bool,
    /// An injected fault: a member that starts with this image tag deletes a series of each
    /// database.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lossy_tag: Option<String>,
    /// The tables that every database reports as not exportable. Tables are not simulated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted_rows: Vec<OmittedRows>,
}

/// A series with one value per second.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimSeries {
    /// The first timestamp, in Unix seconds.
    pub start: i64,
    /// The first timestamp after the series.
    pub end: i64,
    /// The value of every row.
    pub value: i64,
    pub bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimRepository {
    pub snapshots: BTreeMap<String, SimSnapshot>,
    /// The virtual time of each lock in milliseconds, by host name.
    pub locks: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimSnapshot {
    pub tags: Vec<String>,
    pub files: SimFiles,
    /// The document in Base64, or an empty string.
    pub document: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimStaging {
    pub files: SimFiles,
    pub marks: BTreeSet<String>,
    /// The units that a restore of data directories has moved aside.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub received: SimFiles,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SimWorker {
    pub(super) host: String,
    pub(super) repository: String,
    /// The key of the staging directory, if the pod mounts a member's volume.
    pub(super) staging: Option<String>,
    pub(super) heartbeat_ms: u64,
    /// The start of the running transfer in milliseconds, and its size in bytes.
    pub(super) transfer: Option<(u64, u64)>,
}

impl SimBackups {
    pub(in crate::sandbox) fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// Applies [`Self::lossy_tag`] to the start of a member of `database` (`namespace/cluster`).
    pub(in crate::sandbox) fn lose_rows(&mut self, database: &str, image: &str) {
        if self.lossy_tag.as_ref().is_some_and(|tag| image.ends_with(&format!(":{tag}"))) {
            let prefix = format!("{database}/");
            let own = self.rows.iter_mut().filter(|(key, _)| key.starts_with(&prefix));
            for rows in own.flat_map(|(_, databases)| databases.values_mut()) {
                rows.pop_first();
            }
        }
    }

    pub(super) fn clean(&mut self, staging: Option<&String>) {
        if let Some(staging) = staging.and_then(|key| self.staging.get_mut(key)) {
            staging.files.clear();
        }
        self.staging.retain(|_, staging| *staging != SimStaging::default());
    }
}

pub(super) fn size(rows: &SimRows) -> u64 {
    rows.values().fold(0, |sum, series| sum.saturating_add(series.bytes))
}
