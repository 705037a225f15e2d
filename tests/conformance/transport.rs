//! The protocols of the test's client: HTTP, PostgreSQL's protocol, and TLS below either.

use std::sync::Arc;

use db_engine::statement::{Answer, ResultTable, sqlstate};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_postgres::{Config, NoTls, SimpleQueryMessage};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tsinfra::live::crypto;

use crate::Error;

/// The `SSLRequest` message (PostgreSQL manual, "Message Formats").
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

/// Starts TLS without a client certificate. `ca` is PEM.
pub(crate) async fn tls(stream: TcpStream, ca: &[u8]) -> Result<TlsStream<TcpStream>, Error> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca)?)?;
    let config = ClientConfig::builder_with_provider(Arc::new(crypto::provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config))
        .connect(ServerName::try_from("localhost")?, stream)
        .await?)
}

pub(crate) async fn http(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: hyper::http::request::Builder,
    body: String,
) -> Result<hyper::Response<Bytes>, Error> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let request = request.header("host", "localhost").body(Full::new(Bytes::from(body)))?;
    let (head, body) = sender.send_request(request).await?.into_parts();
    Ok(hyper::Response::from_parts(head, body.collect().await?.to_bytes()))
}

/// Logs in as `root` with a password, and runs the statements until one is rejected. A rejected
/// login is the only response.
pub(crate) async fn postgres(
    mut stream: TcpStream,
    ca: &[u8],
    password: &str,
    texts: impl Iterator<Item = &str>,
) -> Result<Vec<Answer>, Error> {
    stream.write_all(&TLS_REQUEST).await?;
    if stream.read_u8().await? != b'S' {
        return Err("the server refused TLS".into());
    }
    let mut config = Config::new();
    config.user("root").password(password).dbname("defaultdb");
    let (client, connection) = match config.connect_raw(tls(stream, ca).await?, NoTls).await {
        Ok(connected) => connected,
        Err(error) => return Ok(vec![rejection(&error)?]),
    };
    tokio::spawn(connection);
    let mut answers = Vec::new();
    for text in texts {
        match client.simple_query(text).await {
            Ok(messages) => answers.push(table(&messages)),
            Err(error) => {
                answers.push(rejection(&error)?);
                break;
            }
        }
    }
    Ok(answers)
}

fn table(messages: &[SimpleQueryMessage]) -> Answer {
    let rows = messages.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some((0..row.len()).map(|at| json!(row.get(at))).collect()),
        _ => None,
    });
    Answer::ResultTable(ResultTable { columns: Vec::new(), rows: rows.collect() })
}

fn rejection(error: &tokio_postgres::Error) -> Result<Answer, Error> {
    // The `Display` form of the error omits its cause.
    let refused = error.as_db_error().ok_or_else(|| format!("{error:?}"))?;
    Ok(Answer::Refused {
        code: sqlstate(refused.code().code()),
        message: refused.message().to_owned(),
    })
}
