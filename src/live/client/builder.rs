//! Builds the API server client from components of the `kube` crate, to support proxies, rotating
//! credentials, and server certificates that are trusted without their CA.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::AUTHORIZATION;
use hyper::rt::{Read, Write};
use hyper::{Request, Response, StatusCode, Uri};
use hyper_rustls::{
    DefaultServerNameResolver, FixedServerNameResolver, HttpsConnector, ResolveServerName,
};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::legacy::connect::{Connection, HttpConnector};
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioExecutor;
use kube::client::{Body, ConfigExt as _, RustlsTlsError};
use kube::{Client, Config, Error};
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls_native_certs::load_native_certs;
use tower::util::BoxCloneService;
use tower::{BoxError, Service, ServiceBuilder, ServiceExt as _};

use crate::live::client::credentials::{CredentialSnapshot, KubeCredentials, TlsIdentity};
use crate::live::client::errors::ExpiredClientCertificate;
use crate::live::client::trace::{ResponseBody, Trace};
use crate::live::client::trust::KubeconfigVerifier;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// An HTTP client with its connection pool.
type HttpSender = BoxCloneService<Request<Body>, Response<Incoming>, BoxError>;

/// A function that creates a connection pool from a configuration. A changed client certificate or
/// CA needs a new pool.
type PoolFactory = Box<dyn Fn(&Config) -> Result<HttpSender, Error> + Send + Sync>;

/// Builds a client, optionally through a proxy. The client retries a request only after refreshing
/// rejected credentials. It has no request timeout, because watches and port-forwards must stay
/// open; callers add their own.
pub(crate) fn build(
    mut config: Config,
    proxy: Option<Intercept>,
    trace: Trace,
) -> Result<Client, Error> {
    let credentials = KubeCredentials::take_from_config(&mut config).map_err(Error::Auth)?;
    let identity =
        credentials.as_ref().map(|credentials| credentials.initial_identity()).unwrap_or_default();
    let connect = connector_for(proxy)?;
    let sender = connect(&identity.apply_to(&config))?;
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?);
    let namespace = config.default_namespace.clone();
    let current = Mutex::new((identity, sender));
    let requests = Arc::new(AuthenticatedSender { config, connect, credentials, current, trace });
    let service = service.service_fn(move |request| {
        let requests = Arc::clone(&requests);
        async move { requests.send_explained(request).await }
    });
    Ok(Client::new(service, namespace))
}

struct AuthenticatedSender {
    config: Config,
    connect: PoolFactory,
    credentials: Option<Arc<KubeCredentials>>,
    /// The current connection pool, with the client certificate and CA bundle that the pool uses.
    current: Mutex<(TlsIdentity, HttpSender)>,
    trace: Trace,
}

impl AuthenticatedSender {
    /// Sends a request, and reports an expired client certificate if the server rejects the request
    /// or the TLS handshake.
    async fn send_explained(
        &self,
        request: Request<Body>,
    ) -> Result<Response<ResponseBody>, BoxError> {
        let result = self.send(request).await;
        let is_rejected = match &result {
            Ok(response) => response.status() == StatusCode::UNAUTHORIZED,
            Err(error) => std::iter::successors(error.source(), |cause| cause.source())
                .any(|cause| cause.to_string().contains("fatal alert")),
        };
        let expired = || {
            let current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
            ExpiredClientCertificate::find(&current.0.apply_to(&self.config))
        };
        is_rejected.then(expired).flatten().map_or(result, |expired| Err(expired.into()))
    }

    async fn send(&self, request: Request<Body>) -> Result<Response<ResponseBody>, BoxError> {
        let Some(credentials) = &self.credentials else {
            return self.trace.send_logged(request, self.sender(None)).await;
        };
        let snapshot = credentials.current().await?;
        let (parts, body) = request.into_parts();
        let retry = body.try_clone().map(|body| Request::from_parts(parts.clone(), body));
        let response = self.send_with(&snapshot, Request::from_parts(parts, body)).await?;
        if response.status() != StatusCode::UNAUTHORIZED {
            snapshot.mark_accepted();
            return Ok(response);
        }
        // The server does not process an unauthenticated request, so a retry is safe.
        match (credentials.replace_rejected(&snapshot).await, retry) {
            (Some(next), Some(retry)) => self.send_with(&next, retry).await,
            _ => Ok(response),
        }
    }

    async fn send_with(
        &self,
        snapshot: &CredentialSnapshot,
        mut request: Request<Body>,
    ) -> Result<Response<ResponseBody>, BoxError> {
        if let Some(header) = &snapshot.header {
            request.headers_mut().insert(AUTHORIZATION, header.clone());
        }
        self.trace.send_logged(request, self.sender(Some(&snapshot.identity))).await
    }

