//! The lines of a file, read once for all of its mistakes.

use std::ops::Range;

use crate::stack::diagnostics::quoted::{Open, covered, open_after, still_open};

/// A file's lines, in their order.
pub(in crate::stack) struct Lines<'a>(Vec<Line<'a>>);

pub(super) struct Line<'a> {
    /// Where in the file the line begins, in bytes.
    pub(super) start: usize,
    text: &'a str,
    /// The text of many lines the line begins in, where that may be a secret.
    open: Open,
}

impl<'a> Lines<'a> {
    pub(in crate::stack) fn of(source: &'a str) -> Self {
        let (mut start, mut open) = (0, None);
        let mut line = |text: &'a str| {
            let line = Line { start, text, open };
            start += text.len() + 1;
            open = open_after(text, open);
            line
        };
        Self(source.split('\n').map(&mut line).collect())
    }

    /// Whether the line at a place of the file begins in a value that may be a secret.
    pub(in crate::stack) fn is_secret_at(&self, offset: usize) -> bool {
        let line = &self.0[self.index_at(offset)];
        still_open(line.text, line.open).is_some()
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    /// The lines up to one, that one included.
    pub(super) fn up_to(&self, index: usize) -> &[Line<'a>] {
        &self.0[..self.0.len().min(index + 1)]
    }

    /// Which line a byte of the file is on.
    pub(super) fn index_at(&self, offset: usize) -> usize {
        self.0.partition_point(|line| line.start <= offset) - 1
    }
}

impl Line<'_> {
    /// The line as it may be shown, byte for byte; the file's `open` places as they are.
    pub(super) fn shown(&self, open: &[Range<usize>]) -> String {
        let line = self.text.strip_suffix('\r').unwrap_or(self.text);
        let mut shown = covered(line, self.open);
        for place in open {
            let (start, end) = (place.start.saturating_sub(self.start), place.end - self.start);
            if let Some(text) = line.get(start..end)
                && shown.get(start..end).is_some()
            {
                shown.replace_range(start..end, text);
            }
        }
        shown
    }
}
