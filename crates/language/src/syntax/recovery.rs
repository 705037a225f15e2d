//! Recovers from TOML syntax errors by blanking out the broken parts, so that the rest of the file
//! is validated and all errors are reported at once.
//!
//! A blanked-out part is called a hole. It is as long as the text it replaces, so offsets do not
//! change. Checks skip holes.

use std::collections::BTreeMap;
use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue, Error};

use super::parse_errors::{clamp_span, section_end};
use crate::findings::{ErrorLog, KeyPath};
use crate::keys;

/// The most broken parts of a file that are blanked out. A file with more is probably not a stack
/// file.
const HOLES_MAX: usize = 50;

/// The most syntax errors in one parse for which recovery is attempted, because each error requires
/// a search of its line.
const ERRORS_MAX: usize = 500;

/// The total bytes that error recovery may re-parse. A large file gets only a few passes, and a
/// small file as many as it needs.
const BYTES_MAX: usize = 4 * 1024 * 1024;

/// A text with its syntax errors blanked out.
pub(super) struct RecoveredText {
    pub(super) text: String,
    /// The syntax errors from all parsing passes. Some errors stop the parser, so later errors
    /// appear only in a later pass.
    pub(super) errors: Vec<Error>,
    /// The blanked-out parts of the text, by start offset.
    holes: BTreeMap<usize, Hole>,
}

struct Hole {
    span: Range<usize>,
    kind: HoleKind,
    /// The number of the parsing pass that blanked out this part of the text.
    pass: usize,
}

enum HoleKind {
    /// A broken value, which is replaced by `0`.
    Value,
    /// A broken line, with the key that the line probably set.
    Line(Option<String>),
    /// A broken table header and the lines under it, with the key path that the header may have
    /// declared.
    Section(KeyPath),
}

/// Blanks out the parts of a TOML text that have syntax errors. Returns `None` if there are no
/// errors or recovery fails.
pub(super) fn recover(text: &str, errors: &[Error]) -> Option<RecoveredText> {
    // A file without any `=` is in another language, and its first error is as informative as all
    // of them.
    if errors.is_empty() || errors.len() > ERRORS_MAX || !text.contains('=') {
        return None;
    }
    let mut recovered =
        RecoveredText { text: text.to_owned(), errors: errors.to_vec(), holes: BTreeMap::new() };
    let (mut errors, mut parsed_until) = (errors.to_vec(), 0);
    for pass in 0..=BYTES_MAX / text.len().max(BYTES_MAX / HOLES_MAX) {
        for error in &errors {
            let is_new = error_offset(error) >= parsed_until;
            if recovered.blank_out(text, error_offset(error), pass, is_new)? && pass > 0 {
                recovered.errors.push(error.clone());
            }
        }
        parsed_until = errors
            .iter()
            .filter(|error| stops_parser(error))
            .map(error_offset)
            .min()
            .unwrap_or(text.len());
        errors = DeTable::parse_recoverable(&recovered.text).1;
        if errors.is_empty() {
            return Some(recovered);
        }
        if errors.len() > ERRORS_MAX {
            return None;
        }
    }
    None
}

fn error_offset(error: &Error) -> usize {
    error.span().map_or(0, |span| span.start)
}

/// Returns whether the parser skips the rest of the input after this error.
fn stops_parser(error: &Error) -> bool {
    let message = error.message();
    message.starts_with("key with no value") || message.starts_with("unclosed table")
}

impl RecoveredText {
    /// Blanks out the syntax error at offset `at`: first only the value, and in a later pass the
    /// whole line. Returns `true` if nothing on the line was blanked out before, or `None` if
    /// recovery fails.
    fn blank_out(&mut self, text: &str, at: usize, pass: usize, is_new: bool) -> Option<bool> {
        let at = clamp_span(text, at..at).start;
        let start = text[..at].rfind('\n').map_or(0, |at| at + 1);
        let end = text[start..].find('\n').map_or(text.len(), |at| start + at);
        let line = &text[start..end];
        let enclosing_hole =
            self.holes.values().find(|hole| !hole.is_value() && hole.span.contains(&start));
        if let Some(hole) = enclosing_hole {
            // In the same pass, this follows from the same error. In a later pass, the hole itself
            // broke the text.
            return (hole.pass == pass).then_some(false);
        }
        let existing_pass = self.holes.range(start..=end).next().map(|(_, hole)| hole.pass);
        if existing_pass.is_none() && !is_new {
            return None;
        }
        let is_first = existing_pass.is_none_or(|hole_pass| hole_pass == pass);
        let value = value(line, at - start).map(|span| start + span.start..start + span.end);
        let new_hole = |span, kind| Hole { span, kind, pass };
        let hole = match value.filter(|_| is_first) {
            _ if is_header(line) => {
                let end = section_end(text, start).min(text.len());
                new_hole(start..end, HoleKind::Section(section_path(line)?))
            }
            Some(value) if self.holes.contains_key(&value.start) => return Some(false),
            Some(value) => new_hole(value, HoleKind::Value),
            None => new_hole(start..end, HoleKind::Line(key(line))),
        };
        let replacement = if hole.is_value() { "0" } else { "" };
        let rest = text[hole.span.clone()].bytes().skip(replacement.len());
        let rest = rest.map(|byte| if byte == b'\n' { '\n' } else { ' ' });
        let replacement: String = replacement.chars().chain(rest).collect();
        self.text.replace_range(hole.span.clone(), &replacement);
        self.holes.retain(|at, _| hole.is_value() || !hole.span.contains(at));
        self.holes.insert(hole.span.start, hole);
        (self.holes.len() <= HOLES_MAX).then_some(existing_pass.is_none())
    }

