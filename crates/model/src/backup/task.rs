//! The actions of backup and restore steps. The steps of one cluster run in sequence, and each
//! passes its results to the next.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::cluster::DatabaseSpec;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::contents::BackupLookup;
use super::database_names::DatabaseNames;
use super::stamps::StampReport;
use super::summary::BackupSummary;
use crate::observed::DatabaseScope;
use crate::stack::recorded_cluster::RecordedCluster;
use crate::stack::{
    DatabaseRestore, JobOptions, Repository, RestorePurpose, RestoreSource, Retention,
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupAction {
    pub database: DatabaseScope,
    pub repository: Repository,
    pub task: BackupTask,
    #[serde(default, skip_serializing_if = "JobOptions::is_empty")]
    pub jobs: JobOptions,
    /// The duration that earlier backups or drills suggest, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_seconds: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum BackupTask {
    /// Starts the Jobs, opens the repository and lists its backups. With `create`, initializes a
    /// missing repository.
    Open { jobs: JobPlacement, create: bool },
    /// Reads the definitions, and fingerprints the databases. `name` is that of `[backup.NAME]`.
    Survey {
        name: String,
        /// True for the backup before a risky step, which fails if it would lack rows.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        #[serde(rename = "requires_all_rows")]
        is_safety_backup: bool,
        /// Set if the backup copies the cluster's data directories.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        files: Option<FileSources>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        recheck_percent: Option<u8>,
    },
    /// Takes the stack lock, waits for replicas to catch up, and exports the data to the members'
    /// staging directories. For an export in slices, only divides the rows into time windows.
    Cut {
        every_replica: bool,
        /// The members that are down, and so have no Job.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        down: BTreeSet<String>,
    },
    /// Uploads the staging directories, or exports and uploads each changed slice. Fingerprints the
    /// databases again.
    Upload,
    /// Writes the manifest, which completes the backup.
    Commit,
    /// Deletes those of the listed backups that the policy still does not keep.
    Expire {
        ids: BTreeSet<String>,
        keep: Retention,
        /// The suspect backups that the user has reviewed.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        reviewed: BTreeSet<String>,
    },
    /// Returns all backups of `[backup.NAME]`.
    List { name: String },
    /// Chooses a backup, and returns what its manifest lists.
    Describe { source: Box<RestoreSource>, purpose: RestorePurpose, part: Option<DatabaseRestore> },
    /// Reads the manifest of the backup to restore.
    Select {
        source: Box<RestoreSource>,
        part: Option<DatabaseRestore>,
        target: RestoreTarget,
        /// Distinguishes this restore's progress from that of earlier restores with the same
        /// arguments.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        attempt: Option<i64>,
        #[serde(default)]
        policy: RestorePolicy,
    },
    /// Creates the definitions and loads the rows.
    Load,
    /// Compares the fingerprints, and creates the remaining definitions.
    Verify,
    /// Compares the fingerprints of a cluster that was restored earlier, and changes nothing.
    Compare,
    /// Writes new tables and rows to each database of a drill's copy.
    WriteTestRows,
    /// Checks that the copy still has its test rows and its restored rows.
    ReadTestRows,
    /// Verifies the structure of the repository, and reads the next part of its data.
    Check,
    /// Stores in the repository that a drill has restored the backup `id` in `seconds`.
    Record { id: String, seconds: u64 },
    /// Deletes the Jobs. With `name`, first refreshes the copy of the catalog of that
    /// `[backup.NAME]`.
    Close { name: Option<String> },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum JobPlacement {
    /// One Job beside each of these pods.
    Members(Vec<String>),
    /// One Job without a member's volume, with these fields in its pod spec.
    Anywhere(Value),
}

/// The addresses of each pool's members, in the order of their ordinals.
pub type PoolAddresses = BTreeMap<String, Vec<String>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileSources {
    pub pools: PoolAddresses,
    /// The addresses of the replicas that are not current, by region group.
    pub lagging: BTreeMap<String, BTreeSet<String>>,
}

/// How a backup of data directories is restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum FileRestore {
    /// New members get the directories before their first start.
    Install { cluster: RecordedCluster, pools: PoolAddresses, keeps_expired_rows: bool },
    /// A running cluster reads one database from a temporary copy.
    FromCopy(DatabaseScope),
}

/// What the stack and the consents decide about a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestorePolicy {
    /// The replica count of each declared database.
    pub replicas: BTreeMap<String, u32>,
    /// The declared databases that set their region groups or options, some of which cannot change
    /// after a database is created.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub databases: BTreeMap<String, DatabaseSpec>,
    /// The number of members that can hold a replica.
    pub storage_members: u32,
    /// True if the restore finishes although rows are missing or differ.
    pub accepts_gaps: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<Box<FileRestore>>,
    /// The declared users, whose passwords later steps set.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub users: BTreeSet<String>,
}

impl RestorePolicy {
    pub fn recorded_cluster(&self) -> Option<&RecordedCluster> {
        match self.files.as_deref()? {
            FileRestore::Install { cluster, .. } => Some(cluster),
            FileRestore::FromCopy(_) => None,
        }
    }

