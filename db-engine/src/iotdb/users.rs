//! IoTDB's users and privileges. The tree model and the table model each have their own
//! privileges, which only their own dialect lists.

use std::collections::BTreeSet;

use super::backup::sql::{identifier, tree_identifier};
use super::databases::is_tree_model;
use super::releases;
use crate::backup::{Answers, QueryResult};
use crate::statement::{SqlDialect, Statement};
use crate::unsupported::Unsupported;
use crate::users::{
    DatabaseAccess, DatabaseUsers, GrantExtent, GrantTarget, HeldPrivileges, UserManagement,
    UserPrivilege, UserRules,
};

pub(super) struct IotdbUsers;

impl UserManagement for IotdbUsers {
    fn rules(&self) -> UserRules {
        UserRules {
            min_name_length: 4,
            max_name_length: 32,
            reserved_names: &["root"],
            grants_need_database: false,
            revokes_before_drop: false,
        }
    }

    fn check_release(&self, version: &str) -> Result<(), Unsupported> {
        if releases::for_version(version).lists_privileges {
            return Ok(());
        }
        let next = releases::next_with(version, |row| row.lists_privileges);
        Err(Unsupported::new(
            format!("tsinfra cannot read the privileges of users in IoTDB {version}"),
            format!(
                "set `version` to {next} or later, or remove the users and create them with SQL"
            ),
        ))
    }

    fn check_database(&self, database: &str, version: &str) -> Result<(), Unsupported> {
        let release = releases::for_version(version);
        if is_tree_model(database) || release.has_table_privileges {
            return Ok(());
        }
        if release.has_tables {
            let next = releases::next_with(version, |row| {
                row.lists_privileges && row.has_table_privileges
            });
            return Err(Unsupported::new(
                format!("IoTDB {version} has no privileges in the table model"),
                format!("set `version` to {next} or later"),
            ));
        }
        Err(Unsupported::new(
            format!("IoTDB {version} has no table model"),
            format!("use the tree-model name `root.{database}`"),
        ))
    }

    fn list(&self, answers: &Answers) -> QueryResult<BTreeSet<String>> {
        let query = Statement::read("LIST USER");
        Ok(answers.table(&query)?.texts(["User"])?.into_iter().flatten().collect())
    }

    fn read(&self, answers: &Answers, names: &BTreeSet<&str>) -> QueryResult<DatabaseUsers> {
        let mut existing = Vec::from_iter(self.list(answers)?);
        existing.retain(|name| names.contains(name.as_str()));
        answers.require(existing.iter().flat_map(|user| [tree_privileges(user), roles(user)]))?;
        let mut users = DatabaseUsers::default();
        let held = existing.iter().map(|user| read_privileges(answers, user));
        let held = crate::backup::gather(held)?;
        users.accounts.extend(existing.into_iter().zip(held));
        Ok(users)
    }

    fn login_probe(&self, user: &str) -> Statement {
        tree_privileges(user)
    }

    fn privileges(
        &self,
        database: &str,
        access: DatabaseAccess,
        _: &DatabaseUsers,
    ) -> Vec<UserPrivilege> {
        if is_tree_model(database) {
            let names: &[&str] = match access {
                DatabaseAccess::Read => &["READ_DATA", "READ_SCHEMA"],
                DatabaseAccess::Write => {
                    &["READ_DATA", "READ_SCHEMA", "WRITE_DATA", "WRITE_SCHEMA"]
                }
            };
            return UserPrivilege::on(&GrantTarget::object(format!("{database}.**")), names);
        }
        // An insert through a client's session creates its table and its columns.
        let names: &[&str] = match access {
            DatabaseAccess::Read => &["SELECT"],
            DatabaseAccess::Write => &["SELECT", "INSERT", "DELETE", "CREATE", "ALTER"],
        };
        UserPrivilege::on(&table_target(database, "*"), names)
    }

    fn create_user(&self, user: &str, secret: &str) -> Statement {
        Statement::change(format!("CREATE USER {} ", tree_identifier(user))).password(secret)
    }

    fn change_password(&self, user: &str, secret: &str) -> Statement {
        let start = format!("ALTER USER {} SET PASSWORD ", tree_identifier(user));
        Statement::change(start).password(secret)
    }

    fn drop_user(&self, user: &str) -> Statement {
        Statement::change(format!("DROP USER {}", tree_identifier(user)))
    }

    fn grantee(&self, user: &str, dialect: SqlDialect) -> String {
        match dialect {
            SqlDialect::Standard => format!("USER {}", tree_identifier(user)),
            SqlDialect::TableModel => format!("USER {}", identifier(user)),
        }
    }

    fn revoke_role(&self, user: &str, role: &str) -> Option<Statement> {
        let [role, user] = [role, user].map(tree_identifier);
        Some(Statement::change(format!("REVOKE ROLE {role} FROM {user}")))
    }
}

fn tree_privileges(user: &str) -> Statement {
    Statement::read(format!("LIST PRIVILEGES OF USER {}", tree_identifier(user)))
}

fn roles(user: &str) -> Statement {
    Statement::read(format!("LIST ROLE OF USER {}", tree_identifier(user)))
}

/// Returns the target for a scope `DATABASE.TABLE` of the table model, in which `*` means all.
fn table_target(database: &str, table: &str) -> GrantTarget {
    let sql = match (database, table) {
        ("*", "*") => "ANY".to_owned(),
        (_, "*") => format!("DATABASE {}", identifier(database)),
        _ => format!("TABLE {}.{}", identifier(database), identifier(table)),
    };
    GrantTarget::Object { sql, dialect: SqlDialect::TableModel }
}

/// Reads a user's roles, and the privileges that it has without them.
fn read_privileges(answers: &Answers, user: &str) -> QueryResult<HeldPrivileges> {
    let mut held = HeldPrivileges::new();
    let mut add = |target: GrantTarget, name: String, grant_option: &str| {
        let is_delegable = grant_option == "true";
        let extent = if is_delegable { GrantExtent::Delegable } else { GrantExtent::Complete };
        held.insert(UserPrivilege { target, name }, extent);
    };
    for [role] in answers.table(&roles(user))?.texts(["Role"])? {
        add(GrantTarget::Role, role, "false");
    }
    // Releases with table-model privileges have renamed the column.
    let tree = answers.table(&tree_privileges(user))?;
    let has_tables = tree.table.column("Scope").is_some();
    let columns = ["Role", if has_tables { "Scope" } else { "Path" }, "Privileges", "GrantOption"];
    for [role, path, name, grant_option] in tree.texts(columns)? {
        // A system privilege has no path.
        let path = if path.is_empty() { "root.**".to_owned() } else { path };
        if role.is_empty() {
            add(GrantTarget::object(path), name, &grant_option);
        }
    }
    if has_tables {
        let query = Statement::read(format!("LIST PRIVILEGES OF USER {}", identifier(user)));
        let listed = answers.table(&query.with_table_dialect())?;
        for [role, scope, name, grant_option] in listed.texts(columns)? {
            if role.is_empty()
                && let Some((database, table)) = scope.split_once('.')
            {
                add(table_target(database, table), name, &grant_option);
            }
        }
    }
    Ok(held)
}
