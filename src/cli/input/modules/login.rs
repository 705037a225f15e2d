//! Reads the credentials for an OCI registry that `docker login` or `oras login` stored.

use docker_credential::{CredentialRetrievalError, DockerCredential};
use oci_client::Reference;
use oci_client::client::ClientProtocol;
use oci_client::secrets::RegistryAuth;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use reqwest::redirect::Policy;
use serde_json::Value;

/// The key under which Docker stores the login for Docker Hub.
const DOCKER_HUB: &str = "https://index.docker.io/v1/";

/// The message that a Docker credential helper prints if it has no credentials
/// (`credentials/error.go` of docker/docker-credential-helpers).
const NOT_FOUND: &str = "credentials not found";

#[derive(Debug, thiserror::Error)]
pub(crate) enum RegistryLoginError {
    #[error("the identity token for {registry} was not accepted: {reason}; log in again")]
    TokenRejected { registry: String, reason: TokenExchangeError },
    #[error("credential helper `{helper}` failed for {registry}: {message}")]
    HelperFailed { helper: String, registry: String, message: String },
    #[error("cannot read the credentials for {registry}: {error}")]
    Unreadable { registry: String, error: CredentialRetrievalError },
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum TokenExchangeError {
    #[error("{0}")]
    Request(reqwest::Error),
    #[error("the registry did not return a token endpoint")]
    NoEndpoint,
    #[error("the registry's token endpoint does not use HTTPS")]
    InsecureEndpoint,
    #[error("the response contains no token")]
    NoToken,
}

impl From<reqwest::Error> for TokenExchangeError {
    fn from(error: reqwest::Error) -> Self {
        Self::Request(error.without_url())
    }
}

/// Returns the credentials for pulling an artifact. Without stored credentials, the pull is
/// anonymous.
pub(super) async fn registry_auth(
    reference: &Reference,
    protocol: ClientProtocol,
) -> Result<RegistryAuth, RegistryLoginError> {
    let registry = reference.registry().to_owned();
    let is_docker_hub = matches!(registry.as_str(), "docker.io" | "index.docker.io");
    let key = if is_docker_hub { DOCKER_HUB } else { &registry };
    match docker_credential::get_credential(key) {
        Ok(DockerCredential::UsernamePassword(name, password)) => {
            Ok(RegistryAuth::Basic(name, password))
        }
        Ok(DockerCredential::IdentityToken(token)) => {
            let exchanged = access_token(reference, protocol, &token).await;
            exchanged.map_err(|reason| RegistryLoginError::TokenRejected { registry, reason })
        }
        Err(CredentialRetrievalError::HelperFailure { helper, stdout, stderr }) => {
            let message = stdout
                .lines()
                .chain(stderr.lines())
                .find(|line| !line.is_empty())
                .unwrap_or_default();
            if message.contains(NOT_FOUND) {
                Ok(RegistryAuth::Anonymous)
            } else {
                Err(RegistryLoginError::HelperFailed {
                    helper,
                    registry,
                    message: message.to_owned(),
                })
            }
        }
        // `HelperCommunicationError` means that the helper is not installed. A public module needs
        // no login.
        Err(
            CredentialRetrievalError::NoCredentialConfigured
            | CredentialRetrievalError::ConfigNotFound
            | CredentialRetrievalError::ConfigReadError
            | CredentialRetrievalError::HelperCommunicationError,
        ) => Ok(RegistryAuth::Anonymous),
        Err(error) => Err(RegistryLoginError::Unreadable { registry, error }),
    }
}

/// Exchanges an identity token (an OAuth 2 refresh token) for an access token, at the registry's
/// token endpoint.
async fn access_token(
    reference: &Reference,
    protocol: ClientProtocol,
    refresh_token: &str,
) -> Result<RegistryAuth, TokenExchangeError> {
    let client = reqwest::Client::builder().redirect(Policy::none()).build()?;
    let scheme = if protocol == ClientProtocol::Http { "http" } else { "https" };
    let response =
        client.get(format!("{scheme}://{}/v2/", reference.resolve_registry())).send().await?;
    let Some(challenge) = response.headers().get(WWW_AUTHENTICATE) else {
        return Ok(RegistryAuth::Anonymous);
    };
    let challenges =
        http_auth::parse_challenges(challenge.to_str().unwrap_or_default()).unwrap_or_default();
    let parameter = |name: &str| {
        let bearer =
            challenges.iter().find(|challenge| challenge.scheme.eq_ignore_ascii_case("bearer"))?;
        bearer
            .params
            .iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.to_unescaped())
    };
    let realm = parameter("realm").ok_or(TokenExchangeError::NoEndpoint)?;
    if !realm.starts_with("https://") && !realm.starts_with(&format!("{scheme}://")) {
        return Err(TokenExchangeError::InsecureEndpoint);
    }
    let form = [
        ("grant_type", "refresh_token"),
        ("client_id", "tsinfra"),
        ("service", &parameter("service").unwrap_or_default()),
        ("scope", &format!("repository:{}:pull", reference.repository())),
        ("refresh_token", refresh_token),
    ]
    .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)));
    let request = client
        .post(realm)
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .body(form.join("&"));
    let response = request.send().await?.error_for_status()?;
    let body: Value = response.json().await?;
    let token = body["access_token"]
        .as_str()
        .or(body["token"].as_str())
        .ok_or(TokenExchangeError::NoToken)?;
    Ok(RegistryAuth::Bearer(token.to_owned()))
}
