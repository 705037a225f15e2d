//! The mnode transactions of a simulated cluster: their steps, conflicts and stalls.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::cluster::{ClusterEvent, TdengineCluster};
use super::errors::TdengineError;
use super::mnodes::{Mnode, MnodeStage};
use super::timelines::VgroupTimeline;
use super::vgroups::{VgroupEvent, VnodeMove};

/// A simulated mnode transaction: its row in TDengine's `perf_trans` table, and its remaining
/// steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Transaction {
    /// The TDengine server's name for the transaction's operation.
    pub(super) oper: String,
    /// The affected database, or empty if there is none.
    pub(super) database: String,
    /// True if the transaction conflicts with every other transaction; false if only with
    /// transactions on its database.
    pub(super) is_global: bool,
    #[serde(rename = "begun_ms")]
    pub(super) started_ms: u64,
    /// Whether the transaction has ended, so that only follow-up steps remain.
    pub(super) ended: bool,
    /// The remaining steps, each with its due time in milliseconds after `base_ms`.
    steps: VecDeque<(u64, TransactionStep)>,
    base_ms: u64,
    /// The dnodes that must be running for the transaction to proceed, each with the generation of
    /// its data directory.
    #[serde(rename = "needs")]
    required_dnodes: Vec<(i64, u32)>,
    /// The time since which the transaction has been waiting for a required dnode or for the
    /// mnodes.
    pub(super) stalled_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum TransactionStep {
    Vgroup(VnodeMove, VgroupEvent),
    MnodeCreating(i64),
    Mnode(i64, MnodeStage),
    #[serde(rename = "MnodeGone")]
    RemoveMnode(i64),
    #[serde(rename = "DnodeGone")]
    RemoveDnode(i64),
    Replicas(String, u32),
    Split(i64),
    #[serde(rename = "DatabaseGone")]
    RemoveDatabase(String),
    End,
}

impl TransactionStep {
    /// True if the step can run while a required dnode is down. `End` can, because the dnode may
    /// have been dropped by then.
    fn needs_only_mnodes(&self) -> bool {
        matches!(self, Self::Vgroup(_, VgroupEvent::Add) | Self::MnodeCreating(_) | Self::End)
    }
}

pub(super) struct TransactionDraft {
    oper: String,
    database: String,
    is_global: bool,
    steps: Vec<(u64, TransactionStep)>,
    required_dnodes: Vec<(i64, u32)>,
    ends_ms: u64,
}

impl TransactionDraft {
    /// Creates a transaction that conflicts with every other transaction.
    pub(super) fn global(oper: &str) -> Self {
        let (steps, required_dnodes) = (Vec::new(), Vec::new());
        let oper = oper.to_owned();
        Self { oper, database: String::new(), is_global: true, steps, required_dnodes, ends_ms: 0 }
    }

    /// Creates a transaction that conflicts with other transactions on its database.
    pub(super) fn for_database(oper: &str, database: &str) -> Self {
        Self { database: database.to_owned(), is_global: false, ..Self::global(oper) }
    }

    pub(super) fn with_database(mut self, database: &str) -> Self {
        database.clone_into(&mut self.database);
        self
    }

    pub(super) fn add_step(&mut self, at_ms: u64, step: TransactionStep) {
        self.steps.push((at_ms, step));
    }

    pub(super) fn extend_to(&mut self, ms: u64) {
        self.ends_ms = self.ends_ms.max(ms);
    }

    /// Adds a vnode move's timed events as steps. The move begins `from_ms` milliseconds after the
    /// transaction starts.
    pub(super) fn add_timeline(
        &mut self,
        from_ms: u64,
        timeline: VgroupTimeline,
        vnode_move: VnodeMove,
    ) {
        let steps = timeline
            .events
            .iter()
            .map(|(at, event)| (from_ms + at, TransactionStep::Vgroup(vnode_move, *event)));
        self.steps.extend(steps);
        self.extend_to(from_ms + timeline.ends_ms);
    }

    /// Adds dnodes that must be running for the transaction to proceed, each with its data
    /// directory generation.
    pub(super) fn require_dnodes(&mut self, dnodes: impl IntoIterator<Item = (i64, u32)>) {
        self.required_dnodes.extend(dnodes);
    }

    pub(super) fn ends_ms(&self) -> u64 {
        self.ends_ms
    }
}

