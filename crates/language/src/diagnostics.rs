//! Reports all errors of a stack at once, each with its location, message and fix.

mod excerpt;
mod lines;
mod quoted;
mod error;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

pub use error::{ErrorCode, Label, StackError};
use excerpt::Excerpt;
pub(super) use lines::Lines;
use miette::{Diagnostic, GraphicalReportHandler, GraphicalTheme, LabeledSpan, SourceCode};
pub(super) use quoted::{quoted, redact_line};
pub(super) use sources::Sources;
use tsinfra_model::wording::escape_untrusted;

/// The maximum number of errors that are rendered. Users read no further, and most errors probably
/// share one cause.
pub const SHOWN_MAX: usize = 50;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceLocation<'a> {
    /// The file name or, for an input value, where the value was set, such as `--set`.
    pub file: &'a str,
    pub bytes: Range<usize>,
    /// The 1-based line number.
    pub line: usize,
    /// The 1-based column, in characters.
    pub column: usize,
}

/// Converts a byte offset to a 1-based line and column. The column counts characters.
pub fn line_and_column(text: &str, at: usize) -> (usize, usize) {
    let before = &text[..text.floor_char_boundary(at.min(text.len()))];
    let line = before.rfind('\n').map_or(before, |at| &before[at + 1..]);
    (before.matches('\n').count() + 1, line.chars().count() + 1)
}

/// All errors of a stack, sorted by position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackErrors {
    sources: Sources,
    errors: Vec<StackError>,
}

impl StackErrors {
    pub(super) fn new(file_name: &str, source: &str, errors: Vec<StackError>) -> Self {
        Self::from_sources(Sources::new(file_name, source), errors)
    }

    /// Creates the report for a stack and its modules. An error in a module is reported once,
    /// however often the module is used.
    pub(super) fn from_sources(sources: Sources, errors: Vec<StackError>) -> Self {
        let mut reported = BTreeSet::new();
        let is_new = |error: &StackError| reported.insert(sources.dedup_key(error));
        let errors = errors.into_iter().map(|error| sources.with_origin_labels(error));
        let mut errors: Vec<StackError> = errors.collect();
        errors.sort_by_key(|error| error.labels.first().map_or(0, |label| label.span.start));
        if sources.has_modules() {
            errors.retain(is_new);
        }
        Self { sources, errors }
    }

    pub fn all(&self) -> &[StackError] {
        &self.errors
    }

    pub fn location(&self, label: &Label) -> SourceLocation<'_> {
        let (file, start, text) = self.sources.file(self.sources.file_at(label.span.start));
        let bytes = label.span.start - start..label.span.end.saturating_sub(start);
        let (line, column) = line_and_column(text, bytes.start);
        SourceLocation { file, bytes, line, column }
    }

    /// Renders the errors and a summary line, wrapped to `width` columns (at least 60). Without
    /// colour, the drawing uses only ASCII.
    pub fn render(&self, colour: bool, width: usize) -> String {
        let width = width.max(60);
        let theme = if colour { GraphicalTheme::unicode() } else { GraphicalTheme::none() };
        let handler = GraphicalReportHandler::new_themed(theme).with_width(width).with_links(false);
        let mut lines = BTreeMap::new();
        let mut text = String::new();
        for error in self.errors.iter().take(SHOWN_MAX) {
            for (number, group) in self.by_file(error).into_iter().enumerate() {
                let (name, start, source) = self.sources.file(group.file);
                let lines = lines.entry(group.file).or_insert_with(|| Lines::new(source));
                // Print the message only once, above the first excerpt.
                let message = if number == 0 { error.message.as_str() } else { "" };
                let report = MietteReport::new(name, lines, &group.to_error(message, start), width);
                // Writing to a String cannot fail. A span that miette cannot read is skipped.
                let mut rendered = String::new();
                let _ = handler.render_report(&mut rendered, &report);
                for line in rendered.lines().skip(usize::from(number > 0)) {
                    text.push_str(line.trim_end());
                    text.push('\n');
                }
            }
            text.push('\n');
        }
        text.push_str(&self.summary());
        text.push('\n');
        text
    }

    /// Groups an error's labels by file, in label order.
    fn by_file<'a>(&self, error: &'a StackError) -> Vec<FileLabels<'a>> {
        let mut groups: Vec<FileLabels<'a>> = Vec::new();
        for label in &error.labels {
            let file = self.sources.file_at(label.span.start);
            match groups.iter_mut().find(|group| group.file == file) {
                Some(group) => group.labels.push(label),
                None => groups.push(FileLabels { file, labels: vec![label], help: None }),
            }
        }
        if groups.is_empty() {
            groups.push(FileLabels { file: 0, labels: Vec::new(), help: None });
        }
        if let Some(last) = groups.last_mut() {
            last.help = error.help.as_deref();
        }
        groups
    }

    fn summary(&self) -> String {
        let file = escape_untrusted(self.sources.name());
        let more = self.errors.len().saturating_sub(SHOWN_MAX);
        match (self.errors.len(), more) {
            (1, _) => format!("1 error in {file}"),
            (count, 0) => format!("{count} errors in {file}"),
            (count, _) => format!("{count} errors in {file} (showing the first {SHOWN_MAX})"),
        }
    }
}

impl fmt::Display for StackErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary())
    }
}

impl std::error::Error for StackErrors {}

struct FileLabels<'a> {
    file: usize,
    labels: Vec<&'a Label>,
    help: Option<&'a str>,
}

impl FileLabels<'_> {
    /// Returns an error that has only one file's labels, with spans made relative to `start`, the
    /// offset of that file.
    fn to_error(&self, message: &str, start: usize) -> StackError {
        let labels = self.labels.iter().map(|label| {
            let span = label.span.start - start..label.span.end.saturating_sub(start);
            Label { span, ..(*label).clone() }
        });
        StackError {
            message: message.to_owned(),
            labels: labels.collect(),
            help: self.help.map(str::to_owned),
            code: ErrorCode::default(),
        }
    }
}

#[derive(Debug)]
struct MietteReport {
    message: String,
    help: Option<String>,
    excerpt: Excerpt,
    labels: Vec<LabeledSpan>,
}

impl MietteReport {
    fn new(file_name: &str, lines: &Lines<'_>, error: &StackError, width: usize) -> Self {
        let (excerpt, spans) = Excerpt::new(file_name, lines, &error.labels, width);
        let mut labels = Vec::new();
        for (index, (span, label)) in spans.into_iter().zip(&error.labels).enumerate() {
            let text = Some(escape_untrusted(&label.text)).filter(|text| !text.is_empty());
            let (offset, length) = (span.start, span.end - span.start);
            labels.push(if index == 0 {
                LabeledSpan::new_primary_with_span(text, (offset, length))
            } else {
                LabeledSpan::new(text, offset, length)
            });
        }
        let help = error.help.as_deref().map(escape_untrusted);
        Self { message: escape_untrusted(&error.message), help, excerpt, labels }
    }
}

impl fmt::Display for MietteReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for MietteReport {}

impl Diagnostic for MietteReport {
    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        self.help.as_ref().map(|help| Box::new(help) as Box<dyn fmt::Display>)
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        // An empty file has no line to show.
        (!self.labels.is_empty() && !self.excerpt.is_empty()).then_some(&self.excerpt as _)
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        Some(Box::new(self.labels.iter().cloned()))
    }
}
