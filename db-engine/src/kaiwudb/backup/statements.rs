//! Turns the statements of KWDB's catalog into definitions that work in a database of any name.
//!
//! The formats are from `sql/show_create.go` and `sql/show_create_clauses.go`. A statement names
//! its own object without a database or a schema. Each function returns `None` if a statement does
//! not have the expected format.

use super::catalog::{Database, Object};
use super::sql::{Token, closing, find, join, quote, tokens};
use crate::backup::{Definition, DefinitionPart, RestoreStage};

const ALLOW_HASH_SHARDING: &str = "SET experimental_enable_hash_sharded_indexes = true; ";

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

pub(super) fn append(mut definition: Definition, text: &str) -> Definition {
    match definition.parts.last_mut() {
        Some(DefinitionPart::Text(last)) => last.push_str(text),
        _ => definition.parts.push(DefinitionPart::Text(text.to_owned())),
    }
    definition
}

/// Returns the table's definition, followed by those of its unvalidated checks and its comments.
/// `used` are the earlier objects on which it depends.
pub(super) fn table(
    database: &Database,
    table: &Object,
    used: &[&Object],
) -> Option<Vec<Definition>> {
    let text = repair_defaults(table);
    let tokens = tokens(&text)?;
    let mut statements = tokens.split(|token| token.text == ";");
    let mut create = statements.next()?.to_vec();
    let checks = table.unvalidated_checks.iter().map(|name| take_check(&mut create, table, name));
    let checks: Vec<Option<Definition>> = checks.collect();
    let (columns, options) = create.split_at(options_start(&create));
    let at = find(columns, "TABLE")? + 1;
    let key = format!("table {}", table.path());
    let mut definition = begin(key, RestoreStage::BeforeRows, table, columns, at)?;
    if find(columns, "BUCKET_COUNT").is_some() {
        definition.parts.insert(0, DefinitionPart::Text(ALLOW_HASH_SHARDING.to_owned()));
    }
    for (before, token) in
        columns.windows(3).skip(at - 1).map(|window| ([window[0].text, window[1].text], window[2]))
    {
        // KWDB resolves the argument of `nextval` in the session's database.
        let sequence = (before == ["nextval", "("]).then(|| named_sequence(token, used));
        definition = match sequence.flatten().filter(|_| !database.name.contains('\'')) {
            Some(sequence) => {
                let path = sequence.path().replace('\'', "''");
                append(definition, "'").then(DefinitionPart::Database, format!(".{path}'"))
            }
            None => append(definition, &join(&[token])),
        };
    }
    definition = if database.is_time_series {
        // Without the clause, the table would inherit the database's retention
        // (`sql/create_table.go`).
        append(definition, &format!(" RETENTIONS {}s", table.retention))
    } else {
        append_options(definition, options, used)?
    };
    let comments = statements.map(|statement| {
        let subject = join(statement.get(4..find(statement, "IS")?)?);
        let key = format!("comment on {}{subject}", table.path());
        let definition = begin(key, RestoreStage::AfterRows, table, statement, 3)?;
        (statement[0].text == "COMMENT").then(|| append(definition, &join(&statement[4..])))
    });
    [Some(definition)].into_iter().chain(checks).chain(comments).collect()
}

pub(super) fn has_primary_key(table: &Object) -> bool {
    tokens(&repair_defaults(table)).is_some_and(|tokens| find(&tokens, "PRIMARY").is_some())
}

/// Removes a check from a `CREATE TABLE`, which prints it without `NOT VALID`. Returns the
/// definition that adds the check after the rows.
fn take_check(create: &mut Vec<Token<'_>>, table: &Object, name: &str) -> Option<Definition> {
    let start = create.windows(4).position(|window| {
        [window[0].text, window[1].text, window[3].text] == [",", "CONSTRAINT", "CHECK"]
            && window[2].name() == name
    })?;
    let end = closing(create, start + 4)?;
    let check: Vec<Token<'_>> = create.drain(start..=end).skip(2).collect();
    let key = format!("check {}.{}", table.path(), quote(name));
    let text = format!(".{} ADD CONSTRAINT{} NOT VALID", table.path(), join(&check));
    Some(
        Definition::new(key, RestoreStage::AfterRows, "ALTER TABLE ")
            .then(DefinitionPart::Database, text),
    )
}

