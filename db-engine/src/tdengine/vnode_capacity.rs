//! Checks that new vnodes fit within the `supportVnodes` of the dnodes.

use crate::engine::{Topology, TopologyMember};

/// Returns the free vnode capacity of each dnode, if all of them report their limit.
pub(super) fn free(topology: &Topology) -> Option<Vec<u64>> {
    let capacity =
        |member: &TopologyMember| Some(member.regions_max?.saturating_sub(member.regions));
    topology.members.values().map(capacity).collect()
}

/// The number of vnodes that a change needs, and the number that fit.
pub(super) struct VnodeShortage {
    pub(super) needed: u64,
    pub(super) available: u64,
}

impl VnodeShortage {
    pub(super) fn describe(&self, new_database: &str) -> String {
        let Self { needed, available } = self;
        format!(
            "database `{new_database}` needs {needed} vnodes, but the dnodes have capacity for only \
             {available} more"
        )
    }
}

/// Deducts `replicas` new vnodes per vgroup from the dnodes' free capacity, each on a different
/// dnode. The check anticipates TDengine's error 954 for insufficient capacity.
pub(super) fn reserve(
    capacity: &mut Option<Vec<u64>>,
    groups: u32,
    replicas: u32,
) -> Result<(), VnodeShortage> {
    let Some(capacity) = capacity else { return Ok(()) };
    let needed = u64::from(groups) * u64::from(replicas);
    let available: u64 = capacity.iter().map(|free| u64::from(groups).min(*free)).sum();
    if available < needed {
        return Err(VnodeShortage { needed, available });
    }
    for _ in 0..groups {
        capacity.sort_unstable_by(|one, other| other.cmp(one));
        capacity.iter_mut().take(replicas as usize).for_each(|free| *free = free.saturating_sub(1));
    }
    Ok(())
}
