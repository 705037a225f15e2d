//! Replication in the sandbox: the metrics pages of pods, and what pods report after an unclean stop.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::drivers::driver;
use db_engine::engine::UNCLEAN_STOP;
use db_engine::replication::Streams;
use serde_json::Value;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::observed::DatabaseScope;
use tsinfra_model::observed::replication::metrics_port;

use super::cluster::SimCluster;
use super::databases::member_address;
use super::values::list;

/// Returns the replication gauges of the pods that serve metrics.
pub(super) fn metrics(
    cluster: &SimCluster,
    database: &DatabaseScope,
    pods: &BTreeSet<ObjectKey>,
) -> BTreeMap<ObjectKey, Result<Streams, String>> {
    let has_metrics_port = |key: &&ObjectKey| {
        cluster.objects.get(*key).and_then(|pod| metrics_port(database, pod)).is_some()
    };
    let pods: Vec<&ObjectKey> = pods.iter().filter(has_metrics_port).collect();
    let sim = cluster.databases.get(&format!("{}/{}", database.namespace, database.cluster));
    let (Some(sim), Some(engine)) =
        (sim.and_then(|sim| sim.replicating()), driver(database.engine).info().replication)
    else {
        return BTreeMap::new();
    };
    let pages = sim.metrics_pages(&pods.iter().map(|key| key.name.as_str()).collect());
    let read = |key: &ObjectKey| {
        let page = pages.get(&key.name).ok_or_else(|| "connection refused".to_owned());
        page.map(|page| engine.read_metrics(page))
    };
    pods.into_iter().map(|key| (key.clone(), read(key))).collect()
}

/// Returns the termination message of a pod's init container, if that container finds the marker of an unclean stop on
/// the volume.
pub(super) fn unclean_stop_message(
    cluster: &SimCluster,
    key: &ObjectKey,
    pod: &Value,
) -> Option<String> {
    let args =
        list(pod, "/spec/initContainers").iter().flat_map(|container| list(container, "/command"));
    args.filter_map(Value::as_str).find(|arg| arg.contains(UNCLEAN_STOP))?;
    let (name, address) = member_address(key, pod)?;
    let stops = cluster.databases.get(&name)?.replicating()?.unclean_stops(&address);
    (stops > 0).then(|| format!("{UNCLEAN_STOP}: number {stops}"))
}
