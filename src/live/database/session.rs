//! A session with one member: finds credentials that it accepts, and then sends statements in
//! order.

use std::time::Duration;

use db_engine::engine::{Engine, Login, Outage, Protocol, ResponseError};
use db_engine::statement::{Answer, Statement};
use tokio::time::timeout;

use super::connections::MemberConnections;
use super::errors::{ConnectionError, MEMBER_TIMEOUT, PER_STATEMENT_TIMEOUT, QueryError};
use super::idle::IdleConnection;
use super::login::{DatabaseCredentials, LoginCandidates};
use super::request_log::LoggedStatement;
use super::transport::MemberChannel;

/// The result of logging in.
#[derive(Debug)]
pub(super) struct LoginOutcome {
    /// The credentials that the database accepted.
    pub(super) login: Login,
    /// The statement that tested the credentials.
    probe: Statement,
    answer: Answer,
}

/// A session with one database pod, and the credentials that the session uses or may try.
pub(super) struct Session<'a, E: ?Sized = dyn Engine> {
    connections: MemberConnections<'a>,
    pub(super) engine: &'a E,
    logins: &'a LoginCandidates<'a>,
    login: &'a DatabaseCredentials,
}

impl<'a, E: Protocol + ?Sized> Session<'a, E> {
    pub(super) fn new(
        channel: MemberChannel<'a>,
        engine: &'a E,
        logins: &'a LoginCandidates<'a>,
    ) -> Self {
        Self::from_connections(MemberConnections::new(channel), engine, logins)
    }

    /// Creates a session from connections, some of which may already be open.
    pub(super) fn from_connections(
        connections: MemberConnections<'a>,
        engine: &'a E,
        logins: &'a LoginCandidates<'a>,
    ) -> Self {
        Self { connections, engine, logins, login: logins.declared() }
    }

    /// Sets the time after which a SQL server cancels a statement. Call this before the login.
    pub(super) fn with_server_timeout(mut self, limit: Duration) -> Self {
        self.connections.server_timeout = limit;
        self
    }

    /// Whether the session uses the credentials that the stack declares, and not a fallback.
    pub(super) fn has_declared_login(&self) -> bool {
        std::ptr::eq(self.login, self.logins.declared())
    }

    /// Ends the session, and returns a connection that the next session can reuse.
    pub(super) fn into_idle(self) -> Option<IdleConnection> {
        self.connections.into_idle()
    }

    /// Finds the credentials that a database pod accepts. Each login is tested with a read-only
    /// query, so that an unresponsive pod receives no other statement.
    pub(super) async fn log_in(&mut self) -> Result<LoginOutcome, QueryError> {
        self.try_logins(self.engine.info().liveness_probe.clone()).await
    }

    /// Logs in like [`Self::log_in`], and checks for quorum with a query that must return rows. A
    /// change that is sent without quorum may take effect much later (14 minutes in IoTDB 2.0.7).
    pub(super) async fn log_in_with_quorum(&mut self) -> Result<(), QueryError> {
        let LoginOutcome { probe, answer, .. } =
            self.try_logins(self.engine.info().majority_probe.clone()).await?;
        let statement = probe.text;
        let problem = match answer {
            Answer::Refused { code, message } => {
                ResponseError::Refused { statement, code, message }.to_string()
            }
            Answer::ResultTable(table) if table.rows.is_empty() => {
                ResponseError::Empty { statement }.to_string()
            }
            Answer::Accepted => format!("`{statement}` returned no table"),
            Answer::ResultTable(_) => return Ok(()),
        };
        Err(QueryError::member(format!("{problem}, so the change was not sent")))
    }

    /// Runs read-only statements. If the first one is `probe`, which already ran to test the login,
    /// its response is reused.
    pub(super) async fn query_after_probe(
        &mut self,
        LoginOutcome { probe, answer, .. }: LoginOutcome,
        statements: &[Statement],
    ) -> Result<Vec<Answer>, QueryError> {
        match statements.split_first() {
            Some((first, rest)) if *first == probe && matches!(answer, Answer::ResultTable(_)) => {
                Ok(std::iter::once(answer).chain(self.query(rest).await?).collect())
            }
            _ => self.query(statements).await,
        }
    }

