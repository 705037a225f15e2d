//! Reads the location and size of every vnode from `ins_vgroups` and `ins_disk_usage`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;

use crate::engine::{MemberState, ResponseError, Topology, TopologyMember};
use crate::placement::layout::{MoveRole, RegionKind};
use crate::placement::replica_map::{ReplicaMap, ReportedReplica};
use crate::rows::Rows;
use crate::statement::{Answer, Statement};
use crate::tdengine::shows::{DISK_USAGE, VGROUPS};
use crate::topology::FollowerProgress;

/// The dnode and status columns of `ins_vgroups`, one pair per vnode. The last pair is used only
/// while a vnode moves.
const SLOTS: [(&str, &str); 4] = [
    ("v1_dnode", "v1_status"),
    ("v2_dnode", "v2_status"),
    ("v3_dnode", "v3_status"),
    ("v4_dnode", "v4_status"),
];

const PROGRESS_COLUMNS: [&str; 4] = [
    "v1_applied/committed",
    "v2_applied/committed",
    "v3_applied/committed",
    "v4_applied/committed",
];

/// The `ins_disk_usage` columns that count towards a dnode's volume usage, besides the WAL.
/// Excludes `ss`, which is stored elsewhere, and `raw_data`, which is the uncompressed size.
const ON_DISK: [&str; 5] = ["data1", "data2", "data3", "cache_rdb", "table_meta"];

/// Returns the queries that read the vgroups and their sizes. Any dnode can run them.
pub fn replica_map_statements() -> Vec<Statement> {
    [VGROUPS, DISK_USAGE].map(|show| Statement::read(show.text)).into()
}

/// Parses the responses to [`replica_map_statements`], in order, for the members of a [`Topology`].
/// An empty result means that no vnodes exist.
///
/// # Errors
/// [`ResponseError`] if a response is refused, missing or malformed, or if a vnode is on an
/// unlisted dnode, which joined or left between the queries. The caller should retry.
pub fn read(responses: &[Answer], topology: &Topology) -> Result<ReplicaMap, ResponseError> {
    let sizes = sizes(&Rows::new(DISK_USAGE, responses.get(1))?)?;
    parse_replica_map(&Rows::new(VGROUPS, responses.first())?, &topology.members, &sizes)
}

/// Builds the map of replicas per member from the `ins_vgroups` rows, the members and each vgroup's
/// replica size.
///
/// # Errors
/// See [`read`].
pub(super) fn parse_replica_map(
    rows: &Rows<'_>,
    members: &BTreeMap<String, TopologyMember>,
    sizes: &BTreeMap<i64, u64>,
) -> Result<ReplicaMap, ResponseError> {
    let mut members: Vec<(&String, &TopologyMember)> =
        members.iter().filter(|(_, member)| can_hold(member)).collect();
    members.sort_by_key(|(_, member)| member.id);
    let replicas = parse_replicas(rows, &members, sizes)?;
    let members = members.into_iter().map(|(address, member)| (address.clone(), move_role(member)));
    ReplicaMap::new(members.collect(), replicas).map_err(|_| rows.invalid_column(SLOTS[0].0))
}

/// Returns the size of one replica of each vgroup, in bytes.
fn sizes(rows: &Rows<'_>) -> Result<BTreeMap<i64, u64>, ResponseError> {
    let ids = rows.ids("vgroup_id")?;
    let mut sizes: BTreeMap<i64, u64> = ids.iter().map(|&id| (id, 0)).collect();
    // 3.4 renames the column.
    let wal = if rows.counts("wal_size").is_ok() { "wal_size" } else { "wal" };
    for column in ON_DISK.into_iter().chain([wal]) {
        for (id, kib) in ids.iter().zip(rows.counts(column)?) {
            let size = sizes.entry(*id).or_default();
            *size = size.saturating_add(kib.saturating_mul(1024));
        }
    }
    Ok(sizes)
}

