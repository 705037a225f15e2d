//! Metadata of a cluster's certificate Secret: the DNS names, the expiry time, and the issue
//! number, which counts issuances.
//!
//! A manifest only requests certificates, through annotations. The certificates are issued when the
//! manifest is written to Kubernetes, so plans and the state never contain a private key.

pub mod served;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::k8s::object::{
    ANNOTATION_CERTIFICATES, ANNOTATION_NAMES, ANNOTATION_RENEWED, Kind, ObjectKey, annotation,
};
use crate::k8s::views::ObjectView;
use crate::observed::LiveObject;

pub const EXPIRY_KEY: &str = "until";

/// The Secret's data keys that members read as files. The Secret also holds the CA's private key,
/// which members never receive.
pub const FILES: [&str; 5] =
    ["ca.crt", "node.crt", "node.key", "client.root.crt", "client.root.key"];

/// The files of a member that only serves TLS to clients, named as cert-manager names them.
pub const SERVER_FILES: [&str; 2] = ["tls.crt", "tls.key"];

pub const CA_FILE: &str = "ca.crt";

/// Annotation of a Secret that requests [`SERVER_FILES`] instead of [`FILES`].
pub const ANNOTATION_SERVER_ONLY: &str = "tsinfra.dev/tls-server-only";

/// The files that the root user needs to log in.
pub const CLIENT_FILES: [&str; 3] = ["ca.crt", "client.root.crt", "client.root.key"];

/// The validity period of the node and root client certificates. It matches KWDB's own tool
/// (`pkg/cli/cert.go` of KWDB/KWDB at a5c90efc).
const VALIDITY: SignedDuration = SignedDuration::from_hours(5 * 365 * 24);

/// How long before expiry certificates become due for renewal. Half a year, because a stack may be
/// applied only twice a year.
const RENEW_BEFORE_EXPIRY: SignedDuration = SignedDuration::from_hours(183 * 24);

/// Returns how many times certificates have been issued, from the annotation on a Secret or
/// manifest. 0 if it is missing.
pub fn issue(secret: &Value) -> u64 {
    number(secret, ANNOTATION_CERTIFICATES)
}

/// Returns the sequence number of the last certificate renewal. Later certificates only add DNS
/// names and keep its expiry time.
pub fn renewed_issue(secret: &Value) -> u64 {
    number(secret, ANNOTATION_RENEWED)
}

fn number(secret: &Value, name: &str) -> u64 {
    annotation(secret, name).and_then(|number| number.parse().ok()).unwrap_or(0)
}

/// Returns the expiry time for the certificates that `manifest` requests. A reissue that only adds
/// DNS names keeps the old time.
pub fn expiry(manifest: &Value, live: Option<&Value>, now: Timestamp) -> Timestamp {
    let live = live.filter(|live| renewed_issue(live) == renewed_issue(manifest));
    live.and_then(stored_expiry).unwrap_or(now + VALIDITY)
}

pub fn stored_expiry(secret: &Value) -> Option<Timestamp> {
    let expiry = STANDARD.decode(ObjectView(secret).data()?.get(EXPIRY_KEY)?.as_str()?).ok()?;
    std::str::from_utf8(&expiry).ok()?.parse().ok()
}

/// Returns the DNS names that a Secret's certificates must be valid for.
pub fn names(secret: &Value) -> Vec<String> {
    annotation(secret, ANNOTATION_NAMES).unwrap_or_default().split(',').map(str::to_owned).collect()
}

/// Returns the Secrets that are due for renewal, with their expiry times.
pub fn due_for_renewal(
    objects: &BTreeMap<ObjectKey, LiveObject>,
    now: Timestamp,
) -> BTreeMap<ObjectKey, String> {
    let secrets = objects.iter().filter(|(key, _)| key.kind == Kind::Secret);
    let due_for_renewal = secrets.filter_map(|(key, live)| {
        let expiry = stored_expiry(&live.value)?;
        (now + RENEW_BEFORE_EXPIRY > expiry).then(|| (key.clone(), expiry.to_string()))
    });
    due_for_renewal.collect()
}

/// Removes everything except the expiry time from a Secret's data.
pub fn strip_keys(secret: &mut Value) {
    // `kubectl apply` copies the data into this annotation.
    let annotations =
        secret.get_mut("metadata").and_then(|metadata| metadata.get_mut("annotations"));
    if let Some(annotations) = annotations.and_then(Value::as_object_mut) {
        annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
    }
    if let Some(data) = secret.get_mut("data").and_then(Value::as_object_mut) {
        data.retain(|name, _| name == EXPIRY_KEY);
    }
}
