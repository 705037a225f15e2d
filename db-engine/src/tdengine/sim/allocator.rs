//! Vnode placement in a simulated cluster: each vnode goes to the dnode with the lowest load
//! relative to its capacity.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster::TdengineCluster;
use super::errors::TdengineError;

/// The weight of an mnode or qnode in a dnode's load score. For comparison, a vnode weighs 10.
const OTHER_WEIGHT: u64 = 9;
const VNODE_WEIGHT: u64 = 10;

/// The dnodes that can receive vnodes, ordered by load and then by ID. The load is `(vnodes + 0.9 *
/// others) / supportVnodes`, as in `mndGetDnodeScore`. An allocation costs O(log n).
pub(super) struct VnodeAllocator {
    order: BTreeSet<(u64, i64)>,
    loads: BTreeMap<i64, DnodeLoad>,
}

#[derive(Clone, Copy)]
struct DnodeLoad {
    vnodes: u64,
    others: u64,
    support: u64,
}

impl DnodeLoad {
    /// Returns the load relative to capacity, in units of 1e-7.
    fn score(self) -> u64 {
        (self.vnodes * VNODE_WEIGHT + self.others * OTHER_WEIGHT) * 1_000_000 / self.support.max(1)
    }
}

impl VnodeAllocator {
    /// Collects the online dnodes that can hold vnodes, other than `except`.
    pub(super) fn new(cluster: &TdengineCluster, except: i64, now_ms: u64) -> Self {
        let counts = cluster.vnode_counts();
        let mut allocator = Self { order: BTreeSet::new(), loads: BTreeMap::new() };
        for (&id, dnode) in &cluster.dnodes {
            let accepts_vnodes =
                dnode.is_online(cluster.elected_ms, now_ms) && dnode.support_vnodes > 0;
            if accepts_vnodes && !dnode.dropping && id != except {
                let others = [cluster.mnodes.contains_key(&id), cluster.qnodes.contains_key(&id)];
                let load = DnodeLoad {
                    vnodes: counts.get(&id).copied().unwrap_or(0),
                    others: others.map(u64::from).iter().sum(),
                    support: dnode.support_vnodes.into(),
                };
                allocator.put(id, load);
            }
        }
        allocator
    }

    fn put(&mut self, id: i64, load: DnodeLoad) {
        if let Some(old) = self.loads.insert(id, load) {
            self.order.remove(&(old.score(), id));
        }
        self.order.insert((load.score(), id));
    }

    /// Allocates a vnode on the least loaded dnode that is not in `used`.
    ///
    /// # Errors
    /// A refusal if there is no such dnode, or if it is full.
    pub(super) fn allocate(&mut self, used: &[i64]) -> Result<i64, TdengineError> {
        let free = self.order.iter().find(|(_, id)| !used.contains(id));
        let id = free.ok_or(TdengineError::OutOfDnodes)?.1;
        let load = self.loads[&id];
        if load.vnodes >= load.support {
            return Err(TdengineError::VnodesExhausted);
        }
        self.put(id, DnodeLoad { vnodes: load.vnodes + 1, ..load });
        Ok(id)
    }

    /// Releases a vnode from the most loaded dnode in `used`, and returns that dnode's ID.
    pub(super) fn release(&mut self, used: &[i64]) -> Option<i64> {
        let full = self.order.iter().rev().find(|(_, id)| used.contains(id));
        let id = full?.1;
        let load = self.loads[&id];
        self.put(id, DnodeLoad { vnodes: load.vnodes.saturating_sub(1), ..load });
        Some(id)
    }

    pub(super) fn move_vnode(&mut self, from: i64, to: i64) {
        if let (Some(&full), Some(&empty)) = (self.loads.get(&from), self.loads.get(&to)) {
            self.put(from, DnodeLoad { vnodes: full.vnodes.saturating_sub(1), ..full });
            self.put(to, DnodeLoad { vnodes: empty.vnodes + 1, ..empty });
        }
    }

    /// Returns the most and the least loaded dnode, if the former would still be more loaded with
    /// one vnode less. This matches two recordings of `BALANCE VGROUP`.
    pub(super) fn imbalanced_pair(&self) -> Option<(i64, i64)> {
        let (from, to) = (self.order.last()?.1, self.order.first()?.1);
        let (full, empty) = (self.loads[&from], self.loads[&to]);
        let without = DnodeLoad { vnodes: full.vnodes.checked_sub(1)?, ..full };
        (from != to && without.score() > empty.score()).then_some((from, to))
    }
}