    /// Records the spans and key paths of the blanked-out text in `findings`, so that later checks
    /// skip them.
    pub(super) fn mark_holes(&self, findings: &ErrorLog) {
        let (document, _) = DeTable::parse_recoverable(&self.text);
        for hole in self.holes.values() {
            findings.suppress(hole.span.clone());
            let path = match &hole.kind {
                HoleKind::Section(path) => Some(path.clone()),
                HoleKind::Value => Some(self.enclosing_path(hole, &document)),
                HoleKind::Line(None) => None,
                HoleKind::Line(Some(key)) => {
                    let mut path = self.enclosing_path(hole, &document);
                    path.extend(Some(key.clone()).filter(|key| !key.is_empty()));
                    Some(path)
                }
            };
            path.iter().for_each(|path| findings.mark_invalid(path));
        }
    }

    fn enclosing_path(&self, hole: &Hole, document: &Spanned<DeTable<'_>>) -> KeyPath {
        let mut search = PathSearch {
            offset: hole.span.start,
            text: &self.text,
            section: (0, Vec::new()),
            value_path: None,
        };
        search.visit_table(document.get_ref(), &mut Vec::new());
        search.value_path.unwrap_or(search.section.1)
    }
}

impl Hole {
    fn is_value(&self) -> bool {
        matches!(self.kind, HoleKind::Value)
    }
}

/// Returns the span, within `line`, of the invalid value at `at`.
fn value(line: &str, at: usize) -> Option<Range<usize>> {
    let delimiter = line[..at].rfind(['=', ',', '[', '{'])?;
    let from = delimiter + 1;
    let to = line[from..].find([',', '}', ']', '#']).map_or(line.len(), |end| from + end);
    let value = line[from..to].trim();
    let from = from + (line[from..].len() - line[from..].trim_start().len());
    let is_value = !line[delimiter..].starts_with('{') && !value.is_empty() && !value.contains('=');
    is_value.then(|| from..from + value.len())
}

/// Returns the key that a line sets, or `None` for a horizontal rule or a Markdown fence.
fn key(line: &str) -> Option<String> {
    let line = line.trim_start();
    let word = line.trim_start_matches(['"', '\'', '-', '{', ' ']);
    let end = word.find(|ch: char| !(ch.is_alphanumeric() || matches!(ch, '_' | '-')));
    let word = &word[..end.unwrap_or(word.len())];
    (!line.starts_with('`') && line.contains(char::is_alphanumeric)).then(|| word.to_owned())
}

/// Returns whether a line is a table header in TOML or a block header in HCL.
fn is_header(line: &str) -> bool {
    line.trim_start().starts_with('[') || (line.trim_end().ends_with('{') && !line.contains('='))
}

/// Returns the key path that a section may declare: its header's path, or the parent path if the
/// header is invalid.
fn section_path(header: &str) -> Option<KeyPath> {
    let name = header.split('#').next().unwrap_or_default();
    let name = name.trim_matches(|ch: char| !ch.is_alphanumeric());
    let parts = name.split(['.', ' ', '/']);
    let parts = parts.map(|part| part.trim_matches(|ch: char| !ch.is_alphanumeric()));
    let mut path: KeyPath = parts.map(str::to_owned).collect();
    let is_valid = DeTable::parse(header).is_ok();
    if !is_valid && path.len() > 1 {
        path.pop();
    }
    keys::stack()
        .iter()
        .any(|key| Some(key.name) == path.first().map(String::as_str))
        .then_some(path)
}

struct PathSearch<'a> {
    offset: usize,
    text: &'a str,
    /// The offset and path of the last header before `offset`.
    section: (usize, KeyPath),
    /// The path of the innermost value that contains `offset`.
    value_path: Option<KeyPath>,
}

impl PathSearch<'_> {
    fn visit_table(&mut self, table: &DeTable<'_>, path: &mut KeyPath) {
        for (key, value) in table {
            path.push(key.get_ref().clone().into_owned());
            self.visit_value(value, path);
            path.pop();
        }
    }

    fn visit_value(&mut self, value: &Spanned<DeValue<'_>>, path: &mut KeyPath) {
        let span = value.span();
        let is_section = value.get_ref().is_table() && self.text[span.start..].starts_with('[');
        if is_section && (self.section.0..=self.offset).contains(&span.start) {
            self.section = (span.start, path.clone());
        } else if span.contains(&self.offset) {
            self.value_path = Some(path.clone());
        }
        match value.get_ref() {
            DeValue::Table(entries) => self.visit_table(entries, path),
            DeValue::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    path.push(index.to_string());
                    self.visit_value(item, path);
                    path.pop();
                }
            }
            _ => {}
        }
    }
}
