//! A simulated TDengine cluster: its membership, transactions and responses. It is plain data and
//! reads no clock.
//!
//! The sandbox uses it directly, and the live tests use it behind a mock REST endpoint. Unless
//! noted, the behaviour was recorded from TSDB-OSS 3.3.7.5; the caller's version string is only
//! reported. Rows are not simulated. A change is acknowledged once its checks pass and then runs in
//! simulated time, whereas the real server responds at the end.

mod census;
mod changes;
mod checkpoints;
mod cluster;
mod dnodes;
mod hosts;
mod load;
mod mnodes;
mod allocator;
mod process;
mod errors;
mod timelines;
mod adopt;
mod files;
mod start;
mod statements;
mod tables;
mod transactions;
mod vgroups;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use cluster::TdengineCluster;
use dnodes::PORT;
use errors::TdengineError;
pub use files::MnodeFiles;
use hosts::{CHECK_MS, DnodeIdentity, Host};
use serde::{Deserialize, Serialize};
pub use start::Entrypoint;
use statements::TdengineChange;

use crate::admission::Admission;
use crate::engine::{self, StopDelay};
use crate::statement::{Answer, Statement};
use crate::tdengine::globals;
use crate::topology::strip_port;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TdengineBootstrap {
    /// The ID of the first simulated cluster. Each further bootstrap adds 1, whereas real TDengine
    /// picks random IDs.
    pub cluster_id: i64,
    /// The release that every server reports.
    pub version: String,
    /// Whether this is the enterprise edition. Its only simulated feature is vgroup splitting,
    /// modelled on the source code.
    pub is_enterprise: bool,
    /// The host of `firstEp`: the seed node, which bootstraps the cluster and which other nodes
    /// contact to join.
    #[serde(rename = "first")]
    pub seed: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnodeProcess {
    /// The host name, without the port.
    pub address: String,
    /// The identity of the data directory. A new identity means a new, empty directory.
    pub data: String,
    /// The effective value of `supportVnodes`.
    pub support_vnodes: u32,
    /// The password that the entrypoint logs in with, or `None` for the vendor's default.
    pub password: Option<String>,
    pub entrypoint: Entrypoint,
}

/// A simulated TDengine cluster. Times are milliseconds on any monotonic clock of the caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TdengineSim {
    #[serde(default)]
    pub(crate) admission: Admission,
    #[serde(rename = "founding")]
    bootstrap: TdengineBootstrap,
    /// The hosts, keyed by address.
    hosts: BTreeMap<String, Host>,
    /// The release that each host last started, by address.
    #[serde(default)]
    versions: BTreeMap<String, String>,
    /// The clusters in bootstrap order. There are several only if the seed node lost its data.
    clusters: Vec<TdengineCluster>,
    /// The time at which each host's entrypoint next polls the seed node.
    #[serde(rename = "entries")]
    entrypoint_polls: BTreeSet<(u64, String)>,
    /// The hosts whose entrypoint is waiting for the seed node to run, or for its cluster to accept
    /// changes.
    waiting: BTreeSet<String>,
    /// The global settings in the environment of the first member.
    #[serde(rename = "first_settings", default, skip_serializing_if = "BTreeMap::is_empty")]
    seed_settings: BTreeMap<String, String>,
    /// True if the cluster's ID is that of a backup, so that no member bootstraps.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_files: bool,
}

impl TdengineSim {
    /// Creates a cluster that has not been bootstrapped yet.
    pub fn new(bootstrap: TdengineBootstrap) -> Self {
        Self {
            admission: Admission::default(),
            bootstrap,
            hosts: BTreeMap::new(),
            versions: BTreeMap::new(),
            clusters: Vec::new(),
            entrypoint_polls: BTreeSet::new(),
            waiting: BTreeSet::new(),
            seed_settings: BTreeMap::new(),
            awaits_files: false,
        }
    }

