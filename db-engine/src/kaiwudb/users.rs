//! KWDB's users and privileges. A table copies the privileges of its database when it is created,
//! so access to a database also needs a grant on the existing tables.

use std::collections::{BTreeMap, BTreeSet};

use super::backup::sql::{literal, quote};
use crate::backup::{Answers, QueryResult};
use crate::statement::{SqlDialect, Statement};
use crate::users::{
    DatabaseAccess, DatabaseUsers, GrantExtent, GrantTarget, UserManagement, UserPrivilege,
    UserRules,
};

pub(super) struct KwdbUsers;

/// The user that has a privilege on every table, so that its privileges count the tables.
const OWNER: &str = "root";

const NOT_VIRTUAL: &str =
    "table_schema NOT IN ('information_schema', 'pg_catalog', 'kwdb_internal')";

impl UserManagement for KwdbUsers {
    fn rules(&self) -> UserRules {
        UserRules {
            min_name_length: 1,
            max_name_length: 63,
            reserved_names: &["root", "admin", "public", "node"],
            grants_need_database: true,
            revokes_before_drop: true,
        }
    }

    fn list(&self, answers: &Answers) -> QueryResult<BTreeSet<String>> {
        let query = Statement::read("SELECT username FROM system.users WHERE NOT \"isRole\"");
        Ok(answers.table(&query)?.texts(["username"])?.into_iter().flatten().collect())
    }

    fn read(&self, answers: &Answers, names: &BTreeSet<&str>) -> QueryResult<DatabaseUsers> {
        let listed = Vec::from_iter(names.iter().map(|name| literal(name))).join(", ");
        let queries = [
            format!("SELECT username FROM system.users WHERE username IN ({listed})"),
            format!(
                "SELECT \"member\", \"role\" FROM system.role_members WHERE \"member\" IN ({listed})"
            ),
            format!(
                "SELECT grantee, table_catalog, privilege_type FROM \
                 \"\".information_schema.schema_privileges WHERE table_schema = 'public' AND grantee \
                 IN ({listed})"
            ),
            format!(
                "SELECT grantee, table_catalog, table_schema, privilege_type, count(*) AS amount \
                 FROM \"\".information_schema.table_privileges WHERE {NOT_VIRTUAL} AND grantee IN \
                 ('{OWNER}', {listed}) GROUP BY 1, 2, 3, 4"
            ),
        ];
        let queries = queries.map(Statement::read);
        answers.require(queries.clone())?;
        let [accounts, roles, databases, tables] = queries.map(|query| answers.table(&query));

        let mut users = DatabaseUsers::default();
        for [name] in accounts?.texts(["username"])? {
            users.accounts.entry(name).or_default();
        }
        let mut add = |user: &str, target: GrantTarget, name: &str, extent: GrantExtent| {
            if let Some(held) = users.accounts.get_mut(user) {
                held.insert(UserPrivilege { target, name: name.to_owned() }, extent);
            }
        };
        for [user, role] in roles?.texts(["member", "role"])? {
            add(&user, GrantTarget::Role, &role, GrantExtent::Complete);
        }
        for [user, database, name] in
            databases?.texts(["grantee", "table_catalog", "privilege_type"])?
        {
            add(&user, database_target(&database), &name, GrantExtent::Complete);
        }
        let columns = ["grantee", "table_catalog", "table_schema", "privilege_type", "amount"];
        let tables = tables?.texts(columns)?;
        let mut totals = BTreeMap::new();
        for [_, database, schema, _, amount] in tables.iter().filter(|[user, ..]| user == OWNER) {
            totals.insert(tables_target(database, schema), amount);
            users.schemas_with_tables.entry(database.clone()).or_default().insert(schema.clone());
        }
        for [user, database, schema, name, amount] in &tables {
            let target = tables_target(database, schema);
            let has_all = totals.get(&target) == Some(&amount);
            add(
                user,
                target,
                name,
                if has_all { GrantExtent::Complete } else { GrantExtent::Partial },
            );
        }
        Ok(users)
    }

    fn login_probe(&self, _: &str) -> Statement {
        Statement::read("SELECT current_user()")
    }

    fn privileges(
        &self,
        database: &str,
        access: DatabaseAccess,
        users: &DatabaseUsers,
    ) -> Vec<UserPrivilege> {
        let names: &[&str] = match access {
            DatabaseAccess::Read => &["SELECT"],
            DatabaseAccess::Write => &["SELECT", "INSERT", "UPDATE", "DELETE", "CREATE"],
        };
        let mut privileges = UserPrivilege::on(&database_target(database), names);
        for schema in users.schemas_with_tables.get(database).into_iter().flatten() {
            privileges.extend(UserPrivilege::on(&tables_target(database, schema), names));
        }
        privileges
    }

    fn create_user(&self, user: &str, secret: &str) -> Statement {
        Statement::change(format!("CREATE USER {} WITH PASSWORD ", quote(user))).password(secret)
    }

    fn change_password(&self, user: &str, secret: &str) -> Statement {
        Statement::change(format!("ALTER USER {} WITH PASSWORD ", quote(user))).password(secret)
    }

    fn drop_user(&self, user: &str) -> Statement {
        Statement::change(format!("DROP USER {}", quote(user)))
    }

    fn grantee(&self, user: &str, _: SqlDialect) -> String {
        quote(user)
    }

    fn revoke_role(&self, user: &str, role: &str) -> Option<Statement> {
        Some(Statement::change(format!("REVOKE {} FROM {}", quote(role), quote(user))))
    }
}

fn database_target(database: &str) -> GrantTarget {
    GrantTarget::object(format!("DATABASE {}", quote(database)))
}

fn tables_target(database: &str, schema: &str) -> GrantTarget {
    GrantTarget::object(format!("TABLE {}.{}.*", quote(database), quote(schema)))
}
