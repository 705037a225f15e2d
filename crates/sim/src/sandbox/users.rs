//! The application users of the simulated databases. All engines share this model, because their
//! statements differ only in quoting and keywords.

use db_engine::engine::Outage;
use db_engine::statement::{Parameter, Statement};
use db_engine::users::{DatabaseUsers, GrantExtent, GrantTarget, PasswordStatus, UserPrivilege};
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::observed::users::{TestedPassword, UserScope, UserView};
use tsinfra_model::observed::{DatabaseScope, DatabaseView};

use super::api_server::SimApiError;
use super::cluster::{SimCluster, SimUser, SimUsers, database_key};
use super::databases;
use super::values::text;

/// The parsed statement about a user.
enum UserStatement<'a> {
    Create { secret: &'a str },
    SetPassword { secret: &'a str },
    Drop,
    Grant(Vec<UserPrivilege>),
    Revoke(Vec<UserPrivilege>),
}

/// Returns a substitute for the password in a Secret, which changes with the Secret. The sandbox
/// assumes that a Secret exists, unless tsinfra is to generate it.
fn password(cluster: &SimCluster, scope: &DatabaseScope, secret: &str) -> String {
    let Some(found) = cluster.get(&ObjectKey::namespaced(Kind::Secret, &scope.namespace, secret))
    else {
        return secret.to_owned();
    };
    format!("{}/{}", text(found, "/metadata/uid"), text(found, "/data/password"))
}

fn cluster_id(cluster: &SimCluster, scope: &DatabaseScope) -> Result<String, Outage> {
    match databases::view(cluster, scope) {
        DatabaseView::Available(topology) => Ok(topology.cluster_id),
        DatabaseView::Unreachable { why } => Err(why),
        DatabaseView::Absent => Err("no member is ready".to_owned().into()),
    }
}

/// A cluster that is restored from data files has the ID of the original, but its own users.
fn users_key(namespace: &str, cluster: &str, id: &str) -> String {
    format!("{}/{id}", database_key(namespace, cluster))
}

impl SimCluster {
    /// Returns the users of the database with this cluster ID.
    pub fn users_of(&self, namespace: &str, cluster: &str, id: &str) -> Option<&SimUsers> {
        // The sandbox files of earlier releases have only the ID as the key.
        self.users.get(&users_key(namespace, cluster, id)).or_else(|| self.users.get(id))
    }
}

pub(super) fn view(cluster: &SimCluster, scope: &UserScope) -> UserView {
    let id = cluster_id(cluster, &scope.database);
    let DatabaseScope { namespace, cluster: name, .. } = &scope.database;
    let simulated = id.as_ref().ok().and_then(|id| cluster.users_of(namespace, name, id));
    let find = |name: &str| simulated?.get(name);
    let mut existing = DatabaseUsers::default();
    for name in scope.names() {
        let Some(user) = find(name) else { continue };
        let held =
            user.privileges.iter().map(|privilege| (privilege.clone(), GrantExtent::Complete));
        existing.accounts.insert(name.to_owned(), held.collect());
    }
    if scope.lists_all {
        existing.all_names.extend(simulated.into_iter().flat_map(|users| users.keys().cloned()));
    }
    let status = |name: &str, secret: &str| match find(name) {
        None => PasswordStatus::Untested,
        Some(user) if user.password == password(cluster, &scope.database, secret) => {
            PasswordStatus::Accepted
        }
        Some(_) => PasswordStatus::Rejected,
    };
    let secrets = scope.secrets().into_iter();
    let passwords = secrets.map(|(name, secret)| {
        (
            name.to_owned(),
            TestedPassword { secret: secret.to_owned(), status: status(name, secret) },
        )
    });
    let existing = id.map(|_| existing).map_err(|outage| outage.message);
    UserView { passwords: passwords.collect(), existing }
}

/// Copies the users of a real database.
pub(super) fn adopt(cluster: &mut SimCluster, scope: &DatabaseScope, id: &str, view: &UserView) {
    let Ok(existing) = &view.existing else { return };
    for (name, held) in &existing.accounts {
        let complete = held.iter().filter(|(_, extent)| **extent != GrantExtent::Partial);
        let privileges = complete.map(|(privilege, _)| privilege.clone()).collect();
        let tested = view.passwords.get(name);
        let accepted = tested.filter(|tested| tested.status == PasswordStatus::Accepted);
        let password = accepted.map(|tested| password(cluster, scope, &tested.secret));
        let password = password.unwrap_or_default();
        let users =
            cluster.users.entry(users_key(&scope.namespace, &scope.cluster, id)).or_default();
        users.insert(name.clone(), SimUser { password, privileges });
    }
}

/// Runs a statement about an application user. Returns `None` for any other statement.
pub(super) fn execute(
    cluster: &mut SimCluster,
    scope: &DatabaseScope,
    statement: &Statement,
) -> Option<Result<(), SimApiError>> {
    let (name, parsed) = parse(statement)?;
    let rejected = |why: String| SimApiError::Invalid(format!("`{}`: {why}", statement.redacted()));
    let id = match cluster_id(cluster, scope) {
        Ok(id) => id,
        Err(outage) => return Some(Err(rejected(outage.message))),
    };
    let mut users =
        cluster.users_of(&scope.namespace, &scope.cluster, &id).cloned().unwrap_or_default();
    match (parsed, users.get_mut(name)) {
        (UserStatement::Create { secret }, None) => {
            let password = password(cluster, scope, secret);
            users.insert(name.to_owned(), SimUser { password, ..SimUser::default() });
        }
        (UserStatement::Create { .. }, Some(_)) => {
            return Some(Err(rejected("the user already exists".to_owned())));
        }
        (_, None) => return Some(Err(rejected("the user does not exist".to_owned()))),
        (UserStatement::SetPassword { secret }, Some(user)) => {
            user.password = password(cluster, scope, secret);
        }
        (UserStatement::Drop, Some(_)) => drop(users.remove(name)),
        (UserStatement::Grant(privileges), Some(user)) => user.privileges.extend(privileges),
        (UserStatement::Revoke(privileges), Some(user)) => {
            user.privileges.retain(|held| !privileges.contains(held));
        }
    }
    cluster.users.insert(users_key(&scope.namespace, &scope.cluster, &id), users);
    cluster.revision += 1;
    let database = database_key(&scope.namespace, &scope.cluster);
    cluster.record(&database, |activity| activity.writes.push(statement.redacted()));
    Some(Ok(()))
}

/// Returns the user's name and the meaning of a statement.
fn parse(statement: &Statement) -> Option<(&str, UserStatement<'_>)> {
    fn unquoted(word: &str) -> &str {
        word.trim_matches(['`', '"'])
    }
    let secret = statement.parameters().find_map(|parameter| match parameter {
        Parameter::Password(secret) => Some(secret.as_str()),
        _ => None,
    });
    let (verb, rest) = statement.text.split_once(' ')?;
    let named = || rest.strip_prefix("USER ")?.split(' ').next().map(unquoted);
    let privileges = |preposition: &str| {
        let (subject, grantee) = rest.rsplit_once(preposition)?;
        let privileges = match subject.split_once(" ON ") {
            Some((names, sql)) => {
                let target =
                    GrantTarget::Object { sql: sql.to_owned(), dialect: statement.dialect };
                UserPrivilege::on(&target, &Vec::from_iter(names.split(", ")))
            }
            None => UserPrivilege::on(&GrantTarget::Role, &[unquoted(subject.rsplit(' ').next()?)]),
        };
        Some((unquoted(grantee.rsplit(' ').next()?), privileges))
    };
    match verb {
        "CREATE" => Some((named()?, UserStatement::Create { secret: secret? })),
        "ALTER" => Some((named()?, UserStatement::SetPassword { secret: secret? })),
        "DROP" => Some((named()?, UserStatement::Drop)),
        "GRANT" => privileges(" TO ").map(|(user, all)| (user, UserStatement::Grant(all))),
        "REVOKE" => privileges(" FROM ").map(|(user, all)| (user, UserStatement::Revoke(all))),
        _ => None,
    }
}
