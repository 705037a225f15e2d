//! Graceful removal of a member: `REMOVE DATANODE` and `REMOVE CONFIGNODE`.
//!
//! Removing a ConfigNode takes 0.4 s, or 6 s for the leader, whose removal may be refused until
//! leadership has moved. If quorum is lost meanwhile, the removal hangs until the former leader
//! restarts, and blocks all later removals (recorded). So all members must be running, and they are
//! removed one at a time.
//!
//! `REMOVE DATANODE` only submits the removal. The ConfigNodes migrate the DataNode's region
//! replicas, and then its row disappears from `SHOW DATANODES` (recorded: 25 s with two regions, 1
//! s with none). The process exits about 20 s later. If it restarts, it joins with a new NodeID.
//!
//! In 2.0.7 (recorded), a removal fails silently if no DataNode can take the regions: the status
//! goes from `Removing` back to `Running`. A retry succeeded. IoTDB temporarily refuses a removal
//! right after a region migration or during another removal ([`is_transient_error`]).

use crate::cluster::ClusterSpec;
use crate::engine::{MemberState, Topology, TopologyMember, Unsupported, host};
use crate::iotdb::moves::migration_blocker;
use crate::iotdb::releases;
use crate::removal::{require_listed, require_others_running};
use crate::statement::Statement;

/// Returns the statement that removes the member at `address`.
///
/// # Errors
/// [`Unsupported`] if the checks of IoTDB's `RemoveDataNodeHandler` would fail, or if any other
/// member is not running, because a replica could then move while another is down.
pub fn drain_statement(
    cluster: &ClusterSpec,
    topology: &Topology,
    address: &str,
) -> Result<Statement, Unsupported> {
    let member = require_listed(topology, address, "member")?;
    let is_config_node = member.kind == "ConfigNode";
    if is_config_node {
        check_release_supports_removal(topology)?;
        check_config_node_state(topology, address, member)?;
    } else {
        check_data_nodes_removable(cluster, topology)?;
        check_data_node_state(cluster, address, member)?;
    }
    let reason = if is_config_node {
        "removing a ConfigNode requires all members to be running"
    } else {
        "moving regions safely requires all members to be running"
    };
    require_others_running(topology, address, reason)?;
    if is_config_node {
        return Ok(Statement::change(format!("REMOVE CONFIGNODE {}", member.id)));
    }
    check_enough_remain(cluster, topology, address)?;
    Ok(Statement::change(format!("REMOVE DATANODE {}", member.id)))
}

/// Returns whether a refusal is transient, so that the statement should be retried a few times,
/// seconds apart.
///
/// The messages are recorded, except those about elections, which come from
/// `NodeManager.checkConfigNodeBeforeRemove`.
pub fn is_transient_error(code: i64, message: &str) -> bool {
    let contains_text = |text: &str| message.contains(text);
    match code {
        // Code 900 refuses a region migration for about 9 s after an earlier migration of that
        // region was rolled back.
        900 | 1006 => contains_text("is already in processing"),
        305 | 1001 | 1003 => {
            // The ConfigNodes do not see the DataNode as Running yet.
            contains_text("Failed to remove all requested data nodes")
                || contains_text("transfer ConfigNode leader failed")
                || contains_text("is on leader election")
                // A newly elected leader does not see the other ConfigNodes yet.
                || contains_text("there is only one ConfigNode")
                || contains_text("there is no other ConfigNode in Running status")
        }
        _ => false,
    }
}

pub(super) fn check_release_supports_removal(topology: &Topology) -> Result<(), Unsupported> {
    let version = &topology.version;
    if !releases::for_version(version).removes_members {
        let since = releases::next_with(version, |release| release.removes_members);
        return Err(Unsupported::new(
            format!("IoTDB {version} has no SQL statement to remove a member"),
            format!("upgrade the cluster to {since} or later first"),
        ));
    }
    Ok(())
}

/// Checks that the release and the consensus protocols support removing DataNodes.
pub(super) fn check_data_nodes_removable(
    cluster: &ClusterSpec,
    topology: &Topology,
) -> Result<(), Unsupported> {
    check_release_supports_removal(topology)?;
    match migration_blocker(&cluster.settings, &["schema", "data"]) {
        Some(reason) => {
            Err(Unsupported::new(reason, "declare a new cluster and migrate the data to it"))
        }
        None => Ok(()),
    }
}

/// Checks that a ConfigNode's state allows its removal. An unreachable ConfigNode can be removed if
/// a quorum is running.
fn check_config_node_state(
    topology: &Topology,
    address: &str,
    member: &TopologyMember,
) -> Result<(), Unsupported> {
    match member.state {
        MemberState::Running => Ok(()),
        MemberState::Unknown => check_config_node_quorum(topology),
        _ => Err(Unsupported::new(
            format!("{} is {}", host(address), member.status),
            "recover the member, then plan again",
        )),
    }
}

/// Checks that a majority of the ConfigNodes, and at least two, are running, as a membership change
/// requires.
pub(super) fn check_config_node_quorum(topology: &Topology) -> Result<(), Unsupported> {
    let all = topology.members.values().filter(|member| member.kind == "ConfigNode");
    let running = all.clone().filter(|member| member.state == MemberState::Running).count();
    let all = all.count();
    if running > 1 && running * 2 > all {
        return Ok(());
    }
    Err(Unsupported::new(
        format!(
            "removing a ConfigNode requires a quorum (running ConfigNodes: {running} of {all})"
        ),
        "recover another ConfigNode, then plan again",
    ))
}

/// Checks that a DataNode's state allows its removal: Running, ReadOnly (recorded), or unreachable
/// and without regions. If a replication factor is 1, IoTDB removes only Running DataNodes.
fn check_data_node_state(
    cluster: &ClusterSpec,
    address: &str,
    member: &TopologyMember,
) -> Result<(), Unsupported> {
    let replicas = cluster.schema_replication.min(cluster.data_replication);
    match member.state {
        MemberState::Running => Ok(()),
        MemberState::ReadOnly if replicas > 1 => Ok(()),
        MemberState::Unknown if replicas > 1 && member.regions == 0 => Ok(()),
        _ => Err(Unsupported::new(
            format!("{} is {}", host(address), member.status),
            "recover the DataNode so that it can be drained, then plan again",
        )),
    }
}

/// Checks that removing a DataNode leaves at least as many storage DataNodes as a region has
/// replicas.
pub(super) fn check_enough_remain(
    cluster: &ClusterSpec,
    topology: &Topology,
    departing: &str,
) -> Result<(), Unsupported> {
    let stores = |(address, member): &(&String, &TopologyMember)| {
        member.kind == "DataNode"
            && member.is_active()
            && *address != departing
            && !topology.compute_members.contains(*address)
    };
    let remaining = topology.members.iter().filter(stores).count();
    let replicas = cluster.schema_replication.max(cluster.data_replication);
    if remaining < usize::try_from(replicas).unwrap_or(usize::MAX) {
        return Err(Unsupported::new(
            format!(
                "regions have {replicas} replicas, but the number of DataNodes would drop to \
                 {remaining}"
            ),
            "keep or add more DataNodes. The replication factor cannot be reduced",
        ));
    }
    Ok(())
}
