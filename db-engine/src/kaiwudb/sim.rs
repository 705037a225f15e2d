//! A simulated KaiwuDB cluster for the sandbox and the live tests' mock server. The simulator is
//! plain data and has no clock.
//!
//! The behavior was observed on 3.2.1 unless a comment says otherwise. Replicas are only counted,
//! and no node has more replicas than there are ranges.

mod census;
mod databases;
mod cli_output;
mod localities;
mod pools;
mod process;
mod ranges;
mod statements;
mod tables;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Kaiwudb;
use super::dialect::KaiwudbDialect;
use super::dialect::znbase::ZNBASE;
use crate::admission::Admission;
use crate::cluster::KaiwudbVariant;
use crate::engine::{MemberState, Topology, host};
use crate::placement::replica_map::{Load, LoadError};
use crate::process::FollowerFault;
use crate::statement::HIDDEN;
use crate::topology::Login;

const INITIAL_RANGES: u64 = 57;

/// How long a killed node is still reported as live.
const LIVENESS_TIMEOUT_MS: u64 = 12_000;

const METRICS_INTERVAL_MS: u64 = 10_000;

/// How long a node takes to join once the cluster can admit it.
const JOIN_MS: u64 = 1_000;

/// A simulated cluster. Times are milliseconds on a monotonic clock that the caller supplies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KaiwudbSim {
    #[serde(default)]
    pub(crate) admission: Admission,
    #[serde(rename = "branch", default, skip_serializing_if = "KaiwudbVariant::is_default")]
    variant: KaiwudbVariant,
    cluster_id: String,
    version: String,
    /// The release that each node last started, by address.
    #[serde(default)]
    versions: BTreeMap<String, String>,
    #[serde(rename = "is_founded")]
    is_bootstrapped: bool,
    next_id: i64,
    nodes: BTreeMap<i64, SimulatedNode>,
    /// The store ID of each process that has an empty store and has not joined yet, by address.
    waiting: BTreeMap<String, String>,
    /// The hosts in the `--join` of each waiting process, by address. A process without an entry
    /// can reach any node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    join_hosts: BTreeMap<String, BTreeSet<String>>,
    /// The addresses of processes with the compute locality.
    #[serde(rename = "computing", default)]
    compute_nodes: BTreeSet<String>,
    /// The zone in the `--locality` of each process that has one, or `node=NAME`, by address.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    zones: BTreeMap<String, String>,
    /// The pool in the `--attrs` of each process that has one, by address.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pools: BTreeMap<String, String>,
    /// The range of each database whose zone has had constraints, by the database's name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    constrained: BTreeMap<String, pools::ConstrainedRange>,
    ranges: u64,
    /// The number of ranges with user data. Each has `bytes_each` bytes.
    #[serde(rename = "filled", default)]
    data_ranges: u64,
    #[serde(default)]
    bytes_each: u64,
    /// `range_max_bytes` of the default zone, if it was set.
    #[serde(rename = "largest", default)]
    range_max_bytes: Option<u64>,
    /// `num_replicas` of the default zone.
    replicas: u64,
    /// The time up to which replica moves have been simulated.
    moved_ms: u64,
    /// `num_replicas` of the system zones.
    #[serde(rename = "own_replicas", default = "five")]
    system_replicas: u64,
    /// The zones that exclude compute nodes.
    #[serde(default)]
    closed_zones: BTreeSet<String>,
    /// Changed settings, with normalized values.
    #[serde(default)]
    settings: BTreeMap<String, String>,
    #[serde(default)]
    databases: BTreeMap<String, databases::KaiwudbDatabase>,
    /// The password of `root`, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    password: Option<String>,
}

/// A node that has joined the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SimulatedNode {
    address: String,
    /// The store ID. A process that starts on a new, empty store becomes a new node.
    store: String,
    is_up: bool,
    /// When `is_up` last changed.
    #[serde(rename = "turned_ms")]
    changed_ms: u64,
    is_decommissioning: bool,
    replicas: u64,
    /// An injected fault, which lasts until the process stops.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lag: Option<FollowerFault>,
}

fn five() -> u64 {
    5
}

