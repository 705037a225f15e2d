//! The zones of the simulated nodes, and the nodes that hold each range.
//!
//! Observed: the replicas of a range are in as many zones as possible, however many nodes a zone
//! has. Four nodes in three zones held 125, 125, 66 and 59 replicas.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{KaiwudbSim, SimulatedNode};
use crate::placement::random::SplitMix;

/// A node with the number of its replicas that belong to no range yet.
#[derive(Clone, Copy)]
struct Unassigned<'a> {
    id: i64,
    zone: &'a str,
    replicas: u64,
}

impl KaiwudbSim {
    /// A node without a zone counts as a zone of its own.
    pub(super) fn zone_of<'a>(&'a self, node: &'a SimulatedNode) -> &'a str {
        self.zones.get(&node.address).unwrap_or(&node.address)
    }

    /// The number of replicas that each zone can still take. It is negative if a zone has too many.
    pub(super) fn zone_room(&self) -> BTreeMap<&str, i64> {
        let mut sizes: BTreeMap<&str, u64> = BTreeMap::new();
        self.storage_nodes().for_each(|node| *sizes.entry(self.zone_of(node)).or_default() += 1);
        let copies = self.effective_replicas();
        let fits = |most: &u64| sizes.values().map(|size| size.min(most)).sum::<u64>() >= copies;
        let capacity = ((1..copies).find(fits).unwrap_or(copies) * self.ranges).cast_signed();
        let mut room = BTreeMap::new();
        for node in self.nodes.values() {
            *room.entry(self.zone_of(node)).or_insert(capacity) -= node.replicas.cast_signed();
        }
        room
    }

    /// Rows of range IDs, store IDs and, if `has_databases`, database names.
    pub(super) fn range_holders(&self, has_databases: bool) -> Vec<Vec<Value>> {
        // The ranges of `tsinfra load` come last, and belong to no declared database.
        let system_ranges = self.ranges - self.data_ranges;
        let counted = (0..).zip(self.placement()).map(|(index, holders)| {
            (if index < system_ranges { "" } else { "defaultdb" }, holders)
        });
        let constrained = self.constrained.iter().map(|(database, range)| {
            (database.as_str(), Vec::from_iter(range.holders.iter().copied()))
        });

        let mut rows = Vec::new();
        for (id, (database, holders)) in (1_u64..).zip(counted.chain(constrained)) {
            let stores = Vec::from_iter(holders.iter().map(i64::to_string)).join(",");
            let mut row = vec![json!(id.to_string()), json!(format!("{{{stores}}}"))];
            row.extend(has_databases.then(|| json!(database)));
            rows.push(row);
        }
        rows
    }

    /// The nodes of each range, in agreement with the nodes' replica counts. Each range goes
    /// to different zones, and within them to the nodes with the most replicas left to assign. Ties
    /// are broken at random, so that any two nodes share ranges, as [`Self::has_quorum`] assumes.
    pub(super) fn placement(&self) -> Vec<Vec<i64>> {
        let unassigned = self.nodes.iter().map(|(id, node)| Unassigned {
            id: *id,
            zone: self.zone_of(node),
            replicas: node.replicas,
        });
        let mut left: Vec<Unassigned<'_>> = unassigned.collect();
        let (mut random, mut rows) = (SplitMix(0), Vec::new());
        for range in 0..self.ranges {
            left.retain(|node| node.replicas > 0);
            left = random.sample(&left, left.len());
            let holders = take_holders(&mut left, self.ranges - range);
            if !holders.is_empty() {
                rows.push(holders);
            }
        }
        rows
    }
}

/// Chooses the nodes of the first of `ranges` ranges, and takes one replica from each.
fn take_holders(left: &mut [Unassigned<'_>], ranges: u64) -> Vec<i64> {
    let mut in_zone: BTreeMap<&str, u64> = BTreeMap::new();
    left.iter().for_each(|node| *in_zone.entry(node.zone).or_default() += node.replicas);
    let mut holders: Vec<Unassigned<'_>> = Vec::new();
    for _ in 0..in_zone.values().sum::<u64>().div_ceil(ranges) {
        let free = left.iter_mut().filter(|node| holders.iter().all(|held| held.id != node.id));
        let next = free.min_by_key(|node| {
            let neighbors = holders.iter().filter(|held| held.zone == node.zone).count();
            // A node with a replica of every remaining range cannot be left out.
            (node.replicas < ranges, neighbors, Reverse((in_zone[node.zone], node.replicas)))
        });
        let Some(node) = next else { break };
        node.replicas -= 1;
        holders.push(*node);
    }
    holders.iter().map(|node| node.id).collect()
}
