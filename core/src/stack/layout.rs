//! One layout for stacks and modules, so that a review shows what has changed and nothing else.

use taplo::formatter::{Options, format};

use crate::stack::diagnostics::line_and_column;
use crate::stack::{encoding, signs};

/// Entries of one list or table that are laid out. The formatter's cost grows with their square.
pub const ENTRIES_MAX: usize = 3000;

/// Why a text is not laid out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotLaidOut {
    /// It is no sound TOML.
    Unsound,
    /// It is read as a stack, but has signs in this line that only look like those of TOML.
    OtherSigns(usize),
    /// It has something in this line that the formatter cannot read, which knows TOML 1.0.
    Newer(usize),
    /// It could not be shown to say the same afterwards.
    Altered,
    /// A list or table, or all of them together, has too many entries.
    TooMany,
}

/// The text in that layout.
///
/// # Errors
/// Why it has to stay as it is.
pub fn laid_out(text: &str) -> Result<String, NotLaidOut> {
    // This reader bounds how deep a text may go, which the formatter does not.
    let read = |text: &str| toml::from_str::<toml::Table>(text).map(toml::Value::Table);
    let line = |at: usize| line_and_column(text, text.floor_char_boundary(at)).0;
    let meaning = read(text).map_err(|error| {
        let typed = encoding::text(text.as_bytes()).unwrap_or(text.into());
        match read(&signs::plain(&signs::unfenced(&typed))) {
            Ok(_) => NotLaidOut::OtherSigns(line(error.span().map_or(0, |span| span.start))),
            Err(_) => NotLaidOut::Unsound,
        }
    })?;
    if squares(&meaning) > ENTRIES_MAX.pow(2) {
        return Err(NotLaidOut::TooMany);
    }
    // The formatter goes on around what it cannot read, and mixes up the lines there.
    if let Some(error) = taplo::parser::parse(text).errors.first() {
        return Err(NotLaidOut::Newer(line(error.range.start().into())));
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
    let new = format(text, options);
    // A formatter that changes what a stack says must not reach its file.
    if read(&new).is_ok_and(|it| it == meaning) { Ok(new) } else { Err(NotLaidOut::Altered) }
}

/// The squares of how many entries each list and table has, added up.
fn squares(value: &toml::Value) -> usize {
    match value {
        toml::Value::Array(list) => list.len().pow(2) + list.iter().map(squares).sum::<usize>(),
        toml::Value::Table(table) => {
            table.len().pow(2) + table.iter().map(|(_, value)| squares(value)).sum::<usize>()
        }
        _ => 0,
    }
}
