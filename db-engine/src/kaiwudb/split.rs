//! Lowers the maximum range size for pools with `scale_out = "split"`. KaiwuDB moves only whole
//! ranges, so large ranges prevent a balance.
//!
//! A range that exceeds its zone's `range_max_bytes` is split in the middle: by key in relational
//! tables, and by hash point in time-series tables (`split_queue.go` of KWDB/KWDB at a5c90efc).
//! Observed on 3.2.1: after lowering the value, all ranges split within seconds. Relational ranges
//! merge when the value is restored, but time-series ranges never do. `SPLIT AT` needs keys that a
//! plan cannot know, and is rejected for time series.
//!
//! The sizes are KaiwuDB's estimates, not sizes on disk. A time-series row counts with its declared
//! width: 13 MiB of files with a `VARCHAR(4000)` column counted as 556 MiB (recorded). A new table
//! inherits the width of the previous table if that has rows, so an estimate can also be far too low.

use crate::cluster::ClusterSpec;
use crate::database_change::{DatabaseChange, DatabaseCondition, SPLIT};
use crate::engine::{MemberState, Topology};
use crate::kaiwudb::replicas::DEFAULT_ZONE;
use crate::kaiwudb::zones::Zone;
use crate::statement::Statement;
use crate::topology::GroupSizes;
use crate::wording::format_thousands;

/// The minimum number of ranges per node after a split, so that one range is at most 10% of a
/// node's data.
const MIN_RANGES_PER_NODE: u64 = 10;

/// The smallest `range_max_bytes` that tsinfra sets, because each range adds overhead on every node
/// that holds it. The value was CockroachDB's default before 20.1.
const MIN_RANGE_BYTES: u64 = 64 << 20;

/// The ratio of `range_max_bytes` to `range_min_bytes` (below which adjacent ranges merge), as in
/// the default zone. The two settings must be changed together.
const MAX_TO_MIN_RATIO: u64 = 4;

/// The default zone's maximum range size, and the total size of all replicas.
pub(super) fn sizes(zones: &[Zone<'_>], stored: u64) -> Option<GroupSizes> {
    let default = zones.iter().find(|zone| zone.target == DEFAULT_ZONE)?;
    let largest = default.get("range_max_bytes")?.parse().ok()?;
    Some(GroupSizes { largest, stored })
}

/// True if a node with `scale_out = "split"` is about to join a healthy cluster. Only then does
/// tsinfra split ranges.
///
/// Splitting on data size alone would give an unchanged stack new plans as its data changes. While
/// a node is down, the reported total size is too low, and the new node may be the fix, so it must
/// not wait for a split.
fn is_scaling_out(cluster: &ClusterSpec, topology: &Topology) -> bool {
    let is_joining = |address| topology.members.get(address).is_some_and(|member| member.id < 0);
    let mut listed = topology.members.values().filter(|member| member.id >= 0);
    cluster.split_for.iter().any(is_joining)
        && listed.all(|member| member.state == MemberState::Running)
        && topology.busy_reason_ignoring_moves().is_none()
}

/// The change that splits ranges before a scale-out, if they are too large to balance across the
/// storage nodes.
pub(super) fn pending_change(cluster: &ClusterSpec, topology: &Topology) -> Option<DatabaseChange> {
    let GroupSizes { largest, stored } =
        topology.group_sizes.filter(|_| is_scaling_out(cluster, topology))?;
    let stores = |address: &&String| !cluster.compute_members.contains(*address);
    let storage_nodes = topology.members.keys().filter(stores).count().max(1) as u64;
    let share = stored / storage_nodes;
    let copy = copy_bytes(stored, topology);
    let wanted = (share / MIN_RANGES_PER_NODE).max(MIN_RANGE_BYTES);
    // A power of two, so that plans made a moment apart mostly name the same size.
    let wanted = 1 << wanted.ilog2();
    if wanted >= largest || copy <= wanted {
        return None;
    }
    let text = format!(
        "ALTER {DEFAULT_ZONE} CONFIGURE ZONE USING range_min_bytes = {}, range_max_bytes = \
         {wanted}",
        wanted / MAX_TO_MIN_RATIO
    );
    Some(DatabaseChange {
        name: SPLIT.to_owned(),
        title: format!("split ranges larger than {}: `{text}`", format_mib(wanted)),
        reason: format!(
            "the pool's `scale_out` is `split`, and ranges of up to {} are too large to balance \
             the data at {} per node (the database's estimates, not sizes on disk)",
            format_mib(largest),
            format_mib(share)
        ),
        member: None,
        statement: Some(Statement::change(text)),
        condition: DatabaseCondition::SplitSize { above: wanted },
    })
}

/// Explains why a scale-out of an existing cluster with `split` splits nothing, if the reason is
/// the size of its data.
pub(super) fn too_small_warning(cluster: &ClusterSpec, topology: &Topology) -> Option<String> {
    if !is_scaling_out(cluster, topology) {
        return None;
    }

    let copy = copy_bytes(topology.group_sizes?.stored, topology);
    (copy > 0 && copy <= MIN_RANGE_BYTES).then(|| {
        format!(
            "`scale_out = \"split\"` splits no range, because the database estimates its data at no \
             more than {}. The new members still receive replicas.",
            format_mib(MIN_RANGE_BYTES)
        )
    })
}

/// The size of one copy of all data.
fn copy_bytes(stored: u64, topology: &Topology) -> u64 {
    stored / u64::from(topology.default_replicas.max(1))
}

fn format_mib(bytes: u64) -> String {
    format!("{} MiB", format_thousands(bytes >> 20))
}
