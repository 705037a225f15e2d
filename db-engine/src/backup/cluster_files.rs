//! Backups of a cluster's own data directories. No running database can import them, so a restore
//! places them on the volumes of members that have not started yet.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    Answers, DatabaseDefinition, Definitions, ExportUnit, Instruction, QueryResult, Slice,
    TimeRange, Unexportable,
};
use crate::topology::Topology;

pub trait ClusterFiles: Sync {
    /// The release series whose file layout tsinfra knows, such as `3.3.6`.
    fn series(&self) -> &'static str;

    fn supports(&self, version: &str) -> bool {
        version.strip_prefix(self.series()).is_some_and(|rest| rest.starts_with('.'))
    }

    /// The unit that only the metadata voters have.
    fn voter_unit(&self) -> &'static str;

    /// What no such backup contains, as noun phrases.
    fn omissions(&self) -> &'static [&'static str];

    /// Reads only the definitions that the fingerprints need. The files contain all others.
    fn definitions(&self, answers: &Answers) -> QueryResult<Definitions>;

    /// Identifies the tables of a database that were created until a time, or else all its tables.
    /// Returns `None` if there are none.
    fn table_census(
        &self,
        database: &str,
        created_until: Option<i64>,
        answers: &Answers,
    ) -> QueryResult<Option<TableCensus>>;

    /// Returns each member with the units that it holds.
    ///
    /// # Errors
    /// Why the units have no fixed place now.
    fn members(&self, topology: &Topology) -> Result<Vec<RecordedMember>, Unexportable>;

    /// Returns the units that [`FileTask::CutMetadata`] writes on the leader.
    fn metadata_units(&self) -> &'static [&'static str];

    fn instructions(&self, task: FileTask<'_>) -> Vec<Instruction>;
}

/// A member at the time of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedMember {
    /// The member's ID in the database.
    pub id: i64,
    pub address: String,
    /// The name of the member's pool in the stack.
    pub pool: String,
    pub ordinal: usize,
    /// The directories of the units that the member gets. Replicas share one unit.
    pub units: BTreeSet<String>,
    /// The engine's components that run on the member and have no files.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub components: BTreeSet<String>,
}

/// The tables that existed at one time. A later census for the same time is equal, unless one of
/// those tables was dropped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableCensus {
    /// When the newest table was created, in Unix milliseconds by the database's clock.
    pub created_until: i64,
    pub count: u64,
    pub id_sum: u64,
}

/// A file with rows or deletions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct DataFile {
    /// The directory of the file's unit.
    pub unit: String,
    /// The timestamps that the file can contain, in Unix seconds.
    pub seconds: TimeRange,
    /// Changes whenever the file's content does.
    pub identity: String,
}

impl DataFile {
    /// Reads a line that [`FileTask::ListFiles`] or [`FileTask::Cut`] has printed.
    pub fn parse(line: &str) -> Option<Self> {
        let [unit, start, end, identity] = Vec::from_iter(line.split(' '))[..] else { return None };
        let seconds = TimeRange { start: start.parse().ok()?, end: end.parse().ok()? };
        let file = Self { unit: unit.to_owned(), seconds, identity: identity.to_owned() };
        (seconds.start < seconds.end).then_some(file)
    }
}

/// The last log index of each region group, by the directory of its unit.
pub type LogPositions = BTreeMap<String, i64>;

/// One operation on a member. Each can be repeated.
#[derive(Clone, Copy, Debug)]
pub enum FileTask<'a> {
    /// Prints a digest of the schemas and of the replicas' placement, or [`Self::BUSY`] while they
    /// change.
    DigestMetadata,
    /// Writes the metadata units to the staging directory, and prints like [`Self::DigestMetadata`].
    CutMetadata,
    /// Prints the directory and the last log index of each of these units, one per line.
    ReadPositions(&'a [&'a str]),
    /// Starts to write the rows of these databases from memory to their files.
    Flush(&'a BTreeSet<&'a str>),
    /// Prints each [`DataFile`] of these units, once their files are beyond the positions.
    ListFiles(&'a [ExportUnit], &'a LogPositions),
    /// Writes units to the staging directory, once their files are beyond the positions. Prints each
    /// [`DataFile`] of the copy.
    Cut(&'a [ExportUnit], &'a LogPositions),
    /// Prints each unit whose table index is visibly damaged.
    FindDamagedIndexes,
    /// Moves a downloaded unit aside, and prints all units that the member has received from this
    /// backup. Fails if the member's volume has other data.
    Receive { backup: &'a str },
    /// Turns the received units into the member's data directory.
    Install(&'a MemberInstall<'a>),
    /// Restarts the container, unless its database process is running.
    Start,
    /// Replaces the password that the files contain with the declared one.
    SetPassword,
    /// Exports a slice from a different cluster that has the same login.
    ExportFrom { address: &'a str, database: &'a DatabaseDefinition, slice: &'a Slice },
}

impl FileTask<'_> {
    pub const BUSY: &'static str = "busy";
}

#[derive(Clone, Copy, Debug)]
pub struct MemberInstall<'a> {
    pub member: &'a RecordedMember,
    /// The new address of every member, by ID.
    pub addresses: &'a BTreeMap<i64, String>,
    /// True if the rows must not expire, because they are to be read once.
    pub keeps_expired_rows: bool,
}
