//! Computes the statements that make one user match its declaration.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    DatabaseUsers, GrantExtent, GrantTarget, HeldPrivileges, PasswordStatus, UserManagement,
    UserPrivilege, UserSpec,
};
use crate::statement::Statement;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserChange {
    /// A stable name that is unique among the user's changes.
    pub name: String,
    /// The description in a plan, starting with a verb.
    pub title: String,
    /// Why the change is needed, worded to follow "because".
    pub reason: String,
    pub statement: Statement,
    pub condition: UserCondition,
}

/// The state of a user that shows the completion of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum UserCondition {
    /// The user exists. The statement gives a new user the password in this Secret.
    Exists {
        secret: String,
    },
    /// The database accepts the password in this Secret.
    LogsIn {
        secret: String,
    },
    Holds(Vec<UserPrivilege>),
    Lacks(Vec<UserPrivilege>),
    Absent,
}

impl UserCondition {
    /// Describes the condition as a clause for messages.
    pub fn describe(&self) -> &'static str {
        match self {
            Self::Exists { .. } => "the database lists the user",
            Self::LogsIn { .. } => "the user can log in with the password",
            Self::Holds(_) => "the database lists the privileges",
            Self::Lacks(_) => "the database no longer lists the privileges",
            Self::Absent => "the database no longer lists the user",
        }
    }

    /// Returns why the condition is not met. `held` is `None` if the user does not exist.
    pub fn difference(
        &self,
        user: &str,
        held: Option<&HeldPrivileges>,
        password: &PasswordStatus,
    ) -> Option<String> {
        let Some(held) = held else {
            return (*self != Self::Absent).then(|| format!("user `{user}` does not exist"));
        };
        match self {
            Self::Exists { .. } => None,
            Self::Absent => Some(format!("user `{user}` still exists")),
            Self::LogsIn { secret } => match password {
                PasswordStatus::Accepted => None,
                PasswordStatus::LoginFailed(why) => Some(why.clone()),
                _ => Some(format!("user `{user}` cannot log in with Secret `{secret}`")),
            },
            Self::Holds(privileges) => {
                let missing = privileges.iter().find(|privilege| !is_complete(held, privilege))?;
                Some(format!("user `{user}` lacks {}", missing.name))
            }
            Self::Lacks(privileges) => {
                let surplus = privileges.iter().find(|privilege| held.contains_key(privilege))?;
                Some(format!("user `{user}` still has {}", surplus.name))
            }
        }
    }
}

fn is_complete(held: &HeldPrivileges, privilege: &UserPrivilege) -> bool {
    held.get(privilege) == Some(&GrantExtent::Complete)
}

/// One user of one database.
#[derive(Clone, Copy)]
pub struct UserChanges<'a> {
    pub engine: &'a dyn UserManagement,
    pub user: &'a str,
    pub existing: &'a DatabaseUsers,
}

