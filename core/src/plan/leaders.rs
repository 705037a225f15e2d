//! How evenly members lead what is stored, beside the best there can be.

use std::collections::BTreeSet;

use db_engine::engine::Topology;
use db_engine::placement::layout::Layout;
use db_engine::placement::leaders::balance;
use serde::{Deserialize, Serialize};

/// How many region groups each member leads that holds any, most first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderCounts {
    /// As the database has them.
    pub now: Vec<u32>,
    /// As even as they could be with no replica moved.
    pub best: Vec<u32>,
}

impl LeaderCounts {
    /// Those of a database. `None`: not all members take part, or there is nothing to share out.
    pub fn of(topology: &Topology) -> Option<Self> {
        let layout = topology.layout.as_deref()?;
        // Leaders change while something goes on, and who is away leads nothing.
        if topology.why_not_idle().is_some() || !topology.all_run() {
            return None;
        }
        let holders: BTreeSet<u32> = layout.all_holders().iter().copied().collect();
        let of_holders = |leads: Vec<u32>| {
            let mut leads: Vec<u32> =
                holders.iter().map(|member| leads[*member as usize]).collect();
            leads.sort_unstable_by(|one, other| other.cmp(one));
            leads
        };
        let (now, best) = (of_holders(led(layout)?), of_holders(balance(layout).leads));
        (holders.len() > 1).then_some(Self { now, best })
    }
}

/// How many groups each member leads, by its place; `None`: nobody leads one of them.
fn led(layout: &Layout) -> Option<Vec<u32>> {
    let mut leads = vec![0; layout.members().len()];
    for group in layout.groups() {
        leads[layout.leader(group)? as usize] += 1;
    }
    Some(leads)
}
