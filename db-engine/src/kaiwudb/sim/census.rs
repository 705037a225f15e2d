//! Reads the true state of the simulated cluster.

use std::collections::BTreeMap;

use super::KaiwudbSim;
use crate::census::{Census, GroupCensus, ReplicaCensus};
use crate::process::FollowerFault;
use crate::topology::host;

pub(super) fn take(sim: &KaiwudbSim) -> Census {
    let average_bytes = sim.data_ranges.saturating_mul(sim.bytes_each) / sim.ranges.max(1);
    let mut replicas = BTreeMap::new();
    let mut failed = Vec::new();
    for (id, node) in sim.nodes.iter().filter(|(_, node)| node.replicas > 0) {
        let is_complete = node.lag != Some(FollowerFault::Stuck);
        let bytes = node.replicas.saturating_mul(average_bytes);
        replicas
            .insert(*id, ReplicaCensus { pod: host(&node.address).to_owned(), bytes, is_complete });
        if !node.is_up || !is_complete {
            failed.push(*id);
        }
    }
    let has_quorum = |holders: &Vec<i64>| {
        holders.iter().filter(|id| failed.contains(id)).count() * 2 < holders.len()
    };
    let accepts_writes = match failed.len() {
        0 | 1 => sim.has_quorum(),
        _ => sim.placement().iter().all(has_quorum),
    };
    let mut groups =
        BTreeMap::from([(0, GroupCensus { database: None, accepts_writes, replicas })]);

    for (group, (database, range)) in (1..).zip(&sim.constrained) {
        let mut replicas = BTreeMap::new();
        for (id, node) in sim.nodes.iter().filter(|(id, _)| range.holders.contains(id)) {
            let (pod, is_complete) =
                (host(&node.address).to_owned(), node.lag != Some(FollowerFault::Stuck));
            replicas.insert(*id, ReplicaCensus { pod, bytes: 0, is_complete });
        }
        groups.insert(
            group,
            GroupCensus { database: Some(database.clone()), accepts_writes, replicas },
        );
    }
    Census { voters: Vec::new(), is_available: accepts_writes, groups, lost_rows: 0 }
}

impl KaiwudbSim {
    pub(crate) fn census_at(&self, now_ms: u64) -> Census {
        let mut current = self.clone();
        current.move_replicas(now_ms);
        take(&current)
    }
}
