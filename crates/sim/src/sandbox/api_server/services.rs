//! Allocation of cluster IPs, node ports and load balancer addresses for Services.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tsinfra_model::k8s::object::{Kind, ObjectKey};

use crate::sandbox::api_server::SimApiError;
use crate::sandbox::api_server::validation::invalid;
use crate::sandbox::cluster::SimCluster;
use crate::sandbox::values::{at, items_mut, list, put, remove_field, text};

const NODE_PORTS: std::ops::RangeInclusive<u64> = 30_000..=32_767;

/// Removes the fields left over from a Service's previous type.
pub(crate) fn drop_unsupported_fields(key: &ObjectKey, value: &mut Value) {
    if key.kind != Kind::Service {
        return;
    }
    let kind = text(value, "/spec/type").to_owned();
    if kind != "LoadBalancer" {
        remove_field(value, &["spec", "allocateLoadBalancerNodePorts"]);
        put(value, &["status", "loadBalancer"], json!({}));
    }
    if kind == "ClusterIP" {
        remove_field(value, &["spec", "externalTrafficPolicy"]);
        for port in items_mut(value, "/spec/ports") {
            remove_field(port, &["nodePort"]);
        }
    }
}

/// Allocates the cluster IP and node ports that a Service does not specify.
pub(crate) fn allocate(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    value: &mut Value,
) -> Result<(), SimApiError> {
    if key.kind != Kind::Service {
        return Ok(());
    }
    if at(value, "/spec/clusterIP").is_null() {
        put(value, &["spec", "clusterIP"], json!(cluster.next_address("10.96")));
    }
    put(value, &["spec", "clusterIPs"], json!([at(value, "/spec/clusterIP")]));
    if text(value, "/spec/type") == "ClusterIP" {
        return Ok(());
    }
    let mut allocated: BTreeSet<u64> = cluster
        .of_kind(Kind::Service)
        .filter(|(other, _)| *other != key)
        .flat_map(|(_, service)| list(service, "/spec/ports"))
        .filter_map(|port| port.get("nodePort")?.as_u64())
        .collect();
    let held = cluster.get(key).into_iter().flat_map(|service| list(service, "/spec/ports"));
    let held = held.filter_map(|port| port.get("nodePort")?.as_u64());
    let held: Vec<u64> = held.filter(|number| !NODE_PORTS.contains(number)).collect();
    for (index, port) in items_mut(value, "/spec/ports").enumerate() {
        let number = match port.get("nodePort").and_then(Value::as_u64) {
            // A Service that was copied from a real cluster may hold a port from a different range.
            Some(number) if held.contains(&number) => number,
            Some(number) => check_requested_port(key, index, number, &allocated)?,
            // Avoid the start of the range, where users tend to choose ports manually.
            None => (31_820..=32_767)
                .chain(30_000..31_820)
                .find(|number| !allocated.contains(number))
                .ok_or_else(|| invalid(key, "spec.ports: Internal error: range is full"))?,
        };
        allocated.insert(number);
        put(port, &["nodePort"], json!(number));
    }
    Ok(())
}

fn check_requested_port(
    key: &ObjectKey,
    index: usize,
    number: u64,
    allocated: &BTreeSet<u64>,
) -> Result<u64, SimApiError> {
    let field = format!("spec.ports[{index}].nodePort: Invalid value: {number}:");
    if !NODE_PORTS.contains(&number) {
        let range = "The range of valid ports is 30000-32767";
        let message = format!("{field} provided port is not in the valid range. {range}");
        return Err(invalid(key, &message));
    }
    if allocated.contains(&number) {
        return Err(invalid(key, &format!("{field} provided port is already allocated")));
    }
    Ok(number)
}

/// Assigns an external address to each load balancer that has none.
pub(crate) fn run(cluster: &mut SimCluster) {
    for key in cluster.keys_of(Kind::Service) {
        let waiting = cluster.get(&key).is_some_and(|service| {
            text(service, "/spec/type") == "LoadBalancer"
                && list(service, "/status/loadBalancer/ingress").is_empty()
        });
        if waiting {
            let address = cluster.next_address("203.0");
            let ingress = json!([{ "ip": address, "ipMode": "VIP" }]);
            cluster.set_status(&key, &["loadBalancer", "ingress"], ingress);
        }
    }
}
