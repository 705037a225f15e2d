//! Acknowledged rows of a simulated cluster that some replica does not have: lag, stalls and holes.
//!
//! A client is assumed to write to every data region all the time. Rows are not stored one by one.
//! Every row is on every replica, except for the rows of a [`Gap`]. The behaviour and the figures
//! follow runs of IoTDB 2.0.1-beta in pods.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::IotdbSim;
use crate::engine::host;

/// The number of rows per region that a replica misses in one outage or unclean stop. Measured: 249
/// to 560.
const GAP_ROWS: u64 = 300;

/// The time that a replica needs to catch up after it starts. Measured: up to 140 s, usually 10 to
/// 30 s.
const CATCH_UP_MS: u64 = 25_000;

/// How long a peer can be down before the sender's queue overflows. Replication then stalls until
/// the open WAL file is closed.
const STALL_AFTER_MS: u64 = 300_000;

/// The time that a stalled sender needs to catch up after its WAL file is closed. Measured: 3 s.
const UNSTALL_MS: u64 = 3_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReplicationState {
    /// The rows that some replicas of each region lack, keyed by the region's index in the region
    /// list.
    pub(super) gaps: Arc<BTreeMap<usize, Vec<Gap>>>,
    /// Acknowledged rows that no replica has.
    pub(super) lost: u64,
    /// The addresses of the DataNodes that run with `wal_mode = SYNC`.
    pub(super) synchronous: Arc<BTreeSet<String>>,
    /// The number of unclean stops that each DataNode's volume has recorded, by address.
    #[serde(rename = "unclean")]
    pub(super) unclean_stops: BTreeMap<String, u64>,
}

/// Rows that some replicas of one region have and others lack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Gap {
    pub(super) rows: u64,
    #[serde(rename = "has")]
    pub(super) present_on: BTreeSet<i64>,
    #[serde(rename = "lacks")]
    pub(super) missing_on: BTreeSet<i64>,
    /// The pending replication of the missing rows, or `None` if no sender will ever copy them.
    pub(super) backlog: Option<Backlog>,
}

/// The part of a sender's log that a peer has not confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Backlog {
    pub(super) sender: i64,
    /// The time at which the backlog overflows the sender's queue.
    overflow_ms: u64,
    /// The time at which the peer catches up, or `None` while the sender or the peer is down.
    due_ms: Option<u64>,
    pub(super) is_stalled: bool,
}

impl IotdbSim {
    /// Records that a stopped DataNode starts to miss rows, because its peers keep accepting
    /// writes.
    pub(super) fn open_gaps_after_stop(&mut self, id: i64, now_ms: u64) {
        let overflow_ms = now_ms + STALL_AFTER_MS;
        self.open_gaps(id, |sender| {
            Some(Backlog { sender, overflow_ms, due_ms: None, is_stalled: false })
        });
        self.update_backlogs(|backlog, lacks| {
            if backlog.sender == id || lacks.contains(&id) {
                backlog.due_ms = None;
            }
        });
    }

    /// Simulates a kill or power loss of the process at `address`. Call this before
    /// [`Self::member_down`].
    pub fn member_killed(&mut self, address: &str) {
        let Some((id, _)) =
            self.nodes.find_by_address(address).filter(|(_, node)| node.is_running())
        else {
            return;
        };
        if self.rows.synchronous.contains(address) {
            return;
        }
        *self.rows.unclean_stops.entry(address.to_owned()).or_default() += 1;
        for gap in Arc::make_mut(&mut self.rows.gaps).values_mut().flatten() {
            if gap.backlog.take_if(|backlog| backlog.sender == id).is_some() {
                gap.present_on.remove(&id);
                gap.missing_on.insert(id);
            }
        }
        self.open_gaps(id, |_| None);
    }

    /// Simulates a batch that the replicas on host `name` did not store, although their senders
    /// count it as delivered.
    pub fn lose_batch(&mut self, name: &str) {
        let on_host =
            self.nodes.iter().find(|(_, node)| host(&node.address) == name).map(|(id, _)| *id);
        on_host.into_iter().for_each(|id| self.open_gaps(id, |_| None));
    }