    /// Handles the start of a member's container.
    ///
    /// Under the vendor's entrypoint, an empty seed node bootstraps a cluster. Any other empty
    /// member waits for the seed node, tries once to create its dnode, and then starts its server.
    /// A member with existing data resumes as its old dnode, even if that was dropped. A container
    /// with a wrong password crash-loops until the password is valid. The seed node's password
    /// replaces the vendor's default.
    pub fn member_up(&mut self, process: &DnodeProcess, now_ms: u64) {
        self.finish_due(now_ms);
        let address = &process.address;
        if self.hosts.get(address).is_some_and(|host| host.up && host.data == process.data) {
            return;
        }
        self.member_down(address, now_ms);
        let host = self.hosts.entry(address.clone()).or_default();
        host.data.clone_from(&process.data);
        (host.support_vnodes, host.up) = (process.support_vnodes, true);
        host.password.clone_from(&process.password);
        host.entrypoint = process.entrypoint;
        host.up_ms = now_ms;
        let sets_password = *address == self.bootstrap.seed && host.entrypoint.is_vendor();
        if let Some(identity) = host.identity().filter(|_| sets_password) {
            let valid = &mut self.clusters[identity.cluster].password;
            *valid = valid.take().or_else(|| process.password.clone());
        }
        self.dns_restored(address, now_ms);
        self.entrypoint_polls.insert((now_ms, address.clone()));
        self.finish_due(now_ms);
    }

    /// Handles the exit of the container at `address`, clean or not. Its dnode stays registered.
    pub fn member_down(&mut self, address: &str, now_ms: u64) {
        self.finish_due(now_ms);
        self.waiting.remove(address);
        let Some(host) = self.hosts.get_mut(address).filter(|host| host.up) else { return };
        (host.up, host.taosd_ms, host.adapter_ms) = (false, None, None);
        let Some(identity) = host.identity() else { return };
        let cluster = &mut self.clusters[identity.cluster];
        cluster.stop_dnode(identity.dnode, now_ms);
        let mismatched =
            cluster.dnodes.values_mut().find(|dnode| dnode.has_id_mismatch && dnode.is_on(address));
        mismatched.into_iter().for_each(|dnode| dnode.has_id_mismatch = false);
    }

    /// Records that the process at `address` was killed. Call [`Self::member_down`] afterwards.
    pub fn member_killed(&mut self, address: &str) {
        if let Some(identity) = self.hosts.get(address).and_then(Host::identity) {
            self.clusters[identity.cluster].checkpoints.record_crash(identity.dnode);
        }
    }

    /// Makes the vgroups that `address` leads unavailable: no follower takes the leader's log, so
    /// the leader never finishes restoring. A restart of the leader ends the fault (recorded).
    pub fn block_leaders(&mut self, address: &str) {
        self.clusters.iter_mut().for_each(|cluster| cluster.block_leaders(address));
    }

    /// Makes the followers at `address` stuck, as after a restore of independent volume snapshots.
    pub fn diverge_followers(&mut self, address: &str) {
        self.clusters.iter_mut().for_each(|cluster| cluster.diverge_followers(address));
    }

    /// Handles the deletion of the pod at `address`, whose DNS name stops resolving.
    pub fn dns_removed(&mut self, address: &str, now_ms: u64) {
        self.member_down(address, now_ms);
        self.hosts.entry(address.to_owned()).or_default().remove_dns_name();
    }

    /// Handles the creation of a pod at `address`. The pod's DNS name starts to resolve after a
    /// delay.
    pub fn dns_restored(&mut self, address: &str, now_ms: u64) {
        let host = self.hosts.get_mut(address);
        if let Some(at) = host.and_then(|host| host.add_dns_name(now_ms)) {
            self.wake(at);
        }
    }

