//! Source excerpts for errors, truncated to the terminal width and with control characters escaped.
//!
//! miette prints lines verbatim, regardless of length and content. It therefore receives a
//! synthetic text with the same line numbers, in which only the lines near a label have content.

use std::collections::BTreeMap;
use std::ops::Range;

use miette::{MietteError, MietteSpanContents, SourceCode, SourceSpan, SpanContents};
use tsinfra_model::wording::escape_untrusted;

use crate::diagnostics::error::Label;
use crate::diagnostics::lines::Lines;

/// The width in columns of the margin left of a printed source line, excluding the digits of the
/// line number.
const GUTTER: usize = 6;

/// The width of the connector between the underline and the label's text.
const LABEL_LEAD: usize = 5;

const ELLIPSIS: &str = "...";

/// How many bytes of a source line are considered for display on each side of a label. More than
/// any terminal's width.
const NEAR_BYTES: usize = 400;

/// The lines near the labels of one error, safe to print.
#[derive(Debug)]
pub(super) struct Excerpt {
    name: String,
    text: String,
    /// The 0-based character column of each label in the original file, by its offset in `text`.
    columns: BTreeMap<usize, usize>,
}

impl Excerpt {
    /// Builds the source excerpt for one error. Also returns the span of each label within the
    /// excerpt.
    pub(super) fn new(
        file_name: &str,
        lines: &Lines<'_>,
        labels: &[Label],
        width: usize,
    ) -> (Self, Vec<Range<usize>>) {
        let digits = (lines.count() + 1).to_string().len();
        let max_width = width.saturating_sub(GUTTER + digits);
        let mut excerpt = Self {
            name: shorten_file_name(file_name, width),
            text: String::new(),
            columns: BTreeMap::new(),
        };
        let mut spans = vec![0..0; labels.len()];
        let label_lines: Vec<usize> =
            labels.iter().map(|label| lines.index_at(label.span.start)).collect();
        let last = label_lines.iter().max().map_or(0, |last| last + 1);
        for (index, line) in lines.up_to(last).iter().enumerate() {
            let near = label_lines.iter().any(|label_lines| index.abs_diff(*label_lines) <= 1);
            if near {
                let here = (0..labels.len()).filter(|label| label_lines[*label] == index);
                let label_indexes: Vec<usize> = here.collect();
                let unredacted = label_indexes
                    .iter()
                    .map(|label_index| &labels[*label_index])
                    .filter(|label| label.is_unredacted);
                let unredacted: Vec<Range<usize>> =
                    unredacted.map(|label| label.span.clone()).collect();
                let shown = line.redacted(&unredacted);
                excerpt.push_line(
                    &shown,
                    line.start,
                    labels,
                    &label_indexes,
                    &mut spans,
                    max_width,
                );
            }
            excerpt.text.push('\n');
        }
        (excerpt, spans)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.text.trim().is_empty()
    }

    fn push_line(
        &mut self,
        line: &str,
        start: usize,
        labels: &[Label],
        label_indexes: &[usize],
        spans: &mut [Range<usize>],
        max_width: usize,
    ) {
        let first =
            label_indexes.first().map_or(0, |label_index| labels[*label_index].span.start - start);
        let cells = Cells::near(line, first.min(line.len()));
        let label_width =
            label_indexes.iter().map(|label_index| labels[*label_index].text.chars().count()).max();
        let ahead = max_width
            .saturating_sub(2 * ELLIPSIS.len() + LABEL_LEAD + label_width.unwrap_or(0))
            .max(1);
        let ranges: Vec<Range<usize>> = label_indexes
            .iter()
            .map(|label_index| cells.range(&labels[*label_index].span, start, ahead))
            .collect();
        let window = cells.window(ranges.first(), ahead, max_width, label_width.is_some());
        let base = self.text.len();
        let offsets = cells.write(&window, &mut self.text);
        for (label_index, range) in label_indexes.iter().zip(ranges) {
            let last = offsets.len() - 1;
            let from = range.start.saturating_sub(window.start).min(last.saturating_sub(1));
            let to = range.end.saturating_sub(window.start).clamp(from + 1, last);
            spans[*label_index] = base + offsets[from]..base + offsets[to];
            // The span of a syntax error can start inside a character.
            let before = line.floor_char_boundary(labels[*label_index].span.start - start);
            self.columns.insert(base + offsets[from], line[..before].chars().count());
        }
    }
}

/// Shortens a file name to fit its line. Keeps the end of the path, which is the more informative
/// part.
fn shorten_file_name(file_name: &str, width: usize) -> String {
    let name = escape_untrusted(file_name);
    let keep = width.saturating_sub(30) / 2;
    let count = name.chars().count();
    if count <= keep {
        return name;
    }
    let end: String = name.chars().skip(count - keep).collect();
    format!("{ELLIPSIS}{end}")
}

