//! A mock API gateway that terminates TLS, denies every request, and records each request's credentials.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd,
};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};
use tsinfra::live::crypto;

/// The error message in every response.
pub(super) const DENIAL_MESSAGE: &str = "the gate has heard you";

/// A certificate and its key.
pub(crate) struct CertifiedKey {
    pub(crate) certificate: Certificate,
    pub(crate) key: KeyPair,
}

impl CertifiedKey {
    /// A certificate for `name` that expires at the end of `year`. Without `authority`, it is a self-signed CA, as `openssl req
    /// -x509` creates.
    pub(crate) fn new(name: &str, year: i32, authority: Option<&Authority>) -> Self {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new([name.to_owned()]).expect("a name");
        params.not_after = date_time_ymd(year, 12, 31);
        let certificate = match authority {
            Some(authority) => params.signed_by(&key, authority),
            None => {
                params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
                params.self_signed(&key)
            }
        };
        Self { certificate: certificate.expect("a certificate"), key }
    }
}

pub(crate) type Authority = CertifiedIssuer<'static, KeyPair>;

pub(crate) fn authority() -> Authority {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(rcgen::DnType::CommonName, "plant");
    CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("valid input")
}

/// The identity that a request presented.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RecordedRequest {
    /// The authorization and impersonation headers.
    pub(super) headers: BTreeSet<String>,
    /// The client certificate.
    pub(super) certificate: Option<Vec<u8>>,
    /// The TLS server name (SNI).
    pub(super) name: Option<String>,
}

pub(super) struct Gateway {
    pub(super) server: String,
    requests: Arc<Mutex<Vec<RecordedRequest>>>,
    /// Headers that the gateway rejects with 401.
    pub(super) expired: Arc<Mutex<BTreeSet<String>>>,
}

impl Gateway {
    /// Starts a gateway that presents `server_cert` and accepts client certificates signed by `clients`.
    pub(super) fn open(server_cert: &CertifiedKey, clients: &Authority) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
        let server = format!("https://{}", listener.local_addr().expect("an address"));
        let (requests, expired) = (Arc::default(), Arc::default());
        let gateway = Self { server, requests, expired };
        let (requests, expired) = (Arc::clone(&gateway.requests), Arc::clone(&gateway.expired));
        let config = Arc::new(config(server_cert, clients));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (requests, expired) = (Arc::clone(&requests), Arc::clone(&expired));
                let config = Arc::clone(&config);
                // A client that does not trust the gateway disconnects.
                std::thread::spawn(move || serve(stream, config, &requests, &expired).ok());
            }
        });
        gateway
    }

    /// Returns and clears the recorded requests.
    pub(super) fn requests(&self) -> Vec<RecordedRequest> {
        std::mem::take(&mut *self.requests.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

pub(crate) fn config(server_cert: &CertifiedKey, clients: &Authority) -> ServerConfig {
    let provider = Arc::new(crypto::provider());
    let mut roots = RootCertStore::empty();
    roots.add(clients.der().clone()).expect("a CA certificate");
    let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone());
    let clients = clients.allow_unauthenticated().build().expect("a client verifier");
    let config =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(server_cert.key.serialize_der()));
    let config = config.expect("versions").with_client_cert_verifier(clients);
    config
        .with_single_cert(vec![server_cert.certificate.der().clone()], key)
        .expect("a certificate")
}

fn serve(
    stream: TcpStream,
    config: Arc<ServerConfig>,
    requests: &Mutex<Vec<RecordedRequest>>,
    expired: &Mutex<BTreeSet<String>>,
) -> std::io::Result<()> {
    let connection = ServerConnection::new(config).map_err(std::io::Error::other)?;
    let mut stream = StreamOwned::new(connection, stream);
    loop {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte)?;
            head.push(byte[0]);
        }
        let head = String::from_utf8_lossy(&head).into_owned();
        let is_identity_header = |line: &&str| {
            let line = line.to_ascii_lowercase();
            line.starts_with("authorization") || line.starts_with("impersonate")
        };
        let headers = head.lines().filter(is_identity_header).map(|line| {
            let (name, value) = line.split_once(':').unwrap_or_default();
            format!("{}: {}", name.to_ascii_lowercase(), value.trim())
        });
        let headers: BTreeSet<String> = headers.collect();
        let is_expired =
            !expired.lock().unwrap_or_else(PoisonError::into_inner).is_disjoint(&headers);
        let certificate = stream.conn.peer_certificates().and_then(<[_]>::first);
        requests.lock().unwrap_or_else(PoisonError::into_inner).push(RecordedRequest {
            headers,
            certificate: certificate.map(|it| it.to_vec()),
            name: stream.conn.server_name().map(str::to_owned),
        });
        let (code, reason) = if is_expired { (401, "Unauthorized") } else { (403, "Forbidden") };
        let body = format!(
            r#"{{"kind":"Status","apiVersion":"v1","status":"Failure","message":"{DENIAL_MESSAGE}","reason":"{reason}","code":{code}}}"#
        );
        write!(
            stream,
            "HTTP/1.1 {code} {reason}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )?;
        stream.flush()?;
    }
}
