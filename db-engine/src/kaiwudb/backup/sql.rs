//! Quotes names and values for KWDB's SQL, and splits the statements of the catalog into tokens.

use jiff::Timestamp;
use serde_json::Value;

use crate::backup::{TableShape, TimeRange, ValueKind};

/// The oldest and the newest timestamp of a time-series table, in milliseconds
/// (`sql/sem/tree/type_check.go`).
const OLDEST: i64 = -62_167_219_200_000;
const NEWEST: i64 = 31_556_995_200_000;

/// The newest time of a table with nanoseconds, in milliseconds. A later time overflows in a
/// comparison, which then matches the wrong rows.
const NEWEST_NANOSECOND: i64 = i64::MAX / 1_000_000;

pub(in crate::kaiwudb) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(in crate::kaiwudb) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Prefixes a database to `path`, which is already quoted.
pub(super) fn qualify(database: &str, path: &str) -> String {
    format!("{}.{path}", quote(database))
}

/// Returns the `WHERE` clause for a range in milliseconds, or `None` if the range cannot contain a
/// row of the table. A relational table has no such rows.
pub(super) fn time_filter(table: &TableShape, range: TimeRange) -> Option<String> {
    let column = table.time_column.as_ref()?;
    let has_nanoseconds = table.columns.first()?.kind == ValueKind::Nanoseconds;
    let (oldest, newest) = if has_nanoseconds { (0, NEWEST_NANOSECOND) } else { (OLDEST, NEWEST) };
    if range.start >= range.end || range.start > newest || range.end <= oldest {
        return None;
    }
    let compare = |operator: &str, milliseconds: i64| {
        let time = Timestamp::from_millisecond(milliseconds).ok()?;
        let time = time.strftime("%Y-%m-%d %H:%M:%S%.3f+00:00");
        (oldest < milliseconds && milliseconds <= newest)
            .then(|| format!("{} {operator} '{time}'", quote(column)))
    };
    let limits: Vec<String> =
        [compare(">=", range.start), compare("<", range.end)].into_iter().flatten().collect();
    Some(if limits.is_empty() { String::new() } else { format!(" WHERE {}", limits.join(" AND ")) })
}

/// Like [`time_filter`], but [`TimeRange::TIMELESS`] selects all rows of a relational table.
pub(super) fn row_filter(table: &TableShape, range: TimeRange) -> Option<String> {
    match &table.time_column {
        Some(_) => time_filter(table, range),
        None => (range == TimeRange::TIMELESS).then(String::new),
    }
}

/// Reads a count from a response, in which it can be a number or text.
pub(super) fn integer(cell: &Value) -> Option<u64> {
    cell.as_u64().or_else(|| cell.as_str()?.parse().ok())
}

/// A word, a quoted name, a string or one other character.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    /// The whitespace before the token.
    pub(super) space: &'a str,
    pub(super) text: &'a str,
}

impl Token<'_> {
    /// The name that the token stands for. KWDB quotes every name that has an uppercase letter, and
    /// prints keywords in uppercase.
    pub(super) fn name(&self) -> String {
        match self.text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(quoted) => quoted.replace("\"\"", "\""),
            None => self.text.to_owned(),
        }
    }
}

/// Returns `None` for an unterminated quote, a comment or a `$` string. KWDB prints none of them,
/// and each could hide a `;`.
pub(super) fn tokens(mut rest: &str) -> Option<Vec<Token<'_>>> {
    let is_word = |character: char| {
        character.is_ascii_alphanumeric() || "_$".contains(character) || !character.is_ascii()
    };
    let mut tokens = Vec::new();
    loop {
        let text = rest.trim_ascii_start();
        let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| text.starts_with(prefix));
        let length = match text.chars().next() {
            None => return Some(tokens),
            Some(_) if starts(&["--", "/*", "$"]) => return None,
            Some(_) if starts(&["e'", "E'", "b'"]) => 1 + quoted_length(&text[1..], true)?,
            Some('\'' | '"') => quoted_length(text, false)?,
            Some(first) if is_word(first) => {
                text.find(|character| !is_word(character)).unwrap_or(text.len())
            }
            Some(_) => 1,
        };
        tokens.push(Token { space: &rest[..rest.len() - text.len()], text: &text[..length] });
        rest = &text[length..];
    }
}

/// The length of the quoted token at the start of `text`, with both quotes.
fn quoted_length(text: &str, has_escapes: bool) -> Option<usize> {
    let mut bytes = text.bytes().enumerate().peekable();
    let (_, mark) = bytes.next()?;
    while let Some((at, byte)) = bytes.next() {
        if has_escapes && byte == b'\\' {
            bytes.next();
        } else if byte == mark && bytes.next_if(|(_, next)| *next == mark).is_none() {
            return Some(at + 1);
        }
    }
    None
}

pub(super) fn join(tokens: &[Token<'_>]) -> String {
    tokens.iter().flat_map(|token| [token.space, token.text]).collect()
}

/// The index of the first token that is `word`.
pub(super) fn find(tokens: &[Token<'_>], word: &str) -> Option<usize> {
    tokens.iter().position(|token| token.text == word)
}

/// The index of the `)` that closes the `(` at `open`.
pub(super) fn closing(tokens: &[Token<'_>], open: usize) -> Option<usize> {
    let mut depth = 0;
    let length = tokens.get(open..)?.iter().position(|token| {
        depth += i32::from(token.text == "(") - i32::from(token.text == ")");
        depth == 0
    })?;
    (length > 0).then_some(open + length)
}
