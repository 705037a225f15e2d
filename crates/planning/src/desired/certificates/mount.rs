//! The parts of a pod template that give a member its certificate.

use db_engine::drivers::driver;
use serde_json::{Value, json};
use tsinfra_model::k8s::object::{ANNOTATION_CERTIFICATES, Kind, ObjectKey, annotation};
use tsinfra_model::observed::Observed;
use tsinfra_model::observed::certificates::served::{
    ANNOTATION_EXPIRY, ANNOTATION_EXTRA_NAMES, ANNOTATION_FINGERPRINT, ANNOTATION_SECRET,
};
use tsinfra_model::observed::certificates::{FILES, SERVER_FILES};
use tsinfra_model::stack::{Cluster, Stack};

/// True if members and tsinfra authenticate each other with certificates. Otherwise members only serve TLS to clients.
pub fn is_mutual(cluster: &Cluster) -> bool {
    driver(cluster.engine).info().insecure_key.is_some()
}

/// Returns the key of the Secret in `tls.secret`.
pub fn supplied_key(stack: &Stack, cluster: &Cluster) -> Option<ObjectKey> {
    Some(ObjectKey::namespaced(Kind::Secret, &stack.namespace, cluster.tls_secret()?))
}

/// Returns the Secret that a cluster's members mount, whether it is generated or supplied.
pub fn mounted_key(stack: &Stack, cluster: &Cluster) -> Option<ObjectKey> {
    super::key(stack, cluster).or_else(|| supplied_key(stack, cluster))
}

/// Returns the keys of the Secret that members receive as files.
pub fn mounted_files(cluster: &Cluster) -> &'static [&'static str] {
    if is_mutual(cluster) { &FILES } else { &SERVER_FILES }
}

/// Annotates a pod template with the certificate that its pods use. Members read certificates only at startup, so a different
/// certificate must change the template.
pub fn annotate(
    template: &mut Value,
    stack: &Stack,
    observed: &Observed,
    (cluster, set): (&Cluster, &ObjectKey),
) {
    let Some(secret) = mounted_key(stack, cluster) else { return };
    let issue = super::issue_for_members(stack, observed, cluster, set);
    let mut annotations = vec![
        (ANNOTATION_CERTIFICATES, issue.map(|it| it.to_string())),
        (ANNOTATION_EXTRA_NAMES, super::extra_names(cluster)),
        (ANNOTATION_SECRET, (!is_mutual(cluster)).then(|| secret.name.clone())),
    ];
    if let Some(Ok(supplied)) = observed.supplied_certificates.get(&secret) {
        annotations.push((ANNOTATION_FINGERPRINT, Some(supplied.fingerprint.clone())));
        annotations.push((ANNOTATION_EXPIRY, Some(supplied.expiry.to_string())));
    } else if issue.is_none() {
        // An unusable Secret is refused, and must not also appear as a change.
        let live = observed.objects.get(set).and_then(|live| super::template(&live.value));
        let kept = |name| (name, live.and_then(|it| annotation(it, name)).map(str::to_owned));
        annotations.extend([ANNOTATION_FINGERPRINT, ANNOTATION_EXPIRY].map(kept));
    }
    for (name, value) in annotations {
        if let Some(value) = value {
            template["metadata"]["annotations"][name] = json!(value);
        }
    }
}