impl UserChanges<'_> {
    /// Returns the changes that give the user its password and exactly its declared privileges, in
    /// order. Revocations come first, so that a new password never has the old privileges.
    pub fn to_match(self, spec: &UserSpec, password: &PasswordStatus) -> Vec<UserChange> {
        let Self { engine, user, existing } = self;
        let mut wanted = BTreeSet::new();
        for (database, access) in &spec.access {
            wanted.extend(engine.privileges(database, *access, existing));
        }
        let Some(held) = existing.accounts.get(user) else {
            let grants = self.grant(wanted.iter(), "the stack declares this access");
            return std::iter::once(self.create(&spec.secret)).chain(grants).collect();
        };
        let mut surplus = Vec::new();
        for (privilege, extent) in held {
            if *extent == GrantExtent::Delegable || !wanted.contains(privilege) {
                surplus.push(privilege);
            }
        }
        // IoTDB revokes a privilege on a path from all paths below it too.
        let is_revoked =
            |wanted: &UserPrivilege| surplus.iter().any(|revoked| covers(revoked, wanted));
        let missing =
            wanted.iter().filter(|wanted| !is_complete(held, wanted) || is_revoked(wanted));
        let mut changes =
            self.revoke(surplus.iter().copied(), "the stack does not declare this privilege");
        changes
            .extend(self.grant(missing, "the stack declares this access, and the user lacks it"));
        changes.extend(self.change_password(&spec.secret, password));
        changes
    }

    /// Returns the changes that admit a user whose state is unknown. The executor skips each change
    /// whose condition already holds. `has_database` is whether a grant on a database can succeed.
    pub fn to_admit(self, spec: &UserSpec, has_database: impl Fn(&str) -> bool) -> Vec<UserChange> {
        let Self { engine, user, existing } = self;
        let reason = "clients must be able to log in before the Service opens";

        let title = format!("create user `{user}`, unless the backup has it");
        let mut changes =
            vec![UserChange { title, reason: reason.to_owned(), ..self.create(&spec.secret) }];
        changes.push(self.set_password(&spec.secret, reason));

        let mut wanted = BTreeSet::new();
        for (database, access) in spec.access.iter().filter(|(database, _)| has_database(database))
        {
            wanted.extend(engine.privileges(database, *access, existing));
        }
        changes.extend(self.grant(wanted.iter(), "the stack declares this access"));
        changes
    }

    /// Returns the changes that drop the user, if it exists.
    pub fn to_drop(self) -> Vec<UserChange> {
        let Self { engine, user, existing } = self;
        let Some(held) = existing.accounts.get(user) else { return Vec::new() };
        let reason = "the stack no longer declares the user";
        let mut changes = Vec::new();
        if engine.rules().revokes_before_drop {
            changes = self.revoke(held.keys(), reason);
        }
        changes.push(UserChange {
            name: "drop".to_owned(),
            title: format!("drop user `{user}`"),
            reason: reason.to_owned(),
            statement: engine.drop_user(user),
            condition: UserCondition::Absent,
        });
        changes
    }

    fn create(self, secret: &str) -> UserChange {
        UserChange {
            name: "create".to_owned(),
            title: format!("create user `{}` with the password in Secret `{secret}`", self.user),
            reason: "the stack declares the user, and it does not exist".to_owned(),
            statement: self.engine.create_user(self.user, secret),
            condition: UserCondition::Exists { secret: secret.to_owned() },
        }
    }

    fn change_password(self, secret: &str, password: &PasswordStatus) -> Option<UserChange> {
        let reason = match password {
            PasswordStatus::Rejected => "the database rejects the password in the Secret",
            PasswordStatus::SecretMissing => "this plan generates a new password",
            _ => return None,
        };
        Some(self.set_password(secret, reason))
    }

    fn set_password(self, secret: &str, reason: &str) -> UserChange {
        UserChange {
            name: "password".to_owned(),
            title: format!("set the password of user `{}` from Secret `{secret}`", self.user),
            reason: reason.to_owned(),
            statement: self.engine.change_password(self.user, secret),
            condition: UserCondition::LogsIn { secret: secret.to_owned() },
        }
    }

    fn grant<'a>(
        self,
        privileges: impl Iterator<Item = &'a UserPrivilege>,
        reason: &str,
    ) -> Vec<UserChange> {
        let change = |batch: PrivilegeBatch| {
            let GrantTarget::Object { sql, dialect } = &batch.target else { return None };
            let names = batch.names();
            let grantee = self.engine.grantee(self.user, *dialect);
            let text = format!("GRANT {names} ON {sql} TO {grantee}");
            Some(UserChange {
                name: format!("grant/{sql}/{names}"),
                title: format!("grant {names} on {sql} to user `{}`", self.user),
                reason: reason.to_owned(),
                statement: Statement { dialect: *dialect, ..Statement::change(text) },
                condition: UserCondition::Holds(batch.privileges),
            })
        };
        PrivilegeBatch::split(privileges).into_iter().filter_map(change).collect()
    }

    fn revoke<'a>(
        self,
        privileges: impl Iterator<Item = &'a UserPrivilege>,
        reason: &str,
    ) -> Vec<UserChange> {
        let change = |batch: PrivilegeBatch| {
            let names = batch.names();
            let (subject, statement) = match &batch.target {
                GrantTarget::Role => {
                    (format!("role {names}"), self.engine.revoke_role(self.user, &names)?)
                }
                GrantTarget::Object { sql, dialect } => {
                    let grantee = self.engine.grantee(self.user, *dialect);
                    let text = format!("REVOKE {names} ON {sql} FROM {grantee}");
                    let statement = Statement { dialect: *dialect, ..Statement::change(text) };
                    (format!("{names} on {sql}"), statement)
                }
            };
            Some(UserChange {
                name: format!("revoke/{subject}"),
                title: format!("revoke {subject} from user `{}`", self.user),
                reason: reason.to_owned(),
                statement,
                condition: UserCondition::Lacks(batch.privileges),
            })
        };
        PrivilegeBatch::split(privileges).into_iter().filter_map(change).collect()
    }
}

/// True if the revocation of one privilege can also remove another.
fn covers(revoked: &UserPrivilege, other: &UserPrivilege) -> bool {
    let (GrantTarget::Object { sql: wide, .. }, GrantTarget::Object { sql: narrow, .. }) =
        (&revoked.target, &other.target)
    else {
        return false;
    };
    let is_below = wide.strip_suffix("**").is_some_and(|prefix| narrow.starts_with(prefix));
    let includes = revoked.name == other.name || revoked.name == "ALL";
    includes && (wide == narrow || is_below)
}

/// The privileges of one statement.
struct PrivilegeBatch {
    target: GrantTarget,
    privileges: Vec<UserPrivilege>,
}

impl PrivilegeBatch {
    fn split<'a>(privileges: impl Iterator<Item = &'a UserPrivilege>) -> Vec<Self> {
        let mut by_target: BTreeMap<&GrantTarget, Vec<UserPrivilege>> = BTreeMap::new();
        for privilege in privileges {
            by_target.entry(&privilege.target).or_default().push(privilege.clone());
        }
        let mut batches = Vec::new();
        for (target, privileges) in by_target {
            // `ALL` cannot be listed with other privileges.
            let is_single = *target == GrantTarget::Role
                || privileges.iter().any(|privilege| privilege.name == "ALL");
            let size = if is_single { 1 } else { privileges.len() };
            for chunk in privileges.chunks(size) {
                batches.push(Self { target: target.clone(), privileges: chunk.to_vec() });
            }
        }
        batches
    }

    fn names(&self) -> String {
        Vec::from_iter(self.privileges.iter().map(|privilege| privilege.name.as_str())).join(", ")
    }
}
