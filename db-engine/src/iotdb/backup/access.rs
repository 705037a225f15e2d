//! Reads the definitions of users, roles and privileges. SQL cannot read passwords.

use super::sql::{identifier, tree_identifier};
use crate::backup::RestoreStage::BeforeRows;
use crate::backup::{AnswerTable, Answers, Definition, DefinitionPart, Definitions, QueryResult};
use crate::statement::{SqlDialect, Statement};

/// The administrator account, which exists in every cluster.
const ADMINISTRATOR: &str = "root";

pub(super) fn add_definitions(answers: &Answers, all: &mut Definitions) -> QueryResult<()> {
    let [roles, users] = ["LIST ROLE", "LIST USER"].map(Statement::read);
    answers.require([roles.clone(), users.clone()])?;
    let names = |query: &Statement, column: &str| -> QueryResult<Vec<String>> {
        let names = answers.table(query)?.texts([column])?.into_iter().flatten();
        Ok(names.filter(|name| name != ADMINISTRATOR && !name.starts_with("__")).collect())
    };
    let (role_names, user_names) = (names(&roles, "Role")?, names(&users, "User")?);
    let [roles, users] = [&role_names, &user_names]
        .map(|names| names.iter().map(|name| tree_identifier(name)).collect::<Vec<_>>());
    let grantees = roles
        .iter()
        .map(|role| format!("ROLE {role}"))
        .chain(users.iter().map(|user| format!("USER {user}")));
    let grantees: Vec<String> = grantees.collect();
    let roles_of = |user: &String| Statement::read(format!("LIST ROLE OF USER {user}"));
    answers.require(
        grantees.iter().map(|grantee| privileges(grantee)).chain(users.iter().map(roles_of)),
    )?;
    let define = |text: String| Definition::new(text.clone(), BeforeRows, text);
    all.global.extend(roles.iter().map(|role| define(format!("CREATE ROLE {role}"))));
    for user in &users {
        let create =
            Definition::new(format!("user {user}"), BeforeRows, format!("CREATE USER {user} '"));
        all.global.push(create.then(DefinitionPart::Password, "'"));
        for [role] in answers.table(&roles_of(user))?.texts(["Role"])? {
            all.global.push(define(format!("GRANT ROLE {} TO {user}", tree_identifier(&role))));
        }
    }
    let mut has_table_privileges = false;
    for grantee in &grantees {
        let listed = answers.table(&privileges(grantee))?;
        // Releases with table-model privileges have renamed the column, and leave it empty for a
        // system privilege.
        has_table_privileges = listed.table.column("Scope").is_some();
        let column = if has_table_privileges { "Scope" } else { "Path" };
        for grant in own_grants(listed, column, grantee)? {
            let path = if grant.scope.is_empty() { "root.**" } else { &grant.scope };
            all.global.push(define(grant.statement(path, grantee)));
        }
    }
    if has_table_privileges {
        let grantees = [("ROLE", &role_names), ("USER", &user_names)].into_iter();
        let grantees = grantees.flat_map(|(kind, names)| {
            names.iter().map(move |name| format!("{kind} {}", identifier(name)))
        });
        add_table_privileges(answers, &grantees.collect::<Vec<_>>(), all)?;
    }
    Ok(())
}

fn privileges(grantee: &str) -> Statement {
    Statement::read(format!("LIST PRIVILEGES OF {grantee}"))
}

/// A row of `LIST PRIVILEGES`.
struct ListedPrivilege {
    privilege: String,
    scope: String,
    can_grant: bool,
}

impl ListedPrivilege {
    fn statement(&self, object: &str, grantee: &str) -> String {
        let option = if self.can_grant { " WITH GRANT OPTION" } else { "" };
        format!("GRANT {} ON {object} TO {grantee}{option}", self.privilege)
    }
}

/// Returns a grantee's privileges, without those that a user has through a role.
fn own_grants(
    listed: AnswerTable<'_>,
    scope_column: &str,
    grantee: &str,
) -> QueryResult<Vec<ListedPrivilege>> {
    let rows = listed.texts(["Role", scope_column, "Privileges", "GrantOption"])?.into_iter();
    let own = rows.filter(|[role, ..]| role.is_empty() || grantee.starts_with("ROLE"));
    Ok(own
        .map(|[_, scope, privilege, option]| ListedPrivilege {
            privilege,
            scope,
            can_grant: option == "true",
        })
        .collect())
}

/// Adds the privileges on tables, which only the table dialect lists. Both dialects list the system
/// privileges.
fn add_table_privileges(
    answers: &Answers,
    grantees: &[String],
    all: &mut Definitions,
) -> QueryResult<()> {
    let query = |grantee: &String| privileges(grantee).with_table_dialect();
    answers.require(grantees.iter().map(query))?;
    for grantee in grantees {
        for grant in own_grants(answers.table(&query(grantee))?, "Scope", grantee)? {
            let Some((database, table)) = grant.scope.split_once('.') else { continue };
            let tables = all.database(database).map_or(&[][..], |database| &database.tables);
            let object = match (database, table) {
                ("*", "*") => "ANY".to_owned(),
                // The scope could be the database or the table, and a wrong guess would grant too
                // much.
                (_, "*") if tables.iter().any(|table| table.name == "*") => {
                    all.omitted.push(format!(
                        "the privilege {} on {} of {grantee}",
                        grant.privilege, grant.scope
                    ));
                    continue;
                }
                (_, "*") => format!("DATABASE {}", identifier(database)),
                _ => format!("TABLE {}.{}", identifier(database), identifier(table)),
            };
            let text = grant.statement(&object, grantee);
            all.global.push(Definition {
                dialect: SqlDialect::TableModel,
                ..Definition::new(text.clone(), BeforeRows, text)
            });
        }
    }
    Ok(())
}
