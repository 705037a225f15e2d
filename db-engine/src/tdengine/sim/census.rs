//! Reads the true state of the simulated cluster.

use std::collections::BTreeMap;

use super::TdengineSim;
use crate::census::{Census, GroupCensus, ReplicaCensus};
use crate::topology::host;

pub(super) fn take(sim: &TdengineSim) -> Census {
    // A later cluster was bootstrapped by a seed node without its data.
    let Some(cluster) = sim.clusters.first() else { return Census::default() };
    let mut groups = BTreeMap::new();
    for (id, vgroup) in cluster.vgroups.iter() {
        let mut replicas = BTreeMap::new();
        let mut voters = 0;
        let mut working = Vec::new();
        for vnode in &vgroup.vnodes {
            let Some(dnode) = cluster.dnodes.get(&vnode.dnode) else { continue };
            let is_complete =
                vnode.is_voter() && !vnode.is_stuck && dnode.generation == vnode.generation;
            let pod = host(&dnode.endpoint).to_owned();
            replicas.insert(vnode.dnode, ReplicaCensus { pod, bytes: vgroup.bytes, is_complete });
            voters += usize::from(vnode.is_voter());
            if is_complete && dnode.up {
                working.push(vnode.dnode);
            }
        }
        let has_leader =
            vgroup.restored && vgroup.leader.is_some_and(|leader| working.contains(&leader));
        groups.insert(
            *id,
            GroupCensus {
                database: Some(vgroup.database.clone()),
                accepts_writes: has_leader && working.len() * 2 > voters,
                replicas,
            },
        );
    }
    let mnodes = cluster.mnodes.keys().filter_map(|id| cluster.dnodes.get(id));
    let voters = mnodes.map(|dnode| host(&dnode.endpoint).to_owned()).collect();
    Census { voters, is_available: cluster.has_quorum() && !cluster.is_stuck, groups, lost_rows: 0 }
}
