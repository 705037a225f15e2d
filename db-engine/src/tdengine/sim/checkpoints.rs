//! The checkpoints of the simulated mnodes, which can be [unreadable](crate::tdengine::checkpoint).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::cluster::TdengineCluster;
use super::statements::TdengineChange;
use crate::tdengine::checkpoint::DEFAULT_INTERVAL;

/// The log entries of a simple transaction, such as `ALTER USER` (recorded).
const TRANSACTION_ENTRIES: u64 = 2;

/// The log entries of `DROP DNODE` for an empty dnode (recorded).
const REMOVAL_ENTRIES: u64 = 3;

/// The further entries for each vnode of a dropped dnode. Three vnodes took 21 in all (recorded).
const VNODE_ENTRIES: u64 = 6;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MnodeCheckpoints {
    /// The log entries since the last checkpoint.
    entries: u64,
    /// The dnodes whose mnode runs, but could not open its checkpoint.
    unreadable: BTreeSet<i64>,
    /// The dnodes whose mnode has crashed with such a checkpoint, and so cannot start.
    unstartable: BTreeSet<i64>,
}

/// What a change adds to the mnodes' log.
#[derive(Clone, Copy)]
pub(super) struct LogEntries {
    count: u64,
    /// True if a checkpoint between these entries has a qnode or an snode without its dnode.
    has_orphan: bool,
}

impl MnodeCheckpoints {
    pub(super) fn are_readable(&self) -> bool {
        self.unreadable.is_empty()
    }

    pub(super) fn prevent_start(&self, dnode: i64) -> bool {
        self.unstartable.contains(&dnode)
    }

    pub(super) fn record_crash(&mut self, dnode: i64) {
        if self.unreadable.contains(&dnode) {
            self.unstartable.insert(dnode);
        }
    }

    /// A graceful stop writes a new checkpoint.
    pub(super) fn record_stop(&mut self, dnode: i64) {
        self.unreadable.remove(&dnode);
    }
}

impl TdengineCluster {
    pub(super) fn log_entries(&self, change: &TdengineChange) -> LogEntries {
        let TdengineChange::DropDnode(id, _) = change else {
            return LogEntries { count: TRANSACTION_ENTRIES, has_orphan: false };
        };
        let vnodes = self.vnode_counts().get(id).copied().unwrap_or(0);
        LogEntries {
            count: REMOVAL_ENTRIES + VNODE_ENTRIES * vnodes,
            has_orphan: self.qnodes.contains_key(id) || self.snodes.contains_key(id),
        }
    }

    pub(super) fn append_to_log(&mut self, entries: LogEntries) {
        self.checkpoints.entries += entries.count;
        if self.checkpoints.entries < DEFAULT_INTERVAL.into() {
            return;
        }

        self.checkpoints.entries %= u64::from(DEFAULT_INTERVAL);
        self.checkpoints.unreadable =
            if entries.has_orphan { self.running_voters().collect() } else { BTreeSet::new() };
    }
}
