//! The `Simulation` implementation for KaiwuDB, which receives process starts, stops and
//! statements.

use std::collections::BTreeMap;

use super::statements::trimmed_text;
use super::{JOIN_MS, KaiwudbSim};
use crate::census::Census;
use crate::engine::Topology;
use crate::kaiwudb::compute::LOCALITY;
use crate::placement::replica_map::{Load, LoadError};
use crate::process::{DatabaseProcess, Simulation};
use crate::statement::{Answer, Statement};
use crate::topology::{host, strip_port};
use crate::workload::{
    NODE_LOCALITY, NODE_VARIABLE, NODE_ZONES_VARIABLE, POOL_VARIABLE, ZONE_VARIABLE,
};

impl Simulation for KaiwudbSim {
    fn adopt_topology(&mut self, observed: &Topology, now_ms: u64) {
        self.adopt(observed, now_ms);
    }

    fn member_up(&mut self, process: &DatabaseProcess, now_ms: u64) {
        let version = process.version();
        if !version.is_empty() {
            self.versions.insert(process.address.clone(), version.clone());
            self.version = version;
        }
        if process
            .env
            .get(self.dialect().program.locality_variable)
            .is_some_and(|locality| locality == LOCALITY)
        {
            self.compute_nodes.insert(process.address.clone())
        } else {
            self.compute_nodes.remove(&process.address)
        };
        let mut zone = process.value(ZONE_VARIABLE);
        if zone.is_empty() {
            let prefix = format!("{}=", process.value(NODE_VARIABLE));
            let mut entries = process.value(NODE_ZONES_VARIABLE).split(' ');
            zone = entries.find_map(|entry| entry.strip_prefix(&prefix)).unwrap_or_default();
        }
        let node = format!("{NODE_LOCALITY}{}", process.value(NODE_VARIABLE));
        let argument = format!("--locality={NODE_LOCALITY}");
        if process.arguments.iter().any(|word| word.starts_with(&argument)) {
            zone = &node;
        }
        match zone {
            "" => self.zones.remove(&process.address),
            zone => self.zones.insert(process.address.clone(), zone.to_owned()),
        };
        match process.value(POOL_VARIABLE) {
            "" => self.pools.remove(&process.address),
            pool => self.pools.insert(process.address.clone(), pool.to_owned()),
        };
        if let Some(join) = process.argument("--join=") {
            let hosts = join.split(',').map(|endpoint| host(strip_port(endpoint)).to_owned());
            self.join_hosts.insert(process.address.clone(), hosts.collect());
        }
        self.start_process(&process.address, &process.data, now_ms);
    }

    fn member_down(&mut self, address: &str, now_ms: u64) {
        self.stop_process(address, now_ms);
    }

    fn is_ready(&self, address: &str, now_ms: u64) -> bool {
        self.running_node(address).is_some_and(|node| now_ms >= node.changed_ms + JOIN_MS)
    }

    fn password(&self) -> Option<Option<&str>> {
        Some(self.password.as_deref())
    }

    fn serves(&self, address: &str, _: u64) -> bool {
        self.running_node(address).is_some() || self.waiting.contains_key(address)
    }

    fn lists_host(&self, host: &str, _: u64) -> bool {
        self.is_listed(host)
    }

    fn has_pending_work(&self) -> bool {
        self.is_moving()
    }

    fn finish_due(&mut self, now_ms: u64) {
        self.move_replicas(now_ms);
        self.admit_waiting(now_ms);
    }

    fn answer(&mut self, recipient: &str, statement: &Statement, now_ms: u64) -> Option<Answer> {
        self.reply(recipient, trimmed_text(statement), now_ms)
    }

    fn load(&mut self, load: Load) -> Result<(), LoadError> {
        self.load_data(load)
    }

    /// Assumes that every replica has the average size of all ranges.
    fn census(&self) -> Census {
        super::census::take(self)
    }

    fn stored_bytes(&self) -> BTreeMap<&str, u64> {
        let average = self.data_ranges.saturating_mul(self.bytes_each) / self.ranges.max(1);
        let nodes = self.nodes.values();
        nodes.map(|node| (node.address.as_str(), node.replicas.saturating_mul(average))).collect()
    }
}