    /// True if the stopping pod at `address` must keep running until an mnode election ends. The
    /// pod keeps its DNS name resolvable, because a leader that is elected while a peer's name does
    /// not resolve hangs.
    pub fn needs_dns_name(&self, address: &str, delay: StopDelay, now_ms: u64) -> bool {
        let now = self.as_of(now_ms);
        let identity = now.hosts.get(address).and_then(Host::identity);
        identity.is_some_and(|identity| {
            now.clusters[identity.cluster].needs_dns_name(identity.dnode, delay)
        })
    }

    /// True if the cluster lists the dnode at `address` as `ready`, and that dnode uses the host's
    /// current data directory.
    pub fn has_joined(&self, address: &str, now_ms: u64) -> bool {
        let now = self.as_of(now_ms);
        let Some(identity) = now.hosts.get(address).and_then(Host::identity) else { return false };
        let cluster = &now.clusters[identity.cluster];
        let dnode = cluster
            .dnodes
            .get(&identity.dnode)
            .filter(|dnode| dnode.generation == identity.generation);
        dnode.is_some_and(|dnode| dnode.status(cluster.elected_ms, now_ms).0 == "ready")
    }

    /// Returns whether `taos --check` reports a running server at `address`. It also does on a
    /// dropped dnode.
    pub fn passes_check(&self, address: &str, now_ms: u64) -> bool {
        self.as_of(now_ms).hosts.get(address).is_some_and(|host| host.passes_check(now_ms))
    }

    pub fn set_version(&mut self, version: String) {
        self.bootstrap.version = version;
    }

    /// Returns the password of `root`, or `None` if it is the vendor's default.
    pub fn password(&self) -> Option<&str> {
        self.clusters.last()?.password.as_deref()
    }

    /// True if the taosAdapter at `address` accepts requests. The requests get a response only if
    /// the mnodes have a leader.
    pub fn is_serving(&self, address: &str, now_ms: u64) -> bool {
        self.as_of(now_ms).hosts.get(address).is_some_and(|host| host.adapter_ms.is_some())
    }

    /// Returns whether a dnode is registered on `host`, a host name without its domain.
    pub fn lists_host(&self, host: &str, now_ms: u64) -> bool {
        let now = self.as_of(now_ms);
        let mut dnodes = now.clusters.iter().flat_map(|cluster| cluster.dnodes.values());
        dnodes.any(|dnode| engine::host(&dnode.endpoint) == host)
    }

    /// Returns whether the dnode at `address` was dropped but its process is still running. It can
    /// rejoin only with a new data directory; a restart is not enough.
    pub fn is_removed(&self, address: &str, now_ms: u64) -> bool {
        let now = self.as_of(now_ms);
        let host = now.hosts.get(address).filter(|host| host.up);
        let identity = host.and_then(Host::identity);
        identity.is_some_and(|identity| {
            !now.clusters[identity.cluster].dnodes.contains_key(&identity.dnode)
        })
    }

    /// True if a simulated operation needs only time to finish. Operations that wait for a member
    /// to start do not count.
    pub fn has_pending_work(&self) -> bool {
        !self.entrypoint_polls.is_empty()
            || self.clusters.iter().any(|cluster| !cluster.events.is_empty())
    }

    pub fn finish_due(&mut self, now_ms: u64) {
        while let Some((at, index)) = self.next_event().filter(|(at, _)| *at <= now_ms) {
            if let Some(index) = index {
                let previous_leader = self.clusters[index].leader;
                if self.clusters[index].process_next_event() {
                    self.hang_if_peer_unresolved(index, previous_leader, at);
                    self.resume_waiting(index, at);
                } else if self.clusters[index]
                    .transactions
                    .values()
                    .all(|transaction| transaction.ended)
                {
                    // An empty member waits until its predecessor is dropped, or until it can be
                    // registered.
                    self.wake(at);
                }
            } else if let Some((_, address)) = self.entrypoint_polls.pop_first() {
                self.run_entrypoint(&address, at);
            }
        }
    }

