//! Rejects a `pod.patch` that changes what the database or tsinfra depends on, or that produces an incomplete container.

mod containers;

use std::collections::BTreeSet;

use db_engine::cluster::{ClusterSpec, PoolSpec};
use db_engine::drivers::driver;
use db_engine::workload::Workload;
use serde_json::Value;
use tsinfra_model::k8s::object::{LABEL_HOSTNAME, LABEL_ZONE};
use tsinfra_model::k8s::pod_patch::{CONTAINER_LISTS, items, name_of};
use tsinfra_model::stack::{Cluster, Pool, Stack};

use crate::diagnostics::{StackError, quoted};
use crate::findings::ErrorLog;

const ADDRESS: &str = "remove the key. Members find each other by the DNS names of their pods";
const LIFECYCLE: &str = "remove the key. tsinfra depends on how members start and stop";
const PROCESSES: &str =
    "remove the key. The start script must be process 1 of the database container";
const USER: &str = "set `user` and `group` in the `pod` table instead";
const RESOURCES: &str = "set the pool's `resources` instead";

/// The fields of a pod's `spec` that a patch may not set, each with advice.
const RESERVED: [(&str, &str); 18] = [
    ("hostname", ADDRESS),
    ("subdomain", ADDRESS),
    ("setHostnameAsFQDN", ADDRESS),
    ("hostNetwork", ADDRESS),
    ("dnsPolicy", ADDRESS),
    ("nodeName", "use `node_selector` in the `pod` table instead"),
    ("restartPolicy", LIFECYCLE),
    ("activeDeadlineSeconds", LIFECYCLE),
    ("schedulingGates", LIFECYCLE),
    ("shareProcessNamespace", PROCESSES),
    ("hostPID", PROCESSES),
    ("terminationGracePeriodSeconds", "set the pool's `grace` instead"),
    ("enableServiceLinks", "remove the key. Service variables could override database settings"),
    ("ephemeralContainers", "use `kubectl debug` instead"),
    ("serviceAccount", "use `serviceAccountName` instead"),
    ("priority", "use `priorityClassName` instead"),
    ("overhead", "use `runtimeClassName` instead"),
    ("resources", RESOURCES),
];

/// The volume that holds the TLS certificates, if the cluster has any.
const CERTIFICATES: &str = "certificates";

pub(super) fn check(stack: &Stack, findings: &mut ErrorLog) {
    for cluster in stack.clusters.values() {
        let is_patched = cluster.pools.values().any(|pool| !pool.pod.patch.layers.is_empty());
        let is_valid = |pool: &&Pool| {
            findings.is_valid(&["cluster", &cluster.name, "engine"])
                && findings.is_valid(&["cluster", &cluster.name, "pool", &pool.name, "role"])
        };
        if is_patched && cluster.pools.values().all(|pool| is_valid(&pool)) {
            check_cluster(cluster, findings);
        }
    }
}

fn check_cluster(cluster: &Cluster, findings: &mut ErrorLog) {
    let workloads: Vec<Workload> = cluster.pools.values().map(|pool| workload(cluster, pool)).collect();
    let database_containers = workloads.iter().map(|workload| workload.container).collect();
    // Every pool repeats the cluster's patch.
    let mut reported = BTreeSet::new();
    for (pool, workload) in cluster.pools.values().zip(&workloads) {
        let merged = &pool.pod.patch.for_container(workload.container).unwrap_or_default();
        let is_complete = |level: &[&str]| findings.is_valid(&[level, &["pod", "patch"]].concat());
        let is_complete = is_complete(&["cluster", &cluster.name])
            && is_complete(&["cluster", &cluster.name, "pool", &pool.name]);
        for (table, spec) in &pool.pod.patch.layers {
            let mut check = PatchCheck {
                cluster,
                pool,
                workload,
                merged,
                is_complete,
                shared_with: (table.get(2).is_some_and(|key| key == "pod"))
                    .then_some(&database_containers),
                problems: Vec::new(),
            };
            check.check_spec(spec);
            for (path, message, help) in check.problems {
                let path: Vec<&str> =
                    table.iter().map(String::as_str).chain(path.split('\n')).collect();
                let span = findings.key_span(&path);
                if reported.insert(span.start) {
                    findings
                        .report_conflict(StackError::new(message).label(span, "here").help(help));
                }
            }
        }
    }
}

