//! Defines KWDB's users, roles and privileges. A restore creates them last, so that clients cannot
//! log in earlier.
//!
//! The tables are those that `sql/delegate/show_roles.go` and `sql/export.go` read. The statements
//! are `create_role_stmt` and `grant_stmt` in `sql/parser/sql.y`.

use super::catalog::{Database, Object, PUBLIC};
use super::sql::{literal, qualify, quote};
use crate::backup::{Answers, Definition, DefinitionPart, QueryResult, RestoreStage, Unanswered};
use crate::statement::Statement;

/// Every cluster has these, with all privileges.
const BUILT_IN: [&str; 2] = ["admin", "root"];

pub(super) fn queries() -> [Statement; 3] {
    [
        "SELECT username, \"isRole\" AS is_role, length(\"hashedPassword\") > 0 AS has_password \
         FROM system.users ORDER BY 1",
        "SELECT username, \"option\", \"value\" FROM system.role_options ORDER BY 1, 2",
        "SELECT \"role\", \"member\", \"isAdmin\" AS is_admin FROM system.role_members ORDER BY \
         1, 2",
    ]
    .map(Statement::read)
}

pub(super) fn is_true(text: &str) -> bool {
    text == "t" || text == "true"
}

/// Accepts a keyword from the catalog, which cannot be quoted.
pub(super) fn keyword(text: &str) -> QueryResult<&str> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b' ') {
        Ok(text)
    } else {
        Err(Unanswered::Failed(format!("`{text}` is not a valid keyword")))
    }
}

pub(super) fn users(answers: &Answers) -> QueryResult<Vec<Definition>> {
    let [users, options, members] = queries().map(|query| answers.table(&query));
    let options = options?.texts(["username", "option", "value"])?;
    let mut definitions = Vec::new();
    for [name, is_role, has_password] in users?.texts(["username", "is_role", "has_password"])? {
        if BUILT_IN.contains(&name.as_str()) {
            continue;
        }
        let mut words = Vec::new();
        for [_, option, value] in options.iter().filter(|[user, ..]| *user == name) {
            words.push(match (keyword(option)?, value.as_str()) {
                ("VALID UNTIL", "") => continue,
                (option, "") => option.to_owned(),
                (option, value) => format!("{option} {}", literal(value)),
            });
        }
        // `CREATE ROLE` implies `NOLOGIN`, and the catalog does not store `LOGIN`.
        if !words.iter().any(|word| word == "NOLOGIN") {
            words.push("LOGIN".to_owned());
        }
        let (kind, name) = (if is_true(&is_role) { "ROLE" } else { "USER" }, quote(&name));
        let text = format!("CREATE {kind} {name} WITH {}", words.join(" "));
        let define = |text| Definition::new(format!("user {name}"), RestoreStage::Last, text);
        // An insecure cluster rejects passwords (`sql/create_role.go`), so a user gets one only to
        // replace one.
        definitions.push(if is_true(&has_password) {
            define(format!("{text} PASSWORD '")).then(DefinitionPart::Password, "'")
        } else {
            define(text)
        });
    }
    for [role, member, is_admin] in members?.texts(["role", "member", "is_admin"])? {
        if [role.as_str(), member.as_str()] != BUILT_IN {
            let option = if is_true(&is_admin) { " WITH ADMIN OPTION" } else { "" };
            let text = format!("GRANT {} TO {}{option}", quote(&role), quote(&member));
            definitions.push(Definition::new(text.clone(), RestoreStage::Last, text));
        }
    }
    Ok(definitions)
}

/// The privileges on a database and its `objects`. They are global definitions, because they
/// require the users.
pub(super) fn grants(database: &Database, objects: &[&Object]) -> QueryResult<Vec<Definition>> {
    let name = quote(&database.name);
    let mut definitions = Vec::new();
    let mut grant = |target: String, grantee: &str, privilege: &str| {
        if !BUILT_IN.contains(&grantee) {
            let mut text =
                format!("GRANT {} ON {target} TO {}", keyword(privilege)?, quote(grantee));
            // A schema's name cannot include a database.
            if target.starts_with("SCHEMA") {
                text = format!("USE {name}; {text}; USE defaultdb");
            }
            definitions.push(Definition::new(text.clone(), RestoreStage::Last, text));
        }
        QueryResult::Ok(())
    };
    for [schema, grantee, privilege] in &database.grants {
        if schema == PUBLIC {
            grant(format!("DATABASE {name}"), grantee, privilege)?;
        } else if database.schemas.contains(schema) {
            grant(format!("SCHEMA {}", quote(schema)), grantee, privilege)?;
        }
    }
    for object in objects {
        for [grantee, privilege] in &object.grants {
            let kind = if object.kind == "procedure" { "PROCEDURE" } else { "TABLE" };
            grant(
                format!("{kind} {}", qualify(&database.name, &object.path())),
                grantee,
                privilege,
            )?;
        }
    }
    Ok(definitions)
}
