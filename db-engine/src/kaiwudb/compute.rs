//! Compute-only nodes, which serve queries but store no data.
//!
//! KaiwuDB has no such role. On 3.2.1, ranges avoid a locality if every zone configuration excludes
//! it in YAML, which is undocumented. Two system tables have their own zones. System ranges default
//! to five replicas and would wait forever for a fifth node that accepts none, so they get three if
//! the cluster uses three. Both changes are reverted after the last compute node is removed.

use std::collections::BTreeSet;

use crate::cluster::ClusterSpec;
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{Topology, host};
use crate::kaiwudb::dialect::{BuiltInZones, KaiwudbDialect};
use crate::kaiwudb::zones::Zone;
use crate::statement::Statement;

pub const LOCALITY: &str = "role=compute";

pub const EXCLUDE_COMPUTE: &str = "[-role=compute]";

pub const UNCONSTRAINED: &str = "[]";

const DEFAULT_SYSTEM_REPLICAS: u32 = 5;

/// The built-in replication zones that still allow data on compute nodes. User zones are not
/// listed: they inherit from the default zone unless they override it, and a zone on a time-series
/// table was observed to disable the zones of its partitions.
pub fn unconstrained_zones(
    dialect: &KaiwudbDialect,
    release: &str,
    zones: &[Zone<'_>],
) -> BTreeSet<String> {
    let is_constrained = |name: &str| {
        let zone = zones.iter().find(|zone| zone.target == name);
        zone.is_some_and(|zone| zone.get("constraints") == Some(EXCLUDE_COMPUTE))
    };
    dialect
        .built_in_zones(release)
        .filter(|name| !is_constrained(name))
        .map(str::to_owned)
        .collect()
}

/// The change that excludes compute nodes from the zones that still allow them.
pub fn exclude_compute_nodes(
    config: &BuiltInZones,
    cluster: &ClusterSpec,
    topology: &Topology,
) -> Option<DatabaseChange> {
    let first = cluster.compute_members.first()?;
    let clause = config.exclude_compute?;
    let zones = Some(&topology.open_zones).filter(|zones| !zones.is_empty())?;
    // A stack with five or more replicas has that many storage nodes.
    let fewer = set_system_replicas(config, 3)
        .filter(|_| cluster.data_replication < DEFAULT_SYSTEM_REPLICAS);
    let constraints = zones.iter().map(|zone| format!("ALTER {zone} {clause}"));
    let text = fewer.chain(constraints).collect::<Vec<String>>().join("; ");
    // KaiwuDB accepts a constraint that matches no node yet (recorded). A compute node that starts
    // afterwards receives no replica.
    let has_joined =
        |address: &String| topology.members.get(address).is_some_and(|member| member.id >= 0);
    let condition = if cluster.compute_members.iter().any(has_joined) {
        DatabaseCondition::EmptyComputeNode { address: first.clone() }
    } else {
        DatabaseCondition::ComputeExcluded
    };

    let names: Vec<&str> = cluster.compute_members.iter().map(|address| host(address)).collect();
    Some(DatabaseChange {
        name: "compute".to_owned(),
        title: format!(
            "exclude {} from replica placement: `CONFIGURE ZONE` with `-{LOCALITY}`",
            names.join(", ")
        ),
        reason: "members of a compute pool must not store data".to_owned(),
        member: None,
        statement: Some(Statement::change(text)),
        condition,
    })
}

/// Reverts [`exclude_compute_nodes`] once the stack has no compute nodes. If only some zones
/// exclude compute nodes, tsinfra did not set that constraint and leaves it in place.
pub fn revert_constraints(
    dialect: &KaiwudbDialect,
    cluster: &ClusterSpec,
    topology: &Topology,
) -> Option<DatabaseChange> {
    let config = &dialect.zones;
    let clause = config.exclude_compute?.replace(EXCLUDE_COMPUTE, UNCONSTRAINED);
    if !cluster.compute_members.is_empty() || !topology.open_zones.is_empty() {
        return None;
    }
    // Replicas come first: the first open zone ends this change for later plans, and a constraint
    // that stays does no harm.
    let anywhere =
        dialect.built_in_zones(&topology.version).map(|zone| format!("ALTER {zone} {clause}"));
    let text = set_system_replicas(config, DEFAULT_SYSTEM_REPLICAS)
        .chain(anywhere)
        .collect::<Vec<String>>()
        .join("; ");
    Some(DatabaseChange {
        name: "constraints".to_owned(),
        title: format!(
            "revert the zone configuration: `CONFIGURE ZONE` without `-{LOCALITY}`, and \
             {DEFAULT_SYSTEM_REPLICAS} replicas for system ranges"
        ),
        reason: "the stack no longer has compute members".to_owned(),
        member: None,
        statement: Some(Statement::change(text)),
        condition: DatabaseCondition::NoPlacementConstraint,
    })
}

fn set_system_replicas(config: &BuiltInZones, replicas: u32) -> impl Iterator<Item = String> {
    let zones = config.with_five_replicas.iter();
    zones.map(move |zone| format!("ALTER {zone} CONFIGURE ZONE USING num_replicas = {replicas}"))
}
