//! Forced removal of a member that is permanently lost with its data: `REMOVE DATANODE` and
//! `REMOVE CONFIGNODE`.
//!
//! Recorded behaviour:
//! - A killed DataNode stays `Unknown` until its row disappears (19 to 107 s with two regions). Its
//!   regions are re-replicated from the surviving replicas.
//! - Removing a ConfigNode takes 0.4 s if two of three are running.
//! - On its old data, a removed DataNode is rejected, and a removed ConfigNode runs without
//!   rejoining. The data must be wiped first.
//! - On an empty volume, both crash-loop until the old member is removed, and then join with a new
//!   NodeID.
//!
//! The seed ConfigNode is also its own seed, so on an empty volume it bootstraps a second cluster.
//! It needs a different seed until it has rejoined ([`ClusterSpec::with_seed`]).

use super::decommission::{
    check_config_node_quorum, check_data_nodes_removable, check_enough_remain,
    check_release_supports_removal,
};
use crate::cluster::ClusterSpec;
use crate::engine::{MemberState, Topology, TopologyMember, Unsupported};
use crate::removal::{
    RESTORE_FIX, require_listed, require_peers_running, still_reachable, with_add_member_fix,
};
use crate::statement::Statement;

/// Returns the statement that force-removes the member at `address`.
///
/// # Errors
/// [`Unsupported`] if IoTDB would refuse, or if the last replica of a region could be lost:
/// - A DataNode must pass the checks of IoTDB's `RemoveDataNodeHandler`. Both replication factors
///   must be at least 2 and the other DataNodes of its regions must be running
///   (`ProcedureManager.checkRemoveDataNodes`).
/// - For a ConfigNode, a majority must be running, and at least two: a lone ConfigNode cannot
///   remove another.
pub fn force_remove_statement(
    cluster: &ClusterSpec,
    topology: &Topology,
    address: &str,
) -> Result<Statement, Unsupported> {
    let member = require_listed(topology, address, "member")?;
    check_unreachable(member)?;
    check_release_supports_removal(topology)?;
    if member.kind != "DataNode" {
        check_config_node_quorum(topology)?;
        return Ok(Statement::change(format!("REMOVE CONFIGNODE {}", member.id)));
    }
    check_replicated(cluster)?;
    check_data_nodes_removable(cluster, topology)?;
    require_peers_running(topology, address, RESTORE_FIX)?;
    check_enough_remain(cluster, topology, address).map_err(with_add_member_fix)?;
    Ok(Statement::change(format!("REMOVE DATANODE {}", member.id)))
}

fn check_unreachable(member: &TopologyMember) -> Result<(), Unsupported> {
    match member.state {
        MemberState::Unknown => Ok(()),
        MemberState::Running | MemberState::ReadOnly => Err(still_reachable(member)),
        MemberState::Leaving => Err(Unsupported::new(
            format!("the member's status is {}", member.status),
            "wait until the database no longer lists it (`tsinfra status`), then plan again",
        )),
    }
}

fn check_replicated(cluster: &ClusterSpec) -> Result<(), Unsupported> {
    match cluster.schema_replication.min(cluster.data_replication) {
        0 | 1 => Err(Unsupported::new(
            "data loss: this DataNode holds the only replica of its data",
            "recover its Kubernetes node or its disk. With a single replica, IoTDB can remove \
             only a running DataNode",
        )),
        _ => Ok(()),
    }
}
