//! Forced removal of a dnode that is permanently lost with its data: `DROP DNODE n FORCE`.
//!
//! Observed for a killed dnode whose vgroups had three replicas: its row disappeared after 10 s,
//! and other dnodes had new replicas. If a vgroup has no other replica, TDengine refuses `FORCE`
//! (code 1333) but accepts `UNSAFE`, which re-creates the vgroup empty. With neither keyword, it
//! accepts the statement and waits for the dnode forever. On 3.3.6.6, a second offline dnode that
//! shared no vgroup did not affect the removal, and received no vnode.

use super::decommission::{check_enough_remain, check_not_busy};
use crate::engine::{MemberState, Topology, TopologyMember, Unsupported};
use crate::removal::{
    RESTORE_FIX, require_listed, require_peers_running, still_reachable, with_add_member_fix,
};
use crate::statement::Statement;

/// Returns the statement that force-removes the member at `address`.
///
/// # Errors
/// [`Unsupported`] if TDengine would refuse, or if more data than expected could be lost. The
/// member must be offline, and the other dnodes of its vgroups must be ready.
pub fn force_remove_statement(
    topology: &Topology,
    address: &str,
) -> Result<Statement, Unsupported> {
    let member = require_listed(topology, address, "dnode")?;
    check_not_busy(topology)?;
    check_unreachable(member)?;
    require_peers_running(topology, address, RESTORE_FIX)?;
    let is_data_loss = topology.sole_replicas.contains_key(address);
    if let Err(mut refusal) = check_enough_remain(topology, address, member) {
        // The user may prefer to recover the volume, so report the loss before any nodes are added.
        if is_data_loss {
            refusal.reason += ". The member also has the only replica of a vgroup, so its removal \
                               causes data loss";
        }
        return Err(with_add_member_fix(refusal));
    }
    let keyword = if is_data_loss { "UNSAFE" } else { "FORCE" };
    Ok(Statement::long_running(format!("DROP DNODE {} {keyword}", member.id)))
}

fn check_unreachable(member: &TopologyMember) -> Result<(), Unsupported> {
    match member.state {
        MemberState::Unknown => Ok(()),
        MemberState::Running | MemberState::ReadOnly => Err(still_reachable(member)),
        MemberState::Leaving => Err(Unsupported::new(
            format!("the member's status is {}", member.status),
            "recover the dnode so that `DROP DNODE` can finish. TDengine cannot cancel or force \
             the operation",
        )),
    }
}
