//! Turns the statements of KWDB's catalog into definitions that work in a database of any name.
//!
//! The formats are from `sql/show_create.go` and `sql/show_create_clauses.go`. A statement names
//! its own object without a database or a schema. Each function returns `None` if a statement does
//! not have the expected format.

use super::catalog::{Database, Object};
use super::sql::{Token, find, join, quote, tokens};
use crate::backup::{Definition, DefinitionPart, RestoreStage};

/// Starts a definition with the tokens before `at`, and puts the object's full name in place of the
/// token at `at`.
fn begin(
    key: String,
    stage: RestoreStage,
    object: &Object,
    tokens: &[Token<'_>],
    at: usize,
) -> Option<Definition> {
    let start = format!("{} ", join(tokens.get(..at)?).trim_start());
    let definition = Definition::new(key, stage, start);
    (tokens.get(at)?.name() == object.name)
        .then(|| definition.then(DefinitionPart::Database, format!(".{}", object.path())))
}

fn append(mut definition: Definition, text: &str) -> Definition {
    match definition.parts.last_mut() {
        Some(DefinitionPart::Text(last)) => last.push_str(text),
        _ => definition.parts.push(DefinitionPart::Text(text.to_owned())),
    }
    definition
}

/// Returns the table's definition, followed by those of its comments. `sequences` are the sequences
/// that its defaults use.
pub(super) fn table(
    database: &Database,
    table: &Object,
    sequences: &[&Object],
) -> Option<Vec<Definition>> {
    let text = repair_defaults(table);
    let tokens = tokens(&text)?;
    let mut statements = tokens.split(|token| token.text == ";");
    let create = without_options(statements.next()?);
    let at = find(create, "TABLE")? + 1;
    let key = format!("table {}", table.path());
    let mut definition = begin(key, RestoreStage::BeforeRows, table, create, at)?;
    for (before, token) in
        create.windows(3).skip(at - 1).map(|window| ([window[0].text, window[1].text], window[2]))
    {
        // KWDB resolves the argument of `nextval` in the session's database.
        let sequence = (before == ["nextval", "("]).then(|| named_sequence(token, sequences));
        definition = match sequence.flatten().filter(|_| !database.name.contains('\'')) {
            Some(sequence) => {
                let path = sequence.path().replace('\'', "''");
                append(definition, "'").then(DefinitionPart::Database, format!(".{path}'"))
            }
            None => append(definition, &join(&[token])),
        };
    }
    if database.is_time_series {
        // Without the clause, the table would inherit the database's retention
        // (`sql/create_table.go`).
        definition = append(definition, &format!(" RETENTIONS {}s", table.retention));
    }
    let comments = statements.map(|statement| {
        let subject = join(statement.get(4..find(statement, "IS")?)?);
        let key = format!("comment on {}{subject}", table.path());
        let definition = begin(key, RestoreStage::AfterRows, table, statement, 3)?;
        (statement[0].text == "COMMENT").then(|| append(definition, &join(&statement[4..])))
    });
    [Some(definition)].into_iter().chain(comments).collect()
}

pub(super) fn has_primary_key(table: &Object) -> bool {
    tokens(&repair_defaults(table)).is_some_and(|tokens| find(&tokens, "PRIMARY").is_some())
}

/// Removes the retention, the interleaving and the partitions, which follow the columns and the
/// tags.
fn without_options<'a>(create: &'a [Token<'a>]) -> &'a [Token<'a>] {
    let mut depth = 0;
    let end = create.windows(2).position(|pair| {
        depth += i32::from(pair[0].text == "(") - i32::from(pair[0].text == ")");
        depth == 0
            && pair[0].text == ")"
            && ["retentions", "INTERLEAVE", "PARTITION"].contains(&pair[1].text)
    });
    end.map_or(create, |end| &create[..=end])
}

fn named_sequence<'a>(argument: Token<'_>, sequences: &[&'a Object]) -> Option<&'a Object> {
    let path = argument.text.strip_prefix('\'')?.strip_suffix('\'')?.replace("''", "'");
    let last = *tokens(&path)?.last()?;
    let name = if last.text.starts_with('"') { last.name() } else { last.text.to_lowercase() };
    sequences.iter().find(|sequence| sequence.name == name).copied()
}

/// Restores the defaults of the form `e'...'`. KWDB prints them in lowercase, without the `e`, and
/// with `\u` escapes decoded (`ColumnDescriptor.SQLString` in `sql/sqlbase/structured.go`). That
/// changes the value, and can end the string early.
fn repair_defaults(table: &Object) -> String {
    table.columns.iter().fold(table.create.clone(), |create, column| {
        let Some(inner) =
            column.default.strip_prefix("e'").and_then(|rest| rest.strip_suffix('\''))
        else {
            return create;
        };
        let lowercase = inner.to_lowercase();
        let mut pieces = lowercase.split("\\u");
        let first = pieces.next().unwrap_or_default().to_owned();
        let printed = pieces.fold(first, |text, piece| {
            let digits = piece.bytes().take(8).take_while(u8::is_ascii_hexdigit).count();
            match i32::from_str_radix(&piece[..digits], 16).ok().filter(|_| digits >= 4) {
                Some(code) => {
                    let decoded = char::from_u32(code.unsigned_abs());
                    let decoded = decoded.unwrap_or(char::REPLACEMENT_CHARACTER);
                    format!("{text}{decoded}{}", &piece[digits..])
                }
                None => format!("{text}\\u{piece}"),
            }
        });
        create.replacen(
            &format!(" DEFAULT '{printed}'"),
            &format!(" DEFAULT {}", column.default),
            1,
        )
    })
}

/// The restored sequence starts after its last value.
pub(super) fn sequence(sequence: &Object) -> Option<Definition> {
    let tokens = tokens(&sequence.create)?;
    let key = format!("sequence {}", sequence.path());
    let definition = begin(key, RestoreStage::BeforeRows, sequence, &tokens, 2)?;
    let options = join(&tokens[3..]);
    let mut numbers = options.split(' ').filter_map(|word| word.parse::<i64>().ok());
    let (min, max, step, start) =
        (numbers.next()?, numbers.next()?, numbers.next()?, numbers.next()?);
    let (start, suffix) = match sequence.last_value {
        Some(last) => (last.saturating_add(step).max(min).min(max), ""),
        None => (start, " VIRTUAL"),
    };
    let options = format!(" MINVALUE {min} MAXVALUE {max} INCREMENT {step} START {start}{suffix}");
    Some(append(definition, &options))
}

/// A view's query names each table with its database and schema. Views are created last, because
/// they can read rows.
pub(super) fn view(database: &Database, view: &Object) -> Option<Definition> {
    let tokens = tokens(&view.create).filter(|tokens| find(tokens, ";").is_none())?;
    let start = find(&tokens, "VIEW")? + 1;
    let key = format!("view {}", view.path());
    let mut definition = begin(key, RestoreStage::Last, view, &tokens, start)?;
    for (at, token) in tokens.iter().enumerate().skip(start + 1) {
        let is_database = matches!(&tokens[at - 1..], [before, name, dot, schema, second_dot, ..]
            if before.text != "." && dot.text == "." && second_dot.text == "."
                && name.name() == database.name && database.schemas.contains(&schema.name()));
        definition = if is_database {
            append(definition, token.space).then(DefinitionPart::Database, "")
        } else {
            append(definition, &join(&[*token]))
        };
    }
    Some(definition)
}

/// Also returns `None` if the alteration is not a foreign key to a table of the same database.
///
/// Tables are exported at different times, so the restored rows may violate the key. `NOT VALID`
/// enforces it only for new writes.
pub(super) fn foreign_key(database: &Database, table: &Object, text: &str) -> Option<Definition> {
    let tokens = tokens(text).filter(|tokens| find(tokens, ";").is_none())?;
    let references = find(&tokens, "REFERENCES")?;
    let name = tokens.get(find(&tokens, "CONSTRAINT")? + 1)?.name();
    // The statement lacks the schema of the referenced table.
    let [id, _] = table.dependencies.iter().find(|[_, key]| *key == name)?;
    let referenced = database.objects.iter().find(|object| object.id == *id)?;
    let columns = references + find(&tokens[references..], "(")?;
    let key = format!("foreign key {}.{}", table.path(), quote(&name));
    let start = append(
        begin(key, RestoreStage::AfterRows, table, &tokens, 2)?,
        &join(tokens.get(3..=references)?),
    );
    let end = format!(".{} {} NOT VALID", referenced.path(), join(&tokens[columns..]));
    Some(append(start, " ").then(DefinitionPart::Database, end))
}
