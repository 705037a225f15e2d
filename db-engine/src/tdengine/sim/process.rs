//! The `Simulation` implementation for TDengine, which maps container processes to simulated
//! dnodes.

use std::collections::BTreeMap;

use super::{DnodeProcess as Dnode, Entrypoint, TdengineBootstrap, TdengineSim};
use crate::backup::fingerprint::fnv1a;
use crate::census::Census;
use crate::engine::{StopDelay, Topology};
use crate::placement::replica_map::ReplicaMap;
use crate::placement::replica_map::{Load, LoadError};
use crate::process::{DatabaseProcess, Simulation};
use crate::statement::{Answer, Statement};
use crate::tdengine::globals;
use crate::tdengine::settings::env_name;
use crate::tdengine::workload::CLUSTER_ID;
use crate::topology::strip_port;

/// The default `supportVnodes` on a small host: twice the number of cores, plus five
/// (`tsNumOfSupportVnodes` in the server's `tglobal.c`).
const SUPPORT_VNODES: u32 = 13;

/// Hashes a cluster ID string to the numeric ID that TDengine needs (62 bits of FNV-1a).
fn numeric_cluster_id(id: &str) -> i64 {
    i64::try_from(fnv1a(id.bytes()) >> 2).unwrap_or_default()
}

impl TdengineSim {
    /// Creates a cluster, not yet bootstrapped, from the settings of its first process.
    pub(crate) fn from_first_process(first: &DatabaseProcess, id: &str) -> Self {
        let bootstrap = TdengineBootstrap {
            cluster_id: numeric_cluster_id(id),
            version: first.version(),
            is_enterprise: first.is_enterprise(),
            seed: strip_port(first.value("TAOS_FIRST_EP")).to_owned(),
        };
        let setting = |(name, _, default): (&str, _, &str)| {
            let value = first
                .env
                .get(&env_name(name))
                .map_or(default, |declared| globals::normalize(declared));
            (name.to_owned(), globals::display_value(value, default))
        };
        Self { seed_settings: globals::all().map(setting).collect(), ..Self::new(bootstrap) }
    }
}

impl Simulation for TdengineSim {
    fn adopt_topology(&mut self, observed: &Topology, now_ms: u64) {
        Self::adopt_topology(self, observed, now_ms);
    }

    fn adopt_replicas(&mut self, observed: &ReplicaMap) {
        self.adopt_sizes(observed);
    }

    fn member_up(&mut self, process: &DatabaseProcess, now_ms: u64) {
        self.set_version(process.version());
        self.versions.insert(process.address.clone(), process.version());
        let dnode = Dnode {
            address: process.address.clone(),
            data: process.data.clone(),
            support_vnodes: process.number("TAOS_SUPPORT_VNODES", SUPPORT_VNODES),
            password: process.password(),
            entrypoint: match process.env.get(CLUSTER_ID) {
                Some(id) => Entrypoint::Tsinfra { has_cluster_id: !id.is_empty() },
                None => Entrypoint::Vendor,
            },
        };

        // A pool migration gives the members another seed node.
        let seed = process.env.get("TAOS_FIRST_EP").map(|endpoint| strip_port(endpoint));
        let own_seed = seed.filter(|seed| *seed != self.bootstrap.seed).map(str::to_owned);
        self.hosts.entry(process.address.clone()).or_default().seed = own_seed;
        Self::member_up(self, &dnode, now_ms);
    }

    fn member_down(&mut self, address: &str, now_ms: u64) {
        Self::member_down(self, address, now_ms);
    }

    fn dns_removed(&mut self, address: &str, now_ms: u64) {
        Self::dns_removed(self, address, now_ms);
    }

    fn dns_restored(&mut self, address: &str, now_ms: u64) {
        Self::dns_restored(self, address, now_ms);
    }

    fn needs_dns_name(&self, address: &str, delay: StopDelay, now_ms: u64) -> bool {
        Self::needs_dns_name(self, address, delay, now_ms)
    }

    fn is_ready(&self, address: &str, now_ms: u64) -> bool {
        self.passes_check(address, now_ms) && Self::is_serving(self, address, now_ms)
    }

    fn password(&self) -> Option<Option<&str>> {
        Some(Self::password(self))
    }

    fn serves(&self, address: &str, now_ms: u64) -> bool {
        Self::is_serving(self, address, now_ms)
    }

    fn lists_host(&self, host: &str, now_ms: u64) -> bool {
        Self::lists_host(self, host, now_ms)
    }

    // The default `removal_reaction` and `departing_hosts` apply: a dropped dnode keeps running, so
    // no process exits.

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
        for cluster in &self.clusters {
            for vgroup in cluster.vgroups.values() {
                let dnodes =
                    vgroup.vnodes.iter().filter_map(|vnode| cluster.dnodes.get(&vnode.dnode));
                for dnode in dnodes {
                    let address = dnode.endpoint.split(':').next().unwrap_or_default();
                    let bytes = stored.entry(address).or_default();
                    *bytes = bytes.saturating_add(vgroup.bytes);
                }
            }
        }
        stored
    }
}
