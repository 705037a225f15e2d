//! What the chosen backup contains, and whether that fits the requested restore.

use std::collections::BTreeMap;
use std::ops::Range;

use db_engine::backup::{DatabaseShape, Omission};
use db_engine::cluster::{EngineKind, version_numbers};
use serde::Serialize;

use super::choice::{BackupChoiceError, ChosenBackup};
use super::format_time;
use super::manifest::BackupManifest;
use super::recorded_pools::RecordedPools;
use super::summary::BackupSummary;
use crate::stack::DatabaseRestore;
use crate::wording::summarize_names;

/// The result of reading a repository before a restore is planned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupLookup {
    Found(Box<BackupContents>),
    Failed { reason: String, help: String },
}

impl From<BackupChoiceError> for BackupLookup {
    fn from(error: BackupChoiceError) -> Self {
        Self::Failed { reason: error.to_string(), help: error.help().to_owned() }
    }
}

/// What a plan needs to know about the backup that it restores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BackupContents {
    pub chosen: ChosenBackup,
    pub engine: EngineKind,
    /// The Unix seconds in which each database can have rows.
    pub databases: BTreeMap<String, Range<i64>>,
    /// The shortest TTL of each database that has one, in seconds.
    pub ttls: BTreeMap<String, u64>,
    /// The Unix time of each database's oldest row, if the manifest has it.
    pub oldest_rows: BTreeMap<String, i64>,
    /// The shape of each database, if the engine reserves capacity for it.
    #[serde(skip)]
    pub shapes: BTreeMap<String, DatabaseShape>,
    #[serde(skip)]
    pub pools: RecordedPools,
    /// The objects that the restore does not bring back.
    pub omitted: Vec<Omission>,
}

/// The reason that a backup does not fit a restore.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupMismatch {
    #[error("backup {id} is from {}, but the cluster runs {}", from.title(), to.title())]
    Engine { id: String, from: EngineKind, to: EngineKind },
    #[error("backup {id} is from version {from}, which version {to} may be unable to read")]
    Version { id: String, from: String, to: String },
    #[error("backup {id} has no database `{name}`. It has {known}")]
    Database { id: String, name: String, known: String },
    #[error(
        "backup {id} has no rows of `{name}` in the requested time range. The backup is from \
         {time}"
    )]
    Range { id: String, name: String, time: String },
}

impl BackupMismatch {
    pub fn help(&self) -> &'static str {
        match self {
            Self::Engine { .. } => "restore the backup into a cluster of its own engine",
            Self::Version { .. } => {
                "restore the backup into the same version or a newer one, or choose an older \
                 backup with `at` or --at"
            }
            Self::Database { .. } => "correct --database, or choose a different backup with --at",
            Self::Range { .. } => "correct --from and --to, or choose a different backup with --at",
        }
    }
}

impl ChosenBackup {
    /// Checks that a database of this version can read the backup. An unknown version passes.
    pub fn check_version(&self, version: &str) -> Result<(), BackupMismatch> {
        let BackupSummary { id, version: from, .. } = &self.backup;
        let series = |version: &str| Vec::from_iter(version_numbers(version).into_iter().take(2));
        if series(version).is_empty() || series(version) >= series(from) {
            return Ok(());
        }
        Err(BackupMismatch::Version { id: id.clone(), from: from.clone(), to: version.to_owned() })
    }
}

impl BackupContents {
    pub fn new(
        mut chosen: ChosenBackup,
        manifest: &BackupManifest,
        part: Option<&DatabaseRestore>,
    ) -> Self {
        chosen.backup.version.clone_from(&manifest.version);
        let databases = manifest.definitions.databases.iter().map(|database| {
            let (rows, ticks) = (manifest.extent(database), database.ticks_per_second.max(1));
            let last = rows.end.saturating_sub(1).div_euclid(ticks);
            (database.name.clone(), rows.start.div_euclid(ticks)..last.saturating_add(1))
        });
        let ttls = manifest
            .definitions
            .databases
            .iter()
            .filter_map(|database| Some((database.name.clone(), database.retention_seconds?)));
        let oldest_rows = manifest.definitions.databases.iter().filter_map(|database| {
            let start = manifest.extents.get(&database.name)?.start;
            Some((database.name.clone(), start.div_euclid(database.ticks_per_second.max(1))))
        });
        let shapes = manifest.definitions.databases.iter().filter_map(|database| {
            let shape = DatabaseShape {
                region_groups: database.region_groups?,
                replicas: database.replicas?,
            };
            Some((database.name.clone(), shape))
        });
        Self {
            shapes: shapes.collect(),
            pools: RecordedPools::new(manifest),
            oldest_rows: oldest_rows.collect(),
            omitted: manifest.not_restorable(part),
            chosen,
            engine: manifest.engine,
            databases: databases.collect(),
            ttls: ttls.collect(),
        }
    }

    /// Checks that a cluster can restore the backup, or this `part` of it.
    pub fn check(
        &self,
        engine: EngineKind,
        version: &str,
        part: Option<&DatabaseRestore>,
    ) -> Result<(), BackupMismatch> {
        let id = self.chosen.backup.id.clone();
        if self.engine != engine {
            return Err(BackupMismatch::Engine { id, from: self.engine, to: engine });
        }
        self.chosen.check_version(version)?;
        let Some(DatabaseRestore { database: name, from, to, .. }) = part.cloned() else {
            return Ok(());
        };
        let Some(rows) = self.databases.get(&name) else {
            let names: Vec<&str> = self.databases.keys().map(String::as_str).collect();
            let known =
                if names.is_empty() { "no databases".to_owned() } else { summarize_names(&names) };
            return Err(BackupMismatch::Database { id, name, known });
        };
        if from.is_some_and(|from| from >= rows.end) || to.is_some_and(|to| to <= rows.start) {
            return Err(BackupMismatch::Range {
                id,
                name,
                time: format_time(self.chosen.backup.time),
            });
        }
        Ok(())
    }
}
