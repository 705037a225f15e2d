//! The Secret with a cluster's certificates: for which names and how often they were issued, and when they run out.
//!
//! A manifest only asks for certificates, by two annotations. They are issued as the manifest is written to Kubernetes, so that no
//! plan and no record has a key in it.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::object::{
    ANNOTATION_CERTIFICATES, ANNOTATION_NAMES, ANNOTATION_RENEWED, Kind, ObjectKey, annotation, at,
};
use crate::observed::LiveObject;

/// The key of the Secret's data that says until when they are valid.
pub const UNTIL: &str = "until";

/// The files that members read, by the keys of the Secret's data. It has the authority's own key besides, which nobody else gets.
pub const FILES: [&str; 5] =
    ["ca.crt", "node.crt", "node.key", "client.root.crt", "client.root.key"];

/// Those by which the first user logs in.
pub const CLIENT_FILES: [&str; 3] = ["ca.crt", "client.root.crt", "client.root.key"];

/// How long the certificates of members and of their first user are valid: as long as those of KWDB's own tool
/// (`pkg/cli/cert.go` of KWDB/KWDB at a5c90efc).
const VALID: SignedDuration = SignedDuration::from_hours(5 * 365 * 24);

/// How long before they run out others are issued: a stack may be applied only twice a year.
const RENEWED_BEFORE: SignedDuration = SignedDuration::from_hours(183 * 24);

/// How often the certificates in a Secret were issued, or are to be by its manifest; 0 where it has none.
pub fn issue(secret: &Value) -> u64 {
    number(secret, ANNOTATION_CERTIFICATES)
}

/// The first issue that is not run out by the time the last one does: only names were added since.
pub fn renewed(secret: &Value) -> u64 {
    number(secret, ANNOTATION_RENEWED)
}

fn number(secret: &Value, name: &str) -> u64 {
    annotation(secret, name).and_then(|number| number.parse().ok()).unwrap_or(0)
}

/// Until when the certificates are valid that a Secret asks for: those for more names run out with the ones before.
pub fn until(manifest: &Value, live: Option<&Value>, now: Timestamp) -> Timestamp {
    let live = live.filter(|live| renewed(live) == renewed(manifest));
    live.and_then(valid_until).unwrap_or(now + VALID)
}

fn valid_until(secret: &Value) -> Option<Timestamp> {
    let until = STANDARD.decode(at(secret, "/data")?.get(UNTIL)?.as_str()?).ok()?;
    std::str::from_utf8(&until).ok()?.parse().ok()
}

/// The names that members are to be known by.
pub fn names(secret: &Value) -> Vec<String> {
    annotation(secret, ANNOTATION_NAMES).unwrap_or_default().split(',').map(str::to_owned).collect()
}

/// Which certificates it is time to renew, and when they run out, by their Secrets.
pub fn due(
    objects: &BTreeMap<ObjectKey, LiveObject>,
    now: Timestamp,
) -> BTreeMap<ObjectKey, String> {
    let secrets = objects.iter().filter(|(key, _)| key.kind == Kind::Secret);
    let due = secrets.filter_map(|(key, live)| {
        let until = valid_until(&live.value)?;
        (now + RENEWED_BEFORE > until).then(|| (key.clone(), until.to_string()))
    });
    due.collect()
}

/// A Secret as it may be looked at: of what it holds, only until when that is valid.
pub fn without_keys(secret: &mut Value) {
    if let Some(data) = secret.get_mut("data").and_then(Value::as_object_mut) {
        data.retain(|name, _| name == UNTIL);
    }
}
