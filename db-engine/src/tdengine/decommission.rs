//! Graceful removal of a dnode: `DROP DNODE`.
//!
//! The mnodes move its vnodes to dnodes of their choice, and then its row disappears (recorded: 20
//! s with two small vnodes). The statement returns only then; disconnecting earlier does not cancel
//! it. The dropped dnode keeps running and stays Ready, but is no longer part of the cluster.

use crate::cluster::ClusterSpec;
use crate::engine::{MemberState, Topology, TopologyMember, Unsupported, host};
use crate::removal::{member_unavailable, require_listed};
use crate::statement::Statement;
use crate::tdengine::globals;

/// Returns the statement that removes the member at `address`.
///
/// # Errors
/// [`Unsupported`] if TDengine would refuse (codes 819, 820, 936, 954, 979), or would accept the
/// statement and never finish: an offline dnode stays `dropping*` until it recovers, and blocks all
/// other changes (recorded).
pub fn drain_statement(
    cluster: &ClusterSpec,
    topology: &Topology,
    address: &str,
) -> Result<Statement, Unsupported> {
    let member = require_listed(topology, address, "dnode")?;
    check_not_seed(cluster, address)?;
    check_not_busy(topology)?;
    super::streams::check_removal(topology, address)?;
    if let Some((other, dnode)) =
        topology.members.iter().find(|(_, dnode)| dnode.state != MemberState::Running)
    {
        let reason = "moving vnodes safely requires all dnodes to be ready";
        return Err(member_unavailable(other, dnode, reason));
    }
    if topology.voters.get(address).is_some_and(|voter| voter.is_leader) {
        return Err(leader_error(address));
    }
    check_enough_remain(topology, address, member)
        .map_err(|unsupported| suggest_replicas_first(cluster, topology, unsupported))?;
    Ok(Statement::long_running(format!("DROP DNODE {}", member.id)))
}

/// Refuses to remove the seed node, whose name is in every member's pod template.
fn check_not_seed(cluster: &ClusterSpec, address: &str) -> Result<(), Unsupported> {
    if cluster.seed_host != address {
        return Ok(());
    }
    Err(Unsupported::new(
        format!(
            "{} is the seed node (`firstEp`), which new members join through. Without its data, \
             the seed node would bootstrap a separate cluster",
            host(address)
        ),
        "keep this member and its volume",
    ))
}

/// Checks that no TDengine transaction is running. TDengine refuses to change the membership while
/// another membership change or a database change is in progress.
pub(super) fn check_not_busy(topology: &Topology) -> Result<(), Unsupported> {
    if let Some(unsupported) = globals::endless_transaction(topology) {
        return Err(unsupported);
    }
    let Some(change) = topology.busy.first() else { return Ok(()) };
    let help = match topology.blocked_removals.first() {
        // Only recovery ends the transaction: it cannot be killed, and the dnode can no longer be
        // force-dropped.
        Some(address) => {
            format!("recover {} so that the operation can finish, then plan again", host(address))
        }
        None => {
            "wait for the operation to finish (check `tsinfra status`), then plan again".to_owned()
        }
    };
    Err(Unsupported::new(
        format!(
            "the database is busy with `{change}` and accepts no other change until that finishes"
        ),
        help,
    ))
}

/// Returns the error that refuses to remove the mnode leader. Leadership moves only when the leader
/// stops, not by statement.
pub(super) fn leader_error(address: &str) -> Unsupported {
    Unsupported::new(
        format!("{} is the mnode leader", host(address)),
        "delete its pod to trigger a leader election, then plan again",
    )
}

/// If the stack also lowers a database's replica count, changes the error's help text to advise
/// applying that change first.
fn suggest_replicas_first(
    cluster: &ClusterSpec,
    topology: &Topology,
    unsupported: Unsupported,
) -> Unsupported {
    let mut declared = cluster.databases.iter();
    let reduced = declared.find(|(name, wanted)| {
        topology.databases.get(*name).is_some_and(|observed| observed.replicas > wanted.replicas)
    });
    match reduced {
        Some((name, wanted)) => Unsupported {
            help: format!(
                "first apply `replica = {}` for database `{name}` without changing `nodes`, then \
                 reduce `nodes`",
                wanted.replicas
            ),
            ..unsupported
        },
        None => unsupported,
    }
}

/// Checks that the remaining storage dnodes suffice for the highest replica count, and have
/// capacity for the leaving member's vnodes.
pub(super) fn check_enough_remain(
    topology: &Topology,
    departing: &str,
    member: &TopologyMember,
) -> Result<(), Unsupported> {
    let stores = |(address, dnode): &(&String, &TopologyMember)| {
        *address != departing && dnode.is_active() && dnode.regions_max.is_some_and(|max| max > 0)
    };
    let remaining = topology.members.iter().filter(stores).count();
    let replicas = topology.max_replicas().max(1);
    if remaining < usize::try_from(replicas).unwrap_or(usize::MAX) {
        let largest = topology.databases.iter().find(|(_, database)| database.replicas == replicas);
        let subject =
            largest.map_or("a database".to_owned(), |(name, _)| format!("database `{name}`"));
        return Err(Unsupported::new(
            format!(
                "{subject} has a replica count of {replicas}, but the number of storage dnodes \
                 would drop to {remaining}"
            ),
            "keep or add more storage members",
        ));
    }
    let capacity = |(_, dnode): (&String, &TopologyMember)| {
        dnode.regions_max.unwrap_or(0).saturating_sub(dnode.regions)
    };
    let capacity =
        topology.members.iter().filter(stores).map(capacity).fold(0, u64::saturating_add);
    if capacity < member.regions {
        let vnodes = member.regions;
        return Err(Unsupported::new(
            format!(
                "{vnodes} vnodes must leave dnode {}, but the other dnodes have capacity for only \
                 {capacity} more",
                member.id
            ),
            "add storage members, or increase `supportVnodes`",
        ));
    }
    Ok(())
}
