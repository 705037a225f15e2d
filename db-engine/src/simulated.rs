//! One interface to the simulators of all engines.
//!
//! The sandbox and the mock database server of the live tests run the same simulators.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::admission::Admission;
use crate::census::Census;
use crate::cluster::EngineKind;
use crate::drivers::driver;
use crate::engine::{StopDelay, Topology};
use crate::iotdb::sim::IotdbSim;
use crate::kaiwudb::sim::KaiwudbSim;
use crate::placement::replica_map::ReplicaMap;
pub use crate::placement::replica_map::{Load, LoadError};
use crate::process::FollowerFault;
pub use crate::process::{
    DatabaseProcess, ProcessKind, RemovalReaction, RestoredOptions, environment, variable,
};
use crate::process::{SimulatedRestoreError, Simulation};
use crate::statement::{Answer, Statement};
use crate::tdengine::sim::TdengineSim;

/// A simulated cluster. Times are milliseconds on any monotonic clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Simulated {
    Iotdb(IotdbSim),
    Tdengine(TdengineSim),
    Kaiwudb(KaiwudbSim),
}

impl Simulated {
    /// Creates a cluster for the engine of its first process. The cluster is not bootstrapped yet.
    pub fn new(first: &DatabaseProcess, id: &str, build_info: &str) -> Self {
        match first.kind.engine() {
            EngineKind::Iotdb => Self::Iotdb(IotdbSim::from_first_process(first, id, build_info)),
            EngineKind::Tdengine => Self::Tdengine(TdengineSim::from_first_process(first, id)),
            EngineKind::Kaiwudb(variant) => {
                Self::Kaiwudb(KaiwudbSim::new(variant, id, &first.version()))
            }
        }
    }

    fn inner(&self) -> &dyn Simulation {
        match self {
            Self::Iotdb(sim) => sim,
            Self::Tdengine(sim) => sim,
            Self::Kaiwudb(sim) => sim,
        }
    }

    fn inner_mut(&mut self) -> &mut dyn Simulation {
        match self {
            Self::Iotdb(sim) => sim,
            Self::Tdengine(sim) => sim,
            Self::Kaiwudb(sim) => sim,
        }
    }

    fn admission(&mut self) -> &mut Admission {
        match self {
            Self::Iotdb(sim) => &mut sim.admission,
            Self::Tdengine(sim) => &mut sim.admission,
            Self::Kaiwudb(sim) => &mut sim.admission,
        }
    }

    /// Returns the IoTDB simulator, the only one that models asynchronous replication and each
    /// replica's rows. Otherwise `None`.
    pub fn replicating(&self) -> Option<&IotdbSim> {
        match self {
            Self::Iotdb(sim) => Some(sim),
            Self::Tdengine(_) | Self::Kaiwudb(_) => None,
        }
    }

    /// Makes the replicas on host `name` miss some rows without any replication lag, if the engine
    /// replicates asynchronously.
    pub fn lose_batch(&mut self, name: &str) {
        if let Self::Iotdb(sim) = self {
            sim.lose_batch(name);
        }
    }

    /// Keeps the Raft followers on a member behind their leaders.
    pub fn hold_back_followers(&mut self, address: &str, fault: FollowerFault) {
        match self {
            Self::Tdengine(sim) if fault == FollowerFault::Stuck => sim.diverge_followers(address),
            Self::Tdengine(sim) if fault == FollowerFault::Blocking => sim.block_leaders(address),
            Self::Kaiwudb(_) if fault == FollowerFault::Blocking => {}
            Self::Kaiwudb(sim) => sim.hold_back_followers(address, fault),
            Self::Tdengine(_) | Self::Iotdb(_) => {}
        }
    }

    /// Records that the process at `address` was killed or its node lost power. Call
    /// [`Self::member_down`] afterwards.
    pub fn member_killed(&mut self, address: &str, _now_ms: u64) {
        match self {
            Self::Iotdb(sim) => sim.member_killed(address),
            Self::Tdengine(sim) => sim.member_killed(address),
            Self::Kaiwudb(_) => {}
        }
    }

    /// Makes the simulated cluster a copy of an observed one, with the same cluster and member ids.
    /// Member removals that were in progress restart at `now_ms`.
    pub fn adopt_topology(&mut self, observed: &Topology, now_ms: u64) {
        self.inner_mut().adopt_topology(observed, now_ms);
    }

    pub fn adopt_replicas(&mut self, observed: &ReplicaMap) {
        self.inner_mut().adopt_replicas(observed);
    }

    pub fn member_up(&mut self, process: &DatabaseProcess, now_ms: u64) {
        // A rejected process keeps running outside the cluster, and never becomes ready.
        if self.admission().admit(driver(process.kind.engine()), process) {
            self.inner_mut().member_up(process, now_ms);
        }
    }

    /// Records that the process at `address` exited, for any reason.
    pub fn member_down(&mut self, address: &str, now_ms: u64) {
        self.admission().note_exit(address);
        self.inner_mut().member_down(address, now_ms);
    }

