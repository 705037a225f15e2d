//! The columns and tags of a table, parsed from the statement that creates it.
//!
//! A backup stores that statement anyway, and its types are more exact than a
//! [`ValueKind`](crate::backup::ValueKind).

use super::sql;
use crate::backup::{DatabaseDefinition, Definition, DefinitionPart, RestoreStage, TimeRange};

const KEY_PREFIX: &str = "table/";

/// The earliest timestamp that TDengine parses.
pub(super) const EARLIEST: i64 = i64::MIN + 1;

/// NCHAR lengths count characters, each of which takes up to this many bytes.
const NCHAR_BYTES: usize = 4;

/// An upper bound for the length of a number as text, in bytes. The longest is a DECIMAL with 38
/// digits.
const NUMBER_BYTES: usize = 48;

/// The longest VARCHAR, in bytes.
const MAX_VARCHAR: usize = 65_517;

/// The size limit of a JSON tag, in bytes (`TSDB_MAX_JSON_TAG_LEN`).
const JSON_BYTES: usize = 16_384;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TaosType {
    Bool,
    /// A signed 32-bit integer.
    Int,
    /// Any other integer.
    Integer,
    Timestamp,
    Float,
    Double,
    Decimal,
    Varchar,
    Nchar,
    Varbinary,
    Geometry,
    Json,
    /// Exists since 3.3.7.0.
    Blob,
    /// A type of a later release.
    Unknown,
}

#[derive(Clone, Debug)]
pub(super) struct TaosColumn {
    pub name: String,
    pub kind: TaosType,
    /// The most bytes that a value can have.
    pub bytes: usize,
    /// True for the timestamp, and for the second column of a composite key.
    pub is_key: bool,
}

/// A supertable, or a normal table if it has no tags.
#[derive(Clone, Debug)]
pub(super) struct TaosTable {
    pub name: String,
    /// The name of the first column.
    pub time: String,
    pub columns: Vec<TaosColumn>,
    pub tags: Vec<TaosColumn>,
    /// True if taosdump misreads the name of the table, or of a child table.
    pub has_awkward_name: bool,
}

impl TaosColumn {
    pub(super) fn quoted(&self) -> String {
        sql::identifier(&self.name)
    }

    pub(super) fn as_text(&self) -> String {
        format!("CAST({} AS VARCHAR({}))", self.quoted(), self.bytes.min(MAX_VARCHAR))
    }

    /// Parses `NAME TYPE OPTIONS`.
    fn parse(text: &str) -> Option<Self> {
        let (name, rest) = split_identifier(text.trim_start())?;
        let mut words = rest.split([' ', '(', ')']).filter(|word| !word.is_empty());
        let word = words.next()?;
        let length = words.next().and_then(|length| length.parse::<u16>().ok()).map(usize::from);
        let (kind, bytes) = match word {
            "BOOL" => (TaosType::Bool, NUMBER_BYTES),
            "INT" if !rest.contains("UNSIGNED") => (TaosType::Int, NUMBER_BYTES),
            "TINYINT" | "SMALLINT" | "INT" | "BIGINT" => (TaosType::Integer, NUMBER_BYTES),
            "TIMESTAMP" => (TaosType::Timestamp, NUMBER_BYTES),
            "FLOAT" => (TaosType::Float, NUMBER_BYTES),
            "DOUBLE" => (TaosType::Double, NUMBER_BYTES),
            "DECIMAL" => (TaosType::Decimal, NUMBER_BYTES),
            "VARCHAR" | "BINARY" => (TaosType::Varchar, length?),
            "NCHAR" => (TaosType::Nchar, length? * NCHAR_BYTES),
            "VARBINARY" => (TaosType::Varbinary, length?),
            "GEOMETRY" => (TaosType::Geometry, length?),
            "JSON" => (TaosType::Json, JSON_BYTES),
            "BLOB" => (TaosType::Blob, NUMBER_BYTES),
            _ => (TaosType::Unknown, NUMBER_BYTES),
        };
        Some(Self { name, kind, bytes, is_key: rest.contains(" KEY") })
    }
}

