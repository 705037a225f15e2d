//! Kubernetes credentials that rotate while a command runs: token and certificate files, and the
//! output of a credential plugin.

mod plugin;

use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::HeaderValue;
use kube::Config;
use kube::client::AuthError;
use kube::config::{AuthInfo, ExecConfig};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tokio::sync::{Mutex as AsyncMutex, oneshot};

/// How often token and certificate files are reloaded, as in kubectl.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);

/// How long before expiry credentials are renewed. Credentials that last less than twice as long
/// are renewed after half of their lifetime.
const RENEW_BEFORE: Duration = Duration::from_secs(60);

/// The minimum time for which a credential plugin's result or failure is reused. Reading a cluster
/// takes many requests, and each run of the plugin may prompt the user to log in.
const MIN_PLUGIN_INTERVAL: Duration = Duration::from_secs(10);

enum CredentialSource {
    Files(CredentialFiles),
    Plugin(Box<ExecConfig>),
}

/// Credential files that another process may replace, such as those of a pod's service account.
struct CredentialFiles {
    token: Option<PathBuf>,
    /// A client certificate and its key.
    certificate: Option<(PathBuf, PathBuf)>,
    ca_bundle: Option<PathBuf>,
}

/// The TLS client certificate and CA bundle of a connection, in PEM format.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct TlsIdentity {
    /// A client certificate and its key.
    certificate: Option<(Vec<u8>, Vec<u8>)>,
    ca_bundle: Option<Vec<u8>>,
}

#[derive(Clone)]
pub(crate) struct CredentialSnapshot {
    pub(crate) header: Option<HeaderValue>,
    /// The client certificate and CA bundle for new connections.
    pub(crate) identity: TlsIdentity,
    renew_at: Option<Instant>,
    expires_at: Option<Instant>,
    was_accepted: Arc<AtomicBool>,
}

pub(crate) struct KubeCredentials {
    source: CredentialSource,
    cached: Mutex<CredentialSnapshot>,
    /// The mutex that allows one credential renewal at a time. Its value is the time and error of
    /// the last failed renewal.
    renewal: AsyncMutex<Option<(Instant, CredentialError)>>,
}

/// A failure to obtain credentials, shared by all waiting requests.
#[derive(Clone, Debug)]
pub(crate) struct CredentialError(Arc<AuthError>);

impl fmt::Display for CredentialError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cannot obtain credentials")
    }
}

impl std::error::Error for CredentialError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&*self.0)
    }
}

impl From<AuthError> for CredentialError {
    fn from(error: AuthError) -> Self {
        Self(Arc::new(error))
    }
}

impl KubeCredentials {
    /// Moves token files, certificate files and the credential plugin out of `config`, because
    /// kube's client would run the plugin several times and prompt the user each time. If several
    /// sources are set, kubectl's precedence applies.
    pub(crate) fn take_from_config(config: &mut Config) -> Result<Option<Arc<Self>>, AuthError> {
        let user = &mut config.auth_info;
        let has_password = user.username.is_some() && user.password.is_some();
        if user.auth_provider.is_some() {
            return Ok(None);
        }
        let certificate = certificate_paths(user);
        let has_certificate = certificate.is_some() || user.client_certificate_data.is_some();
        let plugin = user.exec.take();
        let has_token = user.token.is_some() || user.token_file.is_some();
        if let Some(plugin) = plugin.filter(|_| !has_token && !has_password && !has_certificate) {
            return Self::from(CredentialSource::Plugin(Box::new(plugin))).map(Some);
        }
        let mut token = user.token_file.take().filter(|_| !has_password).map(PathBuf::from);
        if user.token.is_some() {
            // The inline token is the fallback for a missing file.
            token = token.filter(|path| path.is_file());
        }
        let ca_bundle = config.root_cert_file.take();
        if token.is_none() && certificate.is_none() && ca_bundle.is_none() {
            return Ok(None);
        }
        Self::from(CredentialSource::Files(CredentialFiles { token, certificate, ca_bundle }))
            .map(Some)
    }

    fn from(source: CredentialSource) -> Result<Arc<Self>, AuthError> {
        let cached = Mutex::new(source.read()?);
        Ok(Arc::new(Self { source, cached, renewal: AsyncMutex::default() }))
    }

