//! Compares how region leaders are distributed over a database's members with the best possible
//! balance.

use std::collections::BTreeSet;

use db_engine::engine::Topology;
use db_engine::placement::layout::Layout;
use db_engine::placement::leaders::balanced_counts;
use serde::{Deserialize, Serialize};

/// For each member that holds replicas, the number of region groups that it leads. Sorted in
/// descending order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderCounts {
    /// The number of region groups that each member leads now.
    pub now: Vec<u32>,
    /// The most even number of region leaders per member that is possible without moving a replica.
    pub best: Vec<u32>,
}

impl LeaderCounts {
    /// Counts leaders. `None` if the database is busy, a member is down, a group is leaderless, or
    /// at most one member has data.
    pub fn from_topology(topology: &Topology) -> Option<Self> {
        let layout = &topology.replicas.as_deref()?.layout;
        // Leaders change during an operation, and a member that is down leads nothing.
        if topology.busy_reason().is_some() || !topology.all_running() {
            return None;
        }
        let holders: BTreeSet<u32> = layout.all_holders().iter().copied().collect();
        let sorted_counts = |counts: Vec<u32>| {
            let mut counts: Vec<u32> =
                holders.iter().map(|member| counts[*member as usize]).collect();
            counts.sort_unstable_by(|one, other| other.cmp(one));
            counts
        };
        let (now, best) =
            (sorted_counts(count_leaders(layout)?), sorted_counts(balanced_counts(layout)));
        (holders.len() > 1).then_some(Self { now, best })
    }
}

/// The number of groups that each member leads, by member index. `None` if a group has no leader.
fn count_leaders(layout: &Layout) -> Option<Vec<u32>> {
    let mut counts = vec![0; layout.members().len()];
    for group in layout.groups() {
        counts[layout.leader(group)? as usize] += 1;
    }
    Some(counts)
}
