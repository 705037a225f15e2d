//! Asking the API server what its user may do, before it is tried.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, stream};
use hyper::Method;
use serde_json::json;

use crate::live::request::{BodyKind, Call, Link};
use crate::world::{Right, Rights};

const PATH: &str = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";

/// Requests under way at once; each costs the server little.
const AT_ONCE: usize = 8;

/// The first release of Kubernetes 1 that asks for `create` where a command or a port of a pod is reached by a GET
/// (feature gate `AuthorizePodWebsocketUpgradeCreatePermission`).
const CREATES_CONNECTIONS: u32 = 35;

/// The rights that are certainly missing. Where the server does not answer, those are that it has denied before.
pub(crate) async fn lacks(link: &Link, rights: &Rights) -> Vec<Right> {
    let missing = stream::iter(rights)
        .map(|(right, names)| async move { (right, may(link, right, names).await) })
        .buffered(AT_ONCE)
        .filter_map(async |(right, may)| (!may).then(|| right.clone()));
    let mut missing: Vec<Right> = missing.collect().await;
    let connects = |it: &Right| it.verb == "create" && it.resource.starts_with("pods/");
    // Of a server that does not tell its release nobody knows what it asks for.
    if missing.iter().any(connects) && release(link).await.is_none_or(|it| it < CREATES_CONNECTIONS)
    {
        missing.retain(|it| !connects(it));
    }
    missing
}

/// Whether a right is there for all objects it is needed for: somebody may have granted it for just these.
async fn may(link: &Link, right: &Right, names: &BTreeSet<String>) -> bool {
    match allows(link, right, None).await {
        Some(true) => return true,
        None => return !link.denied.lock().is_ok_and(|denied| denied.contains(right)),
        Some(false) => {}
    }
    for name in names {
        if allows(link, right, Some(name)).await == Some(false) {
            return false;
        }
    }
    !names.is_empty()
}

/// What the server says; `None`: nothing.
async fn allows(link: &Link, right: &Right, name: Option<&String>) -> Option<bool> {
    let (resource, part) = right.resource.split_once('/').unwrap_or((right.resource, ""));
    let attributes = json!({
        "namespace": right.namespace,
        "verb": right.verb,
        "group": right.group,
        "resource": resource,
        "subresource": part,
        "name": name,
    });
    let review = json!({
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SelfSubjectAccessReview",
        "spec": { "resourceAttributes": attributes },
    });
    let call = Call::with(Method::POST, PATH.to_owned(), BodyKind::Plain, review);
    link.ask(&call).await.ok()?.pointer("/status/allowed")?.as_bool()
}

/// The minor number of the server's release.
async fn release(link: &Link) -> Option<u32> {
    let version: serde_json::Value = link.read("/version").await.ok()?;
    let digits = version["minor"].as_str()?.trim_end_matches(|it: char| !it.is_ascii_digit());
    digits.parse().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::live::scripted::Reaction::{HangsUp, Says};
    use crate::live::scripted::{Reaction, server};
    use crate::object::Kind;

    fn says(allowed: bool) -> Reaction {
        Says(201, json!({ "status": { "allowed": allowed } }))
    }

    /// Which verbs are missing of one that is needed, and how many requests that took.
    async fn missing(
        right: Right,
        names: &[&str],
        script: Vec<Reaction>,
    ) -> (Vec<&'static str>, usize) {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        let run = async {
            let (link, log) = server(script).await;
            let missing = lacks(&link, &Rights::from([(right, names)])).await;
            let asked = log.borrow().len();
            (missing.into_iter().map(|right| right.verb).collect(), asked)
        };
        tokio::task::LocalSet::new().run_until(run).await
    }

    #[tokio::test]
    async fn a_right_is_missing_only_where_the_server_says_so() {
        let patch = || Right::of("patch", Kind::PersistentVolume, None);
        let some = ["pv-1", "pv-2"];
        for (names, script, expected) in [
            (&some[..0], vec![says(true)], (vec![], 1)),
            (&some[..0], vec![says(false)], (vec!["patch"], 1)),
            // For just these it was granted, or not for all of them.
            (&some, vec![says(false), says(true), says(true)], (vec![], 3)),
            (&some, vec![says(false), says(true), says(false)], (vec!["patch"], 3)),
            // Whoever does not answer such questions has not said no.
            (&some, vec![Says(404, Value::Null)], (vec![], 1)),
            (&some, vec![Says(403, Value::Null)], (vec![], 1)),
            (&some, vec![HangsUp], (vec![], 1)),
        ] {
            assert_eq!(missing(patch(), names, script).await, expected);
        }
    }

    /// Older servers ask only for `get` there.
    #[tokio::test]
    async fn a_connection_takes_the_right_to_create_from_a_certain_release_on() {
        let forward = || Right::within("create", "pods/portforward", "tsdb");
        let version = |minor: &str| Says(200, json!({ "major": "1", "minor": minor }));
        for (minor, expected) in [("34+", vec![]), ("35", vec!["create"])] {
            let script = vec![says(false), version(minor)];
            assert_eq!(missing(forward(), &[], script).await, (expected, 2));
        }
        for untold in [Says(403, Value::Null), Says(404, Value::Null), Says(200, json!({}))] {
            assert_eq!(missing(forward(), &[], vec![says(false), untold]).await, (vec![], 2));
        }
    }
}
