//! What each engine contributes to a backup: its definitions, a fingerprint of its rows, and the
//! export and import of its files.
//!
//! Exports and imports use a staging directory on a member's data volume. restic moves that
//! directory, and is not part of this crate.

mod answers;
pub mod batch_calls;
pub mod cluster_files;
mod definitions;
mod export;
pub mod fingerprint;
pub mod partitions;
pub mod ranges;
pub mod test_rows;
pub mod windows;

pub(crate) use answers::gather;
pub use answers::{AnswerTable, Answers, QueryResult, Unanswered};
pub use definitions::{
    ColumnShape, DatabaseDefinition, DatabaseShape, Definition, DefinitionPart, Definitions,
    Omission, OmittedRows, RestoreStage, TableShape, TableWidth, ValueKind,
};
pub use export::{
    ExportMethod, ExportUnit, FileExport, LoadPosition, Slice, SliceExport, Unexportable,
};
pub use fingerprint::{Fingerprint, FingerprintMethod, SeriesDigest};
pub use ranges::TimeRange;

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
        method: FingerprintMethod,
        database: &DatabaseDefinition,
        range: TimeRange,
        answers: &Answers,
    ) -> QueryResult<Fingerprint>;

    /// The method of the fingerprints in a new backup.
    fn fingerprint_method(&self) -> FingerprintMethod {
        match self.export_method() {
            ExportMethod::Files(_) => FingerprintMethod::Statistics,
            ExportMethod::Slices(_) => FingerprintMethod::Checksums,
        }
    }

    /// Converts the definitions that an earlier release of tsinfra has stored.
    fn migrate(&self, _definitions: &mut Definitions) {}

    /// The statement that creates a database of a backup with the replica count, the region groups
    /// and the options of `declared`.
    fn create_as_declared(
        &self,
        _database: &DatabaseDefinition,
        _declared: &crate::cluster::DatabaseSpec,
    ) -> Option<Statement> {
        None
    }

    /// Checks that the members can hold a new database with this name.
    ///
    /// # Errors
    /// The missing capacity.
    fn check_capacity(
        &self,
        _name: &str,
        _shape: DatabaseShape,
        _topology: &Topology,
    ) -> Result<(), Unsupported> {
        Ok(())
    }

    /// Converts the statement that creates a user into one that sets the password. Both end with
    /// the password's opening quote.
    fn change_password(&self, creation: &str) -> String {
        creation.replacen("CREATE", "ALTER", 1)
    }

    /// Removes the TTLs from the definitions of a database.
    fn remove_ttls(&self, database: &mut DatabaseDefinition);

    fn export_method(&self) -> ExportMethod;

    /// The engine's second method, which copies its data directories.
    fn cluster_files(&self) -> Option<&'static dyn cluster_files::ClusterFiles> {
        None
    }

    /// The engine's way to create many objects faster than with a statement each.
    fn batch_calls(&self) -> Option<&'static dyn batch_calls::BatchCalls> {
        None
    }

    /// The engine's way to find unchanged windows without reading their rows.
    fn partition_files(&self) -> Option<&'static dyn partitions::PartitionFiles> {
        None
    }

    /// True if several members can import parts at once.
    fn imports_in_parallel(&self) -> bool {
        matches!(self.export_method(), ExportMethod::Files(_))
    }

    /// True if every backup of some method has this omission.
    fn is_general_omission(&self, text: &str) -> bool {
        self.omissions().contains(&text)
            || self.cluster_files().is_some_and(|files| files.omissions().contains(&text))
    }

    /// The instructions with which a member loads `STAGING/files/UNIT` into `target`. The database
    /// was named `unit.database` at the time of the backup. Running the instructions again on a
    /// fresh copy of the files must give the same rows.
    fn import(
        &self,
        member_id: i64,
        unit: &ExportUnit,
        target: &DatabaseDefinition,
    ) -> Vec<Instruction>;

    /// The statements that run next, after a script of an import has printed `output`. Each runs
    /// even if the one before it was rejected.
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

    /// True if an import also brings the series that clients created after the backup had read its
    /// definitions.
    fn loads_new_series(&self, _database: &DatabaseDefinition) -> bool {
        false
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

    /// The statements for the test rows of a drill at `now`, which is in Unix seconds. `None` if the
    /// database cannot have another table.
    fn test_rows(&self, database: &DatabaseDefinition, now: i64) -> Option<test_rows::TestRows>;

    /// Writes a database's name as an identifier in a statement.
    fn quote_database(&self, name: &str) -> String;

    /// Checks that a database can be restored under a different name.
    ///
    /// # Errors
    /// Why it cannot, as a clause.
    fn check_rename(&self, from: &str, to: &str) -> Result<(), UnsupportedName>;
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

/// One operation of an export or an import. It runs on one member, and may take hours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Instruction {
    Sql(Statement),
    /// A statement that the database may reject, because later instructions have a fallback.
    Attempt(Statement),
    /// Separates independent objects. After a failure, the operation continues here.
    NextObject,
    /// A bash script that runs in the member's container, in the staging directory. The variables
    /// `TSINFRA_USER` and `TSINFRA_PASSWORD` hold the login. On failure, the last lines of the
    /// script's output become the error message.
    Script {
        text: &'static str,
        arguments: Vec<String>,
    },
}