    /// Returns the response of the taosAdapter at `recipient`, or `None` if it is not listening or
    /// gets no response. A change that gets no response for lack of an mnode quorum runs when
    /// quorum returns.
    pub fn respond(
        &mut self,
        recipient: &str,
        statement: &Statement,
        now_ms: u64,
    ) -> Option<Answer> {
        self.finish_due(now_ms);
        if !self.is_serving(recipient, now_ms) {
            return None;
        }
        let index = self.reachable_cluster(recipient)?;
        let cluster = &mut self.clusters[index];
        let text = statement.text.trim().trim_end_matches(';').trim_end();
        let version = self.versions.get(recipient).unwrap_or(&self.bootstrap.version).clone();
        let server = TdengineBootstrap { version, ..self.bootstrap.clone() };
        if let Some(table) = tables::table(text, &server, cluster, now_ms) {
            return Some(Answer::ResultTable(table));
        }
        let change = match statements::parse(text) {
            Ok(change) => change,
            Err(refusal) => return Some(refusal),
        };
        if !cluster.can_change() {
            cluster.queued_statements.push(text.to_owned());
            return None;
        }
        let result =
            (0..statement.times()).try_for_each(|_| self.change(index, change.clone(), now_ms));
        Some(match result {
            Ok(()) => Answer::Accepted,
            Err(refusal) => refusal.into(),
        })
    }

