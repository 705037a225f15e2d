//! Future region groups. If an IoTDB database is configured with more groups, it creates them as
//! new series are written, on the members with the fewest. Rebalancing reserves space for them.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::engine::Topology;
use db_engine::placement::layout::{Layout, MoveRole, RegionKind, Replica};

use crate::planner::facts::databases::regions::RegionContext;

/// The current and desired numbers of data region groups in a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FutureGroups {
    /// The database's index in the `ReplicaMap`.
    pub database: u32,
    pub current: u64,
    pub desired: u64,
}

/// Returns the current and configured number of data region groups of each database that reports a
/// configured number.
pub fn as_configured(context: &RegionContext<'_>, topology: &Topology) -> Vec<FutureGroups> {
    let mut counts: BTreeMap<u32, u64> = BTreeMap::new();
    let layout = &context.replica_map.layout;
    let data_groups = layout
        .groups()
        .map(|group| layout.group(group))
        .filter(|group| group.kind == RegionKind::Data);
    data_groups.for_each(|group| *counts.entry(group.database).or_default() += 1);
    let configured = |(database, current): (u32, u64)| {
        let desired =
            *topology.group_counts.get(&context.replica_map.databases[database as usize])?;
        Some(FutureGroups { database, current, desired })
    };
    counts.into_iter().filter_map(configured).collect()
}

/// Returns each database's target number of region groups: as configured, or scaled with the
/// storage members if that is more.
pub fn scaled_with_members(context: &RegionContext<'_>, topology: &Topology) -> Vec<FutureGroups> {
    let layout = context.layout();
    let holders: BTreeSet<u32> = layout.all_holders().iter().copied().collect();
    let stores = |index: &u32| layout.member(*index).move_role != MoveRole::Draining;
    let (all, old) = (
        layout.member_indexes().filter(stores).count(),
        holders.iter().filter(|holder| stores(holder)).count(),
    );
    let grown = |current: u64| (current * all as u64).div_ceil(old.max(1) as u64);
    let with_more = |groups: FutureGroups| FutureGroups {
        desired: groups.desired.max(grown(groups.current)),
        ..groups
    };
    as_configured(context, topology).into_iter().map(with_more).collect()
}

/// Reserves space for future groups. Each has the average size of its database's groups, and is
/// assigned to the members that hold the least by then.
pub fn reserve(layout: &mut Layout, future_groups: &[FutureGroups]) {
    let held = layout.bytes_per_member();
    let can_receive = |index: &u32| {
        matches!(layout.member(*index).move_role, MoveRole::Balanced | MoveRole::SourceOnly)
    };
    let receivers: Vec<u32> = layout.member_indexes().filter(can_receive).collect();
    let mut least: BTreeSet<(u64, u32)> =
        receivers.iter().map(|index| (held[*index as usize], *index)).collect();
    for database in future_groups.iter().filter(|database| database.desired > database.current) {
        let Some((replicas, size)) = average_group(layout, database.database) else { continue };
        for _ in database.current..database.desired {
            let receivers: Vec<(u64, u32)> = least.iter().take(replicas).copied().collect();
            for (bytes, index) in receivers {
                least.remove(&(bytes, index));
                least.insert((bytes.saturating_add(size), index));
            }
        }
    }
    let kept_free = |(bytes, member): (u64, u32)| {
        let bytes = bytes - held[member as usize];
        Replica { member, bytes }
    };
    let reserved: Vec<Replica> = least.into_iter().map(kept_free).collect();
    if reserved.iter().any(|replica| replica.bytes > 0) {
        // If the sums overflow, reserve nothing and rebalance only the existing data.
        let _ = layout.reserve_space(&reserved);
    }
}

/// Returns the replica count and the average replica size of a database's data groups.
fn average_group(layout: &Layout, database: u32) -> Option<(usize, u64)> {
    let is_in_database = |group: &u32| {
        let group = layout.group(*group);
        group.kind == RegionKind::Data && group.database == database
    };
    let (mut replicas, mut bytes, mut groups) = (0, 0_u64, 0);
    for group in layout.groups().filter(is_in_database) {
        groups += 1;
        replicas += layout.holders(group).len();
        let sizes = &layout.all_bytes()[layout.replicas(group)];
        bytes = sizes.iter().fold(bytes, |sum, size| sum.saturating_add(*size));
    }
    (groups > 0).then(|| (replicas.div_ceil(groups), bytes / replicas.max(1) as u64))
}