impl SimulatedNode {
    fn is_live(&self, now_ms: u64) -> bool {
        self.is_up || now_ms < self.changed_ms + LIVENESS_TIMEOUT_MS
    }

    fn accepts_replicas(&self) -> bool {
        self.is_up && !self.is_decommissioning
    }

    fn is_decommissioned(&self) -> bool {
        self.is_decommissioning && self.replicas == 0
    }
}

impl KaiwudbSim {
    pub fn new(variant: KaiwudbVariant, cluster_id: &str, version: &str) -> Self {
        Self {
            admission: Admission::default(),
            variant,
            cluster_id: cluster_id.to_owned(),
            version: version.to_owned(),
            versions: BTreeMap::new(),
            is_bootstrapped: false,
            next_id: 1,
            nodes: BTreeMap::new(),
            waiting: BTreeMap::new(),
            join_hosts: BTreeMap::new(),
            compute_nodes: BTreeSet::new(),
            zones: BTreeMap::new(),
            pools: BTreeMap::new(),
            constrained: BTreeMap::new(),
            ranges: INITIAL_RANGES,
            data_ranges: 0,
            bytes_each: 0,
            range_max_bytes: None,
            replicas: 3,
            moved_ms: 0,
            system_replicas: five(),
            closed_zones: BTreeSet::new(),
            settings: BTreeMap::new(),
            databases: BTreeMap::new(),
            password: None,
        }
    }

    pub fn hold_back_followers(&mut self, address: &str, fault: FollowerFault) {
        for node in self.nodes.values_mut().filter(|node| node.address == address && node.is_up) {
            node.lag = Some(fault);
        }
    }

    fn start_process(&mut self, address: &str, store: &str, now_ms: u64) {
        self.move_replicas(now_ms);
        let is_same_node =
            |node: &&mut SimulatedNode| node.address == address && node.store == store;
        match self.nodes.values_mut().find(is_same_node) {
            Some(node) if node.is_up => {}
            Some(node) => (node.is_up, node.changed_ms) = (true, now_ms),
            None => {
                self.waiting.insert(address.to_owned(), store.to_owned());
            }
        }
        self.join_hosts.retain(|address, _| self.waiting.contains_key(address));
        self.admit_waiting(now_ms);
    }

    fn stop_process(&mut self, address: &str, now_ms: u64) {
        self.move_replicas(now_ms);
        self.waiting.remove(address);
        self.join_hosts.remove(address);
        for node in self.nodes.values_mut().filter(|node| node.address == address && node.is_up) {
            (node.is_up, node.changed_ms) = (false, now_ms);
            node.lag = None;
        }
    }

    /// Lets waiting processes join, if the cluster is bootstrapped and is empty or has a quorum.
    /// IDs follow address order.
    fn admit_waiting(&mut self, now_ms: u64) {
        if !self.is_bootstrapped || !self.has_quorum() && !self.nodes.is_empty() {
            return;
        }
        while let Some(address) =
            self.waiting.keys().find(|address| self.can_join(address)).cloned()
        {
            self.join_hosts.remove(&address);
            let store = self.waiting.remove(&address).unwrap_or_default();
            let replicas = if self.nodes.is_empty() { self.ranges } else { 0 };
            let node = SimulatedNode {
                address,
                store,
                is_up: true,
                changed_ms: now_ms,
                is_decommissioning: false,
                replicas,
                lag: None,
            };
            self.nodes.insert(self.next_id, node);
            self.next_id += 1;
        }
    }

    /// True if a waiting process is the first node, or if its `--join` names a running node.
    fn can_join(&self, address: &str) -> bool {
        let Some(hosts) = self.join_hosts.get(address) else { return true };
        let mut running = self.nodes.values().filter(|node| node.is_up);
        self.nodes.is_empty() || running.any(|node| hosts.contains(host(&node.address)))
    }

    /// Whether all ranges have a quorum. Any two nodes share a range, unless they share a zone.
    fn has_quorum(&self) -> bool {
        let holders = || self.nodes.values().filter(|node| node.replicas > 0);
        let up = holders().filter(|node| node.is_up).count();
        let down = Vec::from_iter(holders().filter(|node| !node.is_up));
        match down.as_slice() {
            [] => up > 0,
            [_] => up > 1,
            [first, others @ ..] => {
                let has_majority = |ids: &Vec<i64>| {
                    ids.iter().filter(|id| self.nodes[id].is_up).count() * 2 > ids.len()
                };
                others.iter().all(|node| self.zone_of(node) == self.zone_of(first))
                    && self.placement().iter().all(has_majority)
            }
        }
    }

