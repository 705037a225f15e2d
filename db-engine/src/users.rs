//! Application users: what a stack declares, what a database reports, and each engine's statements.

mod changes;

use std::collections::{BTreeMap, BTreeSet};

pub use changes::{UserChange, UserChanges, UserCondition};
use serde::{Deserialize, Serialize};

use crate::backup::{Answers, QueryResult};
use crate::statement::{SqlDialect, Statement};
use crate::unsupported::Unsupported;

/// A user, as a stack declares it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserSpec {
    /// The name of the Secret with the key `password`.
    pub secret: String,
    /// Whether tsinfra creates the Secret if it does not exist.
    pub generates_password: bool,
    /// The user's access to each database, by name.
    pub access: BTreeMap<String, DatabaseAccess>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DatabaseAccess {
    Read,
    /// Includes reading.
    Write,
}

impl DatabaseAccess {
    pub const ALL: [Self; 2] = [Self::Read, Self::Write];

    /// The stack key that lists the databases with this access.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
        }
    }
}

/// What a privilege applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum GrantTarget {
    /// The text after `ON` in a `GRANT` statement. Names in it are quoted.
    Object { sql: String, dialect: SqlDialect },
    /// The privilege is the membership of the role with its name.
    Role,
}

impl GrantTarget {
    pub fn object(sql: String) -> Self {
        Self::Object { sql, dialect: SqlDialect::Standard }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UserPrivilege {
    pub target: GrantTarget,
    pub name: String,
}

impl UserPrivilege {
    pub fn on(target: &GrantTarget, names: &[&str]) -> Vec<Self> {
        let privilege = |name: &&str| Self { target: target.clone(), name: (*name).to_owned() };
        names.iter().map(privilege).collect()
    }
}

/// How a user holds a privilege.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrantExtent {
    Complete,
    /// The target has several tables, and the user lacks the privilege on some.
    Partial,
    /// The user can also grant the privilege to others.
    Delegable,
}

pub type HeldPrivileges = BTreeMap<UserPrivilege, GrantExtent>;

/// The users that a database reports, among those that were requested.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DatabaseUsers {
    pub accounts: BTreeMap<String, HeldPrivileges>,
    /// The schemas that have tables, by database, if a grant on a database covers only later tables
    /// (KaiwuDB).
    pub schemas_with_tables: BTreeMap<String, BTreeSet<String>>,
    /// The names of all users, if they were requested.
    pub all_names: BTreeSet<String>,
}

/// What is known about the password in a user's Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PasswordStatus {
    Accepted,
    Rejected,
    /// The password is valid, but the user does not exist or the users could not be listed.
    Untested,
    /// The login failed for a different reason than the password.
    LoginFailed(String),
    SecretMissing,
    SecretUnusable(Unsupported),
}

/// An engine's constants for users.
#[derive(Clone, Copy, Debug)]
pub struct UserRules {
    pub min_name_length: usize,
    pub max_name_length: usize,
    pub reserved_names: &'static [&'static str],
    /// Whether a database must exist before a privilege on it is granted.
    pub grants_need_database: bool,
    /// Whether a user can be dropped only after it has lost its privileges.
    pub revokes_before_drop: bool,
}

/// How an engine manages users. Each method quotes the names that it receives.
pub trait UserManagement: Sync {
    fn rules(&self) -> UserRules;

    /// Reads the names of all users.
    fn list(&self, answers: &Answers) -> QueryResult<BTreeSet<String>>;

    /// Checks that this edition enforces privileges. `None` is the edition of the vendor's image.
    ///
    /// # Errors
    /// Why every user has full access.
    fn check_edition(&self, _edition: Option<&str>) -> Result<(), Unsupported> {
        Ok(())
    }

    /// Checks that tsinfra can read the users of this release.
    fn check_release(&self, _version: &str) -> Result<(), Unsupported> {
        Ok(())
    }

    /// The doubt about the users of this release, without its full stop.
    fn release_warning(&self, _version: &str) -> Option<String> {
        None
    }

    /// Checks that this release can grant access to a database with this name.
    fn check_database(&self, _database: &str, _version: &str) -> Result<(), Unsupported> {
        Ok(())
    }

    /// Reads those of the named users that exist, with their privileges.
    fn read(&self, answers: &Answers, names: &BTreeSet<&str>) -> QueryResult<DatabaseUsers>;

    /// A query that returns a table to this user, whatever its privileges are.
    fn login_probe(&self, user: &str) -> Statement;

    /// The privileges that make up an access to a database.
    fn privileges(
        &self,
        database: &str,
        access: DatabaseAccess,
        users: &DatabaseUsers,
    ) -> Vec<UserPrivilege>;

    fn create_user(&self, user: &str, secret: &str) -> Statement;

    fn change_password(&self, user: &str, secret: &str) -> Statement;

    fn drop_user(&self, user: &str) -> Statement;

    /// Quotes a password that has passed the engine's check.
    fn password_literal(&self, password: &str) -> String {
        format!("'{}'", password.replace('\'', "''"))
    }

    /// The text after `TO` in a `GRANT` of a privilege on an object.
    fn grantee(&self, user: &str, dialect: SqlDialect) -> String;

    /// `None` if the engine has no roles.
    fn revoke_role(&self, _user: &str, _role: &str) -> Option<Statement> {
        None
    }
}
