//! The request for a database's application users, and its result.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::backup::{Answers, QueryResult};
use db_engine::users::{DatabaseUsers, PasswordStatus, UserCondition, UserManagement};

use super::DatabaseScope;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserScope {
    pub database: DatabaseScope,
    /// The users to read, each with the Secret whose password to test, if any.
    pub users: BTreeMap<String, Option<String>>,
    /// False if the database is known not to respond. Only the Secrets are then read.
    pub queries_database: bool,
    /// True if the names of the other users are needed too.
    pub lists_all: bool,
}

impl UserScope {
    /// The request that shows whether a user meets a condition.
    pub fn for_condition(database: &DatabaseScope, user: &str, condition: &UserCondition) -> Self {
        let secret = match condition {
            UserCondition::LogsIn { secret } => Some(secret.clone()),
            UserCondition::Exists { .. }
            | UserCondition::Holds(_)
            | UserCondition::Lacks(_)
            | UserCondition::Absent => None,
        };
        let users = [(user.to_owned(), secret)].into();
        Self { database: database.clone(), users, queries_database: true, lists_all: false }
    }

    pub fn names(&self) -> BTreeSet<&str> {
        self.users.keys().map(String::as_str).collect()
    }

    /// Reads the requested users from an engine's responses.
    pub fn read(
        &self,
        engine: &dyn UserManagement,
        answers: &Answers,
    ) -> QueryResult<DatabaseUsers> {
        let mut users = DatabaseUsers::default();
        if !self.users.is_empty() {
            users = engine.read(answers, &self.names())?;
        }
        if self.lists_all {
            users.all_names = engine.list(answers)?;
        }
        Ok(users)
    }

    /// Returns the Secret of each user whose password is tested.
    pub fn secrets(&self) -> BTreeMap<&str, &str> {
        let users = self.users.iter();
        users.filter_map(|(user, secret)| Some((user.as_str(), secret.as_deref()?))).collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserView {
    /// The users, or the reason why they are unknown.
    pub existing: Result<DatabaseUsers, String>,
    pub passwords: BTreeMap<String, TestedPassword>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestedPassword {
    pub secret: String,
    pub status: PasswordStatus,
}

impl UserView {
    pub fn password(&self, user: &str) -> &PasswordStatus {
        self.passwords.get(user).map_or(&PasswordStatus::Untested, |tested| &tested.status)
    }

    /// Returns why a user does not meet a condition.
    pub fn difference(&self, user: &str, condition: &UserCondition) -> Option<String> {
        match &self.existing {
            Ok(existing) => {
                condition.difference(user, existing.accounts.get(user), self.password(user))
            }
            Err(why) => Some(why.clone()),
        }
    }
}
