//! The certificates that running members serve, according to the annotations of their pods.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::{issue, renewed_issue, stored_expiry};
use crate::k8s::fields::hex;
use crate::k8s::object::{Kind, LABEL_CLUSTER, LABEL_STACK, ObjectKey, annotation, of_kind};
use crate::observed::LiveObject;

/// Annotation of a pod template: the Secret with the certificate that the pod serves to clients.
/// Absent if members use mutual TLS.
pub const ANNOTATION_SECRET: &str = "tsinfra.dev/tls-secret";
/// Annotation of a pod template: the fingerprint of the certificate in a user's Secret.
pub const ANNOTATION_FINGERPRINT: &str = "tsinfra.dev/tls-fingerprint";
/// Annotation of a pod template: the expiry time of the certificate in a user's Secret.
pub const ANNOTATION_EXPIRY: &str = "tsinfra.dev/tls-expiry";
/// Annotation of a Secret and of a pod template: the stack's `tls.names`, separated by commas.
pub const ANNOTATION_EXTRA_NAMES: &str = "tsinfra.dev/tls-names";
/// Annotation of a Secret: the expiry time of the certificates that the last renewal replaced.
pub const ANNOTATION_PREVIOUS_EXPIRY: &str = "tsinfra.dev/tls-previous-expiry";

/// The certificate that a pod serves to clients that present no certificate of their own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServedCertificate {
    pub secret: String,
    /// The fingerprint of the certificate that a user's Secret had when the pod template was
    /// written. `None` if tsinfra issued the certificate.
    pub fingerprint: Option<String>,
}

impl ServedCertificate {
    pub fn of(pod: &Value) -> Option<Self> {
        let secret = annotation(pod, ANNOTATION_SECRET)?.to_owned();
        Some(Self {
            secret,
            fingerprint: annotation(pod, ANNOTATION_FINGERPRINT).map(str::to_owned),
        })
    }
}

/// Returns the SHA-256 fingerprint of a certificate in DER form.
pub fn fingerprint(certificate: &[u8]) -> String {
    hex(&Sha256::digest(certificate))
}

/// Returns when the certificate of a pod expires. `generated` is the cluster's generated Secret, if
/// it has one.
pub fn expiry(pod: &Value, generated: Option<&Value>) -> Option<Timestamp> {
    match issue(pod) {
        0 => annotation(pod, ANNOTATION_EXPIRY)?.parse().ok(),
        number if number >= renewed_issue(generated?) => stored_expiry(generated?),
        _ => annotation(generated?, ANNOTATION_PREVIOUS_EXPIRY)?.parse().ok(),
    }
}

/// Returns the pods whose generated certificates have expired.
pub fn expired_pods(
    objects: &BTreeMap<ObjectKey, LiveObject>,
    now: Timestamp,
) -> BTreeSet<ObjectKey> {
    fn cluster(live: &LiveObject) -> (Option<&str>, Option<&str>) {
        (live.label(LABEL_STACK), live.label(LABEL_CLUSTER))
    }
    let secrets = of_kind(objects, Kind::Secret).filter(|(_, live)| issue(&live.value) > 0);
    let secrets: BTreeMap<_, &Value> =
        secrets.map(|(_, secret)| (cluster(secret), &*secret.value)).collect();
    if secrets.is_empty() {
        return BTreeSet::new();
    }
    let expired = of_kind(objects, Kind::Pod).filter(|(_, pod)| {
        let secret = secrets.get(&cluster(pod));
        secret
            .and_then(|secret| expiry(&pod.value, Some(secret)))
            .is_some_and(|expiry| expiry < now)
    });
    expired.map(|(key, _)| key.clone()).collect()
}
