//! Warns about databases with too few vgroups for the storage dnodes.
//!
//! A vgroup moves only as a whole, and only the enterprise edition can split one. The number of
//! vgroups at a database's creation therefore limits the number of dnodes that it can ever use.

use crate::cluster::ClusterSpec;
use crate::engine::{Topology, TopologyMember};

/// The number of vgroups that `CREATE DATABASE` uses by default.
pub(super) const DEFAULT_VGROUPS: u32 = 2;

/// The way to give existing rows more vgroups.
pub(super) const RESHARD_FIX: &str = "declare a new database with its own `vgroups`, and fill it with \
                                      `tsinfra restore STACK CLUSTER --database OLD --as NEW`";

/// Returns the warnings for a topology that includes the members that a plan adds.
pub(super) fn warnings(cluster: &ClusterSpec, topology: &Topology) -> Vec<String> {
    let addresses = cluster.storage_pools.values().flatten();
    let storing = Vec::from_iter(addresses.filter_map(|address| topology.members.get(address)));

    let mut warnings = small_defaults(cluster, topology, storing.len());
    warnings.extend(idle_members(cluster, topology, &storing));
    warnings
}

/// Warns about each new database that gets the default, although that leaves dnodes unused.
fn small_defaults(cluster: &ClusterSpec, topology: &Topology, dnodes: usize) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, database) in &cluster.databases {
        let usable = (DEFAULT_VGROUPS * database.replicas) as usize;
        if database.groups.is_some() || topology.databases.contains_key(name) || usable >= dnodes {
            continue;
        }
        warnings.push(format!(
            "database `{name}` gets TDengine's default of {DEFAULT_VGROUPS} vgroups, so it can use \
             only {usable} of the {dnodes} storage members. `vgroups` cannot change later. Set it \
             to at least the largest number of storage members that you expect."
        ));
    }
    warnings
}

/// Explains why a scale-out leaves members empty.
fn idle_members(
    cluster: &ClusterSpec,
    topology: &Topology,
    storing: &[&TopologyMember],
) -> Option<String> {
    let is_scaling_out = storing.iter().any(|member| member.id < 0);
    if !is_scaling_out || topology.databases.is_empty() || !cluster.split_for.is_empty() {
        return None;
    }

    let mut vgroups = 0;
    let mut vnodes = 0;
    for (name, database) in &topology.databases {
        let replicas = cluster.databases.get(name).map_or(database.replicas, |new| new.replicas);
        vgroups += u64::from(database.groups);
        vnodes += u64::from(database.groups) * u64::from(replicas);
    }
    let dnodes = storing.len() as u64;
    if vnodes >= dnodes {
        return None;
    }

    let plural = if vgroups == 1 { "" } else { "s" };
    Some(format!(
        "the existing data can use only {vnodes} of the {dnodes} storage members, because it has \
         only {vgroups} vgroup{plural}. `vgroups` cannot change. To spread the data, {RESHARD_FIX}."
    ))
}