impl TaosTable {
    /// Parses `NAME (COLUMNS) [TAGS (TAGS)] OPTIONS`, as `SHOW CREATE TABLE` writes it. Also
    /// returns the options.
    pub(super) fn parse(text: &str) -> Option<(Self, &str)> {
        let (name, rest) = split_identifier(text)?;
        let (mut columns, rest) = split_columns(rest.strip_prefix(" (")?)?;
        let (tags, options) = match rest.strip_prefix(" TAGS (") {
            Some(rest) => split_columns(rest)?,
            None => (Vec::new(), rest),
        };
        let time = columns.first_mut()?;
        time.is_key = true;
        Some((
            Self { name, time: time.name.clone(), columns, tags, has_awkward_name: false },
            options,
        ))
    }

    /// Returns the definition that [`tables`] reads. `text` is what [`Self::parse`] accepts.
    pub(super) fn definition(&self, text: &str) -> Definition {
        let kind = if self.tags.is_empty() { "TABLE" } else { "STABLE" };
        let (key, start) =
            ([KEY_PREFIX, &self.name].concat(), format!("CREATE {kind} IF NOT EXISTS "));
        Definition::new(key, RestoreStage::BeforeRows, start)
            .then(DefinitionPart::Database, format!(".{text}"))
    }

    pub(super) fn fields(&self) -> impl Iterator<Item = &TaosColumn> {
        self.columns.iter().chain(&self.tags)
    }

    /// True if the rows are exported as CSV, because taosdump fails on DECIMAL and on some names.
    pub(super) fn needs_csv(&self) -> bool {
        self.has_awkward_name || self.fields().any(|field| field.kind == TaosType::Decimal)
    }

    /// True if a restore rounds the column's values, because a CSV file lacks their last digit.
    pub(super) fn rounds(&self, column: &TaosColumn) -> bool {
        column.kind == TaosType::Double && self.needs_csv()
    }

    pub(super) fn filter(&self, TimeRange { start, end }: TimeRange) -> String {
        let time = sql::identifier(&self.time);
        format!("{time} >= {} AND {time} < {end}", start.max(EARLIEST))
    }
}

/// Returns the supertables and normal tables of a database.
pub(super) fn tables(database: &DatabaseDefinition) -> Vec<TaosTable> {
    let parse = |definition: &Definition| match definition.parts.last()? {
        DefinitionPart::Text(text) => {
            let (table, _) = TaosTable::parse(text.strip_prefix('.')?)?;
            Some(TaosTable { has_awkward_name: database.csv_tables.contains(&table.name), ..table })
        }
        DefinitionPart::Database | DefinitionPart::Password => None,
    };
    let all =
        database.definitions.iter().filter(|definition| definition.key.starts_with(KEY_PREFIX));
    all.filter_map(parse).filter(|table| !database.unreadable.contains(&table.name)).collect()
}

/// Splits a quoted identifier from the start of `text`.
fn split_identifier(text: &str) -> Option<(String, &str)> {
    let (name, mut rest) = text.strip_prefix('`')?.split_once('`')?;
    let mut name = name.to_owned();
    while let Some(more) = rest.strip_prefix('`') {
        let (part, after) = more.split_once('`')?;
        name.extend(["`", part]);
        rest = after;
    }
    Some((name, rest))
}

/// Parses the columns up to the parenthesis that closes their list, and returns the text after it.
fn split_columns(text: &str) -> Option<(Vec<TaosColumn>, &str)> {
    let (mut columns, mut start, mut depth, mut is_quoted) = (Vec::new(), 0, 0_usize, false);
    for (at, character) in text.char_indices() {
        match character {
            '`' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            '(' => depth += 1,
            ')' if depth > 0 => depth -= 1,
            ',' | ')' if depth == 0 => {
                columns.push(TaosColumn::parse(&text[start..at])?);
                start = at + 1;
                if character == ')' {
                    return Some((columns, &text[start..]));
                }
            }
            _ => {}
        }
    }
    None
}
