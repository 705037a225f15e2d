//! Reads the definitions of one database's tables and tag indexes.

use std::collections::{BTreeMap, BTreeSet};

use super::children::{self, ChildOptions};
use super::schema::{TaosTable, TaosType};
use super::sql::{self, NAME_BYTES, PagedList};
use crate::backup::{
    Answers, DatabaseDefinition, Definition, DefinitionPart, OmittedRows, QueryResult,
    RestoreStage, TableShape, gather,
};
use crate::statement::Statement;

/// The most bytes in a row of a table list: two names, a comment of 1,024 bytes, the type and the
/// TTL.
const ROW_BYTES: usize = 2 * NAME_BYTES + 1024 + 32;

#[derive(Default)]
struct TableListing {
    /// The comment of each supertable and normal table.
    comments: BTreeMap<String, String>,
    /// The options of the child tables, by supertable.
    children: BTreeMap<String, ChildOptions>,
    virtual_tables: Vec<String>,
    /// The supertables that have a child table with a single quote in its name.
    parents_of_quoted: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    /// Only supertables and normal tables.
    Tables,
    /// Also the child tables that taosdump does not reproduce.
    ChildTables,
}

/// What a backup omits of one database.
pub(super) struct Omissions {
    pub(super) objects: Vec<String>,
    pub(super) rows: Vec<OmittedRows>,
}

/// Adds the tables to `database`, and returns what a backup omits of them.
///
/// The shapes have no columns, because the definitions contain them. The shape of an omitted table
/// has no time column.
pub(super) fn read(
    database: &mut DatabaseDefinition,
    answers: &Answers,
    detail: Detail,
) -> QueryResult<Omissions> {
    let name = &database.name;
    let listing = list(name, answers, detail)?;
    let describe = |(table, comment): (&String, &String)| {
        let (mut table, definition) = describe(name, table, comment, answers)?;
        // taosdump puts names between single quotes without escaping them.
        table.has_awkward_name = table.name.contains('\'')
            || listing.parents_of_quoted.contains(&table.name)
            || is_option(&table.name);
        // No export of BLOB values has been verified. The other tables must still get a backup.
        if table.fields().any(|field| field.kind == TaosType::Blob) {
            return Ok((table, None));
        }
        if detail == Detail::Tables {
            return Ok((table, Some(vec![definition])));
        }
        let none = ChildOptions::new();
        let options = listing.children.get(&table.name).unwrap_or(&none);
        let children = children::read(name, &table, options, answers)?;
        Ok((table, Some([definition].into_iter().chain(children).collect::<Vec<_>>())))
    };
    let (mut omitted, mut tables, mut blob_tables) = (Vec::new(), Vec::new(), Vec::new());
    let mut rows = Vec::new();
    for (table, definitions) in gather(listing.comments.iter().map(describe))? {
        let Some(definitions) = definitions else {
            let path = sql::path(name, &table.name);
            let description = format!("table {path}, which has a BLOB column");
            rows.push(OmittedRows { database: name.to_owned(), description });
            blob_tables.push(table.name);
            continue;
        };
        omitted.extend(rounded_values(name, &table));
        database.definitions.extend(definitions);
        if table.has_awkward_name {
            database.csv_tables.insert(table.name.clone());
        }
        tables.push(table);
    }
    database.definitions.extend(indexes(name, &tables, answers)?);
    let virtual_tables = listing.virtual_tables.iter();
    omitted.extend(virtual_tables.map(|table| format!("virtual table {}", sql::path(name, table))));
    let shape = |(name, time_column)| TableShape { name, time_column, columns: Vec::new() };
    let stored = tables.into_iter().map(|table| (table.name, Some(table.time)));
    let skipped = listing.virtual_tables.into_iter().chain(blob_tables);
    let all = stored.chain(skipped.map(|name| (name, None)));
    database.tables = all.map(shape).collect();
    Ok(Omissions { objects: omitted, rows })
}

/// taosdump detects its options even after `--` (`parse_args` in `taosdump.c`).
fn is_option(name: &str) -> bool {
    name.strip_prefix('-')
        .is_some_and(|rest| rest.len() <= 2 || rest.starts_with(['-', 'p', 'D', 'V']))
}