    /// Sends the test query `probe` with each set of credentials, until the database accepts a
    /// login.
    async fn try_logins(&mut self, probe: Statement) -> Result<LoginOutcome, QueryError> {
        let mut denied = None;
        for (origin, login) in self.logins.in_order() {
            self.login = login;
            self.connections.log_out();
            match self.send(&probe).await? {
                Answer::Refused { code, message } if self.engine.is_login_denied(code) => {
                    let statement = probe.text.clone();
                    let refused = ResponseError::Refused { statement, code, message };
                    denied.get_or_insert(refused.to_string());
                }
                answer => {
                    self.logins.remember(origin);
                    return Ok(LoginOutcome { login: origin, probe, answer });
                }
            }
        }
        Err(QueryError::AllMembers(Outage::login_rejected(denied.unwrap_or_default())))
    }

    /// Opens the connection that `statement` needs, so that a failure to connect is known to have
    /// sent nothing.
    pub(super) async fn prepare(&mut self, statement: &Statement) -> Result<(), ConnectionError> {
        self.connections.prepare(&self.engine.request(statement), self.login).await
    }

    pub(super) async fn send(&mut self, statement: &Statement) -> Result<Answer, QueryError> {
        self.send_redacted(statement, &statement.text).await
    }

    /// Sends a statement, but uses `log_text` in errors and the debug log.
    pub(super) async fn send_redacted(
        &mut self,
        statement: &Statement,
        log_text: &str,
    ) -> Result<Answer, QueryError> {
        let request = self.engine.request(statement);
        // The response to a password change may quote part of the password. A list of settings can
        // hold a Secret's value under any name.
        let lists_settings = ["VARIABLES", "_settings"].iter().any(|word| log_text.contains(word));
        let shows_response = log_text == statement.text && !lists_settings;
        let logged = LoggedStatement { text: log_text, shows_response };
        let answer = self.connections.exchange(request, statement.mode, self.login, logged).await;
        answer.map_err(|error| QueryError::of_statement(log_text, &error))
    }

    /// Runs read-only statements. Stops at the first that fails because the cluster is not
    /// bootstrapped, since later statements could block.
    pub(super) async fn query(
        &mut self,
        statements: &[Statement],
    ) -> Result<Vec<Answer>, QueryError> {
        let mut answers = Vec::new();
        for statement in statements {
            let answer = self.send(statement).await?;
            let awaits_bootstrap = matches!(&answer, Answer::Refused { message, .. } if self.engine.is_uninitialized_error(message));
            answers.push(answer);
            if awaits_bootstrap {
                break;
            }
        }
        Ok(answers)
    }

    /// Runs read-only statements, each with its own timeout. A statement that times out gets the
    /// code [`Answer::TIMED_OUT`].
    pub(super) async fn query_separately(
        &mut self,
        statements: &[Statement],
    ) -> Result<Vec<Answer>, QueryError> {
        let (mut answers, mut time_limit) = (Vec::new(), MEMBER_TIMEOUT);
        for statement in statements {
            answers.push(match timeout(time_limit, self.send(statement)).await {
                Ok(answer) => answer?,
                Err(_) => {
                    // The late response would block the connection.
                    self.connections.close();
                    time_limit = PER_STATEMENT_TIMEOUT;
                    Answer::Refused { code: Answer::TIMED_OUT, message: String::new() }
                }
            });
        }
        Ok(answers)
    }