fn parse_replicas(
    rows: &Rows<'_>,
    members: &[(&String, &TopologyMember)],
    sizes: &BTreeMap<i64, u64>,
) -> Result<Vec<ReportedReplica>, ResponseError> {
    let groups = rows.ids("vgroup_id")?;
    let databases = rows.strings("db_name")?;
    let replica = |VnodeSlot { row: at, dnode, role, .. }: VnodeSlot<'_>| {
        let member = members.binary_search_by_key(&dnode, |(_, member)| member.id);
        let (address, _) = members[member.map_err(|_| rows.invalid_column(SLOTS[0].0))?];
        Ok(ReportedReplica {
            group: groups[at],
            kind: RegionKind::Data,
            database: databases[at].to_owned(),
            member: address.clone(),
            bytes: sizes.get(&groups[at]).copied(),
            is_leader: is_leader(role),
        })
    };
    vnodes(rows)?.into_iter().map(replica).collect()
}

/// A vnode: the row index of its vgroup, its dnode's ID and its consensus role.
struct VnodeSlot<'a> {
    row: usize,
    slot: usize,
    dnode: i64,
    role: &'a str,
}

fn vnodes<'a>(rows: &Rows<'a>) -> Result<Vec<VnodeSlot<'a>>, ResponseError> {
    let mut vnodes = Vec::new();
    for (slot, (dnode, status)) in SLOTS.into_iter().enumerate() {
        // An unused slot is null.
        let holders =
            rows.column(
                dnode,
                |cell| if cell.is_null() { Some(None) } else { cell.as_i64().map(Some) },
            )?;
        let roles = rows.column(status, |cell| Some(cell.as_str().unwrap_or_default()))?;
        let used = holders.into_iter().zip(roles).enumerate();
        vnodes.extend(used.filter_map(|(at, (dnode, role))| {
            Some(VnodeSlot { row: at, slot, dnode: dnode?, role })
        }));
    }
    Ok(vnodes)
}

/// Returns the members that hold each stable vgroup: one with a fully restored leader and otherwise
/// only followers. A moving vgroup has an extra vnode, at first `offline` or a `learner`, or has no
/// leader (recorded).
///
/// # Errors
/// [`ResponseError`] if the response is malformed. A vnode on an unlisted dnode, which joined or
/// left between the queries, only excludes its vgroup.
pub(super) fn stable(
    rows: &Rows<'_>,
    members: &BTreeMap<String, TopologyMember>,
) -> Result<BTreeMap<i64, BTreeSet<String>>, ResponseError> {
    let groups = rows.ids("vgroup_id")?;
    let addresses: BTreeMap<i64, &String> =
        members.iter().map(|(address, member)| (member.id, address)).collect();
    let mut leaders = vec![0_u32; groups.len()];
    let mut holders = vec![Some(BTreeSet::new()); groups.len()];
    for VnodeSlot { row: at, dnode, role, .. } in vnodes(rows)? {
        leaders[at] += u32::from(matches!(role, "leader" | "assigned leader"));
        let address = addresses.get(&dnode).filter(|_| role == "follower" || is_leader(role));
        match (address, &mut holders[at]) {
            (Some(address), Some(holders)) => {
                holders.insert((*address).clone());
            }
            (_, holders) => *holders = None,
        }
    }
    let stable = groups.into_iter().zip(holders).zip(leaders);
    Ok(stable
        .filter(|(_, leader_count)| *leader_count == 1)
        .filter_map(|((id, holders), _)| Some((id, holders?)))
        .collect())
}

