//! Reads the true state of the simulated cluster.

use std::collections::BTreeMap;

use super::{IotdbSim, MemberKind};
use crate::census::{Census, GroupCensus, ReplicaCensus};
use crate::topology::host;

pub(super) fn take(sim: &IotdbSim) -> Census {
    let mut groups = BTreeMap::new();
    for (index, region) in sim.regions.0.iter().enumerate() {
        let gaps = sim.rows.gaps.get(&index).map_or(&[][..], Vec::as_slice);
        let mut replicas = BTreeMap::new();
        let mut writable = 0;
        for id in region.holders() {
            let Some(node) = sim.nodes.get(&id) else { continue };
            let is_complete = !gaps.iter().any(|gap| gap.missing_on.contains(&id));
            let pod = host(&node.address).to_owned();
            replicas.insert(id, ReplicaCensus { pod, bytes: region.bytes, is_complete });
            if region.nodes.contains(&id) && node.is_running() && !node.is_read_only {
                writable += 1;
            }
        }
        // Schema regions use Raft. Any one replica of a data region accepts a write.
        let needed = if region.is_schema { region.nodes.len() / 2 + 1 } else { 1 };
        let database = sim.databases.get(region.database as usize).filter(|_| !region.is_schema);
        let group = GroupCensus {
            database: database.cloned(),
            accepts_writes: writable >= needed,
            replicas,
        };
        groups.insert(region.id.unwrap_or(index as i64), group);
    }
    let has_data_node =
        sim.nodes.values().any(|node| node.kind == MemberKind::DataNode && node.is_running());
    let config_nodes = sim.nodes.values().filter(|node| node.kind != MemberKind::DataNode);
    let voters = config_nodes.map(|node| host(&node.address).to_owned()).collect();
    Census {
        voters,
        is_available: sim.has_quorum() && has_data_node,
        groups,
        lost_rows: sim.rows.lost,
    }
}