/// The index at which the retention, the interleaving or the partitions follow the columns and the
/// tags.
fn options_start(create: &[Token<'_>]) -> usize {
    let mut depth = 0;
    let end = create.windows(2).position(|pair| {
        depth += i32::from(pair[0].text == "(") - i32::from(pair[0].text == ")");
        depth == 0
            && pair[0].text == ")"
            && ["retentions", "INTERLEAVE", "PARTITION"].contains(&pair[1].text)
    });
    end.map_or(create.len(), |end| end + 1)
}

/// Appends the interleaving and the partitions of a relational table. Interleaving affects only
/// where rows are stored, so it is left out if the parent is not among the `used` tables.
fn append_options(
    definition: Definition,
    options: &[Token<'_>],
    used: &[&Object],
) -> Option<Definition> {
    if find(options, "INTERLEAVE") != Some(0) {
        return Some(append(definition, &join(options)));
    }
    let open = find(options, "(")?;
    let name = options[open - 1].name();
    Some(match used.iter().find(|object| object.kind == "table" && object.name == name) {
        Some(parent) => {
            let rest = format!(".{}{}", parent.path(), join(&options[open..]));
            append(definition, " INTERLEAVE IN PARENT ").then(DefinitionPart::Database, rest)
        }
        None => append(definition, &join(&options[closing(options, open)? + 1..])),
    })
}

fn named_sequence<'a>(argument: Token<'_>, used: &[&'a Object]) -> Option<&'a Object> {
    let path = argument.text.strip_prefix('\'')?.strip_suffix('\'')?.replace("''", "'");
    let last = *tokens(&path)?.last()?;
    let name = if last.text.starts_with('"') { last.name() } else { last.text.to_lowercase() };
    used.iter().find(|object| object.kind == "sequence" && object.name == name).copied()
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

/// Returns the view's definition, followed by those of its indexes. Views are created last, because
/// they can read rows.
pub(super) fn view(database: &Database, view: &Object) -> Option<Vec<Definition>> {
    let single = |text| tokens(text).filter(|tokens| find(tokens, ";").is_none());
    let mut create = single(&view.create)?;
    let start = find(&create, "VIEW")? + 1;
    // A materialized view lists its hidden key last, but its query has no such column.
    if view.columns.last().is_some_and(|column| column.is_hidden) {
        let end = closing(&create, start + 1)?;
        create.drain(end - 2..end);
    }
    let definition =
        begin(format!("view {}", view.path()), RestoreStage::Last, view, &create, start)?;
    let definition = append_relocated(definition, database, &create[start + 1..], Names::Qualified);
    let indexes = view.index_statements.iter().map(|(name, text)| {
        let key = format!("index {}@{}", view.path(), quote(name));
        let empty = Definition::new(key, RestoreStage::Last, "");
        Some(append_relocated(empty, database, &single(text)?, Names::Qualified))
    });
    [Some(definition)].into_iter().chain(indexes).collect()
}

/// How a statement in the catalog names tables.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Names {
    /// Always with the database and the schema.
    Qualified,
    /// As the user wrote them, which includes `DATABASE.TABLE`.
    AsWritten,
}

/// Appends tokens, with the restored database in place of each mention of the original one.
pub(super) fn append_relocated(
    mut definition: Definition,
    database: &Database,
    tokens: &[Token<'_>],
    names: Names,
) -> Definition {
    let is_dot = |at: usize| tokens.get(at).is_some_and(|token| token.text == ".");
    for (at, token) in tokens.iter().enumerate() {
        let is_prefix =
            token.name() == database.name && is_dot(at + 1) && !is_dot(at.wrapping_sub(1));
        let is_database = is_prefix
            && tokens.get(at + 2).map(Token::name).is_some_and(|next| {
                if is_dot(at + 3) {
                    database.schemas.contains(&next)
                } else {
                    names == Names::AsWritten
                        && !database.schemas.contains(&database.name)
                        && database.objects.iter().any(|object| object.name == next)
                }
            });
        definition = if is_database {
            append(definition, token.space).then(DefinitionPart::Database, "")
        } else {
            append(definition, &join(&[*token]))
        };
    }
    definition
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