    /// Marks rows as missing on DataNode `id`, in each of its data regions that has another running
    /// replica.
    fn open_gaps(&mut self, id: i64, backlog: impl Fn(i64) -> Option<Backlog>) {
        let regions = self.regions.0.iter().enumerate();
        for (index, region) in
            regions.filter(|(_, region)| !region.is_schema && region.nodes.contains(&id))
        {
            let is_running = |node: &i64| {
                *node != id && self.nodes.get(node).is_some_and(|peer| peer.is_running())
            };
            let has: BTreeSet<i64> = region.nodes.iter().copied().filter(is_running).collect();
            let Some(backlog) = has.first().map(|sender| backlog(*sender)) else { continue };
            let lacks = region.nodes.iter().copied().filter(|node| !has.contains(node)).collect();
            let gap = Gap { rows: GAP_ROWS, present_on: has, missing_on: lacks, backlog };
            let gaps = Arc::make_mut(&mut self.rows.gaps).entry(index).or_default();
            let is_similar = |other: &Gap| {
                other.missing_on == gap.missing_on && other.backlog.is_some() == backlog.is_some()
            };
            if !gaps.iter().any(is_similar) {
                gaps.push(gap);
            }
        }
    }

    /// Closes the open WAL file of the DataNode `target_id`, or of every DataNode.
    pub(super) fn roll_wal(&mut self, target_id: Option<i64>, now_ms: u64) {
        self.update_backlogs(|backlog, _| {
            if target_id.is_none_or(|id| id == backlog.sender)
                && std::mem::take(&mut backlog.is_stalled)
            {
                backlog.due_ms = Some(now_ms + UNSTALL_MS);
            }
        });
    }

    fn update_backlogs(&mut self, change: impl Fn(&mut Backlog, &BTreeSet<i64>)) {
        if self.rows.gaps.is_empty() {
            return;
        }
        for gap in Arc::make_mut(&mut self.rows.gaps).values_mut().flatten() {
            gap.backlog.iter_mut().for_each(|backlog| change(backlog, &gap.missing_on));
        }
    }

    pub(super) fn is_catching_up(&self) -> bool {
        let mut backlogs = self.rows.gaps.values().flatten().filter_map(|gap| gap.backlog);
        backlogs.any(|backlog| backlog.due_ms.is_some() && !backlog.is_stalled)
    }

    /// Advances replication to `now_ms`: updates which rows each replica lacks, also after replicas
    /// were added or removed.
    pub(super) fn advance_replication(&mut self, now_ms: u64) {
        if self.rows.gaps.is_empty() {
            return;
        }
        let (nodes, regions, lost) = (&self.nodes, &self.regions.0, &mut self.rows.lost);
        let is_running = |id: &i64| nodes.get(id).is_some_and(|node| node.is_running());
        Arc::make_mut(&mut self.rows.gaps).retain(|index, gaps| {
            let holders = regions.get(*index).map_or(&[][..], |region| &region.nodes);
            gaps.retain_mut(|gap| {
                if gap.advance_backlog(holders, &is_running, now_ms) {
                    return false;
                }
                gap.update_holders(holders);
                *lost += if gap.present_on.is_empty() { gap.rows } else { 0 };
                !gap.present_on.is_empty() && !gap.missing_on.is_empty()
            });
            !gaps.is_empty()
        });
    }
}

impl Gap {
    /// Advances the pending replication of the missing rows to `now_ms`. Returns true if every
    /// replica now has the rows.
    fn advance_backlog(
        &mut self,
        holders: &[i64],
        is_running: &dyn Fn(&i64) -> bool,
        now_ms: u64,
    ) -> bool {
        let Some(backlog) = &mut self.backlog else { return false };
        if !holders.contains(&backlog.sender) {
            // IoTDB removes a running sender's replica only after its lag is zero.
            let was_sending = backlog.due_ms.is_some();
            self.backlog = None;
            return was_sending;
        }
        if backlog.due_ms.is_none()
            && is_running(&backlog.sender)
            && self.missing_on.iter().all(is_running)
        {
            backlog.due_ms = Some(now_ms + CATCH_UP_MS);
            backlog.is_stalled = now_ms >= backlog.overflow_ms;
        }
        !backlog.is_stalled && backlog.due_ms.is_some_and(|due| now_ms >= due)
    }

    /// Updates which replicas have the rows after a region moved to `holders`. A new replica also
    /// lacks what its source lacks.
    fn update_holders(&mut self, holders: &[i64]) {
        self.present_on.retain(|node| holders.contains(node));
        self.missing_on.retain(|node| holders.contains(node));
        for node in holders {
            if !self.present_on.contains(node) && !self.missing_on.contains(node) {
                let side = if self.missing_on.is_empty() {
                    &mut self.present_on
                } else {
                    &mut self.missing_on
                };
                side.insert(*node);
            }
        }
    }
}