    fn running_node(&self, address: &str) -> Option<&SimulatedNode> {
        self.nodes.values().find(|node| node.is_up && node.address == address)
    }

    /// The number of nodes that have not recorded their metrics since the latest node start.
    fn outdated(&self, now_ms: u64) -> u64 {
        let up = || self.nodes.values().filter(|node| node.is_up);
        let last = up().map(|node| node.changed_ms).max().unwrap_or(0);
        if now_ms < last + METRICS_INTERVAL_MS { up().count() as u64 } else { 0 }
    }

    fn dialect(&self) -> &'static KaiwudbDialect {
        Kaiwudb::for_variant(self.variant).dialect
    }

    /// The default cluster settings of the simulated product. KaiwuDB 1's defaults are unknown, so
    /// ZNBase's are used instead.
    fn default_settings(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let dialect = if self.variant == KaiwudbVariant::Bini { &ZNBASE } else { self.dialect() };
        dialect.settings.defaults()
    }

    /// Whether every built-in zone excludes compute nodes.
    fn excludes_compute_nodes(&self) -> bool {
        let mut zones = self.dialect().built_in_zones(&self.version);
        zones.all(|zone| self.closed_zones.contains(zone))
    }

    fn is_listed(&self, name: &str) -> bool {
        self.nodes.values().any(|node| host(&node.address) == name && !node.is_decommissioned())
    }

    /// Copies the nodes, databases, settings and zones of an observed cluster into the simulation.
    fn adopt(&mut self, observed: &Topology, now_ms: u64) {
        self.cluster_id.clone_from(&observed.cluster_id);
        self.is_bootstrapped = true;
        // The observed members have joined, even if their seed nodes are down now.
        self.join_hosts.retain(|address, _| !observed.members.contains_key(address));
        self.admit_waiting(now_ms);
        for (_, mut node) in std::mem::take(&mut self.nodes) {
            let member = observed.members.get(&node.address);
            node.is_decommissioning =
                member.is_some_and(|member| member.state == MemberState::Leaving);
            node.replicas = member.map_or(0, |member| member.regions);
            let id = member.map_or(self.next_id, |member| member.id);
            self.next_id = self.next_id.max(id + 1);
            self.nodes.insert(id, node);
        }
        self.moved_ms = now_ms;
        self.databases = databases::from_observed(&observed.databases);
        self.settings.clone_from(&observed.settings);
        self.password = (observed.login == Login::Declared).then(|| HIDDEN.to_owned());
        self.replicas = self.replicas.max(observed.default_replicas.into());
        self.adopt_constraints(observed);
        let zones = self.dialect().built_in_zones(&self.version);
        let closed = zones.filter(|zone| !observed.open_zones.contains(*zone));
        self.closed_zones = closed.map(str::to_owned).collect();
        if self.excludes_compute_nodes() {
            self.system_replicas = self.system_replicas.min(self.replicas);
        }
        // With fewer ranges, the remaining nodes could not take the replicas of a decommissioned
        // node.
        let held = || self.nodes.values().map(|node| node.replicas);
        let least = held().sum::<u64>().div_ceil(self.replicas);
        self.ranges = held().fold(self.ranges.max(least), u64::max);
        if let Some(sizes) = observed.group_sizes {
            self.adopt_sizes(sizes);
        }
    }

    fn load_data(&mut self, load: Load) -> Result<(), LoadError> {
        if !self.is_bootstrapped || self.nodes.is_empty() {
            return Err(LoadError::Absent);
        }
        if self.ranges > INITIAL_RANGES {
            return Err(LoadError::HasData);
        }
        self.ranges += u64::from(load.groups);
        (self.data_ranges, self.bytes_each) = (u64::from(load.groups), load.bytes);
        // Each write goes to three nodes, so the replicas exist immediately.
        self.finish_moves();
        self.split_ranges();
        Ok(())
    }
}
