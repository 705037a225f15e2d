//! Replication lag and unclean stops, read from pods and from their metrics pages.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::cluster::{Durability, EngineKind};
use db_engine::drivers::driver;
use db_engine::engine::{LagSource, Topology, UNCLEAN_STOP, host};
use db_engine::replication::{Gauges, ReplicationReport};
use serde_json::Value;

use super::{DatabaseScope, LiveObject, Observed, ReadScope};
use crate::k8s::object::{Kind, LABEL_INHERITED, ObjectKey};
use crate::k8s::views::PodView;
use crate::names;

/// Identifies a replication stream: the sender's pod, the region group's ID and the peer's address.
pub type Stream = (ObjectKey, (i64, String));

/// Returns the literal value of an environment variable in the database container of a pod or a pod
/// template.
pub fn variable<'a>(pod: &'a Value, name: &str) -> Option<&'a str> {
    PodView(pod).main_container()?.variable(name)?.value()
}

/// Returns the replication mode (synchronous or asynchronous) that a pod or a pod template
/// configures, if any.
pub fn durability(engine: EngineKind, pod: &Value) -> Option<Durability> {
    Some(driver(engine).info().replication?.durability(&|name| variable(pod, name)))
}

/// Returns how a pod's replication lag can be measured. With `connect.url`, tsinfra cannot reach a
/// pod to read its metrics.
pub fn lag_source(database: &DatabaseScope, pod: &Value) -> LagSource {
    let Some(engine) = driver(database.engine).info().replication else {
        return LagSource::Synchronous;
    };
    match engine.lag_source(&|name| variable(pod, name)) {
        LagSource::Metrics(_) if database.url.is_some() => LagSource::Unmetered,
        source => source,
    }
}

/// Returns the port for scraping a pod's metrics, or `None` if the pod is not scraped.
pub fn metrics_port(database: &DatabaseScope, pod: &LiveObject) -> Option<u16> {
    match lag_source(database, &pod.value) {
        LagSource::Metrics(port) if pod.pod_state().serves() => Some(port),
        _ => None,
    }
}

/// Returns the pods of the members that hold these region groups.
pub fn holders(
    database: &DatabaseScope,
    topology: &Topology,
    groups: impl Iterator<Item = i64>,
) -> BTreeSet<ObjectKey> {
    let groups = groups.filter_map(|id| topology.data_groups.get(&id));
    let addresses: BTreeSet<&String> = groups.flat_map(|group| &group.holders).collect();
    let pod =
        |address: &String| ObjectKey::namespaced(Kind::Pod, &database.namespace, host(address));
    addresses.into_iter().map(pod).collect()
}

/// Returns evidence that a member with asynchronous replication stopped without flushing its
/// write-ahead log. The text differs for each stop, so it also serves as an ID.
pub fn unclean_stop(database: &DatabaseScope, pod: &LiveObject) -> Option<String> {
    let is_at_risk = durability(database.engine, &pod.value) == Some(Durability::Async)
        && lag_source(database, &pod.value) != LagSource::Synchronous;
    let pod = is_at_risk.then(|| pod.as_pod())?;
    // Ignore injected sidecars.
    // An imported pod need not declare the port.
    let imported = || pod.metadata().label(LABEL_INHERITED).and(pod.main_container());
    let name = pod
        .containers()
        .find(|container| container.has_port(database.port))
        .or_else(imported)?
        .name();
    let own = pod.statuses().filter(|status| status.name() == name);
    let terminations: Vec<&Value> = own
        .flat_map(|status| [status.termination(), status.last_termination()])
        .flatten()
        .collect();
    let killed = terminations.iter().find(|termination| was_killed(termination));
    let killed = killed.map(|termination| {
        format!("killed at {}", termination["finishedAt"].as_str().unwrap_or("?"))
    });
    killed.or_else(|| {
        let init_terminations = pod.init_statuses().filter_map(|status| status.termination());
        let mut messages = terminations
            .into_iter()
            .chain(init_terminations)
            .filter_map(|termination| termination["message"].as_str());
        messages.find(|text| text.starts_with(UNCLEAN_STOP)).map(|text| text.trim().to_owned())
    })
}

/// True if a container terminated without running its shutdown hook. Exit code 255 with the reason
/// `Error` does not count, because the process itself exited. With the reason `Unknown` it counts:
/// containerd reports that after a node reboot.
fn was_killed(termination: &Value) -> bool {
    match termination["exitCode"].as_i64() {
        Some(0 | 143) => false,
        Some(255) => termination["reason"] != "Error",
        _ => true,
    }
}

impl ReadScope {
    /// Requests that `pods` of a database, and their replication metrics, also be read.
    pub fn add_metrics(&mut self, database: &DatabaseScope, pods: BTreeSet<ObjectKey>) {
        let sets: BTreeSet<ObjectKey> = pods.iter().filter_map(names::set_of_pod).collect();
        self.pods_of.extend(sets);
        self.metrics.push((database.clone(), pods));
    }
}

impl Observed {
    /// Returns the replication state of each of these pods that exists, by pod name.
    pub fn replication_reports(
        &self,
        database: &DatabaseScope,
        pods: &BTreeSet<ObjectKey>,
    ) -> BTreeMap<String, ReplicationReport> {
        let report = |key: &ObjectKey| {
            let pod = self.objects.get(key)?;
            let gauges = match (lag_source(database, &pod.value), self.metrics.get(key)) {
                (LagSource::Synchronous, _) => Gauges::Synchronous,
                _ if !pod.pod_state().serves() => {
                    Gauges::Unreadable(format!("{} is not ready", key.name))
                }
                (LagSource::Unmetered, _) => Gauges::Unmetered,
                (_, Some(Ok(streams))) => Gauges::Read(streams.clone()),
                (_, Some(Err(why))) => Gauges::Unreadable(why.clone()),
                (_, None) => Gauges::Unreadable("the metrics were not read".to_owned()),
            };
            let ready_since =
                pod.condition("Ready").and_then(|ready| ready["lastTransitionTime"].as_str());
            let started = pod.as_pod().started_at();
            let process =
                [Some(pod.uid()), started, ready_since].map(Option::unwrap_or_default).join(" ");
            Some((key.name.clone(), ReplicationReport { process, gauges }))
        };
        pods.iter().filter_map(report).collect()
    }
}