fn list(database: &str, answers: &Answers, detail: Detail) -> QueryResult<TableListing> {
    let own = format!("db_name = {}", sql::literal(database));
    let select = "SELECT * FROM information_schema.ins_stables";
    let supertables = PagedList { select, filter: &own, key: "stable_name", row_bytes: ROW_BYTES };
    let children = match detail {
        Detail::Tables => "",
        Detail::ChildTables => {
            " OR `ttl` > 0 OR LENGTH(table_comment) > 0 OR table_name LIKE \"%'%\""
        }
    };
    let tables = PagedList {
        select: "SELECT table_name, stable_name, `ttl`, table_comment, type FROM \
                 information_schema.ins_tables",
        filter: &format!("{own} AND (stable_name IS NULL{children})"),
        key: "table_name",
        row_bytes: ROW_BYTES,
    };
    answers.require([supertables.page(None), tables.page(None)])?;
    let mut listing = TableListing::default();
    for page in supertables.pages(answers)? {
        // Releases without virtual tables lack the column.
        let flags = page.texts(["isvirtual"]).unwrap_or_default();
        for (at, [name, comment]) in
            page.texts(["stable_name", "table_comment"])?.into_iter().enumerate()
        {
            if flags.get(at).is_some_and(|[flag]| flag == "true") {
                listing.virtual_tables.push(name);
            } else {
                listing.comments.insert(name, comment);
            }
        }
    }
    let columns = ["table_name", "stable_name", "ttl", "table_comment", "type"];
    for [name, parent, ttl, comment, kind] in tables.texts(answers, columns)? {
        if !parent.is_empty() {
            if name.contains('\'') {
                listing.parents_of_quoted.insert(parent.clone());
            }
            let ttl = ttl.parse::<u32>().ok().filter(|days| *days > 0);
            let ttl = ttl.map(|days| format!(" TTL {days}")).unwrap_or_default();
            let options = sql::comment_option(&comment) + &ttl;
            if !options.is_empty() {
                listing.children.entry(parent).or_default().insert(name, options);
            }
        } else if kind.starts_with("VIRTUAL") {
            listing.virtual_tables.push(name);
        } else {
            listing.comments.insert(name, comment);
        }
    }
    Ok(listing)
}

fn describe(
    database: &str,
    name: &str,
    comment: &str,
    answers: &Answers,
) -> QueryResult<(TaosTable, Definition)> {
    let query = Statement::read(format!("SHOW CREATE TABLE {}", sql::path(database, name)));
    let response = answers.table(&query)?;
    let parse = || {
        let statement = response.table.rows.first()?.get(1)?.as_str()?;
        let text = ["CREATE TABLE ", "CREATE STABLE "]
            .iter()
            .find_map(|start| statement.strip_prefix(start))?;
        let (table, options) = TaosTable::parse(text).filter(|(table, _)| table.name == name)?;
        let columns = text.strip_suffix(options)?;
        // TDengine writes the comment between single quotes, even if the comment contains one.
        let others = options.strip_prefix(&format!(" COMMENT '{comment}'")).unwrap_or(options);
        let others = Some(others).filter(|options| !options.starts_with(" COMMENT"))?;
        let definition =
            table.definition(&[columns, &sql::comment_option(comment), others].concat());
        Some((table, definition))
    };
    parse().ok_or_else(|| response.invalid("Create Table"))
}

/// Describes the values that a backup rounds, because TDengine's tools print them with too few
/// digits.
fn rounded_values(database: &str, table: &TaosTable) -> Vec<String> {
    let path = sql::path(database, &table.name);
    let mut rounded = Vec::new();
    if table.needs_csv() && table.columns.iter().any(|column| column.kind == TaosType::Double) {
        rounded.push(format!(
            "the 17th significant digit of DOUBLE values in {path}, which is exported as CSV"
        ));
    }
    if table.tags.iter().any(|tag| tag.kind == TaosType::Geometry) {
        rounded.push(format!("digits after the 6th decimal place of GEOMETRY tags in {path}"));
    }
    rounded
}

/// Returns the tag indexes, except for the index on the first tag, which TDengine creates
/// automatically.
fn indexes(
    database: &str,
    tables: &[TaosTable],
    answers: &Answers,
) -> QueryResult<Vec<Definition>> {
    let list = PagedList {
        select: "SELECT index_name, table_name, column_name FROM information_schema.ins_indexes",
        filter: &format!("db_name = {} AND index_type = 'tag_index'", sql::literal(database)),
        key: "index_name",
        row_bytes: 3 * NAME_BYTES,
    };
    let first_tags: BTreeMap<&String, &String> =
        tables.iter().filter_map(|table| Some((&table.name, &table.tags.first()?.name))).collect();
    let define = |[index, table, tag]: [String; 3]| {
        first_tags.get(&table).filter(|first| ***first != tag)?;
        let [index, table, tag] = [index, table, tag].map(|name| sql::identifier(&name));
        let (key, start) = (format!("index/{table}.{tag}"), format!("CREATE INDEX {index} ON "));
        let definition = Definition::new(key, RestoreStage::AfterRows, start);
        Some(definition.then(DefinitionPart::Database, format!(".{table} ({tag})")))
    };
    let rows = list.texts(answers, ["index_name", "table_name", "column_name"])?;
    Ok(rows.into_iter().filter_map(define).collect())
}

/// Keeps TDengine from dropping a table that gets no writes. The `TTL` is a table's last option.
pub(super) fn remove_ttl(definition: &mut Definition) {
    if let Some(DefinitionPart::Text(text)) = definition.parts.last_mut()
        && let Some((rest, days)) = text.rsplit_once(" TTL ")
        && days.parse::<u32>().is_ok()
    {
        text.truncate(rest.len());
    }
}
