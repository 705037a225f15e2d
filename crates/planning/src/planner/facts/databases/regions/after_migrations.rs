//! Predicts the replica layout after the database's running migrations finish.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use db_engine::engine::Topology;
use db_engine::placement::layout::RegionKind;
use db_engine::placement::replica_map::ReplicaMap;
use tsinfra_model::stack::Cluster;

/// Predicts which members hold which replicas after running moves finish. Drops the surplus
/// replicas, and the replicas that are lost with leaving members. Returns `None` if there is
/// nothing to drop.
///
/// A surplus replica is the source of a running move. It is assumed to be on a leaving member, or
/// else on the fullest member.
pub fn predict_replica_map(
    declared: &Cluster,
    replica_map: &ReplicaMap,
    topology: &Topology,
    departing: &BTreeSet<u32>,
) -> Option<ReplicaMap> {
    let (layout, mut dropped) = (&replica_map.layout, BTreeSet::new());
    let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
    layout.all_holders().iter().for_each(|holder| *counts.entry(*holder).or_default() += 1);
    for group in layout.groups() {
        let name = &replica_map.databases[layout.group(group).database as usize];
        let kind = layout.group(group).kind;
        let Some(replicas) = replicas(declared, topology, name, kind) else { continue };
        let holders = layout.holders(group);
        let mut surplus = holders.len().saturating_sub(replicas as usize);
        for (replica, holder) in layout.replicas(group).zip(holders) {
            let sole_replicas = topology.sole_replicas.get(&replica_map.members[*holder as usize]);
            let sole_replicas =
                sole_replicas.and_then(|by_database| by_database.get(name)).into_iter().flatten();
            let is_lost =
                sole_replicas.into_iter().any(|id| *id == replica_map.groups[group as usize]);
            if departing.contains(holder) && (is_lost || surplus > 0) {
                surplus = surplus.saturating_sub(1);
                dropped.insert(replica);
            }
        }
        let others =
            layout.replicas(group).zip(holders).filter(|(replica, _)| !dropped.contains(replica));
        let mut others: Vec<_> =
            others.map(|(replica, holder)| (Reverse(counts[holder]), replica)).collect();
        others.sort();
        dropped.extend(others.into_iter().take(surplus).map(|(_, replica)| replica));
    }
    if dropped.is_empty() { None } else { replica_map.without(&dropped).ok() }
}

/// Returns the replication factor of a database's groups. If the database does not report it, the
/// stack's value is used, but only during a decommission. At other times nothing moves, and older
/// groups may have a different factor.
fn replicas(declared: &Cluster, topology: &Topology, name: &str, kind: RegionKind) -> Option<u32> {
    if let Some(database) = topology.databases.get(name) {
        return Some(database.replicas);
    }
    let mut members = topology.members.values();
    let is_decommissioning = members.any(|member| member.is_draining());
    (topology.databases.is_empty() && is_decommissioning).then_some(match kind {
        RegionKind::Schema => declared.schema_replication,
        RegionKind::Data => declared.data_replication,
    })
}