    /// Returns the connection pool for the certificates in `identity`. The server authenticates a
    /// request by its connection's certificate, so a new certificate needs a new pool. Connections
    /// that are in use finish normally.
    fn sender(&self, identity: Option<&TlsIdentity>) -> HttpSender {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(identity) = identity.filter(|identity| **identity != current.0) {
            // Keep the old pool if the identity is unusable, for example because a file is partly
            // written.
            if let Ok(sender) = (self.connect)(&identity.apply_to(&self.config)) {
                current.1 = sender;
            }
            current.0 = identity.clone();
        }
        current.1.clone()
    }
}

fn connector_for(proxy: Option<Intercept>) -> Result<PoolFactory, Error> {
    let mut direct = HttpConnector::new();
    direct.enforce_http(false);
    // A query over a port-forward can be silent for an hour, and load balancers close idle
    // connections.
    direct.set_keepalive(Some(Duration::from_secs(30)));
    // Otherwise, a request that is written in two parts can wait 40 ms for a delayed ACK.
    direct.set_nodelay(true);
    let Some(proxy) = proxy else { return Ok(with_tls(direct)) };
    let address = proxy.uri().clone();
    match address.scheme_str() {
        Some("socks5" | "socks5h") => {
            let socks = SocksV5::new(address, direct);
            Ok(with_tls(match proxy.raw_auth() {
                Some((user, password)) => socks.with_auth(user.to_owned(), password.to_owned()),
                None => socks,
            }))
        }
        Some("http") => {
            let tunnel = Tunnel::new(address, direct);
            Ok(with_tls(match proxy.basic_auth() {
                Some(login) => tunnel.with_auth(login.clone()),
                None => tunnel,
            }))
        }
        _ => Err(Error::ProxyProtocolUnsupported { proxy_url: Box::new(address) }),
    }
}

fn with_tls<C>(connector: C) -> PoolFactory
where
    C: Service<Uri> + Clone + Send + Sync + 'static,
    C::Response: Connection + Read + Write + Send + Unpin + 'static,
    C::Future: Send + 'static,
    C::Error: std::error::Error + Send + Sync + 'static,
{
    Box::new(move |config| {
        let https =
            HttpsConnector::new(connector.clone(), tls(config)?, false, server_name(config)?);
        let mut connector = TimeoutConnector::new(https);
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let client: HttpClient<_, Body> =
            HttpClient::builder(TokioExecutor::new()).build(connector);
        Ok(BoxCloneService::new(client.map_err(BoxError::from)))
    })
}

/// Returns kube's TLS configuration, with [`KubeconfigVerifier`] as the certificate verifier.
fn tls(config: &Config) -> Result<ClientConfig, Error> {
    let Some(trusted) = trusted_certificates(config) else { return config.rustls_client_config() };
    let mut without_roots = config.clone();
    without_roots.root_cert = Some(Vec::new());
    let mut tls = without_roots.rustls_client_config()?;
    let trust = KubeconfigVerifier::new(trusted, tls.crypto_provider());
    let trust = trust
        .map_err(|error| Error::RustlsTls(RustlsTlsError::AddRootCertificate(Box::new(error))))?;
    tls.dangerous().set_certificate_verifier(Arc::new(trust));
    Ok(tls)
}

/// Returns the kubeconfig's CA certificates, or else the system's on Linux. Returns `None` if
/// verification is disabled or no list is available; on other platforms, the system's verifier uses
/// more than a list of certificates.
fn trusted_certificates(config: &Config) -> Option<Vec<CertificateDer<'static>>> {
    match &config.root_cert {
        _ if config.accept_invalid_certs => None,
        Some(configured) => Some(configured.iter().cloned().map(CertificateDer::from).collect()),
        None if cfg!(target_os = "linux") => {
            Some(load_native_certs().certs).filter(|certificates| !certificates.is_empty())
        }
        None => None,
    }
}

/// Selects the name that the API server's certificate must match: `tls-server-name` if set,
/// otherwise the URL's host.
fn server_name(config: &Config) -> Result<Arc<dyn ResolveServerName + Send + Sync>, Error> {
    let Some(name) = &config.tls_server_name else {
        return Ok(Arc::new(DefaultServerNameResolver::default()));
    };
    let name = ServerName::try_from(name.clone());
    let name = name.map_err(|error| Error::RustlsTls(RustlsTlsError::InvalidServerName(error)))?;
    Ok(Arc::new(FixedServerNameResolver::new(name)))
}
