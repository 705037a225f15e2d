//! Simulated replica movement, one replica at a time: off decommissioning nodes and onto the
//! emptiest nodes.

use std::cmp::Reverse;

use serde_json::{Value, json};

use super::{KaiwudbSim, SimulatedNode};
use crate::cluster::KaiwudbVariant;
use crate::placement::random::SplitMix;
use crate::statement::ResultTable;
use crate::topology::GroupSizes;

/// The time to move one replica. Observed: 114 replicas in about 45 s after bootstrap, and 58 off a
/// node within 90 s.
const MOVE_MS: u64 = 400;

/// The number of system ranges that default to five replicas.
const FIVE_REPLICA_RANGES: u64 = 39;

/// The tolerated difference in replica count between two nodes. The real database balances at least
/// this well.
const MAX_IMBALANCE: u64 = 3;

/// The maximum number of ranges that splits create. Test data can have any size, and the simulator
/// moves replicas one at a time.
const RANGES_MAX: u64 = 4096;

impl KaiwudbSim {
    /// Performs the moves that are due by `now_ms`.
    pub(super) fn move_replicas(&mut self, now_ms: u64) {
        while self.moved_ms + MOVE_MS <= now_ms {
            if !self.move_one() {
                self.moved_ms = now_ms;
                return;
            }
            self.moved_ms += MOVE_MS;
        }
    }

    pub(super) fn finish_moves(&mut self) {
        while self.move_one() {}
    }

    pub(super) fn max_range_size(&self) -> u64 {
        // From `pkg/config/zone.go` of ZNBase, and `SHOW ZONE CONFIGURATIONS` of the other
        // dialects.
        let first = if matches!(self.variant, KaiwudbVariant::Znbase | KaiwudbVariant::Bini) {
            64
        } else {
            512
        };
        self.range_max_bytes.unwrap_or(first << 20)
    }

    /// Halves oversized ranges in place until all are within the maximum size.
    pub(super) fn split_ranges(&mut self) {
        while self.data_ranges > 0
            && self.bytes_each > self.max_range_size()
            && self.ranges + self.data_ranges <= RANGES_MAX
        {
            let before = self.ranges;
            self.ranges += self.data_ranges;
            (self.data_ranges, self.bytes_each) = (self.data_ranges * 2, self.bytes_each / 2);
            let ranges = self.ranges;
            let all = ranges * self.effective_replicas();
            for node in self.nodes.values_mut() {
                node.replicas = node.replicas * ranges / before;
            }
            let present: u64 = self.nodes.values().map(|node| node.replicas).sum();
            let holders =
                self.nodes.values_mut().filter(|node| (1..ranges).contains(&node.replicas));
            for node in holders.take(usize::try_from(all.saturating_sub(present)).unwrap_or(0)) {
                node.replicas += 1;
            }
        }
    }

    /// The total bytes of all replicas.
    pub(super) fn stored(&self) -> u64 {
        self.bytes_each.saturating_mul(self.data_ranges * self.effective_replicas())
    }

    /// Adopts the sizes of an observed cluster, packing its data into as few ranges as possible.
    pub(super) fn adopt_sizes(&mut self, GroupSizes { largest, stored }: GroupSizes) {
        let copy = stored / self.effective_replicas().max(1);
        self.range_max_bytes = Some(largest);
        self.data_ranges = copy.div_ceil(largest.max(1)).min(self.ranges);
        self.bytes_each = copy / self.data_ranges.max(1);
    }

    pub(super) fn is_moving(&self) -> bool {
        self.is_bootstrapped && self.clone().move_one()
    }

    /// The number of ranges with too few replicas on running nodes.
    pub(super) fn under_replicated(&self) -> u64 {
        let present: u64 =
            self.nodes.values().filter(|node| node.is_up).map(|node| node.replicas).sum();
        let missing =
            (self.ranges * self.effective_replicas()).saturating_sub(present).min(self.ranges);
        missing.max(if self.lacks_fifth_replica() { FIVE_REPLICA_RANGES } else { 0 })
    }

    /// The number of ranges with too few replicas, counting replicas on nodes that are down.
    pub(super) fn never_replicated(&self) -> u64 {
        let present: u64 = self.nodes.values().map(|node| node.replicas).sum();
        (self.ranges * self.effective_replicas()).saturating_sub(present).min(self.ranges)
    }

    /// True if system ranges need five replicas but the fifth node is compute-only. As observed,
    /// they then stay under-replicated.
    fn lacks_fifth_replica(&self) -> bool {
        let present = self.nodes.values().filter(|node| !node.is_decommissioning).count() as u64;
        present >= self.system_replicas
            && self.storage_node_count() < self.system_replicas
            && self.excludes_compute_nodes()
    }

