//! A line index of a file, built once for all of its errors.

use std::ops::Range;

use crate::diagnostics::quoted::{OpenValue, open_after, redact_line, still_open};

pub(crate) struct Lines<'a>(Vec<SourceLine<'a>>);

pub(super) struct SourceLine<'a> {
    /// The byte offset of the line in the file.
    pub(super) start: usize,
    text: &'a str,
    /// The terminator of a possibly secret value that continues from an earlier line, if there is
    /// one.
    open_value: OpenValue,
}

impl<'a> Lines<'a> {
    pub(crate) fn new(source: &'a str) -> Self {
        let (mut start, mut open) = (0, None);
        let mut line = |text: &'a str| {
            let line = SourceLine { start, text, open_value: open };
            start += text.len() + 1;
            open = open_after(text, open);
            line
        };
        Self(source.split('\n').map(&mut line).collect())
    }

    /// Returns whether the line at `offset` starts inside a value that may be a secret.
    pub(crate) fn is_secret_at(&self, offset: usize) -> bool {
        let line = &self.0[self.index_at(offset)];
        still_open(line.text, line.open_value).is_some()
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the lines up to and including `index`.
    pub(super) fn up_to(&self, index: usize) -> &[SourceLine<'a>] {
        &self.0[..self.0.len().min(index + 1)]
    }

    pub(super) fn index_at(&self, offset: usize) -> usize {
        self.0.partition_point(|line| line.start <= offset) - 1
    }
}

impl SourceLine<'_> {
    /// Returns the line with secrets redacted, preserving byte offsets. The file spans in
    /// `unredacted` are left visible.
    pub(super) fn redacted(&self, unredacted: &[Range<usize>]) -> String {
        let line = self.text.strip_suffix('\r').unwrap_or(self.text);
        let mut redacted = redact_line(line, self.open_value);
        for span in unredacted {
            let (start, end) = (span.start.saturating_sub(self.start), span.end - self.start);
            if let Some(text) = line.get(start..end)
                && redacted.get(start..end).is_some()
            {
                redacted.replace_range(start..end, text);
            }
        }
        redacted
    }
}
