//! Checks `tls` against the engine, its version and its settings.

use std::collections::BTreeSet;

use db_engine::drivers::driver;
use tsinfra_model::stack::addresses::certificate_secret_name;
use tsinfra_model::stack::{Cluster, Stack};

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

pub(super) fn check(stack: &Stack, findings: &ErrorLog) {
    let generated: BTreeSet<String> =
        stack.clusters.keys().map(|name| certificate_secret_name(name)).collect();
    for cluster in stack.clusters.values().filter(|cluster| cluster.tls.is_some()) {
        let is_valid = |key: &str| findings.is_valid(&["cluster", &cluster.name, key]);
        if !["engine", "version", "tls"].into_iter().all(is_valid) {
            continue;
        }
        if let Some((message, help)) = problem(cluster, &generated) {
            let span = findings.key_span(&["cluster", &cluster.name, "tls"]);
            findings
                .report_conflict(StackError::new(message).label(span, "not supported").help(help));
        }
        check_settings(cluster, findings);
    }
}

/// Returns why a cluster cannot use its `tls` table, and the fix. `generated` has the names of the
/// Secrets that tsinfra manages.
fn problem(cluster: &Cluster, generated: &BTreeSet<String>) -> Option<(String, String)> {
    let engine = driver(cluster.engine);
    if let Err(unsupported) = engine.check_tls(&cluster.version) {
        return Some((unsupported.reason, unsupported.help));
    }
    let insecure_key = engine.info().insecure_key;
    if let Some(key) = insecure_key.filter(|_| cluster.is_insecure) {
        let help = format!("remove `tls`, or remove `{key}` if the cluster does not exist yet");
        return Some((format!("`tls` conflicts with `{key} = true`"), help));
    }
    let secret = cluster.tls_secret()?;
    if insecure_key.is_some() {
        let title = cluster.engine.title();
        return Some((
            format!(
                "{title} does not support `tls.secret`: its members and tsinfra log in with \
                 certificates that tsinfra issues"
            ),
            "remove `secret`. To add names to the certificates, set `tls.names`".to_owned(),
        ));
    }
    generated.contains(secret).then(|| {
        let message = format!("the Secret name `{secret}` is reserved for generated certificates");
        (message, "give your Secret a different name".to_owned())
    })
}

/// Rejects the settings that `tls` controls. Without `tls`, a stack may set them itself.
fn check_settings(cluster: &Cluster, findings: &ErrorLog) {
    let own = vec!["cluster", &cluster.name, cluster.engine.as_str(), "settings"];
    let pools =
        cluster.pools.keys().map(|pool| vec!["cluster", &cluster.name, "pool", pool, "settings"]);
    for table in std::iter::once(own).chain(pools) {
        for name in driver(cluster.engine).settings_managed_by_tls() {
            let path = [&table[..], &[name]].concat();
            if findings.is_set(&path) {
                let error = StackError::new(format!("setting `{name}` conflicts with `tls`"))
                    .label(findings.key_span(&path), "managed by `tls`")
                    .help("remove this setting");
                findings.report_conflict(error);
            }
        }
    }
}
