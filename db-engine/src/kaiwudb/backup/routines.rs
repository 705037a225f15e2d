//! Defines the stored procedures and the triggers of a KWDB database.
//!
//! A body has several statements, so it is sent as one string. It may name a table without a
//! database, so the session selects the restored one. Each function returns `None` if a statement
//! does not have the expected format.

use super::catalog::{Database, Object};
use super::sql::{Token, closing, find, join, literal, quote, tokens};
use super::statements::{Names, append, append_relocated};
use crate::backup::{Definition, DefinitionPart, RestoreStage};

const BODY_QUOTE: &str = "$tsinfra$";

/// Returns the procedure's definition, followed by that of its comment.
pub(super) fn procedure(database: &Database, procedure: &Object) -> Option<Vec<Definition>> {
    let (tokens, path) = (tokens(&procedure.create)?, procedure.path());
    let open = find(&tokens, "(")?;
    let (parameters, body) = tokens[open..].split_at(closing(&tokens, open)? + 1 - open);
    let head = start(format!("procedure {path}"), "CREATE PROCEDURE ")
        .then(DefinitionPart::Database, format!(".{path}{}", join(parameters)));
    let create = with_body(head, database, body).filter(|_| find(parameters, ";").is_none())?;
    let comment = procedure.comment.iter().map(|comment| {
        Definition::new(
            format!("comment on procedure {path}"),
            RestoreStage::Last,
            "COMMENT ON PROCEDURE ",
        )
        .then(DefinitionPart::Database, format!(".{path} IS {}", literal(comment)))
    });
    Some([create].into_iter().chain(comment).collect())
}

/// A trigger is created after the rows, which it must not change. `FOLLOWS` and `PRECEDES` are left
/// out, because the triggers are created in the order in which they run.
pub(super) fn trigger(database: &Database, table: &Object, text: &str) -> Option<Definition> {
    let tokens = tokens(text.trim_end().trim_end_matches(';'))?;
    let [_, _, name, time, event, ..] = tokens[..] else { return None };
    let is_expected = ["BEFORE", "AFTER"].contains(&time.text)
        && ["INSERT", "UPDATE", "DELETE"].contains(&event.text);
    let (name, path) = (quote(&name.name()), table.path());
    let create = format!("CREATE TRIGGER {name} {} {} ON ", time.text, event.text);
    let head = start(format!("trigger {path}.{name}"), &create)
        .then(DefinitionPart::Database, format!(".{path} FOR EACH ROW"));
    with_body(head, database, &tokens[find(&tokens, "BEGIN")?..]).filter(|_| is_expected)
}

fn start(key: String, create: &str) -> Definition {
    Definition::new(key, RestoreStage::Last, "USE ")
        .then(DefinitionPart::Database, format!("; {create}"))
}

fn with_body(head: Definition, database: &Database, body: &[Token<'_>]) -> Option<Definition> {
    if join(body).contains(BODY_QUOTE) {
        return None;
    }
    let open = append(head, &format!(" {BODY_QUOTE}"));
    let filled = append_relocated(open, database, body, Names::AsWritten);
    Some(append(filled, &format!(" {BODY_QUOTE}; USE defaultdb")))
}
