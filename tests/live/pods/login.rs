//! How the test client reaches IoTDB's REST port: with the default password over HTTP, or with a generated password over TLS.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http_body_util::{BodyExt as _, Full};
use hyper::Request;
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// After this timeout the client tries another member, so that one hung member does not block it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub(crate) struct RestLogin {
    password: String,
    tls: Option<TlsConnector>,
}

impl RestLogin {
    pub(crate) fn plain(password: &str) -> Self {
        Self { password: password.to_owned(), tls: None }
    }

    /// Verifies each member's certificate against this CA, for the name `localhost`.
    pub(crate) fn with_ca(self, pem: &str) -> Self {
        let mut roots = RootCertStore::empty();
        let ca = CertificateDer::from_pem_slice(pem.as_bytes()).expect("a PEM certificate");
        roots.add(ca).expect("a CA certificate");
        let config =
            ClientConfig::builder_with_provider(Arc::new(tsinfra::live::crypto::provider()));
        let config = config.with_safe_default_protocol_versions().expect("a TLS version");
        let config = config.with_root_certificates(roots).with_no_client_auth();
        Self { tls: Some(Arc::new(config).into()), ..self }
    }

    pub(crate) async fn send(
        &self,
        endpoint: SocketAddr,
        path: &str,
        statement: &str,
    ) -> Result<Value, String> {
        // The table model's endpoints require a database, but a statement may name a different one.
        let body = json!({ "sql": statement, "database": "information_schema" });
        let login = BASE64_STANDARD.encode(format!("root:{}", self.password));
        let request = Request::post(path)
            .header("host", endpoint.to_string())
            .header("content-type", "application/json")
            .header("authorization", format!("Basic {login}"))
            .body(Full::new(Bytes::from(body.to_string())))
            .map_err(|why| why.to_string())?;
        let response = async {
            let stream = TcpStream::connect(endpoint).await?;
            match &self.tls {
                Some(tls) => {
                    exchange(
                        tls.connect(ServerName::try_from("localhost")?, stream).await?,
                        request,
                    )
                    .await
                }
                None => exchange(stream, request).await,
            }
        };
        match tokio::time::timeout(REQUEST_TIMEOUT, response).await {
            Ok(response) => response.map_err(|why| format!("{endpoint}: {why}")),
            Err(_) => Err(format!("{endpoint}: no response in {REQUEST_TIMEOUT:?}")),
        }
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<Full<Bytes>>,
) -> Result<Value, Box<dyn std::error::Error>> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let body = sender.send_request(request).await?.into_body().collect().await?;
    Ok(serde_json::from_slice(&body.to_bytes())?)
}
