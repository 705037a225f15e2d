//! A cluster's Services, and the other objects that concern connections to its members.

pub mod blocked;
pub mod metrics;
pub mod network_policy;

use std::collections::BTreeMap;

use db_engine::workload::Port;
use serde_json::{Value, json};

use super::{DesiredObject, labels, members};
use crate::k8s::object::{Kind, ObjectKey};
use crate::stack::{Cluster, ExposeKind, Pool, Stack};

/// Returns a headless Service for each pool, the client Service, and any NetworkPolicy and PodMonitor.
pub fn objects(stack: &Stack, cluster: &Cluster) -> BTreeMap<ObjectKey, DesiredObject> {
    let mut objects = BTreeMap::new();
    for pool in cluster.pools.values() {
        objects.extend([governing_service(stack, cluster, pool)]);
    }
    objects.extend(client_service(stack, cluster));
    objects.extend(network_policy::object(stack, cluster));
    objects.extend(metrics::pod_monitor(stack, cluster));
    objects
}

fn service_port(port: &Port) -> Value {
    json!({ "name": port.name, "port": port.number, "protocol": "TCP", "targetPort": port.name })
}

/// Returns the headless Service that gives each member a DNS name. It publishes unready pods, because members must
/// reach each other to become ready.
fn governing_service(stack: &Stack, cluster: &Cluster, pool: &Pool) -> (ObjectKey, DesiredObject) {
    let names = stack.pool_names(cluster, pool);
    let name = &names.service;
    let workload = members::workload(stack, cluster, pool);
    let ports: Vec<Value> = workload.ports.iter().map(service_port).collect();
    let manifest = json!({
        "apiVersion": Kind::Service.api_version(),
        "kind": Kind::Service.as_str(),
        "metadata": {
            "name": name,
            "namespace": stack.namespace,
            "labels": labels::for_pool(stack, cluster, pool),
        },
        "spec": {
            "type": "ClusterIP",
            "clusterIP": "None",
            "publishNotReadyAddresses": true,
            "selector": names.selector,
            "ports": ports,
        },
    });
    let summary = format!("DNS names for the {}s", workload.title);
    let key = ObjectKey::namespaced(Kind::Service, &stack.namespace, name);
    (key, DesiredObject::new(manifest, summary))
}

fn client_service(stack: &Stack, cluster: &Cluster) -> Option<(ObjectKey, DesiredObject)> {
    let ports = members::client_ports(stack, cluster);
    let port = ports.first()?.number;
    let mut service_ports: Vec<Value> = ports.iter().map(service_port).collect();
    let numbers: Vec<String> = ports.iter().map(|port| port.number.to_string()).collect();
    let numbers = numbers.join(", ");
    let (kind, summary, exposes) = match cluster.expose.kind {
        ExposeKind::ClusterIp => {
            ("ClusterIP", format!("client access, cluster-internal: {numbers}"), false)
        }
        ExposeKind::NodePort(None) => {
            ("NodePort", format!("client access, NodePort: auto-assigned -> {port}"), true)
        }
        ExposeKind::NodePort(Some(node_port)) => {
            service_ports[0]["nodePort"] = json!(node_port);
            ("NodePort", format!("client access, NodePort: {node_port} -> {port}"), true)
        }
        ExposeKind::LoadBalancer => {
            ("LoadBalancer", format!("client access, LoadBalancer: {numbers}"), true)
        }
    };
    let mut manifest = json!({
        "apiVersion": Kind::Service.api_version(),
        "kind": Kind::Service.as_str(),
        "metadata": {
            "name": cluster.name,
            "namespace": stack.namespace,
            "labels": labels::for_cluster(stack, cluster),
        },
        "spec": {
            "type": kind,
            "selector": labels::serving_selector(stack, cluster),
            "ports": service_ports,
        },
    });
    if !cluster.expose.annotations.is_empty() {
        manifest["metadata"]["annotations"] = json!(cluster.expose.annotations);
    }
    let key = ObjectKey::namespaced(Kind::Service, &stack.namespace, &cluster.name);
    Some((key, DesiredObject { exposes, ..DesiredObject::new(manifest, summary) }))
}
