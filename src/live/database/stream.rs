//! An open byte stream to a database pod, over which the HTTP, SQL and gRPC clients communicate.

use std::sync::Arc;

use hyper_util::rt::TokioIo;
use kube::api::Portforwarder;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;

use super::errors::ConnectionError;
use super::request_log::MemberLog;

pub(super) trait ByteStream: hyper::rt::Read + hyper::rt::Write + Unpin + Send {}

impl<T: hyper::rt::Read + hyper::rt::Write + Unpin + Send> ByteStream for T {}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) host: String,
    pub(super) prefix: String,
}

/// An open stream to a database pod, with the host, logging and TLS settings that an HTTP, SQL or
/// gRPC client needs.
pub(super) struct MemberStream {
    pub(super) stream: Box<dyn ByteStream>,
    pub(super) origin: Origin,
    pub(super) log: MemberLog,
    /// The TLS configuration, if the cluster uses certificates.
    pub(super) tls: Option<MemberTls>,
}

/// Active port-forwards, which are aborted on drop.
#[derive(Default)]
pub(super) struct PortForwards(pub(super) Vec<(Portforwarder, u16)>);

impl Drop for PortForwards {
    fn drop(&mut self) {
        self.0.iter().for_each(|(forward, _)| forward.abort());
    }
}

/// The host name that TLS verifies. Every database pod's certificate includes the name, so both
/// port-forwards and URLs work.
const HOST: &str = "localhost";

#[derive(Clone)]
pub(super) struct MemberTls(pub(super) Arc<ClientConfig>);

impl MemberTls {
    /// Performs the TLS handshake on a stream. `protocol` is the ALPN protocol, if the member
    /// requires one.
    pub(super) async fn handshake(
        &self,
        stream: Box<dyn ByteStream>,
        protocol: Option<&str>,
    ) -> Result<Box<dyn ByteStream>, ConnectionError> {
        let mut config = ClientConfig::clone(&self.0);
        config.alpn_protocols =
            protocol.into_iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
        let host = ServerName::try_from(HOST).map_err(ConnectionError::io)?;
        let connected = TlsConnector::from(Arc::new(config)).connect(host, TokioIo::new(stream));
        let tls_stream = connected.await.map_err(ConnectionError::io_with_causes)?;
        Ok(Box::new(TokioIo::new(tls_stream)))
    }
}
