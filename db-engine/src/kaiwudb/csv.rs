//! Parser for the output of commands that run with `--format=csv`.
//!
//! The `csv` crate does not fit: it accepts truncated quotes, and reads on past an empty line.

use serde_json::{Value, json};

use crate::engine::MalformedOutput;
use crate::statement::ResultTable;

/// Parses a header line and the rows after it. Text after the first empty line is ignored.
///
/// # Errors
/// The text is empty or is not valid CSV.
pub fn parse_table(text: &str) -> Result<ResultTable, MalformedOutput> {
    let mut rest = text.trim_start_matches(['\r', '\n']);
    let mut records: Vec<Vec<String>> = Vec::new();
    while !rest.is_empty() && !rest.starts_with(['\r', '\n']) {
        let (record, after) = record(rest)?;
        let columns = records.first().map_or(record.len(), Vec::len);
        if record.len() != columns {
            return Err(MalformedOutput::RowLength { values: record.len(), columns });
        }
        records.push(record);
        rest = after;
    }
    let mut records = records.into_iter();
    let columns = records.next().ok_or(MalformedOutput::NoTable)?;
    let row =
        |record: Vec<String>| -> Vec<Value> { record.iter().map(|field| json!(field)).collect() };
    Ok(ResultTable { columns, rows: records.map(row).collect() })
}

/// Parses one record, and returns its values and the remaining text.
fn record(text: &str) -> Result<(Vec<String>, &str), MalformedOutput> {
    let (mut values, mut rest) = (Vec::new(), text);
    loop {
        let (value, after) = match rest.strip_prefix('"') {
            Some(quoted) => parse_quoted(quoted)?,
            None => {
                let end = rest.find([',', '\n']).unwrap_or(rest.len());
                let (value, after) = rest.split_at(end);
                (value.trim_end_matches('\r').to_owned(), after)
            }
        };
        values.push(value);
        let after = after.strip_prefix('\r').unwrap_or(after);
        match after.strip_prefix(',') {
            Some(next) => rest = next,
            None if after.is_empty() => return Ok((values, after)),
            None => {
                let next = after.strip_prefix('\n').ok_or(MalformedOutput::TextAfterQuote)?;
                return Ok((values, next));
            }
        }
    }
}

/// Parses a quoted value up to its closing quote. Two quotes in a row are an escaped quote.
fn parse_quoted(text: &str) -> Result<(String, &str), MalformedOutput> {
    let (mut value, mut rest) = (String::new(), text);
    loop {
        let (part, after) = rest.split_once('"').ok_or(MalformedOutput::UnterminatedQuote)?;
        value.push_str(part);
        match after.strip_prefix('"') {
            Some(next) => (value, rest) = (value + "\"", next),
            None => return Ok((value, after)),
        }
    }
}
