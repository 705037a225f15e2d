//! Database statements and responses as plain data.

mod placeholder;

pub use placeholder::{Parameter, Placeholder};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The text that replaces a password when a statement is shown or stored. The real value is
/// inserted just before sending.
pub const HIDDEN: &str = "****";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Statement {
    pub text: String,
    pub mode: Mode,
    #[serde(default, skip_serializing_if = "SqlDialect::is_default")]
    pub dialect: SqlDialect,
    #[serde(default, skip_serializing_if = "Recipient::is_default")]
    pub recipient: Recipient,
    /// The parts of the text that are replaced before it is sent or shown, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub placeholders: Vec<Placeholder>,
}

impl Statement {
    /// A statement in the engine's default dialect.
    pub fn new(text: impl Into<String>, mode: Mode) -> Self {
        let (dialect, recipient) = (SqlDialect::default(), Recipient::default());
        Self { text: text.into(), mode, dialect, recipient, placeholders: Vec::new() }
    }

    pub fn read(text: impl Into<String>) -> Self {
        Self::new(text, Mode::Read)
    }

    /// Creates a statement that changes the database and gets its response only after the change
    /// completes.
    pub fn long_running(text: impl Into<String>) -> Self {
        Self::new(text, Mode::LongRunning)
    }

    pub fn change(text: impl Into<String>) -> Self {
        Self::new(text, Mode::Change)
    }

    #[must_use]
    pub fn with_table_dialect(self) -> Self {
        Self { dialect: SqlDialect::TableModel, ..self }
    }

    /// True if the sender must wait for the response, however long it takes. The topology does not
    /// show whether long-running work on one member has failed.
    pub fn needs_response(&self) -> bool {
        match self.mode {
            Mode::LongRunning => self.recipient == Recipient::Subject,
            Mode::Repeated { .. } => true,
            Mode::Read | Mode::Change => false,
        }
    }

    /// The number of times that the statement is sent, unless the database rejects it.
    pub fn times(&self) -> u32 {
        if let Mode::Repeated { times } = self.mode { times } else { 1 }
    }

    /// Checks that the database accepted a change.
    ///
    /// # Errors
    /// The database rejected the change, or responded as to a query.
    pub fn check_accepted(&self, answer: Answer) -> Result<(), NotAccepted> {
        match answer {
            Answer::Accepted => Ok(()),
            Answer::Refused { code, mut message } => {
                if self.parameters().any(|parameter| !matches!(parameter, Parameter::MemberId(_))) {
                    message =
                        "(message redacted because it may contain the secret value)".to_owned();
                }
                Err(NotAccepted::Rejected { statement: self.redacted(), code, message })
            }
            Answer::ResultTable(_) => Err(NotAccepted::Table { statement: self.redacted() }),
        }
    }
}

/// A response to a change, other than its acceptance. Secrets are redacted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAccepted {
    #[error("the database rejected `{statement}` with code {}: {message}", format_code(*code))]
    Rejected { statement: String, code: i64, message: String },
    #[error("the database unexpectedly returned a table for `{statement}`")]
    Table { statement: String },
}

/// Whether a statement reads or writes. Engines use a different endpoint for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// A query, which returns rows.
    Read,
    /// A statement that changes the database and returns success or an error.
    Change,
    /// A change that gets its response only on completion, which can take hours. Disconnecting does
    /// not cancel the change. The result can be read from the cluster's topology, unless
    /// [`Statement::needs_response`] is true.
    #[serde(rename = "lasting")]
    LongRunning,
    /// A harmless change that is sent several times in a row.
    Repeated { times: u32 },
}

/// The SQL dialect, if an engine has two (IoTDB's `sql_dialect`). Each dialect sees only the
/// databases of its own data model.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum SqlDialect {
    /// The engine's default dialect: the tree model in IoTDB.
    #[default]
    #[serde(rename = "usual")]
    Standard,
    /// The SQL dialect of IoTDB's table model.
    #[serde(rename = "table")]
    TableModel,
}

impl SqlDialect {
    pub fn is_default(&self) -> bool {
        *self == Self::Standard
    }
}

/// The serving members that a statement may be sent to. Saved plans omit the default.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Recipient {
    /// Any member except the one that the statement is about, which might be removed or restarted
    /// before it responds.
    #[default]
    Others,
    /// Only the member that the statement is about.
    #[serde(rename = "itself")]
    Subject,
}

impl Recipient {
    /// Whether the pod `candidate` may receive a statement about the pod `subject`.
    pub fn includes(self, candidate: &str, subject: &str) -> bool {
        match self {
            Self::Others => candidate != subject,
            Self::Subject => candidate == subject,
        }
    }

    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Codes from this value upward encode SQLSTATEs. No engine has a numeric code this high.
const SQLSTATE_BASE: i64 = 1_000_000_000;

pub fn sqlstate(state: &str) -> i64 {
    SQLSTATE_BASE + i64::from_str_radix(state, 36).unwrap_or_default()
}

/// Formats an error code as its engine does: a number, or the SQLSTATE that [`sqlstate`] encoded.
pub fn format_code(code: i64) -> String {
    let Some(mut rest) = code.checked_sub(SQLSTATE_BASE).filter(|rest| *rest >= 0) else {
        return code.to_string();
    };
    let mut state = [b'0'; 5];
    for slot in state.iter_mut().rev() {
        let digit = u32::try_from(rest % 36).unwrap_or_default();
        let letter = char::from_digit(digit, 36).unwrap_or('0').to_ascii_uppercase();
        *slot = u8::try_from(letter).unwrap_or(b'0');
        rest /= 36;
    }
    state.iter().map(|byte| char::from(*byte)).collect()
}

#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    ResultTable(ResultTable),
    /// The engine accepted the change, which may not be complete yet.
    Accepted,
    /// The engine rejected the statement, with its own code and message.
    Refused {
        code: i64,
        message: String,
    },
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ResultTable {
    pub columns: Vec<String>,
    /// Each row has one value per column.
    pub rows: Vec<Vec<Value>>,
}

impl ResultTable {
    pub fn column(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column == name)
    }
}

/// A query and its result columns, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuerySpec {
    pub text: &'static str,
    pub columns: &'static [&'static str],
}

impl QuerySpec {
    /// Builds the query's result from its rows.
    pub(crate) fn table(self, rows: Vec<Vec<Value>>) -> ResultTable {
        ResultTable {
            columns: self.columns.iter().map(|&column| column.to_owned()).collect(),
            rows,
        }
    }
}

impl Answer {
    /// The code of the response that stands for a query that timed out. No database uses it.
    pub const TIMED_OUT: i64 = i64::MIN;
}

/// A malformed response, which leaves the statement's outcome unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("HTTP {http}: {reason}: {body_start}")]
pub struct MalformedResponse {
    pub http: u16,
    pub reason: &'static str,
    /// The first 120 characters of the body, or the title of an HTML page.
    pub body_start: String,
}

impl MalformedResponse {
    pub fn new(http: u16, reason: &'static str, body: &[u8]) -> Self {
        // 480 bytes hold any 120 UTF-8 characters. A truncated character becomes U+FFFD.
        let head = body.get(..480).unwrap_or(body);
        let head = String::from_utf8_lossy(head);
        let title = head.split_once("<title>").and_then(|(_, rest)| rest.split_once("</title>"));
        let start = title.map_or(&*head, |(title, _)| title);
        Self { http, reason, body_start: start.chars().take(120).collect() }
    }
}
