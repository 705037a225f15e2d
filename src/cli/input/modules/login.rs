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

/// The message that a Docker credential helper prints if it has no credentials (`credentials/error.go` of
/// docker/docker-credential-helpers).
const NOT_FOUND: &str = "credentials not found";

/// Returns the credentials for pulling an artifact. Without stored credentials, the pull is anonymous.
pub(super) async fn registry_auth(
    reference: &Reference,
    protocol: ClientProtocol,
) -> Result<RegistryAuth, String> {
    let registry = reference.registry();
    let key =
        if ["docker.io", "index.docker.io"].contains(&registry) { DOCKER_HUB } else { registry };
    match docker_credential::get_credential(key) {
        Ok(DockerCredential::UsernamePassword(name, password)) => {
            Ok(RegistryAuth::Basic(name, password))
        }
        Ok(DockerCredential::IdentityToken(token)) => {
            let exchanged = access_token(reference, protocol, &token).await;
            exchanged.map_err(|reason| {
                format!(
                    "the identity token for {registry} was not accepted: {reason}; log in again"
                )
            })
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
                Err(format!("credential helper `{helper}` failed for {registry}: {message}"))
            }
        }
        // `HelperCommunicationError` means that the helper is not installed. A public module needs no login.
        Err(
            CredentialRetrievalError::NoCredentialConfigured
            | CredentialRetrievalError::ConfigNotFound
            | CredentialRetrievalError::ConfigReadError
            | CredentialRetrievalError::HelperCommunicationError,
        ) => Ok(RegistryAuth::Anonymous),
        Err(error) => Err(format!("cannot read the credentials for {registry}: {error}")),
    }
}

/// Exchanges an identity token (an OAuth 2 refresh token) for an access token, at the registry's token endpoint.
async fn access_token(
    reference: &Reference,
    protocol: ClientProtocol,
    refresh_token: &str,
) -> Result<RegistryAuth, String> {
    let describe_error = |error: reqwest::Error| error.without_url().to_string();
    let client =
        reqwest::Client::builder().redirect(Policy::none()).build().map_err(describe_error)?;
    let scheme = if protocol == ClientProtocol::Http { "http" } else { "https" };
    let response = client
        .get(format!("{scheme}://{}/v2/", reference.resolve_registry()))
        .send()
        .await
        .map_err(describe_error)?;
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
    let realm = parameter("realm").ok_or("the registry did not return a token endpoint")?;
    if !realm.starts_with("https://") && !realm.starts_with(&format!("{scheme}://")) {
        return Err("the registry's token endpoint does not use HTTPS".to_owned());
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
    let response = request
        .send()
        .await
        .and_then(reqwest::Response::error_for_status)
        .map_err(describe_error)?;
    let body: Value = response.json().await.map_err(describe_error)?;
    let token = body["access_token"]
        .as_str()
        .or(body["token"].as_str())
        .ok_or("the response contains no token")?;
    Ok(RegistryAuth::Bearer(token.to_owned()))
}
