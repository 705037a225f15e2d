//! Runs a kubeconfig's credential plugin (client.authentication.k8s.io) and parses its output.

use std::process::{Command, Stdio};
use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use kube::client::AuthError;
use kube::config::{ExecConfig, ExecInteractiveMode, Kubeconfig};
use serde_json::{Value, json};

pub(super) struct PluginOutput {
    pub(super) token: Option<String>,
    /// A client certificate and its key, in PEM format.
    pub(super) certificate: Option<(Vec<u8>, Vec<u8>)>,
    /// How long the credentials remain valid, if the credential plugin reported an expiration time.
    pub(super) valid_for: Option<Duration>,
}

pub(super) fn run_plugin(plugin: &ExecConfig) -> Result<PluginOutput, AuthError> {
    let status = status(plugin)?;
    let text = |name: &str| {
        let text = status[name].as_str().filter(|text| !text.is_empty());
        text.map(str::to_owned)
    };
    let token = text("token");
    let certificate = text("clientCertificateData").zip(text("clientKeyData"));
    let certificate =
        certificate.map(|(certificate, key)| (certificate.into_bytes(), key.into_bytes()));
    if token.is_none() && certificate.is_none() {
        return Err(AuthError::ExecPluginFailed);
    }
    let valid_for = match text("expirationTimestamp") {
        Some(expiry) => {
            let expiry: Timestamp =
                expiry.parse().map_err(AuthError::MalformedTokenExpirationDate)?;
            Some(Duration::try_from(expiry.duration_since(Timestamp::now())).unwrap_or_default())
        }
        None => None,
    };
    Ok(PluginOutput { token, certificate, valid_for })
}

/// Runs a kubeconfig's credential plugin, and returns the `status` of the `ExecCredential` that the
/// plugin prints.
fn status(plugin: &ExecConfig) -> Result<Value, AuthError> {
    let name = plugin.command.as_ref().ok_or(AuthError::MissingCommand)?;
    let is_interactive = plugin.interactive_mode != Some(ExecInteractiveMode::Never);
    let mut spec = json!({ "interactive": is_interactive });
    if plugin.provide_cluster_info {
        let cluster = plugin.cluster.as_ref().ok_or(AuthError::ExecMissingClusterInfo)?;
        spec["cluster"] = serde_json::to_value(cluster).map_err(AuthError::AuthExecSerialize)?;
    }
    let exec_info =
        json!({ "apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec });
    let mut command = Command::new(name);
    command.args(plugin.args.iter().flatten()).env("KUBERNETES_EXEC_INFO", exec_info.to_string());
    for variable in plugin.env.iter().flatten() {
        if let (Some(name), Some(value)) = (variable.get("name"), variable.get("value")) {
            command.env(name, value);
        }
    }
    // An interactive plugin needs the terminal. Otherwise capture stderr, which may contain a
    // token.
    let (stderr, stdin) = if is_interactive {
        (Stdio::inherit(), Stdio::inherit())
    } else {
        (Stdio::piped(), Stdio::null())
    };
    command.stderr(stderr).stdin(stdin);
    let out = command.output().map_err(AuthError::AuthExecStart)?;
    if !out.status.success() {
        return Err(AuthError::AuthExecRun { cmd: name.clone(), out: Box::new(out) });
    }
    let status = match serde_json::from_slice::<Value>(&out.stdout) {
        Ok(output) => output.get("status").cloned(),
        // Some plugins print YAML. The kubeconfig parser accepts the same header and keeps unknown
        // fields.
        Err(error) => {
            let read = Kubeconfig::from_yaml(&String::from_utf8_lossy(&out.stdout));
            read.map_err(|_| AuthError::AuthExecSerialize(error))?.other.get("status").cloned()
        }
    };
    status.filter(Value::is_object).ok_or(AuthError::ExecPluginFailed)
}
