//! Simulated replica movement, one replica at a time: off decommissioning nodes and onto the
//! emptiest nodes.

use std::cmp::Reverse;

use serde_json::json;

use super::{KaiwudbSim, SimulatedNode};
use crate::cluster::KaiwudbVariant;
use crate::kaiwudb::settings::nanoseconds;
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

/// A replica that a node receives. A new replica has no source.
struct RangeMove {
    source: Option<i64>,
    target: i64,
}

impl KaiwudbSim {
    /// Performs the moves that are due by `now_ms`.
    pub(super) fn move_replicas(&mut self, now_ms: u64) {
        while self.moved_ms + MOVE_MS <= now_ms {
            if self.move_one() {
                self.moved_ms += MOVE_MS;
                continue;
            }
            let deaths = self.nodes.values().filter_map(|node| self.death_ms(node));
            self.moved_ms = deaths.filter(|at| *at > self.moved_ms).fold(now_ms, u64::min);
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
        // As observed, a single node reports all of its ranges.
        if self.nodes.len() == 1 {
            return self.ranges;
        }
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

    pub(super) fn storage_nodes(&self) -> impl Iterator<Item = &SimulatedNode> {
        self.nodes.values().filter(|node| !node.is_decommissioning && !self.is_compute_only(node))
    }

    fn storage_node_count(&self) -> u64 {
        self.storage_nodes().count() as u64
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
        let live = self.nodes.values().filter(|node| self.is_target(node)).count();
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

    /// Moves or creates one replica. Returns false if there was nothing to do.
    fn move_one(&mut self) -> bool {
        if self.has_quorum_to_move_constrained() && self.move_constrained_replica() {
            return true;
        }

        let held: u64 = self.nodes.values().map(|node| node.replicas).sum();
        let is_missing = held < self.ranges * self.effective_replicas();
        let next = if is_missing {
            self.target_for(None).map(|target| RangeMove { source: None, target })
        } else {
            self.next_move()
        };
        let Some(RangeMove { source, target }) = next else { return false };
        source.into_iter().for_each(|source| self.adjust_replicas(source, -1));
        self.adjust_replicas(target, 1);
        true
    }

    fn has_quorum_to_move_constrained(&self) -> bool {
        !self.constrained.is_empty() && self.has_quorum()
    }

    /// True if the database moves all replicas off a node.
    pub(super) fn is_draining(&self, node: &SimulatedNode) -> bool {
        node.is_decommissioning || self.is_compute_only(node) || self.is_dead(node)
    }

    pub(super) fn is_target(&self, node: &SimulatedNode) -> bool {
        node.accepts_replicas() && !self.is_compute_only(node)
    }

    /// The time at which the database starts to rebuild the replicas of a node that stays down. A
    /// rebuild requires a quorum, and a decommission does not wait for this time.
    fn death_ms(&self, node: &SimulatedNode) -> Option<u64> {
        if node.is_up || node.is_decommissioning || !self.has_quorum() {
            return None;
        }
        let limit = nanoseconds(&self.setting("server.time_until_store_dead")?)?;
        node.changed_ms.checked_add(u64::try_from(limit / 1_000_000).ok()?)
    }

    fn is_dead(&self, node: &SimulatedNode) -> bool {
        self.death_ms(node).is_some_and(|at| at <= self.moved_ms)
    }

    /// The emptiest node that can take a replica from `source`, or a new replica.
    fn target_for(&self, source: Option<&SimulatedNode>) -> Option<i64> {
        let (room, own) = (self.zone_room(), source.map(|node| self.zone_of(node)));
        let has_room = |node: &SimulatedNode| {
            let zone = self.zone_of(node);
            node.replicas < self.ranges && (own == Some(zone) || room[zone] > 0)
        };
        let targets = self.nodes.iter().filter(|(_, node)| self.is_target(node) && has_room(node));
        targets.min_by_key(|(id, node)| (node.replicas, **id)).map(|(id, _)| *id)
    }

    /// The next move off a draining node, out of a crowded zone, or off the fullest node.
    fn next_move(&self) -> Option<RangeMove> {
        let from = |id: &i64, node: &SimulatedNode| {
            Some(RangeMove { source: Some(*id), target: self.target_for(Some(node))? })
        };
        // A dead node comes last, so that it blocks no decommission if its zone has no other node.
        let draining =
            self.nodes.iter().filter(|(_, node)| node.replicas > 0 && self.is_draining(node));
        if let Some((id, node)) = draining.min_by_key(|(_, node)| self.is_dead(node)) {
            // Observed: if fewer nodes would remain than a range has replicas, the decommission
            // stalls silently.
            let remaining = self.nodes.values().filter(|node| self.is_target(node)).count() as u64;
            let is_held = node.replicas == 1 && self.holds_constrained_replica(*id);
            return if remaining < self.replicas || is_held { None } else { from(id, node) };
        }
        if !self
            .nodes
            .values()
            .all(|node| node.is_up || node.is_decommissioned() || self.is_dead(node))
        {
            return None;
        }
        let mut fullest: Vec<(&i64, &SimulatedNode)> = self.nodes.iter().collect();
        fullest.sort_by_key(|(id, node)| Reverse((node.replicas, **id)));
        let room = self.zone_room();
        let targets = self.nodes.values().filter(|node| self.is_target(node));
        let least = targets.map(|node| node.replicas).min()?;
        fullest.retain(|(_, node)| {
            node.replicas > least + MAX_IMBALANCE || room[self.zone_of(node)] < 0
        });
        fullest.into_iter().find_map(|(id, node)| {
            if room[self.zone_of(node)] < 0 {
                return Some(RangeMove { source: Some(*id), target: self.target_for(None)? });
            }
            from(id, node)
                .filter(|next| node.replicas > self.nodes[&next.target].replicas + MAX_IMBALANCE)
        })
    }

    fn adjust_replicas(&mut self, id: i64, by: i64) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.replicas = node.replicas.saturating_add_signed(by);
        }
    }
}