    fn storage_node_count(&self) -> u64 {
        let stores =
            |node: &&SimulatedNode| !node.is_decommissioning && !self.is_compute_only(node);
        self.nodes.values().filter(stores).count() as u64
    }

    /// Whether a node is a compute node that the zones exclude.
    fn is_compute_only(&self, node: &SimulatedNode) -> bool {
        self.compute_nodes.contains(&node.address) && self.excludes_compute_nodes()
    }

    /// The actual replicas per range: the configured count, capped at the number of storage nodes
    /// rounded down to an odd number.
    pub(super) fn effective_replicas(&self) -> u64 {
        let targets = self.storage_node_count();
        let odd = if targets.is_multiple_of(2) { targets.saturating_sub(1) } else { targets };
        self.replicas.min(odd.max(1))
    }

    /// The allocator's result for a range on a decommissioning node. The error is empty while
    /// replicas are moving.
    pub(super) fn allocator_result(&self) -> ResultTable {
        let accepts =
            |node: &&SimulatedNode| node.accepts_replicas() && !self.is_compute_only(node);
        let live = self.nodes.values().filter(accepts).count();
        let error = if self.is_moving() {
            String::new()
        } else {
            format!(
                "0 of {live} live stores are able to take a new replica for the range ({live} \
                 already have a replica); likely not enough nodes in cluster"
            )
        };
        ResultTable { columns: vec!["error".to_owned()], rows: vec![vec![json!(error)]] }
    }

    /// Rows of range IDs and store IDs that agree with the nodes' replica counts. Each range goes
    /// to the nodes with the most replicas left to assign. Ties are broken at random, so that any
    /// two nodes share ranges, as [`Self::has_quorum`] assumes.
    pub(super) fn range_holders(&self) -> Vec<Vec<Value>> {
        let mut left: Vec<(i64, u64)> =
            self.nodes.iter().map(|(id, node)| (*id, node.replicas)).collect();
        let (mut random, mut rows) = (SplitMix(0), Vec::new());
        for range in 0..self.ranges {
            left.retain(|(_, replicas)| *replicas > 0);
            let size = left
                .iter()
                .map(|(_, replicas)| replicas)
                .sum::<u64>()
                .div_ceil(self.ranges - range);
            left = random.sample(&left, left.len());
            left.sort_by_key(|(_, replicas)| Reverse(*replicas));
            let mut stores = Vec::new();
            for (id, replicas) in left.iter_mut().take(usize::try_from(size).unwrap_or(usize::MAX))
            {
                *replicas -= 1;
                stores.push(id.to_string());
            }
            if !stores.is_empty() {
                let stores = format!("{{{}}}", stores.join(","));
                rows.push(vec![json!((range + 1).to_string()), json!(stores)]);
            }
        }
        rows
    }

    /// Moves or creates one replica. Returns false if there was nothing to do.
    fn move_one(&mut self) -> bool {
        let held: u64 = self.nodes.values().map(|node| node.replicas).sum();
        let ranges = self.ranges;
        let accepts = |node: &SimulatedNode| node.accepts_replicas() && !self.is_compute_only(node);
        let targets = self.nodes.iter().filter(|(_, node)| accepts(node) && node.replicas < ranges);
        let Some(target) =
            targets.min_by_key(|(id, node)| (node.replicas, **id)).map(|(id, _)| *id)
        else {
            return false;
        };
        if held < ranges * self.effective_replicas() {
            self.adjust_replicas(target, 1);
            return true;
        }
        let remaining = self.nodes.values().filter(|node| accepts(node)).count() as u64;
        let is_draining = |node: &SimulatedNode| {
            (node.is_decommissioning || self.is_compute_only(node)) && node.replicas > 0
        };
        let draining_node =
            self.nodes.iter().find(|(_, node)| is_draining(node)).map(|(id, _)| *id);
        if let Some(draining_node) = draining_node {
            // Observed: if fewer nodes would remain than a range has replicas, the decommission
            // stalls silently.
            if remaining < self.effective_replicas() || remaining < self.replicas {
                return false;
            }
            self.adjust_replicas(draining_node, -1);
            self.adjust_replicas(target, 1);
            return true;
        }
        let fullest = self.nodes.iter().max_by_key(|(_, node)| node.replicas);
        let Some((source, most)) = fullest.map(|(id, node)| (*id, node.replicas)) else {
            return false;
        };
        let least = self.nodes.get(&target).map_or(0, |node| node.replicas);
        let is_up_or_removed = |node: &SimulatedNode| node.is_up || node.is_decommissioned();
        if most <= least + MAX_IMBALANCE || !self.nodes.values().all(is_up_or_removed) {
            return false;
        }
        self.adjust_replicas(source, -1);
        self.adjust_replicas(target, 1);
        true
    }

    fn adjust_replicas(&mut self, id: i64, by: i64) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.replicas = node.replicas.saturating_add_signed(by);
        }
    }
}
