//! The state of one simulated cluster: its system tables and its scheduled events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::checkpoints::MnodeCheckpoints;
use super::dnodes::Dnode;
use super::mnodes::{ELECT_MS, JOIN_MS, Mnode, MnodeStage};
use super::transactions::Transaction;
use super::vgroups::Vgroup;
pub(super) use crate::tdengine::options::KEEP_DAYS;

/// The time for which a vgroup has no leader after its leader's process exits. Recorded: 5.8 s.
const LEADERLESS_MS: u64 = 5_800;

/// A cluster that a seed node has bootstrapped. IDs are never reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TdengineCluster {
    pub(super) id: i64,
    #[serde(rename = "founded_ms")]
    pub(super) bootstrapped_ms: u64,
    pub(super) dnodes: BTreeMap<i64, Dnode>,
    pub(super) last_dnode: i64,
    /// The mnodes, keyed by dnode ID.
    pub(super) mnodes: BTreeMap<i64, Mnode>,
    /// The dnode of the mnode leader, if its process is running.
    pub(super) leader: Option<i64>,
    #[serde(rename = "led_ms")]
    pub(super) elected_ms: u64,
    /// Whether the leader was elected while another dnode's name did not resolve. Such a leader
    /// hangs, and the cluster does not respond until its process exits. Observed on 3.3.6.6 to
    /// 3.3.7.5, in 3 of 11 restarts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_stuck: bool,
    #[serde(rename = "led_before", default, skip_serializing_if = "Option::is_none")]
    pub(super) previous_leader: Option<i64>,
    /// The creation time of each qnode, keyed by dnode ID.
    pub(super) qnodes: BTreeMap<i64, u64>,
    /// The creation time of each snode, keyed by dnode ID.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) snodes: BTreeMap<i64, u64>,
    pub(super) databases: BTreeMap<String, TdengineDatabase>,
    /// The options that differ from the defaults or were set explicitly, by database.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) options: BTreeMap<String, BTreeMap<String, String>>,
    /// The vgroups, keyed by ID. The `Arc` avoids copying them each time that a query clones the
    /// cluster.
    pub(super) vgroups: Arc<BTreeMap<i64, Vgroup>>,
    pub(super) last_vgroup: i64,
    pub(super) transactions: BTreeMap<i64, Transaction>,
    pub(super) last_transaction: i64,
    /// The statements that got no response for lack of an mnode quorum. They run when quorum
    /// returns.
    #[serde(rename = "held")]
    pub(super) queued_statements: Vec<String>,
    /// The password of `root`, or `None` for the vendor's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) password: Option<String>,
    /// The global settings that the bootstrap or a statement has set.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) settings: BTreeMap<String, String>,
    /// The dnodes whose mnode has not restarted since another mnode was added while it was a
    /// follower. If elected, such an mnode sends no heartbeats to the added mnode (`syncReconfig`
    /// in `syncMain.c` at 80e229ce), which then calls an election.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) without_heartbeats: BTreeSet<i64>,
    #[serde(default)]
    pub(super) checkpoints: MnodeCheckpoints,
    /// The vgroups whose leader cannot finish restoring, because no follower takes its log.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) blocked_vgroups: BTreeSet<i64>,
    /// The scheduled events, ordered by time.
    #[serde(rename = "due")]
    pub(super) events: BTreeSet<(u64, ClusterEvent)>,
}

/// A row of `ins_databases`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TdengineDatabase {
    pub(super) created_ms: u64,
    pub(super) replicas: u32,
    pub(super) keep_days: u32,
    #[serde(default)]
    pub(super) wal: WalOptions,
    /// True from a shorter retention until `TRIM DATABASE`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_expired_files: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct WalOptions {
    pub(super) level: i64,
    pub(super) fsync_period_ms: i64,
}

