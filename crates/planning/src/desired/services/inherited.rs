//! The Services that an imported cluster keeps, so that its clients need no new address.

use serde_json::json;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::stack::{Cluster, Stack};

use crate::desired::{DesiredObject, labels};

pub(super) fn objects<'a>(
    stack: &'a Stack,
    cluster: &'a Cluster,
) -> impl Iterator<Item = (ObjectKey, DesiredObject)> + 'a {
    cluster.inherited.services.iter().map(move |(name, service)| {
        let mut manifest = json!({
            "apiVersion": Kind::Service.api_version(),
            "kind": Kind::Service.as_str(),
            "metadata": { "name": name, "namespace": stack.namespace, "labels": labels::for_cluster(stack, cluster) },
            "spec": service.spec,
        });
        if !service.annotations.is_empty() {
            manifest["metadata"]["annotations"] = json!(service.annotations);
        }
        // Members must resolve each other's names before they are ready.
        if cluster.pools.values().any(|pool| stack.pool_names(cluster, pool).service == *name) {
            manifest["spec"]["publishNotReadyAddresses"] = json!(true);
        }
        let kind = service.spec["type"].as_str().unwrap_or("ClusterIP");
        let object = DesiredObject { exposes: kind != "ClusterIP", ..DesiredObject::new(manifest, format!("inherited, {kind}")) };
        (ObjectKey::namespaced(Kind::Service, &stack.namespace, name), object)
    })
}