    /// Returns the simulation as of `now_ms`, cloning it if events are due by then.
    fn as_of(&self, now_ms: u64) -> Cow<'_, Self> {
        if self.next_event().is_none_or(|(at, _)| at > now_ms) {
            return Cow::Borrowed(self);
        }
        let mut later = self.clone();
        later.finish_due(now_ms);
        Cow::Owned(later)
    }

    /// Returns the time of the next simulated event and the index of its cluster. The index is
    /// `None` if the event is a container entrypoint that polls the seed node.
    fn next_event(&self) -> Option<(u64, Option<usize>)> {
        let entry = self.entrypoint_polls.first().map(|(at, _)| (*at, None));
        let due = |(index, cluster): (usize, &TdengineCluster)| {
            Some((cluster.events.first()?.0, Some(index)))
        };
        self.clusters.iter().enumerate().filter_map(due).chain(entry).min()
    }

    /// Returns the cluster that a host's taosAdapter reaches: the host's own if it has a leader,
    /// else the seed node's (recorded).
    fn reachable_cluster(&self, address: &str) -> Option<usize> {
        let identities =
            [address, &self.bootstrap.seed].map(|host| self.hosts.get(host)?.identity());
        let mut indexes = identities.into_iter().flatten().map(|identity| identity.cluster);
        indexes.find(|index| self.clusters[*index].has_leader())
    }

    /// Makes every waiting container entrypoint check again at time `at` whether it can continue.
    fn wake(&mut self, at: u64) {
        let waiting = std::mem::take(&mut self.waiting);
        self.entrypoint_polls.extend(waiting.into_iter().map(|address| (at, address)));
    }

    /// Marks a newly elected mnode leader as stuck if it cannot resolve the name of another dnode.
    fn hang_if_peer_unresolved(&mut self, index: usize, previous_leader: Option<i64>, now_ms: u64) {
        let Some(leader) =
            self.clusters[index].leader.filter(|leader| previous_leader != Some(*leader))
        else {
            return;
        };
        self.clusters[index].is_stuck = self.dnodes_resolve_ms(index, leader) > now_ms;
    }

    /// Returns the time from which the DNS names of all dnodes but `dnode` resolve.
    fn dnodes_resolve_ms(&self, index: usize, dnode: i64) -> u64 {
        let others = self.clusters[index].dnodes.iter().filter(|(id, _)| **id != dnode);
        self.resolve_ms(others.map(|(_, other)| other.endpoint.as_str()))
    }

    /// Returns the time from which the DNS names of all mnodes resolve, ignoring the mnode on
    /// `dnode`.
    fn mnodes_resolve_ms(&self, index: usize, dnode: i64) -> u64 {
        self.resolve_ms(self.clusters[index].other_mnode_endpoints(dnode))
    }

    fn resolve_ms<'a>(&self, endpoints: impl Iterator<Item = &'a str>) -> u64 {
        let resolve_times =
            endpoints.filter_map(|endpoint| self.hosts.get(strip_port(endpoint))?.resolves_ms);
        resolve_times.max().unwrap_or(0)
    }

    /// Resumes the entrypoints and statements that were waiting for a cluster's mnodes.
    fn resume_waiting(&mut self, index: usize, now_ms: u64) {
        self.wake(now_ms);
        if self.clusters[index].can_change() {
            for text in std::mem::take(&mut self.clusters[index].queued_statements) {
                if let Ok(change) = statements::parse(&text) {
                    // The client has disconnected, so any error is dropped.
                    let _ = self.change(index, change, now_ms);
                }
            }
        }
    }

    fn change(
        &mut self,
        index: usize,
        change: TdengineChange,
        now_ms: u64,
    ) -> Result<(), TdengineError> {
        if matches!(change, TdengineChange::Split(_)) && !self.bootstrap.is_enterprise {
            // The community edition accepts the statement but does nothing (recorded).
            return Ok(());
        }
        let created = match &change {
            TdengineChange::CreateDnode(endpoint) => Some(endpoint.clone()),
            _ => None,
        };
        let wakes = matches!(change, TdengineChange::Password(..) | TdengineChange::DropDnode(..));
        let never_ends = matches!(change, TdengineChange::Setting(..))
            && globals::has_endless_transaction(&self.bootstrap.version);
        let entries = self.clusters[index].log_entries(&change);
        self.clusters[index].change(change, now_ms)?;
        self.clusters[index].append_to_log(entries);
        if never_ends {
            self.clusters[index].begin_endless_transaction(now_ms);
        }
        if wakes {
            self.wake(now_ms);
        }
        let host = created.as_deref().and_then(|endpoint| endpoint.rsplit_once(':'));
        if let Some((address, PORT)) = host {
            self.send_status(address, now_ms);
        }
        Ok(())
    }

    /// True if a container's entrypoint can log in with the password in its environment. Always
    /// true before bootstrap.
    fn can_log_in(&self, address: &str) -> bool {
        let host = self.hosts.get(address);
        let identity = [host, self.hosts.get(&self.bootstrap.seed)];
        let identity = identity.into_iter().flatten().find_map(Host::identity);
        let valid = identity.map(|identity| &self.clusters[identity.cluster].password);
        valid.zip(host).is_none_or(|(valid, host)| *valid == host.password)
    }

    /// Runs a container's entrypoint until it has to wait.
    fn run_entrypoint(&mut self, address: &str, now_ms: u64) {
        let Some(host) = self.hosts.get(address) else { return };
        if !host.up || host.adapter_ms.is_some() {
            return;
        }
        let (is_stopped, identity) = (host.taosd_ms.is_none(), host.identity());
        let entrypoint = host.entrypoint;
        if let Some(DnodeIdentity { cluster, dnode, .. }) = identity
            && self.clusters[cluster].checkpoints.prevent_start(dnode)
        {
            return;
        }
        if entrypoint.is_vendor() && !self.can_log_in(address) {
            self.waiting.insert(address.to_owned());
            return;
        }
        // A restarting server waits until the names of all known mnodes resolve. Observed on
        // 3.3.6.6 to 3.3.7.5.
        let resolve_ms =
            identity.map_or(0, |identity| self.mnodes_resolve_ms(identity.cluster, identity.dnode));
        if is_stopped && resolve_ms > now_ms {
            match resolve_ms {
                u64::MAX => {
                    self.waiting.insert(address.to_owned());
                }
                at => {
                    self.entrypoint_polls.insert((at, address.to_owned()));
                }
            }
            return;
        }
        if !entrypoint.is_vendor() {
            return self.run_start_script(address, now_ms);
        }
        let is_new = identity.is_none() && *address != self.bootstrap.seed;
        if is_stopped && !is_new {
            self.start(address, now_ms);
        }
        let seed = self.hosts.get(&self.bootstrap.seed);
        let seed = seed.and_then(|seed| Some((seed.taosd_ms? + CHECK_MS, seed.identity()?)));
        let Some((responds_ms, DnodeIdentity { cluster, .. })) = seed else {
            self.waiting.insert(address.to_owned());
            return;
        };
        if now_ms < responds_ms {
            self.entrypoint_polls.insert((responds_ms, address.to_owned()));
            return;
        }
        if is_stopped && is_new {
            if !self.clusters[cluster].can_change() {
                self.waiting.insert(address.to_owned());
                return;
            }
            // The vendor's script ignores the result, so a conflicting transaction leaves the dnode
            // uncreated.
            let _ = self.change(cluster, TdengineChange::CreateDnode(endpoint(address)), now_ms);
            self.start(address, now_ms);
        }
        if let Some(host) = self.hosts.get_mut(address) {
            host.adapter_ms = Some(now_ms);
        }
    }

    fn start(&mut self, address: &str, now_ms: u64) {
        let is_seed = address == self.seed_of(address);
        let Some(host) = self.hosts.get_mut(address) else { return };
        host.taosd_ms = Some(now_ms);
        if is_seed {
            self.wake(now_ms + CHECK_MS);
        }
        let Some(host) = self.hosts.get_mut(address) else { return };
        if is_seed && host.identity().is_none() {
            let index = self.clusters.len();
            let later = i64::try_from(index).unwrap_or(i64::MAX);
            let id = self.bootstrap.cluster_id.wrapping_add(later);
            let bootstrapped = TdengineCluster::bootstrap(id, endpoint(address), now_ms);
            let (password, settings) = (host.password.clone(), self.seed_settings.clone());
            self.clusters.push(TdengineCluster { password, settings, ..bootstrapped });
            host.identities.insert(
                host.data.clone(),
                DnodeIdentity { cluster: index, dnode: 1, generation: 1 },
            );
        }
        self.send_status(address, now_ms);
    }

    /// Sends a running server's status message to the mnodes. A server with a new data directory
    /// becomes the dnode that is registered at its endpoint, even if that dnode had data, which is
    /// then missing (`mndProcessStatusReq`).
    fn send_status(&mut self, address: &str, now_ms: u64) {
        let seed = self.hosts.get(&self.bootstrap.seed).and_then(Host::identity);
        self.send_status_to(address, seed.map(|identity| identity.cluster), now_ms);
    }

    /// Sends a server's status message to its mnodes. A server with a new data directory uses the
    /// cluster at index `contacted`.
    fn send_status_to(&mut self, address: &str, contacted: Option<usize>, now_ms: u64) {
        let Some(host) = self.hosts.get_mut(address).filter(|host| host.taosd_ms.is_some()) else {
            return;
        };
        let Some(index) = host.identity().map(|identity| identity.cluster).or(contacted) else {
            return;
        };
        let cluster = &mut self.clusters[index];
        let listed = cluster.by_endpoint(&endpoint(address));
        if host.identity().is_none() {
            let Some((dnode, row)) = listed.and_then(|id| Some((id, cluster.dnodes.get(&id)?)))
            else {
                return;
            };
            let identity = DnodeIdentity { cluster: index, dnode, generation: row.generation + 1 };
            host.identities.insert(host.data.clone(), identity);
        }
        let Some(identity) = host.identity() else { return };
        if listed == Some(identity.dnode) {
            cluster.start_dnode(identity.dnode, identity.generation, host.support_vnodes, now_ms);
        } else if let Some(row) = listed.and_then(|id| cluster.dnodes.get_mut(&id)) {
            row.has_id_mismatch = true;
        }
    }
}

fn endpoint(address: &str) -> String {
    format!("{address}:{PORT}")
}
