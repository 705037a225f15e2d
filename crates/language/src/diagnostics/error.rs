//! A single error in a stack, with its source labels and its machine-readable code.

use std::fmt;
use std::ops::Range;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    pub span: Range<usize>,
    /// The text that is printed below the underline.
    pub text: String,
    /// Whether the span is shown unredacted even if it looks like a secret.
    pub(crate) is_unredacted: bool,
}

impl Label {
    /// Creates a label for a span of source text. Any text in the span that looks like a secret is
    /// redacted when printed.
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

/// The category of a stack error. The codes appear in the JSON output of `validate`, and `explain`
/// describes them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ErrorCode {
    Toml,
    UnknownKey,
    MissingKey,
    WrongType,
    #[default]
    InvalidValue,
    Conflict,
    Module,
}

impl ErrorCode {
    pub const ALL: [Self; 7] = [
        Self::Toml,
        Self::UnknownKey,
        Self::MissingKey,
        Self::WrongType,
        Self::InvalidValue,
        Self::Conflict,
        Self::Module,
    ];

    /// Returns the code as printed, such as `unknown-key`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Toml => "toml",
            Self::UnknownKey => "unknown-key",
            Self::MissingKey => "missing-key",
            Self::WrongType => "wrong-type",
            Self::InvalidValue => "wrong-value",
            Self::Conflict => "does-not-fit",
            Self::Module => "module-use",
        }
    }

    /// Returns the description and fix that `explain` prints.
    pub fn description(self) -> &'static str {
        match self {
            Self::Toml => {
                "The file is not valid TOML at this position. tsinfra parses the rest of the file \
                 as far as it can, so fix this error first."
            }
            Self::UnknownKey => {
                "A TOML table contains a key that it does not accept. The error message lists the \
                 valid keys. Run `tsinfra explain KEY` for a description of a key."
            }
            Self::MissingKey => {
                "A required key is missing from the table. The error message shows the line to add."
            }
            Self::WrongType => {
                "The value has the wrong type for its key, for example a string instead of a table."
            }
            Self::InvalidValue => {
                "The value has the correct type but is invalid. For example, the value is out of \
                 range, is not one of the allowed values, or is a name that Kubernetes or the \
                 database does not accept."
            }
            Self::Conflict => {
                "Values that are valid individually conflict with each other. For example, a pool \
                 refers to an undeclared tier, or a cluster has fewer members than replicas."
            }
            Self::Module => {
                "A module cannot be read or is called incorrectly, or an expression or input does \
                 not have a valid value."
            }
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}
