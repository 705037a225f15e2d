//! A minimal gRPC client for any stream: unary calls over HTTP/2 with prior knowledge.

use db_engine::engine::GrpcCall;
use db_engine::statement::{Answer, MalformedResponse};
use http_body_util::Full;
use hyper::Request;
use hyper::body::Bytes;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::header::{CONTENT_TYPE, TE};
use hyper_util::rt::TokioExecutor;
use percent_encoding::percent_decode;
use tokio::task::AbortHandle;

use super::errors::ConnectionError;
use super::http::read_body;
use super::stream::{MemberStream, Origin};

pub(super) struct GrpcConnection {
    sender: SendRequest<Full<Bytes>>,
    task: AbortHandle,
    origin: Origin,
}

impl GrpcConnection {
    /// Performs the HTTP/2 handshake on an open stream, after the TLS handshake if one is needed.
    pub(super) async fn connect(
        MemberStream { stream, origin, tls, .. }: MemberStream,
    ) -> Result<Self, ConnectionError> {
        let stream = match tls {
            Some(tls) => tls.handshake(stream, Some("h2")).await?,
            None => stream,
        };
        let connected = handshake(TokioExecutor::new(), stream).await;
        let (sender, connection) = connected.map_err(ConnectionError::io_with_causes)?;
        let task = tokio::spawn(connection).abort_handle();
        Ok(Self { sender, task, origin })
    }

    pub(super) async fn call(&mut self, call: &GrpcCall) -> Result<Answer, ConnectionError> {
        let Origin { host, prefix } = &self.origin;
        let request = Request::post(format!("http://{host}{prefix}{}", call.path))
            .header(CONTENT_TYPE, "application/grpc")
            .header(TE, "trailers")
            .body(Full::new(encode_frame(&call.message)?))
            .map_err(ConnectionError::io)?;
        self.sender.ready().await.map_err(ConnectionError::io_with_causes)?;
        let response = self.sender.send_request(request).await;
        let (head, body) = response.map_err(ConnectionError::io_with_causes)?.into_parts();
        let body = read_body(body).await?;
        let trailers = body.trailers().cloned().unwrap_or_default();
        let body = body.to_bytes();
        // A call that fails immediately has its status in the headers instead of the trailers.
        let header = |name| trailers.get(name).or_else(|| head.headers.get(name));
        let malformed = |why| MalformedResponse::new(head.status.as_u16(), why, &body);
        let status = header("grpc-status").and_then(|status| status.to_str().ok()?.parse().ok());
        let status: i64 = status.ok_or_else(|| malformed("the response has no gRPC status"))?;
        let status_text =
            header("grpc-message").map(|status_text| percent_decode(status_text.as_bytes()));
        let status_text =
            status_text.map(|status_text| status_text.decode_utf8_lossy()).unwrap_or_default();
        let message = match status {
            0 => decode_frame(&body)
                .ok_or_else(|| malformed("the response is not a single gRPC message"))?,
            _ => b"",
        };
        Ok((call.parse_response)(status, &status_text, message)?)
    }
}

impl Drop for GrpcConnection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Prefixes a message with the gRPC frame header: a zero compression flag and the length.
fn encode_frame(message: &[u8]) -> Result<Bytes, ConnectionError> {
    let length = u32::try_from(message.len()).map_err(|_| ConnectionError::RequestTooLarge)?;
    Ok([&[0], &length.to_be_bytes()[..], message].concat().into())
}

/// Returns the message if the body is exactly one uncompressed frame.
fn decode_frame(body: &[u8]) -> Option<&[u8]> {
    let (length, message) = body.strip_prefix(&[0])?.split_first_chunk()?;
    (usize::try_from(u32::from_be_bytes(*length)) == Ok(message.len())).then_some(message)
}

#[cfg(test)]
mod tests {
    use db_engine::statement::{Mode, Statement};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::live::database::errors::RESPONSE_BYTES_MAX;
    use crate::live::database::scripted::{GrpcReply, grpc_member};
    use crate::live::database::transport::MemberChannel;

    /// A gRPC call for tests. Its parser returns every response as a rejection that quotes the
    /// response, so tests can inspect it.
    const CALL: GrpcCall = GrpcCall {
        path: "/kwbase.server.serverpb.Admin/Decommission",
        message: Vec::new(),
        parse_response: |code, status_text, message| {
            Ok(Answer::Refused { code, message: format!("{status_text} {message:?}") })
        },
    };

    async fn connect(stream: tokio::io::DuplexStream) -> GrpcConnection {
        let line = MemberChannel::from_streams([stream]).next_stream().await.expect("a connection");
        GrpcConnection::connect(line).await.expect("a connection")
    }

    /// Sends `message` to a member that responds with `answer`, and returns the response as text.
    async fn call_member(
        message: &[u8],
        answer: fn(&str, &[u8]) -> GrpcReply,
    ) -> Result<String, String> {
        let (ours, _member_task) = grpc_member(answer);
        let call = GrpcCall { message: message.to_vec(), ..CALL };
        let answer = connect(ours).await.call(&call).await.map_err(|error| error.to_string())?;
        Ok(Statement::new("it", Mode::Change)
            .check_accepted(answer)
            .expect_err("an error message")
            .to_string())
    }

    #[tokio::test]
    async fn call_returns_message_or_status() {
        let echoes = |path: &str, message: &[u8]| {
            assert_eq!(path, CALL.path);
            Some((0, "", [message, &[7]].concat()))
        };
        let expected = |code: i64, status_text: &str| {
            Ok(format!("the database rejected `it` with code {code}: {status_text}"))
        };
        assert_eq!(call_member(&[10, 1, 4], echoes).await, expected(0, " [10, 1, 4, 7]"));
        assert_eq!(call_member(&[], echoes).await, expected(0, " [7]"));
        let not_initialized =
            |_: &str, _: &[u8]| Some((14, "node waiting for init; 100%25 %E8%8A%82", vec![]));
        assert_eq!(
            call_member(&[], not_initialized).await,
            expected(14, "node waiting for init; 100% 节 []")
        );
    }

    #[tokio::test]
    async fn rejects_invalid_response() {
        let long = |_: &str, _: &[u8]| Some((0, "", vec![7; RESPONSE_BYTES_MAX]));
        let error = call_member(&[], long).await;
        assert_eq!(error, Err("the response exceeds 16777216 bytes".to_owned()));
        let error = call_member(&[], |_, _| None).await;
        assert_eq!(error, Err("HTTP 200: the response has no gRPC status: <h1>".to_owned()));
        for body in [&b""[..], &[0, 0, 0], &[0, 0, 0, 0, 2, 7], &[1, 0, 0, 0, 1, 7]] {
            assert_eq!(decode_frame(body), None, "{body:?}");
        }
        for answer in ["", "HTTP/1.1 400 Bad Request\r\n\r\n"] {
            let (ours, mut theirs) = tokio::io::duplex(64 * 1024);
            tokio::spawn(async move {
                let _ = theirs.read(&mut [0; 4096]).await;
                let _ = theirs.write_all(answer.as_bytes()).await;
            });
            let error = connect(ours).await.call(&CALL).await.expect_err("no response").to_string();
            assert!(!error.is_empty(), "{error}");
        }
    }
}
