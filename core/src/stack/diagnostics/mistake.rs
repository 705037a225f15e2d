//! One thing to mend in a stack, with its places.

use std::ops::Range;

use super::Code;

/// A place in the file and what is to be said there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    /// Bytes of the file.
    pub span: Range<usize>,
    /// Said below the underlined text.
    pub text: String,
    /// Whether the file is shown there as it is, though it reads as if there was a secret.
    pub(in crate::stack) is_shown: bool,
}

impl Label {
    /// Words at a place.
    pub(super) fn new(span: Range<usize>, text: &str) -> Self {
        Self { span, text: text.to_owned(), is_shown: false }
    }
}

/// One thing to mend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    /// What is wrong.
    pub message: String,
    /// Where, the decisive place first; none: the file as a whole.
    pub labels: Vec<Label>,
    /// The way on.
    pub help: Option<String>,
    /// What kind of mistake it is.
    pub code: Code,
}

impl Mistake {
    /// A mistake that is said but not placed yet.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), labels: Vec::new(), help: None, code: Code::default() }
    }

    /// The same, of another kind.
    #[must_use]
    pub fn code(mut self, code: Code) -> Self {
        self.code = code;
        self
    }

    /// With one more place.
    #[must_use]
    pub fn label(mut self, span: Range<usize>, text: impl Into<String>) -> Self {
        self.labels.push(Label { span, text: text.into(), is_shown: false });
        self
    }

    /// With one more place, of which it is known that no secret stands there.
    #[must_use]
    pub(in crate::stack) fn label_shown(
        mut self,
        span: Range<usize>,
        text: impl Into<String>,
    ) -> Self {
        self.labels.push(Label { span, text: text.into(), is_shown: true });
        self
    }

    /// With the way on.
    #[must_use]
    pub fn help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }
}
