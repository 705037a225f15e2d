//! The simulated PodDisruptionBudget controller.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER, ObjectKey};

use crate::sandbox::api_server::selectors::matches_selector;
use crate::sandbox::cluster::SimCluster;
use crate::sandbox::values::{at, is_ready};

pub(crate) const WATCHED: &[Kind] = &[Kind::PodDisruptionBudget];

pub(crate) fn run(cluster: &mut SimCluster) {
    // Index pods by cluster, so that a budget for one cluster need not scan all pods.
    let mut pods_by_cluster: BTreeMap<String, Vec<ObjectKey>> = BTreeMap::new();
    for (key, pod) in cluster.of_kind(Kind::Pod) {
        if let Some(name) = at(pod, "/metadata/labels")[LABEL_CLUSTER].as_str() {
            pods_by_cluster.entry(name.to_owned()).or_default().push(key.clone());
        }
    }
    for key in cluster.keys_of(Kind::PodDisruptionBudget) {
        let Some(budget) = cluster.get(&key) else { continue };
        let selector = at(budget, "/spec/selector");
        let cluster_name = at(selector, "/matchLabels")[LABEL_CLUSTER].as_str();
        let candidates: Vec<(&ObjectKey, &Value)> = match cluster_name {
            Some(name) => {
                let keys = pods_by_cluster.get(name).into_iter().flatten();
                keys.filter_map(|key| Some((key, cluster.get(key)?))).collect()
            }
            None => cluster.of_kind(Kind::Pod).collect(),
        };
        let is_selected = |(pod, value): &(&ObjectKey, &Value)| {
            pod.namespace == key.namespace && matches_selector(selector, value)
        };
        let pods: Vec<&Value> =
            candidates.into_iter().filter(is_selected).map(|(_, pod)| pod).collect();
        let expected = pods.len() as i64;
        let healthy = pods.iter().filter(|pod| is_ready(pod)).count() as i64;
        let desired = match at(budget, "/spec/maxUnavailable").as_i64() {
            Some(unavailable) => (expected - unavailable).max(0),
            None => at(budget, "/spec/minAvailable").as_i64().unwrap_or(0),
        };
        let status = json!({
            "observedGeneration": at(budget, "/metadata/generation"),
            "expectedPods": expected,
            "currentHealthy": healthy,
            "desiredHealthy": desired,
            "disruptionsAllowed": if expected == 0 { 0 } else { (healthy - desired).max(0) },
        });
        cluster.set_status(&key, &[], status);
    }
}