    pub fn replica_counts(&self) -> RestoredReplicas {
        RestoredReplicas { declared: self.replicas.clone(), storage_members: self.storage_members }
    }

    /// Returns the consent that sets [`Self::accepts_gaps`], given the cluster's address.
    pub fn gaps_consent(cluster: &str) -> String {
        format!("{cluster}.incomplete-restore")
    }
}

/// What decides the replica counts of restored databases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredReplicas {
    pub declared: BTreeMap<String, u32>,
    pub storage_members: u32,
}

impl RestoredReplicas {
    /// Returns a database's declared replica count, or else the recorded one if the cluster has
    /// enough members.
    pub fn of(&self, database: &str, recorded: u32) -> u32 {
        let possible = if recorded <= self.storage_members { recorded } else { 1 };
        self.declared.get(database).copied().unwrap_or(possible)
    }
}

/// What a restore may find in its target databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreTarget {
    /// The databases do not exist.
    New,
    /// The databases have only what an interrupted run of this restore has loaded.
    Resumed,
    /// The database may have rows, and the user has confirmed that the restore overwrites them.
    Existing,
    /// The databases are from an unfinished restore, and the user has confirmed their deletion.
    Restarted,
}

impl BackupTask {
    /// The task's part of a step ID.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Open { .. } => "open",
            Self::Survey { .. } => "survey",
            Self::Cut { .. } => "cut",
            Self::Upload => "upload",
            Self::Commit => "commit",
            Self::Expire { .. } => "expire",
            Self::List { .. } => "list",
            Self::Describe { .. } => "describe",
            Self::Select { .. } => "select",
            Self::Load => "load",
            Self::Verify => "verify",
            Self::Compare => "compare",
            Self::WriteTestRows => "write",
            Self::ReadTestRows => "read",
            Self::Check => "check",
            Self::Record { .. } => "record",
            Self::Close { .. } => "close",
        }
    }

    pub fn changes_database(&self) -> bool {
        matches!(self, Self::Load | Self::Verify | Self::WriteTestRows)
    }
}

/// The result of a backup step, for the user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "result", rename_all = "snake_case")]
pub enum BackupResult {
    Created {
        backup: BackupSummary,
        added_bytes: u64,
        /// The values that clients changed during the backup. The backup has them, but a restore
        /// cannot compare them.
        changed_values: u64,
        omitted: Vec<String>,
        /// The tables whose rows the backup lacks.
        omitted_rows: Vec<String>,
        down_members: BTreeSet<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        unchanged_windows: Option<StampReport>,
    },
    Deleted {
        ids: BTreeSet<String>,
    },
    /// Retention has deleted nothing. `why` is a clause.
    RetentionSuspended {
        name: String,
        why: String,
    },
    Listed {
        name: String,
        backups: Vec<BackupSummary>,
        /// The databases of each backup, by its ID.
        #[serde(skip)]
        databases: BTreeMap<String, DatabaseNames>,
    },
    Described {
        lookup: BackupLookup,
    },
    Restored {
        backup: BackupSummary,
        compared_values: u64,
        /// The values that changed during the backup, or that have expired since.
        skipped_values: u64,
        /// The values in the requested time range, if there is one.
        kept_values: Option<u64>,
        /// The restored values that are older than the shortest TTL of their database.
        expired_values: u64,
        /// The tables of the restored databases whose rows the backup lacks.
        omitted_rows: Vec<String>,
        /// The users, privileges and other global objects that the database rejected.
        not_restored: Vec<String>,
        /// The rows that are missing or differ. The user has accepted them.
        gaps: Vec<String>,
        /// The objects that the backup does not contain, with the SQL to create them if it is known.
        omitted: Vec<String>,
        /// The tables that have values which the backup does not define. Clients wrote them.
        client_tables: Vec<String>,
    },
    Compared {
        backup: BackupSummary,
        compared_values: u64,
    },
    /// A drill's copy has kept its rows across a restart.
    Exercised {
        /// The databases that got test rows.
        tested: Vec<String>,
        /// The databases whose TTL or schema allows no test rows.
        untested: Vec<String>,
    },
    Verified {
        backup: BackupSummary,
    },
}

impl BackupResult {
    /// True if a backup or a restore has finished without some of its objects.
    pub fn is_incomplete(&self) -> bool {
        match self {
            Self::Created { omitted_rows, .. } => !omitted_rows.is_empty(),
            Self::Restored { not_restored, gaps, .. } => {
                !not_restored.is_empty() || !gaps.is_empty()
            }
            _ => false,
        }
    }
}

impl RestoreTarget {
    /// The consent for this target, given the cluster's address and the database's name.
    pub fn consent(self, cluster: &str, database: Option<&str>) -> String {
        let action = if self == Self::Restarted { "restart-restore" } else { "overwrite" };
        database.map_or_else(
            || format!("{cluster}.{action}"),
            |name| format!("{cluster}.database.{name}.{action}"),
        )
    }
}