/// The part of a source line around an error label, split into one printable cell per character.
struct Cells {
    /// Each character's byte offset in the line, printed form and maximum width.
    cells: Vec<(usize, String, usize)>,
    /// Whether the line is truncated at its start and at its end.
    truncated: (bool, bool),
}

impl Cells {
    /// Converts only the part of a line around `offset` that could fit on screen, because a line
    /// may be a megabyte long.
    fn near(line: &str, offset: usize) -> Self {
        let from = line.floor_char_boundary(offset.saturating_sub(NEAR_BYTES));
        let to = line.ceil_char_boundary(offset.saturating_add(NEAR_BYTES).min(line.len()));
        let mut cells = Vec::new();
        for (at, c) in line[from..to].char_indices() {
            let shown = if c == '\t' {
                "    ".to_owned()
            } else {
                escape_untrusted(c.encode_utf8(&mut [0; 4]))
            };
            // Any non-ASCII character may be two columns wide.
            let width = shown.chars().map(|c| if c.is_ascii() { 1 } else { 2 }).sum();
            cells.push((from + at, shown, width));
        }
        if to == line.len() {
            // Room for a label at the line's end.
            cells.push((to, " ".to_owned(), 1));
        }
        Self { cells, truncated: (from > 0, to < line.len()) }
    }

    /// Returns the range of characters to underline for `span`, at least one. The label's text
    /// starts at the middle of the underline, so the range is shortened until its middle is at most
    /// `ahead` columns from its start.
    fn range(&self, span: &Range<usize>, line_start: usize, ahead: usize) -> Range<usize> {
        let cell = |offset: usize| self.cells.partition_point(|(at, ..)| *at < offset);
        let last = self.cells.len() - 1;
        let from = cell(span.start.saturating_sub(line_start)).min(last);
        let to = cell(span.end.saturating_sub(line_start)).clamp(from + 1, last.max(from + 1));
        let mut end = from + 1;
        let mut columns = self.cells[from].2;
        while end < to && columns + self.cells[end].2 <= 2 * ahead {
            columns += self.cells[end].2;
            end += 1;
        }
        from..end
    }

    /// Returns the range of characters to print: the whole source line if it fits, or else the part
    /// around the label.
    fn window(
        &self,
        label_range: Option<&Range<usize>>,
        ahead: usize,
        max_width: usize,
        labelled: bool,
    ) -> Range<usize> {
        let width = |cells: Range<usize>| -> usize { self.cells[cells].iter().map(|c| c.2).sum() };
        let all = self.cells.len();
        let start = label_range.map_or(0, |label_range| label_range.start);
        let middle = label_range
            .map_or(0, |label_range| label_range.start + (label_range.end - label_range.start) / 2);
        let fits = self.truncated == (false, false) && width(0..all) <= max_width;
        if fits && (!labelled || width(0..middle) <= ahead) {
            return 0..all;
        }
        // The start of the underlined text takes priority over the text before it.
        let mut from = start;
        let mut columns = width(start..middle);
        while from > 0 && columns + self.cells[from - 1].2 <= ahead {
            from -= 1;
            columns += self.cells[from].2;
        }
        let mut left = max_width.saturating_sub(2 * ELLIPSIS.len());
        let mut to = from;
        while to < all && self.cells[to].2 <= left {
            left -= self.cells[to].2;
            to += 1;
        }
        from..to.max(from + 1)
    }

    /// Appends the characters in `window` to `text`. Returns each one's offset in the appended
    /// text, then the end offset.
    fn write(&self, window: &Range<usize>, text: &mut String) -> Vec<usize> {
        let base = text.len();
        let mut offsets = Vec::with_capacity(window.len() + 1);
        if window.start > 0 || self.truncated.0 {
            text.push_str(ELLIPSIS);
        }
        for (_, shown, _) in &self.cells[window.clone()] {
            offsets.push(text.len() - base);
            text.push_str(shown);
        }
        offsets.push(text.len() - base);
        // The last cell is only padding for a label.
        if window.end + 1 < self.cells.len() || self.truncated.1 {
            text.push_str(ELLIPSIS);
        }
        offsets
    }
}

impl SourceCode for Excerpt {
    fn read_span<'a>(
        &'a self,
        span: &SourceSpan,
        lines_before: usize,
        lines_after: usize,
    ) -> Result<Box<dyn SpanContents<'a> + 'a>, MietteError> {
        let contents = self.text.read_span(span, lines_before, lines_after)?;
        let column = match self.columns.get(&span.offset()) {
            Some(column) if lines_before == 0 => *column,
            _ => contents.column(),
        };
        Ok(Box::new(MietteSpanContents::new_named(
            self.name.clone(),
            contents.data(),
            *contents.span(),
            contents.line(),
            column,
            // The number of lines shown, which miette uses to merge nearby labels. Its own count
            // covers the whole file up to here.
            contents.data().iter().filter(|byte| **byte == b'\n').count(),
        )))
    }
}
