//! Checks the user that a cluster's pods run as, and the Secrets with passwords.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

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

/// A stack key that names a Secret with a password.
struct PasswordSecret<'a> {
    cluster: &'a str,
    /// The application user, or `None` for the cluster's `credentials`.
    user: Option<&'a str>,
    name: &'a str,
    is_generated: bool,
}

impl<'a> PasswordSecret<'a> {
    fn all(cluster: &'a Cluster) -> impl Iterator<Item = Self> {
        let root = cluster.credentials.as_deref().map(|name| Self {
            cluster: &cluster.name,
            user: None,
            name,
            is_generated: cluster.generates_password,
        });
        let users = cluster.users.iter().map(|(user, spec)| Self {
            cluster: &cluster.name,
            user: Some(user),
            name: &spec.secret,
            is_generated: spec.generates_password,
        });
        root.into_iter().chain(users)
    }

    fn span(&self, findings: &ErrorLog) -> Range<usize> {
        let mut path = vec!["cluster", self.cluster];
        path.extend(self.user.into_iter().flat_map(|user| ["user", user]));
        path.extend(["credentials", "secret"]);
        findings.value_span(&path)
    }

    fn owner(&self) -> String {
        match self.user {
            Some(user) => format!("user `{user}` of cluster `{}`", self.cluster),
            None => format!("the `credentials` of cluster `{}`", self.cluster),
        }
    }

    /// Returns the error if an earlier key names the same Secret. Several clusters can share a
    /// Secret for the same user, unless the Secret is deleted with one of them.
    fn conflict_with(&self, first: &Self) -> Option<StackError> {
        let name = self.name;
        let is_generated = first.is_generated || self.is_generated;
        if first.user.is_none() && self.user.is_none() && is_generated {
            let clusters = format!("clusters `{}` and `{}`", first.cluster, self.cluster);
            let help = "give each cluster its own Secret, or remove `generate` and create the \
                        Secret yourself";
            let message = format!("{clusters} share the generated Secret `{name}`");
            return Some(StackError::new(message).help(help));
        }
        let message = format!("{} and {} share the Secret `{name}`", first.owner(), self.owner());
        let error = StackError::new(message).help("give each user its own Secret");
        (is_generated || first.user != self.user).then_some(error)
    }
}

/// Checks that each Secret has the password of one user, and that a generated Secret belongs to one
/// cluster.
pub(super) fn check_passwords(stack: &Stack, findings: &ErrorLog) {
    let mut earlier: BTreeMap<&str, PasswordSecret<'_>> = BTreeMap::new();
    for secret in stack.clusters.values().flat_map(PasswordSecret::all) {
        let name = secret.name;
        let span = secret.span(findings);
        let first = earlier.get(name);
        if let Some((first, error)) = first.zip(first.and_then(|first| secret.conflict_with(first)))
        {
            let error = error.label(span, "used again here");
            findings.report_conflict(error.label(first.span(findings), "first used here"));
        } else if secret.is_generated && name.ends_with(CERTIFICATES_SUFFIX) {
            let message = format!("the Secret name `{name}` is reserved for certificates");
            let help = format!("choose a name that does not end in `{CERTIFICATES_SUFFIX}`");
            findings.report_conflict(StackError::new(message).label(span, "reserved").help(help));
        }
        earlier.insert(name, secret);
    }
}
