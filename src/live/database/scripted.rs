//! Fake members for tests: a scripted PostgreSQL server and a gRPC server.

use h2::RecvStream;
use h2::server::SendResponse;
use hyper::body::Bytes;
use hyper::{HeaderMap, Request, Response};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::task::JoinHandle;

/// A fake database server: the client's end of its stream, and a task that returns the requests
/// that the server received.
pub(super) type FakeMember = (DuplexStream, JoinHandle<Vec<String>>);

/// Starts a fake PostgreSQL server. The login and each statement receive the next reply in
/// `script`; after the last reply, the server disconnects.
pub(super) fn sql_member(script: impl IntoIterator<Item = Vec<u8>>) -> FakeMember {
    let (ours, mut theirs) = tokio::io::duplex(64 * 1024);
    let script: Vec<Vec<u8>> = script.into_iter().collect();
    let task = tokio::spawn(async move {
        let mut received = Vec::new();
        for answer in script {
            let Some(request) = read_message(&mut theirs, received.is_empty()).await else { break };
            received.push(request);
            let _ = theirs.write_all(&answer).await;
        }
        received
    });
    (ours, task)
}

/// Reads a client message. The startup message has no type byte.
async fn read_message(stream: &mut DuplexStream, is_first: bool) -> Option<String> {
    if !is_first {
        stream.read_u8().await.ok()?;
    }
    let length = stream.read_u32().await.ok()?.checked_sub(4)?;
    let mut body = vec![0; usize::try_from(length).ok()?];
    stream.read_exact(&mut body).await.ok()?;
    Some(String::from_utf8_lossy(&body).into_owned())
}

/// Encodes a server message: type byte, length and body.
pub(super) fn message(type_byte: u8, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len() + 4).expect("a short message");
    [&[type_byte], &length.to_be_bytes()[..], body].concat()
}

pub(super) fn login_ok() -> Vec<u8> {
    let version = message(b'S', b"server_version\x009.5.0\0");
    [message(b'R', &[0; 4]), version, ready()].concat()
}

fn ready() -> Vec<u8> {
    message(b'Z', b"I")
}

/// Encodes `CommandComplete` and `ReadyForQuery`.
pub(super) fn command_complete(tag: &str) -> Vec<u8> {
    [message(b'C', format!("{tag}\0").as_bytes()), ready()].concat()
}

/// Encodes a `RowDescription`.
pub(super) fn columns(names: &[&str]) -> Vec<u8> {
    // The zeros are the name's terminator, table, column, type, length, modifier and format.
    let column = |name: &&str| [name.as_bytes(), &[0; 19]].concat();
    message(b'T', &with_count(names.iter().map(column)))
}

/// Encodes a `DataRow`.
pub(super) fn row(values: &[Option<&str>]) -> Vec<u8> {
    let value = |value: &Option<&str>| match value {
        Some(text) => {
            let length = u32::try_from(text.len()).expect("a short text");
            [&length.to_be_bytes(), text.as_bytes()].concat()
        }
        None => (-1_i32).to_be_bytes().to_vec(),
    };
    message(b'D', &with_count(values.iter().map(value)))
}

fn with_count(parts: impl ExactSizeIterator<Item = Vec<u8>>) -> Vec<u8> {
    let count = u16::try_from(parts.len()).expect("the count fits");
    count.to_be_bytes().into_iter().chain(parts.flatten()).collect()
}

/// Encodes an `ErrorResponse`.
pub(super) fn error_response(state: &str, error_text: &str) -> Vec<u8> {
    message(b'E', format!("SERROR\0C{state}\0M{error_text}\0\0").as_bytes())
}

/// A gRPC reply: status, percent-encoded status text and message. `None` produces an HTML response,
/// as from a web server.
pub(super) type GrpcReply = Option<(i64, &'static str, Vec<u8>)>;

/// Starts a fake gRPC server that replies with `answer(path, message)` and records the path of each
/// call.
pub(super) fn grpc_member(answer: fn(&str, &[u8]) -> GrpcReply) -> FakeMember {
    let (ours, theirs) = tokio::io::duplex(64 * 1024);
    let task = tokio::spawn(async move {
        let mut received = Vec::new();
        let mut connection = h2::server::handshake(theirs).await.expect("HTTP/2");
        while let Some(Ok((request, respond))) = connection.accept().await {
            received.push(request.uri().path().to_owned());
            tokio::spawn(reply(request, respond, answer));
        }
        received
    });
    (ours, task)
}

async fn reply(
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    answer: fn(&str, &[u8]) -> GrpcReply,
) -> Result<(), h2::Error> {
    let (head, mut body) = request.into_parts();
    assert_eq!(head.headers["content-type"], "application/grpc");
    assert_eq!(head.headers["te"], "trailers");
    let mut framed = Vec::new();
    while let Some(chunk) = body.data().await {
        framed.extend(chunk?);
    }
    let mut response = Response::new(());
    let Some((status, error_text, message)) = answer(head.uri.path(), &framed[5..]) else {
        respond.send_response(response, false)?.send_data("<h1>".into(), true)?;
        return Ok(());
    };
    let mut metadata = HeaderMap::new();
    metadata.insert("grpc-status", status.into());
    metadata.insert("grpc-message", error_text.parse().expect("a header"));
    if status != 0 {
        *response.headers_mut() = metadata;
        respond.send_response(response, true)?;
        return Ok(());
    }
    let length = u32::try_from(message.len()).expect("a short message");
    let mut send_stream = respond.send_response(response, false)?;
    send_stream.send_data([&[0], &length.to_be_bytes()[..], &message].concat().into(), false)?;
    send_stream.send_trailers(metadata)
}
