//! Compute members that start again without their volumes, in a cluster whose other pools kept
//! their data. This follows a destroy if only the compute pool's tier deletes its volumes.
//!
//! The database still expects the old members, and rejects the empty ones. They held no rows, so an
//! apply replaces them without the user's consent.

use db_engine::cluster::Role;
use db_engine::engine::Rebalancing;
use tsinfra_model::k8s::object::ObjectKey;

use crate::model::member::MemberModel;
use crate::model::pool::PoolModel;
use crate::model::volume::VolumeData;
use crate::planner::input::PlanInput;

/// True if the member will not join until it is replaced.
pub fn is_emptied(input: &PlanInput<'_>, pool: &PoolModel<'_>, member: &MemberModel<'_>) -> bool {
    // A database that rebalances automatically accepts an empty member as a new one.
    if pool.role != Role::Compute || pool.engine().info().rebalancing != Rebalancing::Planned {
        return false;
    }

    let is_expected = match member.entry {
        Some(entry) => entry.regions == 0 && !entry.is_reachable(),
        None => pool.topology.is_none() && has_retained_database(input, pool),
    };
    is_expected && (will_start_empty(pool, member) || has_started_empty(input, member))
}

/// Returns the pod of the member that this apply replaces. A plan replaces only one member.
pub fn next_to_replace(input: &PlanInput<'_>) -> Option<ObjectKey> {
    if !input.operation.converges() {
        return None;
    }

    let pools = input.model.pools().filter(|pool| pool.role == Role::Compute);
    let mut members = pools.flat_map(|pool| pool.members.iter().map(move |member| (pool, member)));
    let (_, member) = members.find(|(pool, member)| {
        pool.live.is_some() && member.has_lost_volumes() && is_emptied(input, pool, member)
    })?;
    Some(member.key.clone())
}

fn has_retained_database(input: &PlanInput<'_>, pool: &PoolModel<'_>) -> bool {
    let Some(cluster) = input.model.cluster(&pool.cluster.name) else { return false };
    let mut others = cluster.pools.iter().filter(|other| other.role != Role::Compute);

    cluster.declared.restore.is_none()
        && others.any(|other| other.members.iter().any(MemberModel::has_intact_data))
}

fn will_start_empty(pool: &PoolModel<'_>, member: &MemberModel<'_>) -> bool {
    // A PVC that was deleted outside tsinfra needs the user's consent first.
    let is_lost = member.storage.iter().any(|volume| volume.is_claim_lost);
    pool.live.is_none() && member.data == VolumeData::Absent && !is_lost
}

/// The apply that re-creates the pool marks these PVCs. They have no predecessor in the state.
fn has_started_empty(input: &PlanInput<'_>, member: &MemberModel<'_>) -> bool {
    let item = member.storage.first().and_then(|volume| input.state_item(&volume.key));
    !member.has_intact_data()
        && item.is_some_and(|item| item.recreated && item.previous_uid.is_none())
}
