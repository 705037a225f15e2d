//! Removes a node with `node decommission`, which moves its replicas to the other nodes.
//!
//! Observed on 3.2.1: 40 replicas moved within 99 s, with pauses of up to 28 s. If fewer nodes
//! would remain than a range has replicas, the decommission stalls silently, so tsinfra refuses it.
//! An empty node keeps responding until its process exits. `db-operation/cluster-scale.md` of
//! KWDB/docs at 04845d91 has the same requirements.

use crate::cluster::ClusterSpec;
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{DiagnosisStep, MemberState, Topology, Unsupported, host};
use crate::kaiwudb::dialect::StatusQueries;
use crate::kaiwudb::pools;
use crate::kaiwudb::queries::count;
use crate::removal::{
    require_listed, require_others_running, require_peers_running, still_reachable,
    with_add_member_fix,
};
use crate::statement::{Answer, Statement};
use crate::topology::Predecessor;

/// The minimum replica count of system ranges, whatever other zones set. A decommission must leave
/// at least this many nodes.
pub(super) const MIN_SYSTEM_REPLICAS: u32 = 3;

/// The start of the command that runs KaiwuDB's replica allocator on one range. The caller appends
/// the range ID.
pub(super) const ALLOCATE: &str = "allocate range ";

/// The statement that decommissions the node at `address`.
///
/// # Errors
/// [`Unsupported`] if any node is down, another node is being removed, or too few nodes would
/// remain.
pub fn drain_statement(
    cluster: &ClusterSpec,
    topology: &Topology,
    address: &str,
) -> Result<Statement, Unsupported> {
    let member = require_listed(topology, address, "node")?;
    require_others_running(
        topology,
        address,
        "moving replicas safely requires all nodes to be live",
    )?;
    if member.state == MemberState::Unknown {
        let reason = format!("{} is {}", host(address), member.status);
        return Err(Unsupported::new(reason, "recover the member, then plan again"));
    }
    check_enough_remain(cluster, topology, address)?;
    Ok(decommission(member.id))
}

/// The statement that force-removes a permanently lost node. The other nodes re-replicate its
/// ranges.
///
/// # Errors
/// [`Unsupported`] if the node is live, if another node is down and still has replicas,
/// or if too few nodes would remain.
pub fn force_remove_statement(
    cluster: &ClusterSpec,
    topology: &Topology,
    address: &str,
) -> Result<Statement, Unsupported> {
    let member = require_listed(topology, address, "node")?;
    if member.state != MemberState::Unknown {
        return Err(still_reachable(member));
    }
    require_peers_running(
        topology,
        address,
        "add storage members, and wait until the database has rebuilt the replicas. If a range \
         has no majority, restore a backup into a new cluster",
    )?;
    check_enough_remain(cluster, topology, address).map_err(with_add_member_fix)?;
    Ok(decommission(member.id))
}

/// The change that decommissions the node that ran at `address` before its volume was lost.
pub(super) fn remove_predecessor(topology: &Topology, address: &str) -> Option<DatabaseChange> {
    let Predecessor { id, replicas } = *topology.predecessors.get(address)?;
    let statement = decommission(id);
    Some(DatabaseChange {
        name: format!("predecessor/{}", host(address)),
        title: format!(
            "force-remove node {id}, which previously ran in {} ({replicas} replicas): `{}`",
            host(address),
            statement.text
        ),
        reason: "its replicas would otherwise be missing until `server.time_until_store_dead` \
                 has passed"
            .to_owned(),
        member: Some(address.to_owned()),
        statement: Some(statement),
        condition: DatabaseCondition::NoPredecessor { address: address.to_owned() },
    })
}

/// Diagnoses a stalled decommission: finds a range that is still on the node, then queries the
/// allocator about that range.
pub fn diagnose_stall(tables: &StatusQueries, id: i64, answers: &[Answer]) -> DiagnosisStep {
    let first = |answer: &Answer| match answer {
        Answer::ResultTable(table) => table.rows.first().and_then(|row| row.first()).cloned(),
        Answer::Accepted | Answer::Refused { .. } => None,
    };
    match answers {
        [] => {
            let text = format!("{} {id}) IS NOT NULL LIMIT 1", tables.ranges_on_node);
            DiagnosisStep::Query(Statement::read(text))
        }
        [range] => match first(range).as_ref().and_then(count) {
            Some(range) => DiagnosisStep::Query(Statement::read(format!("{ALLOCATE}{range}"))),
            None => DiagnosisStep::Done(None),
        },
        [.., reason] => {
            let reason = first(reason).and_then(|cell| cell.as_str().map(str::to_owned));
            DiagnosisStep::Done(reason.filter(|reason| !reason.is_empty()))
        }
    }
}

fn decommission(id: i64) -> Statement {
    Statement::change(format!("node decommission {id}"))
}

fn check_enough_remain(
    cluster: &ClusterSpec,
    topology: &Topology,
    address: &str,
) -> Result<(), Unsupported> {
    if cluster.compute_members.iter().any(|member| member == address) {
        return Ok(());
    }
    let stores = |other: &&String| *other != address && !cluster.compute_members.contains(*other);
    let live = topology.members.iter().filter(|(_, member)| member.is_active());
    let remaining = live.map(|(other, _)| other).filter(stores).count();
    let database_replicas = cluster.databases.values().map(|database| database.replicas).max();
    let declared = cluster.data_replication.max(database_replicas.unwrap_or(0));
    let replicas = declared.max(topology.zone_replicas).max(MIN_SYSTEM_REPLICAS);
    if remaining < usize::try_from(replicas).unwrap_or(usize::MAX) {
        return Err(Unsupported::new(
            format!(
                "ranges have {replicas} replicas, but the number of storage members would drop to \
                 {remaining}"
            ),
            "keep or add more storage members",
        ));
    }
    pools::check_enough_remain(cluster, topology, address)
}
