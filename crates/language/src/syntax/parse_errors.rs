//! Converts TOML syntax errors to messages, each with the span of the file that it may affect.

use std::ops::Range;

use toml::de::Error;

use super::hints;
use crate::diagnostics::{Lines, StackError, quoted};

/// Returns each syntax error with the span that it may affect. Reports only the first error of a
/// line, because the others follow from it.
pub(crate) fn describe_errors(text: &str, errors: &[Error]) -> Vec<(StackError, Range<usize>)> {
    let mut reported = Vec::new();
    if errors.is_empty() {
        return reported;
    }
    // The end of the last reported line, and the end of the section under the last duplicate
    // header.
    let mut line_end = 0;
    let mut duplicate_end = 0;
    let lines = Lines::new(text);
    // The parser reports invalid values after invalid lines.
    let mut errors: Vec<_> = errors
        .iter()
        .map(|error| (clamp_span(text, error.span().unwrap_or(0..0)), error))
        .collect();
    errors.sort_by_key(|(span, _)| span.start);
    for (span, error) in errors {
        let start = text[..span.start].rfind('\n').map_or(0, |at| at + 1);
        let is_duplicate = error.message().starts_with("duplicate key");
        if (!reported.is_empty() && span.start < line_end)
            || (is_duplicate && span.start < duplicate_end)
        {
            continue;
        }
        line_end = text[span.start..].find('\n').map_or(text.len() + 1, |at| span.start + at + 1);
        let section_end = section_end(text, start);
        if is_duplicate && text[start..].starts_with('[') {
            duplicate_end = section_end;
        }
        let line = text[start..].lines().next().unwrap_or_default();
        let may_hint = !is_duplicate && !lines.is_secret_at(start);
        let hint = if may_hint { hints::diagnose(line, start, span.start) } else { None };
        let diagnostic = hint.unwrap_or_else(|| {
            let (message, help) = describe_error(error.message(), &text[span.clone()]);
            let diagnostic = StackError::new(message).label(span, "here");
            StackError { help: help.map(str::to_owned), ..diagnostic }
        });
        reported.push((diagnostic, start..section_end));
        if reported.len() == ERRORS_MAX {
            break;
        }
    }
    reported
}

/// The most syntax errors that are reported. A file with more errors is probably not a stack file.
const ERRORS_MAX: usize = 200;

/// Returns the offset of the next table header after `start`. A syntax error may affect everything
/// up to there.
pub(super) fn section_end(text: &str, start: usize) -> usize {
    text[start..].find("\n[").map_or(text.len() + 1, |at| start + at + 1)
}

/// Clamps a span to the text and widens it to character boundaries.
pub(super) fn clamp_span(text: &str, span: Range<usize>) -> Range<usize> {
    let start = text.floor_char_boundary(span.start.min(text.len()));
    start..text.ceil_char_boundary(span.end.clamp(start, text.len()))
}

/// Returns the message and help text for a parser error. Common errors get tsinfra's own wording.
fn describe_error(message: &str, at: &str) -> (String, Option<&'static str>) {
    if message.starts_with("duplicate key") {
        let help = "each key and table header may appear only once. Merge the duplicates, or \
                    rename one of them";
        return (format!("duplicate key {}", quoted(at)), Some(help));
    }
    let help = match message {
        m if m.starts_with("key with no value") => {
            Some("use `key = value`, and put strings in quotes")
        }
        m if m.starts_with("unclosed table") => {
            Some("join the names in a table header with dots, as in `[cluster.plant.pool.data]`")
        }
        m if m.starts_with("invalid unquoted key") => {
            Some("put the key in quotes, or use only letters, digits, `-` and `_`")
        }
        m if m.contains("recursion") => {
            Some("reduce the nesting. No stack key takes a value that is nested this deeply")
        }
        _ => None,
    };
    (format!("invalid TOML: {message}"), help)
}
