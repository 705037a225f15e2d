//! The formatter for stacks and modules. A canonical format keeps reviews free of whitespace
//! changes.

use taplo::formatter::{Options, format};

use crate::diagnostics::line_and_column;
use crate::{encoding, lookalikes};

/// The maximum number of entries in a list or table. The formatter's cost is quadratic in this
/// number.
pub const ENTRIES_MAX: usize = 3000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FormatError {
    InvalidToml,
    /// The file is valid only after Unicode look-alikes, such as curly quotes, are replaced. Holds
    /// the line number.
    LookalikeChars(usize),
    /// The file uses syntax beyond TOML 1.0, which the formatter does not support. Holds the line
    /// number.
    UnsupportedSyntax(usize),
    /// The formatted text could not be verified to have the same content.
    ContentChanged,
    /// The file has too many entries to format, either in one list or table or in total.
    TooManyEntries,
}

/// Returns `text` in the canonical format.
///
/// # Errors
/// Fails if the text cannot be formatted safely.
pub fn format_toml(text: &str) -> Result<String, FormatError> {
    // This parser limits the nesting depth, which the formatter does not.
    let read = |text: &str| toml::from_str::<toml::Table>(text).map(toml::Value::Table);
    let line = |at: usize| line_and_column(text, text.floor_char_boundary(at)).0;
    let content = read(text).map_err(|error| {
        let decoded = encoding::decode(text.as_bytes()).unwrap_or(text.into());
        match read(&lookalikes::normalize_toml(&decoded)) {
            Ok(_) => FormatError::LookalikeChars(line(error.span().map_or(0, |span| span.start))),
            Err(_) => FormatError::InvalidToml,
        }
    })?;
    if formatting_cost(&content) > ENTRIES_MAX.pow(2) {
        return Err(FormatError::TooManyEntries);
    }
    // The formatter continues past syntax that it cannot parse, and garbles the nearby lines.
    if let Some(error) = taplo::parser::parse(text).errors.first() {
        return Err(FormatError::UnsupportedSyntax(line(error.range.start().into())));
    }
    let options = Options {
        align_entries: true,
        align_comments: true,
        allowed_blank_lines: 1,
        array_auto_collapse: false,
        column_width: 100,
        crlf: text.contains("\r\n"),
        ..Options::default()
    };
    let formatted = format(text, options);
    // Never write a result whose content differs from the original.
    if read(&formatted).is_ok_and(|result| result == content) {
        Ok(formatted)
    } else {
        Err(FormatError::ContentChanged)
    }
}

/// Estimates the formatter's cost: the sum of the squared lengths of all lists and tables.
fn formatting_cost(value: &toml::Value) -> usize {
    match value {
        toml::Value::Array(list) => {
            list.len().pow(2) + list.iter().map(formatting_cost).sum::<usize>()
        }
        toml::Value::Table(table) => {
            table.len().pow(2)
                + table.iter().map(|(_, value)| formatting_cost(value)).sum::<usize>()
        }
        _ => 0,
    }
}
