//! The two ways in which engines export their rows: as data files, or in slices through queries.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::windows::RangeSize;
use super::{
    Answers, DatabaseDefinition, Definitions, Instruction, QueryResult, TimeRange, UnsupportedName,
};
use crate::statement::Statement;
use crate::topology::Topology;

#[derive(Clone, Copy)]
pub enum ExportMethod {
    Files(&'static dyn FileExport),
    Slices(&'static dyn SliceExport),
}

/// An export of the data files. All members export at once, while tsinfra holds the stack lock.
pub trait FileExport: Sync {
    /// Divides the data into units, each of which one member exports. Equal clusters must give
    /// equal units, so that restic skips unchanged files. With `every_replica`, all replicas are
    /// exported instead of one.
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
    fn before_export(&self) -> Vec<Statement>;

    /// The instructions with which a member writes each of its `units` to `STAGING/files/UNIT`.
    /// `STAGING/files` exists and is empty.
    fn export(&self, units: &[ExportUnit]) -> Vec<Instruction>;

    /// Returns the position of a data file in the order in which a unit's files must be loaded, or
    /// `None` for a file that belongs to a data file. The path of such a file starts with that of
    /// its data file. `path` is relative to the unit's directory.
    fn load_position(&self, path: &str) -> Option<LoadPosition>;

    /// The pattern of the small files that describe the data files.
    fn index_pattern(&self) -> &'static str;

    /// A script that prints the names of a unit's data files that may have values of a series in
    /// `range`. `series` is a name in a fingerprint. The script needs only the unit's index files.
    fn find_files(&self, unit: &ExportUnit, series: &str, range: TimeRange) -> Instruction;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LoadPosition {
    /// True if the file's values replace those of every file without this flag.
    pub has_late_rows: bool,
    pub version: u64,
}

/// An export through queries. Any member can export any slice, and none needs the stack lock.
pub trait SliceExport: Sync {
    /// # Errors
    /// Why the data cannot be exported now, as a clause.
    fn check(&self, _topology: &Topology, _definitions: &Definitions) -> Result<(), Unexportable> {
        Ok(())
    }

    /// The tables that the engine's tools cannot export or import, by name.
    fn unexportable_tables(&self, database: &DatabaseDefinition) -> BTreeMap<String, Unexportable>;

    /// Estimates the size of the rows in `range`, without reading their values.
    fn size(
        &self,
        database: &DatabaseDefinition,
        range: TimeRange,
        answers: &Answers,
    ) -> QueryResult<RangeSize>;

    /// The instructions with which a member writes a slice to [`Slice::DIRECTORY`] in
    /// `STAGING/files`. `member_id` is the member's ID in the database. A script prints
    /// [`Slice::SHORT`] if the files have fewer rows than it counted.
    fn export(
        &self,
        member_id: i64,
        database: &DatabaseDefinition,
        slice: &Slice,
    ) -> Vec<Instruction>;

    /// A script that hashes the rows of one table in the staged slice, and prints 16 hexadecimal
    /// digits. `None` if the engine's fingerprints never need an export.
    fn hash_export(&self, _database: &DatabaseDefinition, _table: &str) -> Option<Instruction> {
        None
    }
}

/// A part of one database that is exported, downloaded and imported as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ExportUnit {
    /// The address of the member that exports the unit. Empty for a slice.
    pub member: String,
    /// The unit's directory. The name consists of ASCII letters, digits and `-`, and is unique in
    /// its snapshot.
    pub directory: String,
    pub database: String,
    /// `None` for a region, and for the whole databases of manifest formats 1 and 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slice: Option<Slice>,
}

/// The rows of one database in one time window.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Slice {
    /// [`TimeRange::TIMELESS`] selects relational rows, or child tables with their tags.
    pub range: TimeRange,
    /// The names of the tables that have rows in the range.
    pub tables: BTreeSet<String>,
    /// True if an earlier backup has exported the slice, so that only its rows are current.
    pub is_reused: bool,
}

impl Slice {
    pub const DIRECTORY: &str = "slice";
    pub const SHORT: &str = "short";

    pub fn into_unit(self, database: &str) -> ExportUnit {
        ExportUnit {
            member: String::new(),
            directory: Self::DIRECTORY.to_owned(),
            database: database.to_owned(),
            slice: Some(self),
        }
    }
}

/// The reason why a cluster's data cannot be exported now, as a clause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unexportable {
    #[error("IoTDB did not list its regions")]
    UnknownRegions,
    #[error("TDengine did not list all its vnodes and snodes")]
    UnknownPlacement,
    #[error("{host} is down, and has the only replica of a vgroup of `{database}`")]
    SoleReplicaDown { host: String, database: String },
    #[error("no running member has a replica of region {region} of `{database}`")]
    RegionDown { region: i64, database: String },
    #[error("the name {0} has the same hash as a different name")]
    HashCollision(String),
    #[error("the table {0}")]
    Table(&'static str),
    #[error(transparent)]
    Name(#[from] UnsupportedName),
}
