//! Checks the user that a cluster's pods run as, and the Secret with its generated password.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::drivers::driver;
use tsinfra_model::stack::{Cluster, RunAsUser, Stack};

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

/// Rejects a non-root `user` if the vendor's image needs root. Skips custom images, whose
/// requirements are unknown.
pub(super) fn check_users(stack: &Stack, findings: &ErrorLog) {
    let is_root_only = |cluster: &&Cluster| {
        driver(cluster.engine).info().image_needs_root && cluster.image.repository.is_none()
    };
    for cluster in stack.clusters.values().filter(is_root_only) {
        if !findings.is_valid(&["cluster", &cluster.name, "engine"]) {
            continue;
        }
        let mut reported = BTreeSet::new();
        for pool in cluster.pools.values() {
            let is_non_root = pool.pod.identity.user.is_some_and(|user| user != RunAsUser::Id(0));
            let pool_path = ["cluster", &cluster.name, "pool", &pool.name, "pod", "user"];
            let span = if findings.is_set(&pool_path) {
                findings.value_span(&pool_path)
            } else {
                findings.value_span(&["cluster", &cluster.name, "pod", "user"])
            };
            if is_non_root && reported.insert((span.start, span.end)) {
                let message =
                    format!("the default image of engine `{}` must run as root", cluster.engine);
                let error = StackError::new(message).label(span, "non-root user").help(
                    "remove `user`, or set `image.repository` to an image that can run as a \
                     non-root user",
                );
                findings.report_conflict(error);
            }
        }
    }
}

/// The end of the name of every Secret that holds certificates from tsinfra.
const CERTIFICATES_SUFFIX: &str = "-certificates";

/// Checks that each generated Secret belongs to one cluster, because the Secret is deleted with
/// that cluster.
pub(super) fn check_passwords(stack: &Stack, findings: &ErrorLog) {
    let mut users: BTreeMap<&str, &Cluster> = BTreeMap::new();
    for cluster in stack.clusters.values() {
        let Some(secret) = cluster.credentials.as_deref() else { continue };
        let span = |cluster: &Cluster| {
            findings.value_span(&["cluster", &cluster.name, "credentials", "secret"])
        };
        let first = users.insert(secret, cluster);
        let is_generated =
            |first: &&Cluster| first.generates_password || cluster.generates_password;
        let error = match first.filter(is_generated) {
            Some(first) => StackError::new(format!(
                "clusters `{}` and `{}` share the generated Secret `{secret}`",
                first.name, cluster.name
            ))
            .label(span(cluster), "used again here")
            .label(span(first), "first used here")
            .help(
                "give each cluster its own Secret, or remove `generate` and create the Secret \
                 yourself",
            ),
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
