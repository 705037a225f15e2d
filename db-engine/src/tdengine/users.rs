//! TDengine's users and privileges. Only the enterprise edition enforces privileges: the community
//! edition treats every user as a superuser (`mndSetUserAuthRsp` in `mndPrivilege.c` at 80e229ce).

use std::collections::BTreeSet;

use super::backup::sql::{self, identifier};
use super::moves::COMMUNITY;
use super::releases;
use crate::backup::{Answers, QueryResult};
use crate::statement::{Answer, SqlDialect, Statement};
use crate::unsupported::Unsupported;
use crate::users::{
    DatabaseAccess, DatabaseUsers, GrantExtent, GrantTarget, UserManagement, UserPrivilege,
    UserRules,
};

pub(super) struct TdengineUsers;

impl UserManagement for TdengineUsers {
    fn rules(&self) -> UserRules {
        UserRules {
            min_name_length: 1,
            // `TSDB_USER_LEN` is 24, with the terminator.
            max_name_length: 23,
            reserved_names: &["root"],
            grants_need_database: true,
            revokes_before_drop: false,
        }
    }

    fn check_edition(&self, edition: Option<&str>) -> Result<(), Unsupported> {
        if edition.is_some_and(|edition| edition != COMMUNITY) {
            return Ok(());
        }
        Err(Unsupported::new(
            "TDengine's community edition does not enforce privileges, so every user can read, \
             change and drop every database",
            "remove `read` and `write` to accept that, or run the enterprise edition",
        ))
    }

    fn release_warning(&self, version: &str) -> Option<String> {
        (!releases::for_version(version).has_simple_privileges).then(|| {
            format!(
                "tsinfra's statements for users follow the vendor's manual, but have never run on \
                 TDengine {version}. On that release, tsinfra neither reads nor changes privileges"
            )
        })
    }

    fn check_database(&self, _: &str, version: &str) -> Result<(), Unsupported> {
        if releases::for_version(version).has_simple_privileges {
            return Ok(());
        }
        Err(Unsupported::new(
            format!(
                "TDengine {version} has a different privilege system, which tsinfra does not manage"
            ),
            "remove `read` and `write`, and grant the privileges with SQL. tsinfra leaves them unchanged",
        ))
    }

    fn list(&self, answers: &Answers) -> QueryResult<BTreeSet<String>> {
        let query = Statement::read("SELECT name FROM information_schema.ins_users");
        Ok(answers.table(&query)?.texts(["name"])?.into_iter().flatten().collect())
    }

    fn read(&self, answers: &Answers, names: &BTreeSet<&str>) -> QueryResult<DatabaseUsers> {
        let listed = Vec::from_iter(names.iter().map(|name| sql::literal(name))).join(", ");
        let accounts = Statement::read(format!(
            "SELECT name FROM information_schema.ins_users WHERE name IN ({listed})"
        ));
        let privileges = Statement::read(format!(
            "SELECT user_name, privilege, db_name, table_name FROM \
             information_schema.ins_user_privileges WHERE user_name IN ({listed})"
        ));
        answers.require([accounts.clone(), privileges.clone()])?;
        let mut users = DatabaseUsers::default();
        for [name] in answers.table(&accounts)?.texts(["name"])? {
            users.accounts.entry(name).or_default();
        }
        if is_rejected_by_release(answers, &privileges)? {
            return Ok(users);
        }

        let columns = ["user_name", "privilege", "db_name", "table_name"];
        for [user, privilege, object, table] in answers.table(&privileges)?.texts(columns)? {
            let target = match privilege.as_str() {
                // A stack cannot declare topics, so their subscribers stay.
                "subscribe" => continue,
                _ if table.is_empty() => all_tables(&object),
                _ => GrantTarget::object(sql::path(&object, &table)),
            };
            if let Some(held) = users.accounts.get_mut(&user) {
                let name = privilege.to_ascii_uppercase();
                held.insert(UserPrivilege { target, name }, GrantExtent::Complete);
            }
        }
        Ok(users)
    }

    fn login_probe(&self, _: &str) -> Statement {
        Statement::read("SELECT CURRENT_USER()")
    }

    fn privileges(
        &self,
        database: &str,
        access: DatabaseAccess,
        _: &DatabaseUsers,
    ) -> Vec<UserPrivilege> {
        let names: &[&str] = match access {
            DatabaseAccess::Read => &["READ"],
            DatabaseAccess::Write => &["READ", "WRITE"],
        };
        UserPrivilege::on(&all_tables(database), names)
    }

    fn create_user(&self, user: &str, secret: &str) -> Statement {
        Statement::long_running(format!("CREATE USER {} PASS ", identifier(user))).password(secret)
    }

    fn change_password(&self, user: &str, secret: &str) -> Statement {
        Statement::long_running(format!("ALTER USER {} PASS ", identifier(user))).password(secret)
    }

    fn drop_user(&self, user: &str) -> Statement {
        Statement::long_running(format!("DROP USER {}", identifier(user)))
    }

    fn password_literal(&self, password: &str) -> String {
        sql::literal(password)
    }

    fn grantee(&self, user: &str, _: SqlDialect) -> String {
        identifier(user)
    }
}

fn all_tables(database: &str) -> GrantTarget {
    GrantTarget::object(format!("{}.*", identifier(database)))
}

/// True if the query of the privileges has failed because the release has different ones. Those
/// releases call the column `priv_type`.
fn is_rejected_by_release(answers: &Answers, query: &Statement) -> QueryResult<bool> {
    if !matches!(answers.answer(query)?, Answer::Refused { .. }) {
        return Ok(false);
    }

    let probe =
        Statement::read("SELECT priv_type FROM information_schema.ins_user_privileges LIMIT 1");
    Ok(!matches!(answers.answer(&probe)?, Answer::Refused { .. }))
}
