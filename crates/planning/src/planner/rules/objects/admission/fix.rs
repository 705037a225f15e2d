//! Suggests a fix for rejected pods, based on the API server's error message.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;

use crate::planner::rules::objects::admission::quota::EXCEEDED;

pub fn for_rejection(why: &str, engine: EngineKind, namespace: &str) -> String {
    let mentions = |words: &[&str]| words.iter().any(|word| why.contains(word));
    if mentions(&[EXCEEDED]) {
        format!(
            "reduce the pool's `resources`, or request a larger quota for namespace `{namespace}`"
        )
    } else if mentions(&["must specify "]) {
        format!(
            "add the missing defaults to a LimitRange in namespace `{namespace}`, or use a different `namespace`"
        )
    } else if mentions(&[" usage per ", " limit to request ratio per "]) {
        format!(
            "set the pool's `resources` within the LimitRange of namespace `{namespace}`, or change the LimitRange"
        )
    } else if mentions(&["violates PodSecurity "]) {
        format!(
            "relax the pod-security.kubernetes.io/enforce label on namespace `{namespace}`, or use a different \
             `namespace`"
        )
    } else if mentions(&["seccomp may not be set"]) {
        "set `pod = { seccomp = false }`, because the ServiceAccount's SCC allows no seccomp profile".to_owned()
    } else if mentions(&["runAsUser", "runAsGroup", "fsGroup", "security context constraint"]) {
        user_id_fix(engine)
    } else if mentions(&["service account", "serviceaccount"]) {
        "create the ServiceAccount, or select a different one with `pod = { service_account = \"...\" }`"
            .to_owned()
    } else if mentions(&["PriorityClass"]) {
        "create the PriorityClass, or select a different one with `pod = { priority_class = \"...\" }`"
            .to_owned()
    } else {
        "change the key that the error refers to, such as `pod`, `image` or `resources`, or contact your Kubernetes \
         administrator"
            .to_owned()
    }
}

fn user_id_fix(engine: EngineKind) -> String {
    let runs_as = "`pod = { service_account = \"...\" }`";
    if driver(engine).info().image_needs_root {
        format!(
            "the image must run as root. Select a ServiceAccount that allows this with {runs_as}. For \
                 OpenShift's `anyuid` SCC, also set `seccomp = false` in `pod`"
        )
    } else {
        format!(
            "set `pod = {{ user = \"platform\" }}` so that the platform assigns the user ID, or select a \
             ServiceAccount that allows the configured user ID with {runs_as}"
        )
    }
}