impl TdengineCluster {
    pub(super) fn check_conflicts(&self, draft: &TransactionDraft) -> Result<(), TdengineError> {
        let mut others = self.transactions.values().filter(|transaction| !transaction.ended);
        let conflicts = |other: &Transaction| {
            draft.is_global || other.is_global || other.database == draft.database
        };
        if others.any(conflicts) { Err(TdengineError::Conflict) } else { Ok(()) }
    }

    /// Starts a transaction, and runs the steps that are due immediately.
    pub(super) fn begin(&mut self, draft: TransactionDraft, now_ms: u64) {
        let TransactionDraft { oper, database, is_global, mut steps, mut required_dnodes, ends_ms } =
            draft;
        steps.push((ends_ms, TransactionStep::End));
        steps.sort_by_key(|(at, _)| *at);
        required_dnodes.sort_unstable();
        required_dnodes.dedup();
        self.last_transaction += 1;
        let id = self.last_transaction;
        let transaction = Transaction {
            oper,
            database,
            is_global,
            started_ms: now_ms,
            ended: false,
            steps: steps.into(),
            base_ms: now_ms,
            required_dnodes,
            stalled_ms: None,
        };
        self.transactions.insert(id, transaction);
        self.advance_transaction(id, now_ms);
    }

    /// Runs the due steps of a transaction, until one is blocked.
    pub(super) fn advance_transaction(&mut self, id: i64, now_ms: u64) {
        while let Some(transaction) = self.transactions.get(&id) {
            let Some((at, step)) = transaction.steps.front() else {
                self.transactions.remove(&id);
                return;
            };
            let due = transaction.base_ms + at;
            if due > now_ms {
                self.events.insert((due, ClusterEvent::Transaction(id)));
                return;
            }
            let is_runnable =
                transaction.ended || step.needs_only_mnodes() || self.can_proceed(transaction);
            let Some(transaction) = self.transactions.get_mut(&id) else { return };
            if !is_runnable {
                transaction.stalled_ms.get_or_insert(now_ms);
                return;
            }
            if let Some((_, step)) = transaction.steps.pop_front() {
                self.run_step(id, step, now_ms);
            }
        }
    }

    fn can_proceed(&self, transaction: &Transaction) -> bool {
        self.can_change()
            && transaction
                .required_dnodes
                .iter()
                .all(|(id, generation)| self.is_up(*id, *generation))
    }

    pub(super) fn resume_stalled(&mut self, now_ms: u64) {
        let resumable =
            self.transactions.iter().filter(|(_, transaction)| transaction.stalled_ms.is_some());
        let resumable: Vec<i64> = resumable
            .filter(|(_, transaction)| self.can_proceed(transaction))
            .map(|(id, _)| *id)
            .collect();
        for id in resumable {
            if let Some(transaction) = self.transactions.get_mut(&id) {
                let waited =
                    transaction.stalled_ms.take().map_or(0, |since| now_ms.saturating_sub(since));
                transaction.base_ms += waited;
            }
            self.advance_transaction(id, now_ms);
        }
    }

    fn run_step(&mut self, transaction: i64, step: TransactionStep, now_ms: u64) {
        match step {
            TransactionStep::Vgroup(vnode_move, event) => {
                self.apply_vgroup_event(vnode_move, event)
            }
            TransactionStep::MnodeCreating(id) => {
                let generation = self.dnodes.get(&id).map_or(0, |dnode| dnode.generation);
                let stage = MnodeStage::Creating;
                let mnode = Mnode { created_ms: now_ms, role_ms: now_ms, generation, stage };
                let followers = self.mnodes.keys().filter(|mnode| self.leader != Some(**mnode));
                self.without_heartbeats.extend(followers);
                self.mnodes.insert(id, mnode);
            }
            TransactionStep::Mnode(id, stage) => {
                if let Some(mnode) = self.mnodes.get_mut(&id) {
                    (mnode.stage, mnode.role_ms) = (stage, now_ms);
                }
            }
            TransactionStep::RemoveMnode(id) => self.remove_mnode(id, now_ms),
            TransactionStep::RemoveDnode(id) => {
                self.remove_mnode(id, now_ms);
                self.qnodes.remove(&id);
                self.snodes.remove(&id);
                self.dnodes.remove(&id);
            }
            TransactionStep::Replicas(name, replicas) => {
                if let Some(database) = self.databases.get_mut(&name) {
                    database.replicas = replicas;
                }
            }
            TransactionStep::Split(id) => self.split_vgroup(id),
            TransactionStep::RemoveDatabase(name) => self.remove_database(&name),
            TransactionStep::End => {
                if let Some(entry) = self.transactions.get_mut(&transaction) {
                    entry.ended = true;
                }
            }
        }
    }
}
