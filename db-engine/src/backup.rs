//! What each engine contributes to a backup: its definitions, a fingerprint of its rows, and the
//! export and import of its files.
//!
//! Exports and imports use a staging directory on a member's data volume. restic moves that
//! directory, and is not part of this crate.

mod answers;
mod definitions;
pub mod fingerprint;
pub mod ranges;

pub(crate) use answers::gather;
pub use answers::{AnswerTable, Answers, QueryResult, Unanswered};
pub use definitions::{
    ColumnShape, DatabaseDefinition, Definition, DefinitionPart, Definitions, OmittedRows,
    RestoreStage, TableShape, ValueKind,
};
pub use fingerprint::{Fingerprint, FingerprintMethod, SeriesDigest};
pub use ranges::TimeRange;
use serde::{Deserialize, Serialize};

use crate::statement::Statement;
use crate::topology::Topology;
use crate::unsupported::Unsupported;

/// The backup procedure of an engine. A method that takes [`Answers`] is called again until it has
/// all the responses it needs.
pub trait Backups: Sync {
    /// The absolute path of the staging directory in a member's container. It must be on the
    /// member's data volume.
    fn staging_directory(&self) -> &'static str;

    /// What no backup of this engine contains, as noun phrases.
    fn omissions(&self) -> &'static [&'static str];

    /// Checks that tsinfra can back up this release, and restore into it.
    ///
    /// # Errors
    /// Why it cannot, and the alternatives.
    fn check_release(&self, _version: &str) -> Result<(), Unsupported> {
        Ok(())
    }

    /// Reads the definitions of all user databases, and of the objects that belong to no database.
    fn definitions(&self, answers: &Answers) -> QueryResult<Definitions>;

    /// Like [`Self::definitions`], but may leave out all other databases, and the global
    /// definitions that no database depends on.
    fn definitions_of(&self, _database: &str, answers: &Answers) -> QueryResult<Definitions> {
        self.definitions(answers)
    }

    /// Returns a range that contains the timestamp of every row, or `None` if the database has no
    /// rows with timestamps.
    fn time_bounds(
        &self,
        database: &DatabaseDefinition,
        answers: &Answers,
    ) -> QueryResult<Option<TimeRange>>;

    /// Summarizes the rows in `range`. The result must not depend on the database's name or on the
    /// layout of its files.
    fn fingerprint(
        &self,
        database: &DatabaseDefinition,
        range: TimeRange,
        answers: &Answers,
    ) -> QueryResult<Fingerprint>;

    /// The method of the fingerprints in a new backup.
    fn fingerprint_method(&self) -> FingerprintMethod {
        FingerprintMethod::Values
    }

    /// Like [`Self::fingerprint`], for an engine that has several methods.
    fn fingerprint_by(
        &self,
        _method: FingerprintMethod,
        database: &DatabaseDefinition,
        range: TimeRange,
        answers: &Answers,
    ) -> QueryResult<Fingerprint> {
        self.fingerprint(database, range, answers)
    }

    /// Removes the TTLs from the definitions of a database.
    fn remove_ttls(&self, database: &mut DatabaseDefinition);

    /// Divides the data into units, each of which one member exports. Equal clusters must give
    /// equal units, so that restic skips unchanged files. With `every_replica`, an engine that
    /// copies files exports all replicas instead of one.
    ///
    /// # Errors
    /// Why the data cannot be exported now, as a clause.
    fn units(
        &self,
        topology: &Topology,
        definitions: &Definitions,
        every_replica: bool,
    ) -> Result<Vec<ExportUnit>, Unexportable>;

    /// The statements that run on each exporting member, before any member exports.
    fn before_export(&self) -> Vec<Statement> {
        Vec::new()
    }

    /// The instructions with which a member writes each of its `units` to `STAGING/files/UNIT`.
    /// `STAGING/files` exists and is empty. `member_id` is the member's ID in the database.
    fn export(
        &self,
        member_id: i64,
        units: &[ExportUnit],
        definitions: &Definitions,
    ) -> Vec<Instruction>;

    /// The instructions with which a member loads `STAGING/files/UNIT` into `target`. The database
    /// was named `unit.database` at the time of the backup. Running the instructions again on a
    /// fresh copy of the files must give the same rows.
    fn import(
        &self,
        member_id: i64,
        unit: &ExportUnit,
        target: &DatabaseDefinition,
    ) -> Vec<Instruction>;

    /// The statements that run next, after a script of an import has printed `output`.
    fn after_import_script(
        &self,
        _target: &DatabaseDefinition,
        _version: &str,
        _output: &str,
    ) -> Vec<Statement> {
        Vec::new()
    }

    /// The statements that delete everything that an import created but that `wanted` does not
    /// define.
    fn drop_extras(
        &self,
        _wanted: &DatabaseDefinition,
        _found: &DatabaseDefinition,
    ) -> Vec<Statement> {
        Vec::new()
    }

    /// The statements that delete the rows in `range`.
    fn delete_rows(&self, database: &DatabaseDefinition, range: TimeRange) -> Vec<Statement>;

    /// The statements that delete a database with all its rows.
    fn drop_database(&self, database: &DatabaseDefinition) -> Vec<Statement> {
        vec![Statement::long_running(format!(
            "DROP DATABASE {}",
            self.quote_database(&database.name)
        ))]
    }

    /// Writes a database's name as an identifier in a statement.
    fn quote_database(&self, name: &str) -> String;

    /// Checks that a database can be restored under a different name.
    ///
    /// # Errors
    /// Why it cannot, as a clause.
    fn check_rename(&self, from: &str, to: &str) -> Result<(), UnsupportedName>;
}

