//! What the user of a stack can change where Kubernetes refuses its pods, by the server's own words.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;

use crate::planner::rules::admission::quota::EXCEEDED;

/// The way on from a refusal.
pub fn from(why: &str, engine: EngineKind, namespace: &str) -> String {
    let says = |words: &[&str]| words.iter().any(|word| why.contains(word));
    if says(&[EXCEEDED]) {
        format!(
            "set smaller `resources` for the pool, or ask for a larger quota in namespace `{namespace}`"
        )
    } else if says(&["must specify "]) {
        format!(
            "add the missing defaults to a LimitRange of namespace `{namespace}`, or use another `namespace`"
        )
    } else if says(&[" usage per ", " limit to request ratio per "]) {
        format!(
            "set `resources` of the pool to what namespace `{namespace}` allows, or change its LimitRange"
        )
    } else if says(&["violates PodSecurity "]) {
        format!(
            "allow such pods in namespace `{namespace}` (label pod-security.kubernetes.io/enforce), or use \
             another `namespace`"
        )
    } else if says(&["runAsUser", "runAsGroup", "fsGroup", "security context constraint"]) {
        user(engine)
    } else if says(&["service account", "serviceaccount"]) {
        "create that ServiceAccount, or name another one: pod = { service_account = \"...\" }"
            .to_owned()
    } else if says(&["PriorityClass"]) {
        "create that PriorityClass, or name another one: pod = { priority_class = \"...\" }"
            .to_owned()
    } else {
        "change what the message names in the stack, such as `pod`, `image` or `resources`; or ask the \
         administrators of this Kubernetes cluster"
            .to_owned()
    }
}

fn user(engine: EngineKind) -> String {
    let runs_as = "pod = { service_account = \"...\" }";
    match driver(engine).image_needs_root() {
        true => {
            format!(
                "its image runs as root only: name a ServiceAccount that may do that, {runs_as}"
            )
        }
        false => format!(
            "let the platform choose the user, pod = {{ user = \"platform\" }}; or name a ServiceAccount that may run \
             as this one, {runs_as}"
        ),
    }
}