/// Returns a pool's workload without the cluster's addresses and options. The planner also checks the real pod template.
fn workload(cluster: &Cluster, pool: &Pool) -> Workload {
    let spec = ClusterSpec {
        version: cluster.version.clone(),
        serves_tls: cluster.tls.is_some(),
        ..ClusterSpec::default()
    };
    let pool = PoolSpec {
        role: pool.role,
        memory_bytes: pool.memory.bytes(),
        separate_volumes: pool.separate_volumes.keys().copied().collect(),
        ..PoolSpec::default()
    };
    driver(cluster.engine).workload(&spec, &pool)
}

/// The check of one patch against one pool.
struct PatchCheck<'a> {
    cluster: &'a Cluster,
    pool: &'a Pool,
    workload: &'a Workload,
    /// The cluster's patch merged with the pool's patch.
    merged: &'a Value,
    /// False if `merged` lacks a patch that has errors.
    is_complete: bool,
    /// The database containers of all pools, if the patch is the cluster's.
    shared_with: Option<&'a BTreeSet<&'static str>>,
    /// The place, message and help of each problem. A place is a path below `spec`, with one key per line.
    problems: Vec<(String, String, String)>,
}

impl PatchCheck<'_> {
    fn report(&mut self, place: String, message: String, help: impl Into<String>) {
        self.problems.push((place, message, help.into()));
    }

    /// Reports each of `keys` that `table` sets. `place` is the path of the table.
    fn reject(&mut self, place: &str, table: &Value, keys: &[&str], help: &str) {
        for key in keys.iter().filter(|key| table.get(key).is_some()) {
            let place = format!("{place}\n{key}").trim_start().to_owned();
            self.report(place, format!("a pod patch cannot set `{key}` here"), help);
        }
    }

    fn check_spec(&mut self, spec: &Value) {
        for (key, help) in RESERVED {
            self.reject("", spec, &[key], help);
        }
        let identity = ["runAsUser", "runAsGroup", "fsGroup"];
        self.reject("securityContext", &spec["securityContext"], &identity, USER);
        for (index, constraint) in items(spec, "topologySpreadConstraints").iter().enumerate() {
            let key = &constraint["topologyKey"];
            if key == LABEL_HOSTNAME || key == LABEL_ZONE {
                self.report(
                    format!("topologySpreadConstraints\n{index}\ntopologyKey"),
                    "tsinfra manages the topology spread across nodes and zones".to_owned(),
                    "remove the constraint, and set the cluster's `spread` instead",
                );
            }
        }
        for (index, volume) in items(spec, "volumes").iter().enumerate() {
            let name = name_of(volume);
            let is_resized = self.is_scratch_volume(name) && volume.get("emptyDir").is_some();
            let is_managed =
                self.is_scratch_volume(name) || self.is_claim(name) || name == CERTIFICATES;
            if is_managed && !is_resized {
                self.report(
                    format!("volumes\n{index}\nname"),
                    format!("volume {} is managed by tsinfra", quoted(name)),
                    "use a different name. To configure a member's own volumes, set the pool's `storage`",
                );
            }
        }
        for list in CONTAINER_LISTS {
            for (index, container) in items(spec, list).iter().enumerate() {
                self.check_container(list, &format!("{list}\n{index}"), container);
            }
        }
    }

    fn is_scratch_volume(&self, name: &str) -> bool {
        self.workload.scratch_dirs.iter().any(|(volume, _)| *volume == name)
    }

    fn is_claim(&self, name: &str) -> bool {
        self.pool.storage().any(|(content, _)| content.as_str() == name)
    }
}
