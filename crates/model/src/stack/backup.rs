//! The model of `[backup.NAME]` and of a cluster's `restore` key.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::schedule::CronSchedule;

/// The default image of the backup Jobs. Releases before 0.17 lack the exit codes that tsinfra
/// relies on.
pub const RESTIC_IMAGE: &str = "docker.io/restic/restic:0.18.1";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSpec {
    pub name: String,
    pub cluster: String,
    pub repository: Repository,
    pub keep: Retention,
    pub max_age_seconds: Option<u64>,
    pub before_risky_steps: bool,
    /// The directory on each node under which a drill creates its local volumes.
    pub drill_path: Option<String>,
    /// When unattended runs take the backup.
    pub schedule: Option<CronSchedule>,
    /// When unattended runs verify the newest backup with a drill.
    pub drill: Option<CronSchedule>,
}

/// A restic repository, and the way to access it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Repository {
    /// The location in restic's notation. With `claim`, it is a path in the Job's container.
    pub location: String,
    /// The PVC that holds the repository.
    pub claim: Option<String>,
    /// The Secret with the repository's password and the store's keys.
    pub secret: String,
    /// restic's `-o` options.
    pub options: BTreeMap<String, String>,
    pub image: String,
}

impl Repository {
    /// Where the Jobs mount a repository's PVC.
    pub const CLAIM_MOUNT: &str = "/repository";

    /// Names the repository in a message.
    pub fn title(&self) -> String {
        self.claim.as_ref().map_or_else(|| self.location.clone(), |claim| format!("PVC {claim}"))
    }
}

/// How many backups to keep for each period. If all counts are 0, every backup is kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Retention {
    pub last: u32,
    pub hourly: u32,
    pub daily: u32,
    pub weekly: u32,
    pub monthly: u32,
    pub yearly: u32,
}

/// The backup that a restore reads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoreSource {
    pub repository: Repository,
    /// The names of the stack and of the `[backup.NAME]` that made the backup. `None` accepts any
    /// backup in the repository.
    pub made_by: Option<(String, String)>,
    /// The backup's ID, or `None` for the newest backup.
    pub id: Option<String>,
}

/// The request of `tsinfra restore`: one database, or a part of it, beside the live data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DatabaseRestore {
    /// The database's name in the backup.
    pub database: String,
    pub target: String,
    /// The first second to restore, in Unix time.
    pub from: Option<i64>,
    /// The first second not to restore, in Unix time.
    pub to: Option<i64>,
}

/// A backup command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupRequest {
    /// `tsinfra backup`, with the names of the backups.
    Create(Vec<String>),
    /// `tsinfra backups`, with the names of the backups.
    List(Vec<String>),
    Restore {
        /// The current name of the cluster that receives the database.
        cluster: String,
        source: Box<RestoreSource>,
        part: DatabaseRestore,
    },
    /// The part of a drill that follows the changes to its copy: compares the rows of every cluster
    /// with the backup that it was restored from.
    Compare,
    /// The last part of a drill: checks the repository, and records that the backup `id` was
    /// restored in `seconds`.
    Record { backup: String, id: String, seconds: u64 },
}

impl BackupSpec {
    pub fn address(&self) -> String {
        format!("backup.{}", self.name)
    }

    pub fn source(&self, stack: &str, id: Option<String>) -> RestoreSource {
        let made_by = Some((stack.to_owned(), self.name.clone()));
        RestoreSource { repository: self.repository.clone(), made_by, id }
    }
}
