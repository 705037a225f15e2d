//! How replicas move between the nodes of a simulated cluster: off those that leave, onto those with fewer, one after the other.

use serde_json::json;

use super::{KaiwudbSim, Node};
use crate::cluster::Branch;
use crate::statement::Table;
use crate::topology::GroupSizes;

/// How long one replica takes. Seen: 114 of them in some 45 s after a cluster began, 58 off a node within 90 s.
const MOVE_MS: u64 = 400;

/// Ranges that are to have five replicas.
const OF_FIVE: u64 = 39;

/// Replicas two nodes may differ by: that is how far the real one evens them out, at least.
const UNEVEN: u64 = 3;

/// No split makes more ranges than this: replicas move one by one here, and a load may be of any size.
const RANGES_MAX: u64 = 4096;

impl KaiwudbSim {
    /// Moves what is due by now.
    pub(super) fn move_replicas(&mut self, now_ms: u64) {
        while self.moved_ms + MOVE_MS <= now_ms {
            if !self.move_one() {
                self.moved_ms = now_ms;
                return;
            }
            self.moved_ms += MOVE_MS;
        }
    }

    /// Moves all there is to move.
    pub(super) fn settle_all(&mut self) {
        while self.move_one() {}
    }

    /// How large a range may grow.
    pub(super) fn largest(&self) -> u64 {
        // `pkg/config/zone.go` of ZNBase, and `SHOW ZONE CONFIGURATIONS` of the others.
        let first = if matches!(self.branch, Branch::Znbase | Branch::Bini) { 64 } else { 512 };
        self.largest.unwrap_or(first << 20)
    }

    /// Cuts all ranges in two that are larger, each where it is, until none is.
    pub(super) fn split_ranges(&mut self) {
        while self.filled > 0
            && self.bytes_each > self.largest()
            && self.ranges + self.filled <= RANGES_MAX
        {
            let before = self.ranges;
            self.ranges += self.filled;
            (self.filled, self.bytes_each) = (self.filled * 2, self.bytes_each / 2);
            let ranges = self.ranges;
            let all = ranges * self.wanted();
            for node in self.nodes.values_mut() {
                node.replicas = node.replicas * ranges / before;
            }
            let there: u64 = self.nodes.values().map(|node| node.replicas).sum();
            let holders =
                self.nodes.values_mut().filter(|node| (1..ranges).contains(&node.replicas));
            for node in holders.take(usize::try_from(all.saturating_sub(there)).unwrap_or(0)) {
                node.replicas += 1;
            }
        }
    }

    /// Bytes of all replicas together.
    pub(super) fn stored(&self) -> u64 {
        self.bytes_each.saturating_mul(self.filled * self.wanted())
    }

    /// Takes over the sizes of a cluster that was seen elsewhere, with its data in as few ranges as can hold them.
    pub(super) fn take_sizes(&mut self, GroupSizes { largest, stored }: GroupSizes) {
        let copy = stored / self.wanted().max(1);
        self.largest = Some(largest);
        self.filled = copy.div_ceil(largest.max(1)).min(self.ranges);
        self.bytes_each = copy / self.filled.max(1);
    }

    /// Whether there is something to move.
    pub(super) fn is_moving(&self) -> bool {
        self.is_founded && self.clone().move_one()
    }

    /// Ranges that have fewer replicas that run than they are to have.
    pub(super) fn under_replicated(&self) -> u64 {
        let there: u64 = self.nodes.values().filter(|node| node.is_up).map(|it| it.replicas).sum();
        let missing = (self.ranges * self.wanted()).saturating_sub(there).min(self.ranges);
        missing.max(if self.lacks_a_fifth() { OF_FIVE } else { 0 })
    }

    /// Ranges that have fewer replicas than they are to have, be they on nodes that run or not.
    pub(super) fn never_replicated(&self) -> u64 {
        let there: u64 = self.nodes.values().map(|node| node.replicas).sum();
        (self.ranges * self.wanted()).saturating_sub(there).min(self.ranges)
    }

    /// Seen: what is to have five replicas waits for one for ever where the fifth node takes none.
    fn lacks_a_fifth(&self) -> bool {
        let there = self.nodes.values().filter(|node| !node.is_decommissioning).count() as u64;
        there >= self.own_replicas && self.storing() < self.own_replicas && self.is_closed()
    }

    /// How many nodes are to store.
    fn storing(&self) -> u64 {
        let stores = |node: &&Node| !node.is_decommissioning && !self.is_spared(node);
        self.nodes.values().filter(stores).count() as u64
    }

    /// Whether a node is to store nothing, as it only computes.
    fn is_spared(&self, node: &Node) -> bool {
        self.computing.contains(&node.address) && self.is_closed()
    }

    /// How many replicas each range is to have: where there are fewer nodes, as many as make an odd number of them.
    pub(super) fn wanted(&self) -> u64 {
        let takers = self.storing();
        let odd = if takers.is_multiple_of(2) { takers.saturating_sub(1) } else { takers };
        self.replicas.min(odd.max(1))
    }

    /// What the allocator makes of a range that is on a node which leaves: nothing to say while it moves.
    pub(super) fn allocated(&self) -> Table {
        let takes = |node: &&Node| node.takes() && !self.is_spared(node);
        let live = self.nodes.values().filter(takes).count();
        let error = match self.is_moving() {
            true => String::new(),
            false => format!(
                "0 of {live} live stores are able to take a new replica for the range ({live} already have a \
                 replica); likely not enough nodes in cluster"
            ),
        };
        Table { columns: vec!["error".to_owned()], rows: vec![vec![json!(error)]] }
    }

    /// Moves or makes one replica; whether there was any.
    fn move_one(&mut self) -> bool {
        let held: u64 = self.nodes.values().map(|node| node.replicas).sum();
        let ranges = self.ranges;
        let takes = |node: &Node| node.takes() && !self.is_spared(node);
        let takers = self.nodes.iter().filter(|(_, node)| takes(node) && node.replicas < ranges);
        let Some(taker) = takers.min_by_key(|(id, node)| (node.replicas, **id)).map(|(id, _)| *id)
        else {
            return false;
        };
        if held < ranges * self.wanted() {
            self.change(taker, 1);
            return true;
        }
        let stay = self.nodes.values().filter(|node| takes(node)).count() as u64;
        let leaves =
            |node: &Node| (node.is_decommissioning || self.is_spared(node)) && node.replicas > 0;
        let leaving_member = self.nodes.iter().find(|(_, node)| leaves(node)).map(|(id, _)| *id);
        if let Some(leaving_member) = leaving_member {
            // Seen: with as many nodes as replicas nothing moves, and nothing tells.
            if stay < self.wanted() || stay < self.replicas {
                return false;
            }
            self.change(leaving_member, -1);
            self.change(taker, 1);
            return true;
        }
        let fullest = self.nodes.iter().max_by_key(|(_, node)| node.replicas);
        let Some((giver, most)) = fullest.map(|(id, node)| (*id, node.replicas)) else {
            return false;
        };
        let least = self.nodes.get(&taker).map_or(0, |node| node.replicas);
        let is_back = |node: &Node| node.is_up || node.has_left();
        if most <= least + UNEVEN || !self.nodes.values().all(is_back) {
            return false;
        }
        self.change(giver, -1);
        self.change(taker, 1);
        true
    }

    fn change(&mut self, id: i64, by: i64) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.replicas = node.replicas.saturating_add_signed(by);
        }
    }
}