/// The reason why a cluster's data cannot be exported now, as a clause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unexportable {
    #[error("IoTDB did not list its regions")]
    UnknownRegions,
    /// No member of this kind can run the export.
    #[error("no {0} is running")]
    NoExporter(&'static str),
    #[error("{host} is down, and has the only replica of a vgroup of `{database}`")]
    SoleReplicaDown { host: String, database: String },
    #[error("no running member has a replica of region {region} of `{database}`")]
    RegionDown { region: i64, database: String },
    #[error("the name {0} has the same hash as a different name")]
    HashCollision(String),
    #[error("table {path} {problem}")]
    Table { path: String, problem: &'static str },
    #[error(transparent)]
    Name(#[from] UnsupportedName),
}

/// The reason why a backup or a restore cannot use a database name, as a clause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsupportedName {
    #[error(
        "IoTDB cannot rename a tree-model database, because its data files contain the full paths"
    )]
    TreeModel,
    #[error("the new name may contain only `a-z`, `0-9` and `_`")]
    IotdbSyntax,
    #[error("the new name must consist of 1 to {max_length} ASCII letters, digits, `_` and `-`")]
    KaiwudbSyntax { max_length: usize },
    #[error("`{0}` is a built-in database")]
    BuiltIn(String),
    #[error(
        "taosdump does not support the database name {0}: a name must consist of letters, digits, \
         `_` and `-`, and must not start with `-`"
    )]
    TaosdumpSyntax(String),
}

/// A part of one database that is exported, downloaded and imported as a whole.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ExportUnit {
    /// The address of the member that exports the unit.
    pub member: String,
    /// The unit's directory. The name consists of ASCII letters, digits and `-`, and is unique on
    /// its member.
    pub directory: String,
    pub database: String,
}

/// One operation of an export or an import. It runs on one member, and may take hours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Instruction {
    Sql(Statement),
    /// A bash script that runs in the member's container, in the staging directory. The variables
    /// `TSINFRA_USER` and `TSINFRA_PASSWORD` hold the login. On failure, the last lines of the
    /// script's output become the error message.
    Script {
        text: &'static str,
        arguments: Vec<String>,
    },
}
