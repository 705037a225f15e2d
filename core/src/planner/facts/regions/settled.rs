//! Who holds what once the moves have ended that a database is at by now.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use db_engine::engine::{MemberState, Topology};
use db_engine::holdings::Holdings;
use db_engine::placement::layout::Kind;

use crate::stack::Cluster;

/// What is held without what is there beyond the replicas a database has, since that is on its way off its holder: off a
/// member that leaves, or else off the fullest one; and without what is lost with members that leave. `None`: there is
/// neither.
pub fn settled(
    declared: &Cluster,
    held: &Holdings,
    topology: &Topology,
    leaving: &BTreeSet<u32>,
) -> Option<Holdings> {
    let (layout, mut gone) = (&held.layout, BTreeSet::new());
    let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
    layout.all_holders().iter().for_each(|holder| *counts.entry(*holder).or_default() += 1);
    for group in layout.groups() {
        let name = &held.databases[layout.group(group).database as usize];
        let kind = layout.group(group).kind;
        let Some(replicas) = replicas(declared, topology, name, kind) else { continue };
        let holders = layout.holders(group);
        let mut surplus = holders.len().saturating_sub(replicas as usize);
        for (replica, holder) in layout.replicas(group).zip(holders) {
            let alone = topology.only_there.get(&held.members[*holder as usize]);
            let alone = alone.and_then(|it| it.get(name)).into_iter().flatten();
            let is_lost = alone.into_iter().any(|id| *id == held.groups[group as usize]);
            if leaving.contains(holder) && (is_lost || surplus > 0) {
                surplus = surplus.saturating_sub(1);
                gone.insert(replica);
            }
        }
        let others = layout.replicas(group).zip(holders).filter(|(it, _)| !gone.contains(it));
        let mut others: Vec<_> = others.map(|(it, holder)| (Reverse(counts[holder]), it)).collect();
        others.sort();
        gone.extend(others.into_iter().take(surplus).map(|(_, replica)| replica));
    }
    if gone.is_empty() { None } else { held.without(&gone).ok() }
}

/// How many replicas the groups of a database have when none of them moves. Where the database does not say so of itself,
/// the stack's word is taken, and only while a member leaves: else nothing moves, and what was made before may have others.
fn replicas(declared: &Cluster, topology: &Topology, name: &str, kind: Kind) -> Option<u32> {
    if let Some(database) = topology.databases.get(name) {
        return Some(database.replicas);
    }
    let mut members = topology.members.values();
    let moves = members.any(|member| member.state == MemberState::Leaving);
    (topology.databases.is_empty() && moves).then_some(match kind {
        Kind::Schema => declared.schema_replication,
        Kind::Data => declared.data_replication,
    })
}
