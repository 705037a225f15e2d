//! What a plan reports beside its steps and refusals.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Info,
    /// The user risks downtime or data loss, or the stack does not do what it appears to do.
    Warning,
}

impl Severity {
    pub fn label(self) -> &'static str {
        match self {
            Self::Info => "Note: ",
            Self::Warning => "Warning: ",
        }
    }
}

/// JSON and saved plans have a note as one string, in which only a warning has its label.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "StoredNote", into = "StoredNote")]
pub struct Note {
    pub severity: Severity,
    pub text: String,
}

impl Note {
    pub fn info(text: impl Into<String>) -> Self {
        Self { severity: Severity::Info, text: text.into() }
    }

    pub fn warning(text: impl Into<String>) -> Self {
        Self { severity: Severity::Warning, text: text.into() }
    }
}

impl From<String> for Note {
    fn from(text: String) -> Self {
        Self::info(text)
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.severity {
            Severity::Info => f.write_str(&self.text),
            Severity::Warning => write!(f, "{}{}", self.severity.label(), self.text),
        }
    }
}

impl super::Plan {
    /// Returns the notes as JSON has them.
    pub fn note_lines(&self) -> Vec<String> {
        self.notes.iter().map(Note::to_string).collect()
    }
}

#[derive(Serialize, Deserialize)]
struct StoredNote(String);

impl From<Note> for StoredNote {
    fn from(note: Note) -> Self {
        Self(note.to_string())
    }
}

impl From<StoredNote> for Note {
    fn from(StoredNote(line): StoredNote) -> Self {
        match line.strip_prefix(Severity::Warning.label()) {
            Some(text) => Self::warning(text),
            None => Self::info(line),
        }
    }
}
