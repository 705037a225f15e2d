//! Reads the definitions of users, roles and privileges. SQL cannot read passwords.

use super::sql::tree_identifier;
use crate::backup::RestoreStage::BeforeRows;
use crate::backup::{Answers, Definition, DefinitionPart, Definitions, QueryResult};
use crate::statement::Statement;

/// The administrator account, which exists in every cluster.
const ADMINISTRATOR: &str = "root";

pub(super) fn add_definitions(answers: &Answers, all: &mut Definitions) -> QueryResult<()> {
    let [roles, users] = ["LIST ROLE", "LIST USER"].map(Statement::read);
    answers.require([roles.clone(), users.clone()])?;
    let quoted = |[name]: [String; 1]| {
        (name != ADMINISTRATOR && !name.starts_with("__")).then(|| tree_identifier(&name))
    };
    let roles: Vec<String> =
        answers.table(&roles)?.texts(["Role"])?.into_iter().filter_map(quoted).collect();
    let users: Vec<String> =
        answers.table(&users)?.texts(["User"])?.into_iter().filter_map(quoted).collect();
    let grantees = roles
        .iter()
        .map(|it| format!("ROLE {it}"))
        .chain(users.iter().map(|it| format!("USER {it}")));
    let grantees: Vec<String> = grantees.collect();
    let privileges = |grantee: &String| Statement::read(format!("LIST PRIVILEGES OF {grantee}"));
    let roles_of = |user: &String| Statement::read(format!("LIST ROLE OF USER {user}"));
    answers.require(grantees.iter().map(privileges).chain(users.iter().map(roles_of)))?;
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
    for grantee in &grantees {
        let listed = answers.table(&privileges(grantee))?;
        // Releases with table-model privileges have renamed the column, and leave it empty for a system privilege.
        let scope = if listed.table.column("Scope").is_some() { "Scope" } else { "Path" };
        for [role, path, privilege, can_grant] in
            listed.texts(["Role", scope, "Privileges", "GrantOption"])?
        {
            if grantee.starts_with("USER") && !role.is_empty() {
                continue;
            }
            let path = if path.is_empty() { "root.**" } else { &path };
            let option = if can_grant == "true" { " WITH GRANT OPTION" } else { "" };
            match path.starts_with("root.") {
                true => all
                    .global
                    .push(define(format!("GRANT {privilege} ON {path} TO {grantee}{option}"))),
                false => {
                    all.omitted.push(format!("the privilege {privilege} on {path} of {grantee}"))
                }
            }
        }
    }
    Ok(())
}
