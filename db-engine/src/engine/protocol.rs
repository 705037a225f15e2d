//! How tsinfra sends statements to a database member, logs in, and interprets the database's
//! errors.

use crate::engine::{HasEngineInfo, Unsupported};
use crate::statement::{Answer, MalformedResponse, Statement};

pub trait Protocol: HasEngineInfo {
    /// Builds the request for a statement. The [`Request`] variant selects the transport, and the
    /// transport adds the credentials.
    fn request(&self, statement: &Statement) -> Request;

    /// True if tsinfra must confirm that the receiving member's cluster has a quorum before it
    /// sends this statement
    /// ([`EngineInfo::majority_probe`](crate::engine::EngineInfo::majority_probe)).
    fn needs_majority(&self, _statement: &Statement) -> bool {
        true
    }

    /// Whether a rejected change is worth retrying a few times, some seconds apart.
    fn is_transient_error(&self, _code: i64, _message: &str) -> bool {
        false
    }

    /// True if the server stopped a change at the session's timeout. The change may have taken
    /// effect, so only a caller that checks its result first may repeat it.
    fn is_canceled(&self, _code: i64, _message: &str) -> bool {
        false
    }

    /// True if a query fails with this code only while its region group elects a leader or moves.
    fn is_leader_change(&self, _code: i64) -> bool {
        false
    }

    /// Whether this error message means that the cluster has not been bootstrapped yet.
    fn is_uninitialized_error(&self, _message: &str) -> bool {
        false
    }

    fn is_login_denied(&self, code: i64) -> bool;

    /// The statement that sets the default user's password. `None` if the engine has no password.
    fn set_password(&self, _password: &str) -> Option<Statement> {
        None
    }

    /// Whether members receive the password, and set it when they bootstrap a cluster. Otherwise a
    /// new cluster starts with the vendor's default password.
    fn members_receive_password(&self) -> bool {
        false
    }

    /// The cache through which a member goes on accepting an old password, if the release has one.
    fn login_cache(&self, _version: &str) -> Option<LoginCacheSetting> {
        None
    }

    /// Checks that tsinfra, and any members that receive the password, can log in with it.
    ///
    /// # Errors
    /// The problem, worded to follow "the password", such as "contains `:`". The text never
    /// includes the password.
    fn check_password(&self, password: &str) -> Result<(), Unsupported>;
}

/// The setting for how long a member caches a successful login.
#[derive(Clone, Copy, Debug)]
pub struct LoginCacheSetting {
    pub name: &'static str,
    pub default_seconds: u64,
    /// The value that tsinfra sets in a cluster with `credentials`.
    pub short_seconds: u64,
}

#[derive(Clone, Debug)]
pub enum Request {
    /// An HTTP/1.1 POST, with the credentials in `Authorization: Basic`.
    Http(HttpRequest),
    /// A simple query in PostgreSQL protocol 3 to the database `defaultdb`. Values are returned as
    /// text, and [`sqlstate`](crate::statement::sqlstate) converts an error's SQLSTATE to its code.
    Sql(String),
    /// A unary gRPC call over HTTP/2 with prior knowledge.
    Grpc(GrpcCall),
    /// A command in the member's pod.
    Exec(PodCommand),
}

/// A command that runs without a shell.
#[derive(Clone, Debug)]
pub struct PodCommand {
    pub container: &'static str,
    pub argv: Vec<String>,
    pub parse_response: fn(&CommandOutput) -> Result<Answer, MalformedOutput>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandOutput {
    pub exit_code: i64,
    pub stdout: String,
    pub stderr: String,
}

#[derive(Clone, Debug)]
pub struct GrpcCall {
    /// The gRPC method's path, in the form `/package.Service/Method`.
    pub path: &'static str,
    /// The encoded request message, without the gRPC frame header.
    pub message: Vec<u8>,
    /// Parses the gRPC status code, status text and message. The message is empty unless the status
    /// is 0.
    pub parse_response: fn(i64, &str, &[u8]) -> Result<Answer, MalformedOutput>,
}

#[derive(Clone, Debug)]
pub struct HttpRequest {
    pub path: &'static str,
    pub content_type: &'static str,
    pub body: String,
    /// Parses the HTTP status and body. An error means that the response is not from the database,
    /// so the statement's outcome is unknown.
    pub parse_response: fn(u16, &[u8]) -> Result<Answer, MalformedResponse>,
}

/// The output of a gRPC call or a command that cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MalformedOutput {
    #[error("cannot decode {message}: {cause}")]
    Protobuf { message: &'static str, cause: prost::DecodeError },
    #[error("the command printed no CSV table")]
    NoTable,
    #[error("invalid CSV output: a row has {values} values, expected {columns}")]
    RowLength { values: usize, columns: usize },
    #[error("invalid CSV output: unexpected character after a closing quote")]
    TextAfterQuote,
    #[error("invalid CSV output: unterminated quote")]
    UnterminatedQuote,
}

/// Rejects a password with a colon, because the REST services split credentials at every colon
/// (`AuthorizationFilter.java` of apache/iotdb at 325f5132, `tools/basic.go` of
/// taosdata/taosadapter at 6397bf59).
pub(crate) fn check_no_colon(password: &str) -> Result<(), Unsupported> {
    if !password.contains(':') {
        return Ok(());
    }
    let reason = "contains `:`, which the database's REST service treats as a separator";
    Err(Unsupported::new(reason, "use a password without this character"))
}
