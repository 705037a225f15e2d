//! Rejects a non-root user if the image must run as root.

use std::collections::BTreeSet;

use db_engine::drivers::driver;
use tsinfra_model::stack::{Cluster, RunAsUser, Stack};

use crate::diagnostics::StackError;
use crate::findings::ErrorLog;

/// Rejects a non-root `user` if the vendor's image needs root. Skips custom images, whose requirements are unknown.
pub(super) fn check(stack: &Stack, findings: &mut ErrorLog) {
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
                    "remove `user`, or set `image.repository` to an image that can run as a non-root user",
                );
                findings.report_conflict(error);
            }
        }
    }
}
