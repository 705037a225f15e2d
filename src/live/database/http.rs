//! An HTTP/1.1 client for any stream, with one request at a time.

use db_engine::engine::HttpRequest;
use http_body_util::{BodyExt as _, Collected, Full, LengthLimitError, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, Response};
use tokio::task::AbortHandle;

use super::errors::{ConnectionError, RESPONSE_BYTES_MAX};
use super::login::DatabaseCredentials;
use super::request_log::{LoggedStatement, MemberLog};
use super::stream::{MemberStream, Origin};

pub(super) struct HttpConnection {
    sender: SendRequest<Full<Bytes>>,
    task: AbortHandle,
    origin: Origin,
    log: MemberLog,
}

impl HttpConnection {
    pub(super) async fn connect(
        MemberStream { stream, origin, log, .. }: MemberStream,
    ) -> Result<Self, ConnectionError> {
        let (sender, connection) = handshake(stream).await.map_err(ConnectionError::io)?;
        let task = tokio::spawn(connection).abort_handle();
        Ok(Self { sender, task, origin, log })
    }

    pub(super) async fn post(
        &mut self,
        http_request: HttpRequest,
        login: &DatabaseCredentials,
        logged: LoggedStatement<'_>,
    ) -> Result<(u16, Bytes), ConnectionError> {
        let request = Request::builder()
            .method(Method::POST)
            .uri(format!("{}{}", self.origin.prefix, http_request.path))
            .header(HOST, &self.origin.host)
            .header(CONTENT_TYPE, http_request.content_type)
            .header(AUTHORIZATION, login.header())
            .body(Full::new(Bytes::from(http_request.body)))
            // The original error could quote the `Authorization` header.
            .map_err(|_| ConnectionError::InvalidCredentials)?;
        let summary = format!("POST {}{} `{}`", self.log.address, http_request.path, logged.text);
        self.exchange(request, summary, logged.shows_response).await
    }

    /// Sends a GET request without credentials. The response body is not logged, because metrics
    /// pages are too long.
    pub(super) async fn get(&mut self, path: &str) -> Result<(u16, Bytes), ConnectionError> {
        let request = Request::get(format!("{}{path}", self.origin.prefix))
            .header(HOST, &self.origin.host)
            .body(Full::default())
            .map_err(ConnectionError::io)?;
        let summary = format!("GET {}{path}", self.log.address);
        self.exchange(request, summary, false).await
    }

    async fn exchange(
        &mut self,
        request: Request<Full<Bytes>>,
        summary: String,
        log_response: bool,
    ) -> Result<(u16, Bytes), ConnectionError> {
        let entry = self.log.trace.start_entry(summary, request.headers(), b"");
        let response = match self.send(request).await {
            Ok(response) => response,
            Err(error) => {
                entry.fail(&error.to_string());
                return Err(error);
            }
        };
        let (head, body) = response.into_parts();
        let logged_body = if log_response { &body[..] } else { b"" };
        entry.finish(head.status, &head.headers, logged_body);
        Ok((head.status.as_u16(), body))
    }

    async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Bytes>, ConnectionError> {
        self.sender.ready().await.map_err(ConnectionError::io)?;
        let response = self.sender.send_request(request).await.map_err(ConnectionError::io)?;
        let (head, body) = response.into_parts();
        Ok(Response::from_parts(head, read_body(body).await?.to_bytes()))
    }
}

/// Reads an entire response body, up to [`RESPONSE_BYTES_MAX`].
pub(super) async fn read_body(body: Incoming) -> Result<Collected<Bytes>, ConnectionError> {
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
    body.map_err(|error| match error.downcast_ref::<LengthLimitError>() {
        Some(_) => ConnectionError::ResponseTooLarge,
        None => ConnectionError::io(error),
    })
}

impl Drop for HttpConnection {
    fn drop(&mut self) {
        self.task.abort();
    }
}
