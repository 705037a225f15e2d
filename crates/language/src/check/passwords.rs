//! Checks that each generated Secret belongs to one cluster, because the Secret is deleted with that cluster.

use std::collections::BTreeMap;

use tsinfra_model::stack::{Cluster, Stack};

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

/// The end of the name of every Secret that holds certificates from tsinfra.
const CERTIFICATES_SUFFIX: &str = "-certificates";

pub(super) fn check(stack: &Stack, findings: &mut ErrorLog) {
    let mut users: BTreeMap<&str, &Cluster> = BTreeMap::new();
    for cluster in stack.clusters.values() {
        let Some(secret) = cluster.credentials.as_deref() else { continue };
        let span =
            |cluster: &Cluster| findings.value_span(&["cluster", &cluster.name, "credentials", "secret"]);
        let first = users.insert(secret, cluster);
        let error = match first.filter(|first| first.generates_password || cluster.generates_password) {
            Some(first) => StackError::new(format!(
                "clusters `{}` and `{}` share the generated Secret `{secret}`",
                first.name, cluster.name
            ))
            .label(span(cluster), "used again here")
            .label(span(first), "first used here")
            .help("give each cluster its own Secret, or remove `generate` and create the Secret yourself"),
            None if cluster.generates_password && secret.ends_with(CERTIFICATES_SUFFIX) => {
                StackError::new(format!("the Secret name `{secret}` is reserved for certificates"))
                    .label(span(cluster), "reserved")
                    .help(format!("choose a name that does not end in `{CERTIFICATES_SUFFIX}`"))
            }
            None => continue,
        };
        findings.report_conflict(error);
    }
}
