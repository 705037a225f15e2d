//! What kind of mistake one is, in a word for programs.

use std::fmt;

/// The kinds of mistakes. Their words stand in the JSON of `validate`, and `explain` says what they mean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Code {
    /// The text is no TOML.
    Toml,
    /// A table has no such key.
    UnknownKey,
    /// A table lacks a key.
    MissingKey,
    /// A value is of another type.
    WrongType,
    /// A value cannot be used.
    #[default]
    WrongValue,
    /// Values do not go together.
    Together,
    /// A module or an input is used in a wrong way.
    Module,
}

impl Code {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::Toml,
        Self::UnknownKey,
        Self::MissingKey,
        Self::WrongType,
        Self::WrongValue,
        Self::Together,
        Self::Module,
    ];

    /// Its word.
    pub fn word(self) -> &'static str {
        match self {
            Self::Toml => "toml",
            Self::UnknownKey => "unknown-key",
            Self::MissingKey => "missing-key",
            Self::WrongType => "wrong-type",
            Self::WrongValue => "wrong-value",
            Self::Together => "does-not-fit",
            Self::Module => "module-use",
        }
    }

    /// What it means, and the way on.
    pub fn about(self) -> &'static str {
        match self {
            Self::Toml => {
                "The file is no TOML at this place. What follows is read as far as it makes sense, so mend this one first."
            }
            Self::UnknownKey => {
                "The table has no key by that name. The message lists those it has; `tsinfra explain KEY` says what one is for."
            }
            Self::MissingKey => {
                "The table has to have a key that is not there. The message shows a line to add."
            }
            Self::WrongType => {
                "The value is of another type than the key takes, such as a text in the place of a table."
            }
            Self::WrongValue => {
                "The value is of the right type, and cannot be used: it is out of bounds, no known word, or no name that \
                 Kubernetes or the database takes."
            }
            Self::Together => {
                "Each value is right by itself, and together they are not: a pool names a tier that is not declared, or there are \
                 fewer members than replicas."
            }
            Self::Module => {
                "A module cannot be read or is used in a wrong way, or an expression or an input has no such value."
            }
        }
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}