    /// The pod at this address was deleted, so its DNS name no longer resolves.
    pub fn dns_removed(&mut self, address: &str, now_ms: u64) {
        self.admission().note_exit(address);
        self.inner_mut().dns_removed(address, now_ms);
    }

    /// Records that a pod exists at `address` again. Its database process may not be running yet.
    pub fn dns_restored(&mut self, address: &str, now_ms: u64) {
        self.inner_mut().dns_restored(address, now_ms);
    }

    /// Whether other members still need the DNS name of an exited process, so that its pod should
    /// delay stopping.
    pub fn needs_dns_name(&self, address: &str, delay: StopDelay, now_ms: u64) -> bool {
        self.inner().needs_dns_name(address, delay, now_ms)
    }

    /// Whether the process passes its readiness probe: a ConfigNode after it joins, a DataNode when
    /// it accepts clients, and a dnode as soon as it runs, even if it is not listed.
    pub fn is_ready(&self, address: &str, now_ms: u64) -> bool {
        self.inner().is_ready(address, now_ms)
    }

    /// Whether the default user still has the vendor's password. False if tsinfra sets no password
    /// for this engine.
    pub fn has_default_password(&self) -> bool {
        self.inner().password() == Some(None)
    }

    /// The default user's password, if it was changed.
    pub fn password(&self) -> Option<&str> {
        self.inner().password().flatten()
    }

    /// Whether the process at this address responds to statements.
    pub fn serves(&self, address: &str, now_ms: u64) -> bool {
        self.inner().serves(address, now_ms)
    }

    /// Whether the cluster lists a member on this host. The short host name is enough.
    pub fn lists_host(&self, host: &str, now_ms: u64) -> bool {
        self.inner().lists_host(host, now_ms)
    }

    /// The short host names of the members being removed whose processes exit or stop responding as
    /// a result.
    pub fn departing_hosts(&self) -> Vec<&str> {
        self.inner().departing_hosts()
    }

    /// Whether the process at `address` exits or stops responding because its member is removed.
    /// `None` if it does neither.
    pub fn removal_reaction(&self, address: &str, now_ms: u64) -> Option<RemovalReaction> {
        self.inner().removal_reaction(address, now_ms)
    }

    /// True if a simulated operation, such as a member removal, is running and needs only time to
    /// finish.
    pub fn has_pending_work(&self) -> bool {
        self.inner().has_pending_work()
    }

    pub fn finish_due(&mut self, now_ms: u64) {
        self.inner_mut().finish_due(now_ms);
    }

    /// The response of the member at `address`, or `None` if it does not respond.
    pub fn answer(&mut self, address: &str, statement: &Statement, now_ms: u64) -> Option<Answer> {
        self.inner_mut().answer(address, statement, now_ms)
    }

    /// Creates a database unless it exists, as a restore does.
    ///
    /// # Errors
    /// Why the cluster cannot create the database.
    pub fn restore_database(
        &mut self,
        name: &str,
        options: RestoredOptions,
    ) -> Result<(), SimulatedRestoreError> {
        match self {
            Self::Iotdb(sim) => sim.restore_database(name),
            Self::Tdengine(sim) => return sim.restore_database(name, options),
            Self::Kaiwudb(sim) => sim.restore_database(name, options.is_relational),
        }
        Ok(())
    }

    /// Adds a data region of `bytes` to a database, if the engine creates regions for the files
    /// that it loads (IoTDB).
    ///
    /// # Errors
    /// Why the cluster cannot create the region.
    pub fn restore_region(
        &mut self,
        database: &str,
        bytes: u64,
    ) -> Result<(), SimulatedRestoreError> {
        match self {
            Self::Iotdb(sim) => sim.restore_region(database, bytes),
            Self::Tdengine(_) | Self::Kaiwudb(_) => Ok(()),
        }
    }

    /// The number and the size of the loaded groups, if they belong to no database (KaiwuDB).
    pub fn loaded_ranges(&self) -> Option<(u64, u64)> {
        match self {
            Self::Kaiwudb(sim) => Some(sim.loaded_ranges()),
            Self::Iotdb(_) | Self::Tdengine(_) => None,
        }
    }

    /// Writes data until the cluster has the requested regions.
    pub fn load(&mut self, load: Load) -> Result<(), LoadError> {
        self.inner_mut().load(load)
    }

    /// Writes more time partitions for the devices of the loaded databases (IoTDB).
    pub fn append(&mut self, partitions: u64) -> Result<(), LoadError> {
        let Self::Iotdb(sim) = self else { return Err(LoadError::NoPartitions) };
        sim.append(partitions)
    }

    pub fn census(&self) -> Census {
        self.inner().census()
    }

    /// Like [`Self::census`], with KaiwuDB's automatic moves since its last event.
    pub fn census_at(&self, now_ms: u64) -> Census {
        let Self::Kaiwudb(sim) = self else { return self.census() };
        sim.census_at(now_ms)
    }

    /// The bytes of loaded data on each member, by address.
    pub fn stored_bytes(&self) -> BTreeMap<&str, u64> {
        self.inner().stored_bytes()
    }
}