    fn cached(&self) -> CredentialSnapshot {
        self.cached.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn store(&self, cached: &CredentialSnapshot) {
        *self.cached.lock().unwrap_or_else(PoisonError::into_inner) = cached.clone();
    }

    /// Returns the client certificate and CA bundle for the first connection. Call this before any
    /// request can renew them.
    pub(crate) fn initial_identity(&self) -> TlsIdentity {
        self.cached().identity
    }

    /// Returns valid credentials. Renewal runs in the background unless the cached credentials have
    /// expired.
    pub(crate) async fn current(self: &Arc<Self>) -> Result<CredentialSnapshot, CredentialError> {
        let cached = self.cached();
        if !cached.is_due() {
            return Ok(cached);
        }
        if !cached.is_valid() {
            return self.renew_in_task(None).await;
        }
        if self.renewal.try_lock().is_ok() {
            tokio::spawn(Arc::clone(self).renew(None));
        }
        Ok(cached)
    }

    /// Returns a replacement for credentials that the server rejected, or `None` if there is none.
    /// A credential plugin runs again only if the server accepted the credentials earlier, which
    /// means that they expired. Credentials that never worked therefore cause no second login
    /// prompt.
    pub(crate) async fn replace_rejected(
        self: &Arc<Self>,
        rejected: &CredentialSnapshot,
    ) -> Option<CredentialSnapshot> {
        let may_change = match &self.source {
            CredentialSource::Files(_) => true,
            CredentialSource::Plugin(_) => rejected.was_accepted.load(Ordering::Relaxed),
        };
        if !may_change {
            return None;
        }
        let next = self.renew_in_task(Some(rejected.clone())).await.ok()?;
        let has_changed = next.header != rejected.header || next.identity != rejected.identity;
        has_changed.then_some(next)
    }

    async fn renew_in_task(
        self: &Arc<Self>,
        rejected: Option<CredentialSnapshot>,
    ) -> Result<CredentialSnapshot, CredentialError> {
        // The caller may time out while the user answers a prompt. A separate task still caches the
        // result.
        let result = tokio::spawn(Arc::clone(self).renew(rejected)).await;
        result.map_err(|error| AuthError::AuthExec(error.to_string()))?
    }

    async fn renew(
        self: Arc<Self>,
        rejected: Option<CredentialSnapshot>,
    ) -> Result<CredentialSnapshot, CredentialError> {
        let mut last_failure = self.renewal.lock().await;
        let mut cached = self.cached();
        let is_rejected = rejected
            .is_some_and(|rejected| Arc::ptr_eq(&rejected.was_accepted, &cached.was_accepted));
        if !is_rejected && !cached.is_due() {
            return Ok(cached);
        }
        if let Some((_, failure)) =
            last_failure.as_ref().filter(|(at, _)| at.elapsed() < MIN_PLUGIN_INTERVAL)
        {
            return Err(failure.clone());
        }
        let is_file_source = matches!(self.source, CredentialSource::Files(_));
        match self.read().await {
            Ok(mut next) => {
                if is_file_source {
                    next.identity = next.identity.or_previous(&cached.identity);
                }
                cached = next;
            }
            // The files may be deleted after they were first read (kubernetes/kubernetes, issue
            // 68164).
            Err(_) if is_file_source => cached.renew_at = Some(Instant::now() + RELOAD_INTERVAL),
            Err(error) => {
                let failure = CredentialError::from(error);
                *last_failure = Some((Instant::now(), failure.clone()));
                if is_rejected || !cached.is_valid() {
                    return Err(failure);
                }
                // The cached credentials are still valid.
                cached.renew_at = cached.expires_at;
            }
        }
        self.store(&cached);
        Ok(cached)
    }

    /// Reads the credential files, or runs the credential plugin, on a dedicated thread. On a tokio
    /// thread, a plugin's unanswered prompt would prevent a finished command from exiting.
    async fn read(self: &Arc<Self>) -> Result<CredentialSnapshot, AuthError> {
        let (sender, receiver) = oneshot::channel();
        let credentials = Arc::clone(self);
        let thread = std::thread::Builder::new();
        let thread = thread.spawn(move || sender.send(credentials.source.read()).is_ok());
        thread.map_err(AuthError::AuthExecStart)?;
        receiver.await.map_err(|error| AuthError::AuthExec(error.to_string()))?
    }
}

impl CredentialSnapshot {
    fn new(token: Option<&str>, identity: TlsIdentity) -> Result<Self, AuthError> {
        let header = token.map(header).transpose()?;
        Ok(Self {
            header,
            identity,
            renew_at: None,
            expires_at: None,
            was_accepted: Arc::default(),
        })
    }

    /// Sets when the credentials expire and when to renew them, given that they are valid for
    /// `remaining`.
    fn valid_for(self, remaining: Duration) -> Self {
        let now = Instant::now();
        let renew = (remaining - RENEW_BEFORE.min(remaining / 2)).max(MIN_PLUGIN_INTERVAL);
        Self { renew_at: Some(now + renew), expires_at: Some(now + remaining), ..self }
    }

    fn is_due(&self) -> bool {
        self.renew_at.is_some_and(|renew| renew <= Instant::now())
    }

    /// Returns whether the credentials have a known expiry time that is in the future.
    fn is_valid(&self) -> bool {
        self.expires_at.is_some_and(|end| Instant::now() < end)
    }

    pub(crate) fn mark_accepted(&self) {
        self.was_accepted.store(true, Ordering::Relaxed);
    }
}

impl TlsIdentity {
    /// Uses the client certificate or CA bundle from `previous` if the corresponding file is
    /// currently unreadable.
    fn or_previous(self, previous: &Self) -> Self {
        let certificate = self.certificate.or_else(|| previous.certificate.clone());
        let ca_bundle = self.ca_bundle.or_else(|| previous.ca_bundle.clone());
        Self { certificate, ca_bundle }
    }