/// Returns the progress of each follower whose vgroup has a leader, or `None` if the release has no
/// `applied/committed` columns. `is_restoring` selects, by vgroup and dnode, the vnodes that report
/// themselves as out of sync.
pub(super) fn followers(
    rows: &Rows<'_>,
    members: &BTreeMap<String, TopologyMember>,
    is_restoring: impl Fn(i64, i64) -> bool,
) -> Option<Arc<[FollowerProgress]>> {
    let committed = |cell: &Value| cell.as_str()?.split_once('/')?.1.parse::<i64>().ok();
    let mut indexes = Vec::new();
    for column in PROGRESS_COLUMNS {
        indexes.push(rows.column(column, |cell| Some(committed(cell))).ok()?);
    }
    let groups = rows.ids("vgroup_id").ok()?;
    let vnodes = vnodes(rows).ok()?;
    let addresses: BTreeMap<i64, &String> =
        members.iter().map(|(address, member)| (member.id, address)).collect();
    let mut leaders = vec![None; groups.len()];
    let mut waiting_leaders = vec![None; groups.len()];
    for vnode in vnodes.iter().filter(|vnode| is_leader(vnode.role)) {
        leaders[vnode.row] = Some(indexes[vnode.slot][vnode.row]?);
        if vnode.role.ends_with('*') {
            waiting_leaders[vnode.row] = addresses.get(&vnode.dnode).copied();
        }
    }
    let mut followers = Vec::new();
    for vnode in vnodes.iter().filter(|vnode| vnode.role == "follower") {
        let group = groups[vnode.row];
        if let Some((leader_index, address)) = leaders[vnode.row].zip(addresses.get(&vnode.dnode)) {
            let index = indexes[vnode.slot][vnode.row]?;
            followers.push(FollowerProgress {
                group,
                address: (*address).clone(),
                index,
                leader_index,
                is_restoring: is_restoring(group, vnode.dnode),
                waiting_leader: waiting_leaders[vnode.row].cloned(),
            });
        }
    }
    Some(followers.into())
}

/// Returns the leaderless vgroups. `ins_vnodes` is not enough, because it omits a vgroup that has
/// just moved.
///
/// # Errors
/// [`ResponseError`] if the response is malformed.
pub(super) fn leaderless(rows: &Rows<'_>) -> Result<Vec<i64>, ResponseError> {
    let groups = rows.ids("vgroup_id")?;
    let with_leader: BTreeSet<usize> = vnodes(rows)?
        .into_iter()
        .filter(|vnode| is_leader(vnode.role))
        .map(|vnode| vnode.row)
        .collect();
    Ok((0..groups.len()).filter(|at| !with_leader.contains(at)).map(|at| groups[at]).collect())
}

/// Returns the vgroups whose only replica is on an unreachable dnode, by dnode address and
/// database.
///
/// # Errors
/// [`ResponseError`] if the response is malformed.
pub(super) fn sole_replicas(
    rows: &Rows<'_>,
    members: &BTreeMap<String, TopologyMember>,
) -> Result<BTreeMap<String, BTreeMap<String, Vec<i64>>>, ResponseError> {
    let groups = rows.ids("vgroup_id")?;
    let databases = rows.strings("db_name")?;
    let mut holders = vec![Vec::new(); groups.len()];
    vnodes(rows)?.into_iter().for_each(|vnode| holders[vnode.row].push(vnode.dnode));
    let mut by_member: BTreeMap<String, BTreeMap<String, Vec<i64>>> = BTreeMap::new();
    for (address, down) in members.iter().filter(|(_, member)| member.state == MemberState::Unknown)
    {
        let indexes = (0..groups.len()).filter(|at| holders[*at] == [down.id]);
        for at in indexes {
            let by_database = by_member.entry(address.clone()).or_default();
            by_database.entry(databases[at].to_owned()).or_default().push(groups[at]);
        }
    }
    Ok(by_member)
}

/// Returns whether a vnode status means leader. Trailing asterisks, which mark a recent election,
/// are ignored: a new single-replica vgroup reports `leader**` for a while.
pub(super) fn is_leader(role: &str) -> bool {
    role.trim_end_matches('*') == "leader" || role == "assigned leader"
}

/// True if a dnode accepts vnodes, or if it still holds vnodes from before its capacity was set
/// to 0.
fn can_hold(member: &TopologyMember) -> bool {
    member.regions_max != Some(0) || member.regions > 0
}

/// Returns a dnode's role in rebalancing, which determines whether vnodes can move to the dnode and
/// away from it.
fn move_role(member: &TopologyMember) -> MoveRole {
    match member.state {
        MemberState::Running if member.regions_max == Some(0) => MoveRole::Draining,
        MemberState::Running => MoveRole::Balanced,
        MemberState::ReadOnly => MoveRole::SourceOnly,
        MemberState::Leaving => MoveRole::Draining,
        MemberState::Unknown => MoveRole::Frozen,
    }
}
