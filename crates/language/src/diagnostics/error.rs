//! A single error in a stack, with its source labels.

use std::ops::Range;

use super::ErrorCode;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    pub span: Range<usize>,
    /// The text that is printed below the underline.
    pub text: String,
    /// Whether the span is shown unredacted even if it looks like a secret.
    pub(crate) is_unredacted: bool,
}

impl Label {
    /// Creates a label for a span of source text. Any text in the span that looks like a secret is redacted when printed.
    pub(super) fn new(span: Range<usize>, text: &str) -> Self {
        Self { span, text: text.to_owned(), is_unredacted: false }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackError {
    pub message: String,
    /// The related spans, starting with the primary span. Empty for an error about the whole file.
    pub labels: Vec<Label>,
    pub help: Option<String>,
    pub code: ErrorCode,
}

impl StackError {
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), labels: Vec::new(), help: None, code: ErrorCode::default() }
    }

    #[must_use]
    pub fn code(mut self, code: ErrorCode) -> Self {
        self.code = code;
        self
    }

    #[must_use]
    pub fn label(mut self, span: Range<usize>, text: impl Into<String>) -> Self {
        self.labels.push(Label { span, text: text.into(), is_unredacted: false });
        self
    }

    /// Adds a label whose span is known to contain no secret, and so is not redacted.
    #[must_use]
    pub(crate) fn label_unredacted(mut self, span: Range<usize>, text: impl Into<String>) -> Self {
        self.labels.push(Label { span, text: text.into(), is_unredacted: true });
        self
    }

    #[must_use]
    pub fn help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }
}