    pub(crate) fn apply_to(&self, config: &Config) -> Config {
        let mut config = config.clone();
        if let Some((certificate, key)) = &self.certificate {
            config.auth_info.client_certificate_data = Some(STANDARD.encode(certificate));
            config.auth_info.client_key_data = Some(STANDARD.encode(key).into());
        }
        if let Some(ca_bundle) = &self.ca_bundle {
            let certificates = CertificateDer::pem_slice_iter(ca_bundle).flatten();
            config.root_cert = Some(certificates.map(|certificate| certificate.to_vec()).collect());
        }
        config
    }
}

impl CredentialSource {
    fn read(&self) -> Result<CredentialSnapshot, AuthError> {
        match self {
            Self::Files(files) => files.read(),
            Self::Plugin(plugin) => {
                let output = plugin::run_plugin(plugin)?;
                let identity = TlsIdentity { certificate: output.certificate, ca_bundle: None };
                let cached = CredentialSnapshot::new(output.token.as_deref(), identity)?;
                Ok(match output.valid_for {
                    Some(remaining) => cached.valid_for(remaining),
                    None => cached,
                })
            }
        }
    }
}

impl CredentialFiles {
    fn read(&self) -> Result<CredentialSnapshot, AuthError> {
        let token = self.token.as_ref().map(|path| {
            let text = std::fs::read_to_string(path);
            text.map_err(|error| AuthError::ReadTokenFile(error, path.clone()))
        });
        // If these files are unreadable, creating the first connection reports the error.
        let certificate = self.certificate.as_ref().and_then(|(certificate, key)| {
            Some((std::fs::read(certificate).ok()?, std::fs::read(key).ok()?))
        });
        let ca_bundle = self.ca_bundle.as_ref().and_then(|path| std::fs::read(path).ok());
        let identity = TlsIdentity { certificate, ca_bundle };
        let cached = CredentialSnapshot::new(token.transpose()?.as_deref(), identity)?;
        Ok(CredentialSnapshot { renew_at: Some(Instant::now() + RELOAD_INTERVAL), ..cached })
    }
}

/// Returns the paths of the client certificate and key, or `None` if either is unset or embedded in
/// the kubeconfig.
fn certificate_paths(user: &AuthInfo) -> Option<(PathBuf, PathBuf)> {
    if user.client_certificate_data.is_some() || user.client_key_data.is_some() {
        return None;
    }
    Some((user.client_certificate.as_ref()?.into(), user.client_key.as_ref()?.into()))
}

/// Builds the `Authorization` header, ignoring whitespace around the token.
fn header(token: &str) -> Result<HeaderValue, AuthError> {
    let value = HeaderValue::try_from(format!("Bearer {}", token.trim()));
    let mut value = value.map_err(AuthError::InvalidBearerToken)?;
    value.set_sensitive(true);
    Ok(value)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns credentials that are due for renewal, with a credential plugin that takes `seconds`
    /// to run.
    fn due_for_renewal(valid_for: Duration, seconds: u64) -> Arc<KubeCredentials> {
        let script = format!("sleep {seconds}; echo '{{\"status\": {{\"token\": \"new\"}}}}'");
        let plugin = json!({ "command": "sh", "args": ["-c", script], "interactiveMode": "Never" });
        let plugin = serde_json::from_value(plugin).expect("a credential plugin");
        let cached = CredentialSnapshot::new(Some("old"), TlsIdentity::default()).expect("a token");
        let now = Instant::now();
        let cached =
            CredentialSnapshot { renew_at: Some(now), expires_at: Some(now + valid_for), ..cached };
        let source = CredentialSource::Plugin(Box::new(plugin));
        Arc::new(KubeCredentials {
            source,
            cached: Mutex::new(cached),
            renewal: AsyncMutex::default(),
        })
    }

    fn token(cached: Result<CredentialSnapshot, CredentialError>) -> String {
        let header = cached.expect("credentials").header.expect("a token");
        header.to_str().expect("text").to_owned()
    }

    /// While a credential plugin is running in the background, requests continue and the process
    /// can exit.
    #[test]
    fn valid_credentials_are_used_during_renewal() {
        const PLUGIN_SECONDS: u64 = 20;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let (runtime, started) = (runtime.expect("a runtime"), Instant::now());
        let credentials = due_for_renewal(Duration::from_secs(3600), PLUGIN_SECONDS);
        runtime.block_on(async {
            for _ in 0..3 {
                assert_eq!(token(credentials.current().await), "Bearer old");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        assert!(credentials.renewal.try_lock().is_err(), "a renewal is in progress");
        drop(runtime);
        assert!(
            started.elapsed() < Duration::from_secs(PLUGIN_SECONDS),
            "the call waited for the plugin"
        );
    }

    #[tokio::test]
    async fn expired_credentials_wait_for_renewal() {
        let credentials = due_for_renewal(Duration::ZERO, 0);
        assert_eq!(token(credentials.current().await), "Bearer new");
        let credentials = due_for_renewal(Duration::from_secs(3600), 0);
        while token(credentials.current().await) == "Bearer old" {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}
