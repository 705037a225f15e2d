//! The engine-specific keys of a stack: the engine's own table, databases and voter counts.

use crate::cluster::DatabaseSpec;
use crate::engine::Unsupported;
use crate::engine::database_option::DatabaseOption;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CountKind {
    SchemaReplicas,
    DataReplicas,
    Voters,
}

/// A numeric key in a stack's `[cluster.NAME.ENGINE]` table, such as a replica count.
#[derive(Clone, Copy, Debug)]
pub struct EngineCount {
    pub kind: CountKind,
    pub key: CountKey,
    /// Computes the key's default value from the number of members in the pool that bootstraps the
    /// cluster.
    pub default: fn(u32) -> u32,
}

#[derive(Clone, Copy, Debug)]
pub struct CountKey {
    pub name: &'static str,
    pub min: u32,
    /// The largest valid value. With `None`, the limit is the maximum pool size.
    pub max: Option<u32>,
    /// A clause that explains the valid range, for error messages.
    pub range: &'static str,
    /// Set if the value must be odd: the requirement and the advice that the error message shows
    /// for an even value.
    pub odd: Option<(&'static str, &'static str)>,
}

#[derive(Clone, Copy, Debug)]
pub struct DatabaseKeys {
    /// The key for the replica count, if each database has its own.
    pub replicas: Option<CountKey>,
    /// Whether `replicas` defaults to the cluster's replica count. Otherwise the key is required.
    pub inherits_replicas: bool,
    /// The key for a new database's number of region groups, if the engine lets a stack set that
    /// number.
    pub groups: Option<CountKey>,
    /// The key for the retention in days. `None` if the retention is one of the `options`.
    pub retention_key: Option<&'static str>,
    pub retention_days: (u32, u32),
    /// Whether a new retention applies to existing data, so that a shorter one deletes rows.
    pub retention_is_retroactive: bool,
    /// The key that marks a database as relational, if supported. Relational data never expires.
    pub relational: Option<&'static str>,
    pub max_name_length: usize,
    /// The names of the engine's system databases.
    pub reserved_names: &'static [&'static str],
    /// Validates a name that is a path, if the engine has such names. Returns `None` for a plain
    /// name.
    pub check_path: Option<PathCheck>,
    pub options: &'static [DatabaseOption],
    /// The options that the engine has but a stack cannot set, each with the fix.
    pub unsupported_options: &'static [(&'static str, &'static str)],
    /// Checks the keys that restrict each other.
    pub check: fn(&DatabaseSpec) -> Result<(), OptionConflict>,
}

type PathCheck = fn(&str) -> Option<Result<(), Unsupported>>;

/// Two keys of a database whose values conflict, and the problem.
pub type OptionConflict = ([&'static str; 2], Unsupported);
