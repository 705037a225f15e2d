//! Drops the capabilities of containers that run as a non-root user although the vendor's image needs root.

use serde_json::{Value, json};
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::k8s::views::{PodView, containers_mut};
use tsinfra_model::observed::Observed;

/// Makes a non-root template pass the `restricted` Pod Security level. A non-root process has no effective capabilities anyway, so
/// a non-root pool from an earlier tsinfra keeps its template and does not restart.
pub(in crate::desired) fn drop_all(template: &mut Value, observed: &Observed, set: &ObjectKey) {
    let lacks_drop = |pod: PodView<'_>| {
        pod.security_context().is_some_and(|it| it["runAsNonRoot"] == true)
            && pod
                .main_container()
                .is_some_and(|it| it.0["securityContext"]["capabilities"]["drop"] != json!(["ALL"]))
    };
    let live = observed.objects.get(set).map(|live| live.as_set().template());
    let live = live.or_else(|| observed.pods_of(set).next().map(|(_, pod)| pod.as_pod()));
    if lacks_drop(PodView(template)) && !live.is_some_and(lacks_drop) {
        for container in containers_mut(template) {
            container["securityContext"]["capabilities"] = json!({ "drop": ["ALL"] });
        }
    }
}
