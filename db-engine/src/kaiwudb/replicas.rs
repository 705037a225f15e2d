//! Reads and changes the number of replicas per range, which KaiwuDB configures in zones.

use std::collections::BTreeMap;

use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{CountKey, Topology, Unsupported};
use crate::kaiwudb::databases;
use crate::kaiwudb::zones::Zone;
use crate::statement::Statement;

/// The zone for all data that has no zone of its own.
pub(super) const DEFAULT_ZONE: &str = "RANGE default";

pub(super) const SYSTEM_ZONES: [&str; 4] =
    ["RANGE meta", "RANGE liveness", "RANGE system", "DATABASE system"];

pub(super) const REPLICAS: CountKey = CountKey {
    name: "replicas",
    max: Some(7),
    min: 3,
    range: "set the number of replicas of each range",
    odd: Some((
        "odd",
        "use 3, 5 or 7. Replicas need a quorum, so an even number adds no fault tolerance",
    )),
};

#[derive(Debug, Default)]
pub(super) struct ZoneReplicas {
    /// The highest replica count of any zone, excluding the system zones.
    pub(super) max: u32,
    /// The lowest replica count of any zone.
    pub(super) min: u32,
    pub(super) default: u32,
    /// The replica count of each database that has its own zone, by database name.
    pub(super) databases: BTreeMap<String, u32>,
}

/// Collects the replica counts that the zones configure. A zone without `num_replicas` inherits its
/// count and is skipped.
pub(super) fn from_zones(zones: &[Zone<'_>]) -> ZoneReplicas {
    let all = || zones.iter().filter_map(|zone| Some((zone.target, zone.replicas()?)));
    let is_system =
        |target: &str| SYSTEM_ZONES.contains(&target) || target.starts_with("TABLE system.");
    let user_zones = all().filter(|(target, _)| !is_system(target));
    let per_database = all().filter_map(|(target, replicas)| {
        Some((databases::zone_database(target)?.to_owned(), replicas))
    });
    ZoneReplicas {
        max: user_zones.map(|(_, replicas)| replicas).max().unwrap_or(0),
        min: all().map(|(_, replicas)| replicas).min().unwrap_or(0),
        default: all()
            .find(|(target, _)| *target == DEFAULT_ZONE)
            .map_or(0, |(_, replicas)| replicas),
        databases: per_database.collect(),
    }
}

/// Counts the ranges with fewer than `min` replicas. `histogram` has the number of ranges for each
/// replica count. `min` is capped at the number of storage nodes, which KaiwuDB rounds down to an
/// odd number.
pub(super) fn count_under_replicated(
    histogram: &[(u64, u64)],
    min: u32,
    storage_nodes: usize,
) -> u64 {
    let odd = storage_nodes - usize::from(storage_nodes > 0 && storage_nodes.is_multiple_of(2));
    let min = u64::from(min).min(odd as u64);
    histogram.iter().filter(|(replicas, _)| *replicas < min).map(|(_, ranges)| ranges).sum()
}

/// The change that raises the default replica count, for both new and existing data.
///
/// # Errors
/// [`Unsupported`] if `replicas` is lower than the current count.
pub fn replicate(
    replicas: u32,
    topology: &Topology,
) -> Result<Option<DatabaseChange>, Unsupported> {
    let current = topology.default_replicas;
    if current == replicas || current == 0 {
        return Ok(None);
    }
    if replicas < current {
        return Err(Unsupported::new(
            format!(
                "ranges have {current} replicas, and tsinfra does not reduce the number of \
                 replicas"
            ),
            format!(
                "set `replicas = {current}`, or first run `ALTER {DEFAULT_ZONE} CONFIGURE ZONE \
                 USING num_replicas = {replicas}`"
            ),
        ));
    }
    let text = format!("ALTER {DEFAULT_ZONE} CONFIGURE ZONE USING num_replicas = {replicas}");
    Ok(Some(DatabaseChange {
        name: "replicas".to_owned(),
        title: format!(
            "increase the replicas of each range from {current} to {replicas}: `{text}`"
        ),
        reason: "the stack sets a higher number of replicas".to_owned(),
        member: None,
        statement: Some(Statement::change(text)),
        condition: DatabaseCondition::DefaultReplicas { replicas },
    }))
}
