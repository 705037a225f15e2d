//! The `Simulation` implementation for IoTDB, which maps container processes to simulated nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{IotdbBootstrap, IotdbSim, MemberKind, Ports, RootPassword, StartParameters};
use crate::census::Census;
use crate::engine::Topology;
use crate::iotdb::compute::{READ_ONLY, STATUS_VARIABLE};
use crate::iotdb::groups::{CUSTOM, POLICY};
use crate::iotdb::replication::WAL_MODE;
use crate::placement::replica_map::{Load, LoadError, ReplicaMap};
use crate::process::{DatabaseProcess, ProcessKind, RemovalReaction, Simulation};
use crate::statement::{Answer, Statement};
use crate::topology::strip_port;

impl IotdbSim {
    /// Creates a cluster, not yet bootstrapped, from the settings of its first process.
    pub(crate) fn from_first_process(first: &DatabaseProcess, id: &str, build_info: &str) -> Self {
        let seeds = ["cn_seed_config_node", "dn_seed_config_node"];
        let seed =
            seeds.into_iter().map(|variable| first.value(variable)).find(|seed| !seed.is_empty());
        Self::new(IotdbBootstrap {
            cluster_name: first
                .env
                .get("cluster_name")
                .map_or("defaultCluster", String::as_str)
                .to_owned(),
            cluster_id: id.to_owned(),
            version: first.version(),
            build_info: build_info.to_owned(),
            seed: strip_port(seed.unwrap_or_default()).to_owned(),
            schema_replication: first.number("schema_replication_factor", 1),
            data_replication: first.number("data_replication_factor", 1),
        })
    }
}

impl Simulation for IotdbSim {
    fn adopt_topology(&mut self, observed: &Topology, now_ms: u64) {
        Self::adopt_topology(self, observed, now_ms);
    }

    fn adopt_replicas(&mut self, observed: &ReplicaMap) {
        Self::adopt_replicas(self, observed);
    }

    fn member_up(&mut self, process: &DatabaseProcess, now_ms: u64) {
        let is_sync = process.value(WAL_MODE) == "SYNC";
        if is_sync != self.rows.synchronous.contains(&process.address) {
            let synchronous = Arc::make_mut(&mut self.rows.synchronous);
            if is_sync {
                synchronous.insert(process.address.clone())
            } else {
                synchronous.remove(&process.address)
            };
        }
        let is_config_node = process.kind == ProcessKind::ConfigNode;
        if is_config_node && process.value(POLICY) == CUSTOM {
            self.configured.insert(POLICY.to_owned(), CUSTOM.to_owned());
        } else if is_config_node {
            self.configured.remove(POLICY);
        }
        let kind = if is_config_node { MemberKind::ConfigNode } else { MemberKind::DataNode };
        let seed = match kind {
            MemberKind::ConfigNode => process.value("cn_seed_config_node"),
            MemberKind::DataNode => process.value("dn_seed_config_node"),
        };
        let process = StartParameters {
            kind,
            address: process.address.clone(),
            ports: Ports::default_for(kind),
            data: process.data.clone(),
            seed: strip_port(seed).to_owned(),
            is_read_only: process.value(STATUS_VARIABLE) == READ_ONLY,
            version: process.version(),
        };
        Self::member_up(self, &process, now_ms);
    }

    fn member_down(&mut self, address: &str, now_ms: u64) {
        Self::member_down(self, address, now_ms);
    }

    fn is_ready(&self, address: &str, now_ms: u64) -> bool {
        self.cluster_at(address).is_port_open(address, now_ms)
    }

    fn password(&self) -> Option<Option<&str>> {
        match &self.password {
            RootPassword::Declared => None,
            RootPassword::VendorDefault => Some(None),
            RootPassword::Set(password) => Some(Some(password)),
        }
    }

    fn serves(&self, address: &str, now_ms: u64) -> bool {
        Self::is_serving(self.cluster_at(address), address, now_ms)
    }

    fn lists_host(&self, host: &str, now_ms: u64) -> bool {
        Self::lists_host(self, host, now_ms)
    }

    fn departing_hosts(&self) -> Vec<&str> {
        Self::departing_hosts(self).collect()
    }

    fn removal_reaction(&self, address: &str, now_ms: u64) -> Option<RemovalReaction> {
        if self.should_exit(address, now_ms) {
            Some(RemovalReaction::Exits)
        } else {
            self.is_removed(address, now_ms).then_some(RemovalReaction::StopsResponding)
        }
    }

    fn has_pending_work(&self) -> bool {
        Self::has_pending_work(self)
    }

    fn finish_due(&mut self, now_ms: u64) {
        Self::finish_due(self, now_ms);
    }

    fn answer(&mut self, recipient: &str, statement: &Statement, now_ms: u64) -> Option<Answer> {
        Self::respond(self, recipient, statement, now_ms)
    }

    fn load(&mut self, load: Load) -> Result<(), LoadError> {
        Self::load(self, load)
    }

    fn census(&self) -> Census {
        super::census::take(self)
    }

    fn stored_bytes(&self) -> BTreeMap<&str, u64> {
        let mut stored: BTreeMap<&str, u64> = BTreeMap::new();
        for region in self.regions.0.iter() {
            for node in region.holders().filter_map(|id| self.nodes.get(&id)) {
                let bytes = stored.entry(&node.address).or_default();
                *bytes = bytes.saturating_add(region.bytes);
            }
        }
        stored
    }
}
