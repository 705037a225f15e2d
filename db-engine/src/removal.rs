//! Checks and refusal messages for member removal that all engines share.

use crate::engine::{MemberState, Topology, TopologyMember, Unsupported, host};

/// The advice shown when a lost member can be replaced only after another storage member is added.
const ADD_MEMBER_FIX: &str = "increase `nodes` by 1, provide volumes for both the new member and \
                              the replacement, then run `tsinfra replace` with the updated stack. \
                              If each member needs its own Kubernetes node, the replacement \
                              requires two spare nodes";

/// The advice for two lost members of one group, if the database can remove neither.
pub const RESTORE_FIX: &str = "restore a backup into a new cluster";

/// The member that the database lists at `address`. `noun` is the engine's term for a member.
///
/// # Errors
/// [`Unsupported`] if no member is listed there.
pub fn require_listed<'a>(
    topology: &'a Topology,
    address: &str,
    noun: &str,
) -> Result<&'a TopologyMember, Unsupported> {
    topology.members.get(address).ok_or_else(|| {
        Unsupported::new(
            format!("the database does not list a {noun} at this member's address"),
            "check `tsinfra status`, then plan again",
        )
    })
}

/// Builds the error that refuses a removal while another member is unavailable. `why` explains why
/// that member is needed.
pub fn member_unavailable(address: &str, member: &TopologyMember, why: &str) -> Unsupported {
    let help = match member.state {
        MemberState::Leaving => "wait until that member has been removed, then plan again",
        _ => "wait if that member is still starting. Otherwise recover it, then plan again",
    };
    Unsupported::new(format!("{} is {}, and {why}", host(address), member.status), help)
}

/// Checks that all members except the one at `address` are running. `why` explains what they are
/// needed for.
///
/// # Errors
/// [`Unsupported`] for the first member that is not running.
pub fn require_others_running(
    topology: &Topology,
    address: &str,
    why: &str,
) -> Result<(), Unsupported> {
    let mut others = topology.members.iter().filter(|(other, _)| *other != address);
    match others.find(|(_, one)| one.state != MemberState::Running) {
        Some((other, one)) => Err(member_unavailable(other, one, why)),
        None => Ok(()),
    }
}

/// Checks that running members hold the other replicas of a lost member's region groups.
///
/// # Errors
/// [`Unsupported`] with the advice `if_lost_too`, for [`Topology::unavailable_peer`].
pub fn require_peers_running(
    topology: &Topology,
    lost: &str,
    if_lost_too: &str,
) -> Result<(), Unsupported> {
    let Some(address) = topology.unavailable_peer(lost) else { return Ok(()) };
    let peer = &topology.members[address];
    if peer.state == MemberState::Leaving {
        return Err(member_unavailable(address, peer, "members are removed one at a time"));
    }
    Err(Unsupported::new(
        format!(
            "{} is {} and may hold the only other replica of the failed member's data",
            host(address),
            peer.status
        ),
        format!("recover the other member first, then plan again. If both are lost, {if_lost_too}"),
    ))
}

pub fn still_reachable(member: &TopologyMember) -> Unsupported {
    Unsupported::new(
        format!("the database can still reach this member (status: {})", member.status),
        "if the member has failed, wait a few seconds for the database to detect the failure. A \
         running member cannot be replaced",
    )
}

/// Replaces an error's help text with the advice to add a storage member first.
pub fn with_add_member_fix(unsupported: Unsupported) -> Unsupported {
    Unsupported { help: ADD_MEMBER_FIX.to_owned(), needs_member: true, ..unsupported }
}
