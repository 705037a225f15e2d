//! What is connected to one member: a connection for each protocol that was needed, which stays for the next statement.

use db_engine::engine::{GrpcCall, Request};
use db_engine::statement::{Answer, Mode};

use super::grpc::GrpcConnection;
use super::http::HttpConnection;
use super::idle::Idle;
use super::login::Credentials;
use super::postgres::SqlConnection;
use super::transport::Open;

/// Connections to one member. Each goes over a way of its own.
pub(super) struct Connections<'a> {
    http: Option<HttpConnection>,
    /// This, or how a login was refused, which is not tried again.
    sql: Option<Result<SqlConnection, Answer>>,
    grpc: Option<GrpcConnection>,
    open: Open<'a>,
}

impl<'a> Connections<'a> {
    /// None yet.
    pub(super) fn over(open: Open<'a>) -> Self {
        Self { http: None, sql: None, grpc: None, open }
    }

    /// One that was idle.
    pub(super) fn resumed(open: Open<'a>, http: HttpConnection) -> Self {
        Self { http: Some(http), ..Self::over(open) }
    }

    /// Closes all but a connection that may stay for the next view.
    pub(super) fn into_idle(self) -> Option<Idle> {
        let http = self.http.filter(|_| self.sql.is_none() && self.grpc.is_none())?;
        Some(Idle { http, forwards: self.open.forwards })
    }

    /// Connects for a request, if that is still to be done.
    pub(super) async fn prepare(
        &mut self,
        request: &Request,
        login: &Credentials,
    ) -> Result<(), String> {
        match request {
            Request::Http(_) => self.http().await.map(|_| ()),
            Request::Sql(_) => self.sql(login).await.map(|_| ()),
            Request::Grpc(_) => self.grpc().await.map(|_| ()),
            Request::Run(_) => Ok(()),
        }
    }

    /// Sends a request, and reads what comes back. `shown` are its words for whoever reads along, and whether those may see
    /// the answer.
    pub(super) async fn exchange(
        &mut self,
        (request, mode): (Request, Mode),
        login: &Credentials,
        (shown, is_told): (&str, bool),
    ) -> Result<Answer, String> {
        let told = self.open.told.clone();
        let (said, answer) = match request {
            Request::Http(request) => {
                let read_answer = request.read_answer;
                let http = self.http().await?;
                let (status, body) = http.post(request, login, (shown, is_told)).await?;
                return read_answer(status, &body);
            }
            Request::Sql(text) => {
                let said = told.saying(("SQL", ""), shown, login);
                (said, self.say(&text, mode, login).await)
            }
            Request::Grpc(call) => {
                let said = told.saying(("gRPC", call.path), shown, login);
                (said, self.call(&call).await)
            }
            Request::Run(command) => {
                let said = told.saying(("command", ""), shown, login);
                let printed = self.open.run(&command).await;
                (said, printed.and_then(|printed| (command.read_answer)(&printed)))
            }
        };
        told.answered(said, &answer, is_told);
        answer
    }

    /// Ends what is one login's for good.
    pub(super) fn log_out(&mut self) {
        self.sql = None;
    }

    /// Why one broke, if the node said so.
    pub(super) async fn reason(self) -> Option<String> {
        self.open.reason().await
    }

    async fn http(&mut self) -> Result<&mut HttpConnection, String> {
        let http = match self.http.take() {
            Some(http) => http,
            None => HttpConnection::over(self.open.line().await?).await?,
        };
        Ok(self.http.insert(http))
    }

    async fn grpc(&mut self) -> Result<&mut GrpcConnection, String> {
        let grpc = match self.grpc.take() {
            Some(grpc) => grpc,
            None => GrpcConnection::over(self.open.line().await?).await?,
        };
        Ok(self.grpc.insert(grpc))
    }

    async fn call(&mut self, call: &GrpcCall) -> Result<Answer, String> {
        self.grpc().await?.call(call).await
    }

    async fn say(&mut self, text: &str, mode: Mode, login: &Credentials) -> Result<Answer, String> {
        match self.sql(login).await? {
            Ok(sql) => sql.say(text, mode).await,
            Err(refused) => Ok(refused.clone()),
        }
    }

    async fn sql(
        &mut self,
        login: &Credentials,
    ) -> Result<&mut Result<SqlConnection, Answer>, String> {
        let sql = match self.sql.take() {
            Some(sql) => sql,
            None => SqlConnection::over(self.open.line().await?, login).await?,
        };
        Ok(self.sql.insert(sql))
    }
}