    /// Returns the port-forward error that the Kubernetes node reported, if any.
    pub(super) async fn forward_error(self) -> Option<String> {
        self.connections.forward_error().await
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use db_engine::cluster::EngineKind;
    use db_engine::drivers::driver;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

    use super::*;
    use crate::live::client::trace::{LogLevel, Trace};
    use crate::live::database::request_log::MemberLog;

    /// Returns a channel and the member's end of its stream.
    fn channel() -> (MemberChannel<'static>, DuplexStream) {
        let (ours, theirs) = tokio::io::duplex(64 * 1024);
        (MemberChannel::from_streams([ours]), theirs)
    }

    /// Tries to log in over the channel `open`, and returns the error message.
    async fn login_error(open: MemberChannel<'_>) -> String {
        let logins = LoginCandidates::new("root", "swordfish");
        let mut session = Session::new(open, driver(EngineKind::Iotdb), &logins);
        match session.log_in().await.expect_err("no response") {
            QueryError::Member(why) | QueryError::AllMembers(why) => why.message,
        }
    }

    #[tokio::test]
    async fn limits_response_size() {
        let (open, mut theirs) = channel();
        let sender = tokio::spawn(async move {
            let _ = theirs.read(&mut [0; 4096]).await;
            let head = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
            let mut sent = theirs.write_all(head.as_bytes()).await;
            let chunk = format!("8000\r\n{}\r\n", "x".repeat(0x8000));
            while sent.is_ok() {
                sent = theirs.write_all(chunk.as_bytes()).await;
            }
        });
        let why = login_error(open).await;
        assert!(why.ends_with("the response exceeds 16777216 bytes"), "{why}");
        sender.await.expect("the member detected the change");
    }

    #[tokio::test]
    async fn rejects_malformed_response() {
        for answer in ["", "HTTP/1.1 500 Oops\r\ncontent-length: 4\r\n\r\n<h1>", "garbage\r\n\r\n"]
        {
            let (open, mut theirs) = channel();
            tokio::spawn(async move {
                let mut buffer = [0; 4096];
                let _ = theirs.read(&mut buffer).await;
                let _ = theirs.write_all(answer.as_bytes()).await;
            });
            let why = login_error(open).await;
            assert!(why.starts_with("`SHOW "), "{why}");
            assert!(!why.contains("swordfish"), "{why}");
        }
    }

    thread_local! {
        static LOG: RefCell<String> = const { RefCell::new(String::new()) };
    }

    /// A password change is logged with the password redacted. The response is omitted, because it
    /// may quote part of the password.
    #[tokio::test]
    async fn log_omits_passwords() {
        let (mut open, mut theirs) = channel();
        let write = |text: &str| LOG.with_borrow_mut(|log| *log += text);
        open.log = MemberLog {
            trace: Trace { detail: LogLevel::Bodies, write },
            address: "http://demo-data-0:6041".to_owned(),
        };
        tokio::spawn(async move {
            let mut buffer = [0; 4096];
            for _ in 0..2 {
                let _ = theirs.read(&mut buffer).await;
                let answer = r#"{"code":0,"desc":"swordfish and fish'es"}"#;
                let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", answer.len());
                let _ = theirs.write_all(format!("{head}{answer}").as_bytes()).await;
            }
        });
        let logins = LoginCandidates::new("root", "swordfish");
        let mut session = Session::new(open, driver(EngineKind::Tdengine), &logins);
        let _ = session.send(&Statement::read("SHOW DNODES")).await;
        let set_password = Statement::change("ALTER USER root PASS 'big fish\\'es'");
        let _ = session.send_redacted(&set_password, "ALTER USER root PASS '****'").await;
        let log = LOG.take();
        let (read, set) = log.split_once("ALTER USER").expect("two statements");
        assert!(
            read.contains(" POST http://demo-data-0:6041/rest/sql `SHOW DNODES` 200 OK in "),
            "{log}"
        );
        assert!(read.contains("  > authorization: Basic ****\n"), "{log}");
        assert!(read.contains(r#"  < {"code":0,"desc":"**** and fish'es"}"#), "{log}");
        assert!(set.starts_with(" root PASS '****'` 200 OK in ") && !set.contains("fish"), "{log}");
    }
}
