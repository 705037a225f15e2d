//! Simulated availability zones: the zone labels of nodes and pods, and zonal volumes.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tsinfra_model::k8s::object::{Kind, LABEL_ZONE, ObjectKey};

use crate::sandbox::api_server::selectors::topology_domain;
use crate::sandbox::cluster::SimCluster;
use crate::sandbox::values::put;

const ZONES: [&str; 3] = ["zone-a", "zone-b", "zone-c"];

/// Puts each of these nodes that has no zone into the zone with the fewest of them.
pub(crate) fn assign(cluster: &mut SimCluster, nodes: &[ObjectKey]) {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let mut unlabeled = Vec::new();
    for node in nodes {
        match zone_of(cluster, &node.name) {
            Some(zone) => *counts.entry(zone).or_default() += 1,
            None => unlabeled.push(node),
        }
    }
    for node in unlabeled {
        let zone = ZONES.into_iter().min_by_key(|zone| counts.get(*zone)).unwrap_or_default();
        *counts.entry(zone.to_owned()).or_default() += 1;
        cluster.modify("sandbox", node, |node| {
            put(node, &["metadata", "labels", LABEL_ZONE], json!(zone))
        });
    }
}

pub(crate) fn zone_of(cluster: &SimCluster, node: &str) -> Option<String> {
    let node = cluster.get(&ObjectKey::cluster_scoped(Kind::Node, node))?;
    topology_domain(node, LABEL_ZONE).map(str::to_owned)
}

/// Returns the node affinity of a volume that a cloud's CSI driver provisions in a zone.
pub(crate) fn volume_affinity(zone: &str) -> Value {
    let in_zone = json!({ "key": LABEL_ZONE, "operator": "In", "values": [zone] });
    json!({ "required": { "nodeSelectorTerms": [{ "matchExpressions": [in_zone] }] } })
}
