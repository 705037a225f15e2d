//! The connections to one member: one per protocol, opened on demand and reused for later
//! statements.

use std::time::Duration;

use db_engine::engine::{GrpcCall, Request};
use db_engine::statement::{Answer, Mode};

use super::errors::ConnectionError;
use super::grpc::GrpcConnection;
use super::http::HttpConnection;
use super::idle::IdleConnection;
use super::login::DatabaseCredentials;
use super::postgres::{SERVER_TIMEOUT, SqlConnection};
use super::request_log::LoggedStatement;
use super::transport::MemberChannel;

/// The HTTP, SQL and gRPC connections to one database pod. Each connection uses a separate stream.
pub(super) struct MemberConnections<'a> {
    http: Option<HttpConnection>,
    /// The SQL connection, or the database's rejection of the login. The rejection is kept so that
    /// the login is not retried.
    sql: Option<Result<SqlConnection, Answer>>,
    grpc: Option<GrpcConnection>,
    channel: MemberChannel<'a>,
    /// The time after which a SQL server cancels a statement.
    pub(super) server_timeout: Duration,
}

impl<'a> MemberConnections<'a> {
    pub(super) fn new(channel: MemberChannel<'a>) -> Self {
        Self { http: None, sql: None, grpc: None, channel, server_timeout: SERVER_TIMEOUT }
    }

    pub(super) fn from_idle(channel: MemberChannel<'a>, http: HttpConnection) -> Self {
        Self { http: Some(http), ..Self::new(channel) }
    }

    /// Closes the connections. If only an HTTP connection is open, returns it instead, for reuse by
    /// the next status query.
    pub(super) fn into_idle(self) -> Option<IdleConnection> {
        let http = self.http.filter(|_| self.sql.is_none() && self.grpc.is_none())?;
        Some(IdleConnection { http, forwards: self.channel.forwards })
    }

    /// Opens the connection that `request` needs, unless it is already open.
    pub(super) async fn prepare(
        &mut self,
        request: &Request,
        login: &DatabaseCredentials,
    ) -> Result<(), ConnectionError> {
        match request {
            Request::Http(_) => self.http().await.map(|_| ()),
            Request::Sql(_) => self.sql(login).await.map(|_| ()),
            Request::Grpc(_) => self.grpc().await.map(|_| ()),
            Request::Exec(_) => Ok(()),
        }
    }

    /// Sends a request and parses the response.
    pub(super) async fn exchange(
        &mut self,
        request: Request,
        mode: Mode,
        login: &DatabaseCredentials,
        logged: LoggedStatement<'_>,
    ) -> Result<Answer, ConnectionError> {
        let log = self.channel.log.clone();
        let (entry, answer) = match request {
            Request::Http(request) => {
                let read_answer = request.parse_response;
                let http = self.http().await?;
                let (status, body) = http.post(request, login, logged).await?;
                return Ok(read_answer(status, &body)?);
            }
            Request::Sql(text) => {
                let entry = log.start_entry("SQL", "", logged.text, login);
                (entry, self.run_sql(&text, mode, login).await)
            }
            Request::Grpc(call) => {
                let entry = log.start_entry("gRPC", call.path, logged.text, login);
                (entry, self.call(&call).await)
            }
            Request::Exec(command) => {
                let entry = log.start_entry("command", "", logged.text, login);
                let output = self.channel.run(&command).await;
                (entry, output.and_then(|output| Ok((command.parse_response)(&output)?)))
            }
        };
        log.finish_entry(entry, &answer, logged.shows_response);
        answer
    }

    /// Closes the SQL connection so that different credentials can be tried. A SQL connection is
    /// bound to one login.
    pub(super) fn log_out(&mut self) {
        self.sql = None;
    }

    /// Closes all connections. The next request opens a new one.
    pub(super) fn close(&mut self) {
        (self.http, self.sql, self.grpc) = (None, None, None);
    }

    /// Returns the port-forward error that the Kubernetes node reported, if any.
    pub(super) async fn forward_error(self) -> Option<String> {
        self.channel.forward_error().await
    }

    async fn http(&mut self) -> Result<&mut HttpConnection, ConnectionError> {
        let http = match self.http.take() {
            Some(http) => http,
            None => HttpConnection::connect(self.channel.next_stream().await?).await?,
        };
        Ok(self.http.insert(http))
    }

    async fn grpc(&mut self) -> Result<&mut GrpcConnection, ConnectionError> {
        let grpc = match self.grpc.take() {
            Some(grpc) => grpc,
            None => GrpcConnection::connect(self.channel.next_stream().await?).await?,
        };
        Ok(self.grpc.insert(grpc))
    }

    async fn call(&mut self, call: &GrpcCall) -> Result<Answer, ConnectionError> {
        self.grpc().await?.call(call).await
    }

    async fn run_sql(
        &mut self,
        text: &str,
        mode: Mode,
        login: &DatabaseCredentials,
    ) -> Result<Answer, ConnectionError> {
        match self.sql(login).await? {
            Ok(sql) => sql.execute(text, mode).await,
            Err(rejection) => Ok(rejection.clone()),
        }
    }

    async fn sql(
        &mut self,
        login: &DatabaseCredentials,
    ) -> Result<&mut Result<SqlConnection, Answer>, ConnectionError> {
        let sql = match self.sql.take() {
            Some(sql) => sql,
            None => {
                let stream = self.channel.next_stream().await?;
                SqlConnection::connect(stream, login, self.server_timeout).await?
            }
        };
        Ok(self.sql.insert(sql))
    }
}
