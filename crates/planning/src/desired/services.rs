//! A cluster's Services, and the other objects that concern connections to its members.

pub mod blocked;

pub mod metrics;
pub mod network_policy;

use std::collections::BTreeMap;

use db_engine::cluster::ClientProtocol;
use db_engine::workload::Port;
use serde_json::{Value, json};
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::stack::{Cluster, ExposeKind, Pool, Stack};

use super::object::DesiredObject;
use super::{labels, members};

/// Returns a headless Service for each pool, the client Service, and any NetworkPolicy and PodMonitor.
pub fn objects(stack: &Stack, cluster: &Cluster) -> BTreeMap<ObjectKey, DesiredObject> {
    let mut objects = BTreeMap::new();
    for pool in cluster.pools.values() {
        objects.extend([governing_service(stack, cluster, pool)]);
    }
    objects.extend(inherited_services(stack, cluster));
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
    let ports = members::client_protocols(stack, cluster);
    let mut service_ports: Vec<Value> = ports.iter().map(|(_, port)| service_port(port)).collect();
    // Pods that have not restarted since their import have different port names.
    if stack.names.inherited(&cluster.name).is_some() {
        service_ports.iter_mut().for_each(|port| port["targetPort"] = port["port"].clone());
    }
    let first = service_ports.first_mut()?;
    let kind = match cluster.expose.kind {
        ExposeKind::ClusterIp => "ClusterIP",
        ExposeKind::NodePort(_) => "NodePort",
        ExposeKind::LoadBalancer => "LoadBalancer",
    };
    if let ExposeKind::NodePort(Some(node_port)) = cluster.expose.kind {
        first["nodePort"] = json!(node_port);
    }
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
    let summary = format!("client access, {}", describe_ports(cluster.expose.kind, &ports));
    let exposes = cluster.expose.kind != ExposeKind::ClusterIp;
    Some((
        client_key(stack, cluster),
        DesiredObject { exposes, ..DesiredObject::new(manifest, summary) },
    ))
}

pub fn client_key(stack: &Stack, cluster: &Cluster) -> ObjectKey {
    ObjectKey::namespaced(Kind::Service, &stack.namespace, &cluster.name)
}

/// Lists every port that a client Service opens, for the plan.
fn describe_ports(kind: ExposeKind, ports: &[(ClientProtocol, Port)]) -> String {
    let describe = |(index, (protocol, port)): (usize, &(ClientProtocol, Port))| {
        let target = format!("{} ({})", port.number, protocol.as_str());
        match kind {
            ExposeKind::ClusterIp => port.number.to_string(),
            ExposeKind::NodePort(Some(node_port)) if index == 0 => {
                format!("{node_port} -> {target}")
            }
            ExposeKind::NodePort(_) => format!("auto-assigned -> {target}"),
            ExposeKind::LoadBalancer => target,
        }
    };
    let list = ports.iter().enumerate().map(describe).collect::<Vec<String>>().join(", ");
    match kind {
        ExposeKind::ClusterIp => format!("cluster-internal: {list}"),
        ExposeKind::NodePort(_) => format!("NodePort: {list}"),
        ExposeKind::LoadBalancer => format!("LoadBalancer and auto-assigned node ports: {list}"),
    }
}

/// Returns the Services that an imported cluster keeps, so that its clients need no new address.
fn inherited_services<'a>(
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