impl Default for WalOptions {
    /// Returns TDengine's default write-ahead log options, as recorded from a real server.
    fn default() -> Self {
        Self { level: 1, fsync_period_ms: 3000 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum ClusterEvent {
    /// The mnodes elect a leader if they have none, and resume stalled transactions.
    Mnodes,
    /// An mnode that receives no heartbeats from the leader calls an election.
    Reelection,
    /// Vgroups that have lost their leader elect a new one.
    Vgroups,
    /// A transaction runs its next step.
    Transaction(i64),
}

impl TdengineCluster {
    pub(super) fn empty(id: i64, now_ms: u64) -> Self {
        Self {
            id,
            bootstrapped_ms: now_ms,
            dnodes: BTreeMap::new(),
            last_dnode: 0,
            mnodes: BTreeMap::new(),
            leader: None,
            elected_ms: now_ms,
            is_stuck: false,
            previous_leader: None,
            qnodes: BTreeMap::new(),
            snodes: BTreeMap::new(),
            databases: BTreeMap::new(),
            options: BTreeMap::new(),
            vgroups: Arc::default(),
            // A real cluster's first vgroup has ID 2.
            last_vgroup: 1,
            transactions: BTreeMap::new(),
            last_transaction: 0,
            queued_statements: Vec::new(),
            password: None,
            settings: BTreeMap::new(),
            without_heartbeats: BTreeSet::new(),
            checkpoints: MnodeCheckpoints::default(),
            blocked_vgroups: BTreeSet::new(),
            events: BTreeSet::new(),
        }
    }

    /// Creates a cluster of one dnode, whose mnode is the leader.
    pub(super) fn bootstrap(id: i64, endpoint: String, now_ms: u64) -> Self {
        let mut cluster = Self::empty(id, now_ms);
        let dnode = cluster.register_dnode(endpoint, now_ms);
        let stage = MnodeStage::Ready;
        let mnode = Mnode { created_ms: now_ms, role_ms: now_ms, generation: 1, stage };
        cluster.mnodes.insert(dnode, mnode);
        cluster.leader = Some(dnode);
        cluster
    }

    pub(super) fn register_dnode(&mut self, endpoint: String, now_ms: u64) -> i64 {
        self.last_dnode += 1;
        self.dnodes.insert(self.last_dnode, Dnode::new(endpoint, now_ms));
        self.last_dnode
    }

    pub(super) fn by_endpoint(&self, endpoint: &str) -> Option<i64> {
        self.dnodes.iter().find(|(_, dnode)| dnode.endpoint == endpoint).map(|(id, _)| *id)
    }

    /// Returns whether a dnode's process is running on the given data directory `generation`.
    pub(super) fn is_up(&self, id: i64, generation: u32) -> bool {
        self.dnodes.get(&id).is_some_and(|dnode| dnode.up && dnode.generation == generation)
    }

    /// Handles the start of a dnode's process on the given data directory `generation`.
    pub(super) fn start_dnode(
        &mut self,
        id: i64,
        generation: u32,
        support_vnodes: u32,
        now_ms: u64,
    ) {
        let Some(dnode) = self.dnodes.get_mut(&id) else { return };
        dnode.start(generation, support_vnodes, now_ms);
        let is_awaited =
            self.transactions.values().any(|transaction| transaction.stalled_ms.is_some());
        if is_awaited || self.mnodes.contains_key(&id) {
            self.events.insert((now_ms + JOIN_MS, ClusterEvent::Mnodes));
        }
        if !self.vgroups.is_empty() {
            self.events.insert((now_ms + LEADERLESS_MS, ClusterEvent::Vgroups));
        }
    }

    pub(super) fn stop_dnode(&mut self, id: i64, now_ms: u64) {
        let Some(dnode) = self.dnodes.get_mut(&id) else { return };
        dnode.stop(self.elected_ms, now_ms);
        self.checkpoints.record_stop(id);
        self.unblock_vgroups_led_by(id);
        self.without_heartbeats.remove(&id);
        if self.leader == Some(id) {
            self.previous_leader = self.leader.take();
            self.is_stuck = false;
            self.events.insert((now_ms + ELECT_MS, ClusterEvent::Mnodes));
        }
        if !self.vgroups.is_empty() {
            self.events.insert((now_ms + LEADERLESS_MS, ClusterEvent::Vgroups));
        }
    }

    /// Processes the next scheduled event. Returns whether it was an mnode event, which may unblock
    /// waiting work.
    pub(super) fn process_next_event(&mut self) -> bool {
        let Some((at, event)) = self.events.pop_first() else { return false };
        match event {
            ClusterEvent::Mnodes => {
                self.choose_leader(at);
                self.resume_stalled(at);
            }
            ClusterEvent::Reelection => self.reelect(at),
            ClusterEvent::Vgroups => self.elect_vgroup_leaders(),
            ClusterEvent::Transaction(id) => self.advance_transaction(id, at),
        }
        matches!(event, ClusterEvent::Mnodes | ClusterEvent::Reelection)
    }

    pub(super) fn vnode_counts(&self) -> BTreeMap<i64, u64> {
        let mut counts = BTreeMap::new();
        for holder in self.vgroups.values().flat_map(Vgroup::holders) {
            *counts.entry(holder).or_default() += 1;
        }
        counts
    }

    pub(super) fn database_vgroups(&self, database: &str) -> Vec<i64> {
        let matching = self.vgroups.iter().filter(|(_, vgroup)| vgroup.database == database);
        matching.map(|(id, _)| *id).collect()
    }

    pub(super) fn remove_database(&mut self, database: &str) {
        self.databases.remove(database);
        Arc::make_mut(&mut self.vgroups).retain(|_, vgroup| vgroup.database != database);
    }
}
