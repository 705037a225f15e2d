//! Finds and reads kubeconfigs as kubectl does. `$KUBECONFIG` may list several files, some of them
//! missing or empty.

use std::path::{Path, PathBuf};

use kube::config::{AuthInfo, Kubeconfig, KubeconfigError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Reads the kubeconfig at `path`. The default is `$KUBECONFIG`, then the file in the home
/// directory.
pub(crate) fn read(path: Option<&Path>) -> Result<Kubeconfig, KubeconfigError> {
    let env_paths = std::env::var_os("KUBECONFIG").filter(|paths| !paths.is_empty());
    match (path, env_paths) {
        (Some(path), _) => Kubeconfig::read_from(path),
        (None, Some(paths)) => merged(&std::env::split_paths(&paths).collect::<Vec<PathBuf>>()),
        (None, None) => Kubeconfig::read(),
    }
}

/// Returns the name of the kubeconfig's current context, if it has one.
pub fn current_context(path: Option<&Path>) -> Option<String> {
    read(path).ok()?.current_context.filter(|name| !name.is_empty())
}

/// Merges kubeconfigs; the first definition of a cluster, user or context wins. Missing files are
/// skipped unless all are missing.
fn merged(paths: &[PathBuf]) -> Result<Kubeconfig, KubeconfigError> {
    let mut merged: Option<Kubeconfig> = None;
    let mut missing = None;
    for path in paths.iter().filter(|path| !path.as_os_str().is_empty()) {
        if !path.exists() {
            missing.get_or_insert(path);
            continue;
        }
        let mut next = Kubeconfig::read_from(path)?;
        next.current_context = next.current_context.filter(|name| !name.is_empty());
        merged = Some(match merged {
            Some(before) => before.merge(next)?,
            None => next,
        });
    }
    match (merged, missing) {
        (Some(merged), _) => Ok(merged),
        (None, Some(missing)) => Kubeconfig::read_from(missing),
        (None, None) => Kubeconfig::read(),
    }
}

/// Normalizes a kubeconfig as kubectl does. Empty values (`certificate-authority-data: ""` from a
/// template) count as unset. A server without a scheme uses plain HTTP, as `kubectl proxy` does.
pub(crate) fn normalize(mut kubeconfig: Kubeconfig) -> Kubeconfig {
    for cluster in kubeconfig.clusters.iter_mut().filter_map(|named| named.cluster.as_mut()) {
        remove_empty_values(cluster);
        if let Some(server) = cluster.server.as_mut().filter(|server| !server.contains("://")) {
            server.insert_str(0, "http://");
        }
    }
    for user in kubeconfig.auth_infos.iter_mut().filter_map(|named| named.auth_info.as_mut()) {
        remove_empty_values(user);
    }
    kubeconfig
}

/// Removes all credentials and keeps the impersonation settings, for a connection without TLS.
/// kubectl also reads credentials only for TLS (`ClientConfig` in
/// `tools/clientcmd/client_config.go` of client-go 0.36.3).
pub(crate) fn without_credentials(user: AuthInfo) -> AuthInfo {
    AuthInfo {
        impersonate: user.impersonate,
        impersonate_uid: user.impersonate_uid,
        impersonate_groups: user.impersonate_groups,
        impersonate_user_extra: user.impersonate_user_extra,
        ..AuthInfo::default()
    }
}

fn remove_empty_values<T: Serialize + DeserializeOwned>(entry: &mut T) {
    const FILES: [&str; 4] =
        ["certificate-authority", "client-certificate", "client-key", "tokenFile"];
    // An empty path has already been resolved to the kubeconfig's directory.
    let is_blank = |name: &str, value: &Value| {
        let text = value.as_str();
        text.is_some_and(|text| text.is_empty() || FILES.contains(&name) && text.ends_with('/'))
    };
    let Ok(Value::Object(mut fields)) = serde_json::to_value(&*entry) else { return };
    let original_len = fields.len();
    fields.retain(|name, value| !is_blank(name, value));
    if fields.len() < original_len
        && let Ok(rest) = serde_json::from_value(Value::Object(fields))
    {
        *entry = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn normalizes_like_kubectl() {
        let text = "{clusters: [{name: a, cluster: {server: 'localhost:8001', tls-server-name: \
             ''}}, {name: b, cluster: {server: 'https://b/', certificate-authority: /etc/}}]}";
        let read = normalize(Kubeconfig::from_yaml(text).expect("YAML"));
        let clusters: Vec<_> =
            read.clusters.into_iter().filter_map(|named| named.cluster).collect();
        let servers: Vec<_> =
            clusters.iter().filter_map(|cluster| cluster.server.as_deref()).collect();
        assert_eq!(servers, ["http://localhost:8001", "https://b/"]);
        let left = clusters
            .iter()
            .map(|cluster| (&cluster.tls_server_name, &cluster.certificate_authority));
        assert!(left.into_iter().all(|left| left == (&None, &None)));
    }

    /// The current context survives merging with a missing kubeconfig, or with a kubeconfig whose
    /// last context was deleted.
    #[test]
    fn empty_files_keep_current_context() {
        let directory = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| {
            let path = directory.path().join(name);
            std::fs::write(&path, text).expect("written");
            path
        };
        let kind = "apiVersion: v1\nkind: Config\n";
        let empty = "clusters: null\ncontexts: null\ncurrent-context: \"\"\nusers: null\n";
        let empty = write("empty", &format!("{kind}{empty}"));
        let full = write("full", &format!("{kind}current-context: plant\n"));
        let absent = directory.path().join("absent");
        for paths in [vec![empty.clone(), full.clone()], vec![absent.clone(), full.clone()]] {
            let merged = merged(&paths).expect("a kubeconfig");
            assert_eq!(merged.current_context.as_deref(), Some("plant"), "{paths:?}");
        }
        let error = merged(std::slice::from_ref(&absent)).expect_err("no file");
        assert!(matches!(error, KubeconfigError::ReadConfig(_, path) if path == absent));
    }
}
