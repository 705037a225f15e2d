//! Postpones a scale-in while the members to be removed are still needed. There are four cases:
//!
//! - The database is down. Draining needs the database, so the plan first restores all members.
//! - A member was stopped during its removal, and the removal cannot finish without it.
//! - A member that must receive the data is stopped, because its StatefulSet was scaled in manually
//!   or deleted.
//! - A voting member was removed but rejoined before its StatefulSet shrank. The remaining voters
//!   may need it for a quorum.
//!
//! Refusing the plan instead would force the user to edit the stack.

use std::collections::BTreeMap;

use db_engine::cluster::Role;
use db_engine::cluster::VolumeContent;
use db_engine::engine::{Topology, host};
use tsinfra_model::k8s::object::{FIELD_MANAGER, ObjectKey};
use tsinfra_model::names;
use tsinfra_model::observed::{LiveObject, Observed};
use tsinfra_model::stack::{Cluster, Pool, Stack};

/// Returns the StatefulSets that must temporarily have more replicas than the stack requests, with
/// that replica count.
pub fn members(stack: &Stack, observed: &Observed) -> BTreeMap<ObjectKey, u32> {
    let mut kept = BTreeMap::new();
    for cluster in stack.clusters.values() {
        let listed = observed.topology(&cluster.name);
        let all_pools_ready =
            || cluster.pools.values().all(|pool| is_fully_ready(stack, observed, cluster, pool));
        for pool in cluster.pools.values() {
            let set = stack.stateful_set(&cluster.name, &pool.name);
            let members = match (observed.objects.get(&set), listed) {
                (Some(_), Some(topology))
                    if receiving_pools(cluster, pool).any(|receiver| {
                        has_stopped_receiver(stack, observed, cluster, receiver, topology)
                    }) =>
                {
                    size_from_pvcs(stack, observed, &set, listed)
                }
                (Some(live), Some(topology)) => size_to_finish_removal(&set, live, topology),
                // The members that the stack keeps may be too few to bring the database back.
                (Some(live), None)
                    if pool.role != Role::Control
                        && replicas(live) < pool.nodes
                        && was_scaled_externally(live) =>
                {
                    size_from_pvcs(stack, observed, &set, None)
                }
                (Some(_), None) if pool.role == Role::Control => {
                    let is_fully_ready = is_fully_ready(stack, observed, cluster, pool);
                    if is_fully_ready { size_from_pvcs(stack, observed, &set, None) } else { 0 }
                }
                (Some(_), None) if all_pools_ready() => 0,
                (Some(live), None) => replicas(live),
                (None, _) => size_from_pvcs(stack, observed, &set, listed),
            };
            if members > pool.nodes {
                kept.insert(set, members);
            }
        }
    }
    kept
}

/// True if a StatefulSet's replica count was last set outside tsinfra.
pub fn was_scaled_externally(set: &LiveObject) -> bool {
    !set.owned_by(FIELD_MANAGER).contains(".spec.replicas")
}

fn replicas(set: &LiveObject) -> u32 {
    set.as_set().replicas().and_then(|count| u32::try_from(count).ok()).unwrap_or(0)
}

/// Returns the pools whose members can take over from the departing members of `pool`.
fn receiving_pools<'a>(cluster: &'a Cluster, pool: &'a Pool) -> impl Iterator<Item = &'a Pool> {
    cluster.pools.values().filter(|other| {
        if pool.role.stores_data() { other.role.stores_data() } else { other.name == pool.name }
    })
}

/// True if a pool's StatefulSet is missing or too small for a member that both the stack and the
/// database list.
fn has_stopped_receiver(
    stack: &Stack,
    observed: &Observed,
    cluster: &Cluster,
    pool: &Pool,
    topology: &Topology,
) -> bool {
    let set = stack.stateful_set(&cluster.name, &pool.name);
    let running = match observed.objects.get(&set) {
        Some(live) => replicas(live),
        // The pods of a deleted StatefulSet may keep running.
        None if observed.pods_of(&set).next().is_some() => return false,
        None => 0,
    };

    (running..pool.nodes)
        .any(|ordinal| topology.lists_host(&names::pod_name(&set.name, ordinal.into())))
}

/// Returns the replica count that a StatefulSet needs to restart stopped members whose removal
/// cannot finish without them. Returns 0 if no removal is blocked by a stopped member.
fn size_to_finish_removal(set: &ObjectKey, live: &LiveObject, topology: &Topology) -> u32 {
    let ordinals = topology
        .blocked_removals
        .iter()
        .filter_map(|address| names::ordinal_in(set, host(address)));
    let members = ordinals.max().map(|highest| highest.saturating_add(1));
    members.filter(|members| *members > replicas(live)).unwrap_or(0)
}

/// True if all pods of a pool exist and are ready. In that case, starting more members cannot fix
/// an unresponsive database.
fn is_fully_ready(stack: &Stack, observed: &Observed, cluster: &Cluster, pool: &Pool) -> bool {
    let live = observed.objects.get(&stack.stateful_set(&cluster.name, &pool.name));
    live.is_some_and(|live| {
        live.as_set().ready_replicas().unwrap_or(0) >= i64::from(replicas(live))
    })
}

/// Infers a pool's previous size from the stack's remaining PVCs. Members that the database no
/// longer lists do not count.
fn size_from_pvcs(
    stack: &Stack,
    observed: &Observed,
    set: &ObjectKey,
    listed: Option<&Topology>,
) -> u32 {
    let is_member = |ordinal: u32| {
        let name = names::pod_name(&set.name, ordinal.into());
        listed.is_none_or(|topology| topology.lists_host(&name))
    };
    let pvcs = observed.pvcs_of(set).filter(|(key, live)| {
        live.has_stack_labels(&stack.name, &stack.namespace, key)
            && !live.is_terminating()
            // A member that never got a volume stored nothing.
            && live.as_pvc().volume_name().is_some()
    });
    let mut pvcs = Vec::from_iter(pvcs.map(|(key, _)| key));
    // The members with data may be unable to start without one whose PVC was deleted.
    if listed.is_none() && !pvcs.is_empty() {
        // A scale-in deletes a member's data PVC only after the member has left.
        pvcs.retain(|key| {
            let data = names::ordinal(key)
                .map(|ordinal| stack.names.pvc(set, VolumeContent::Data, ordinal));
            data.is_some_and(|data| observed.objects.contains_key(&data))
        });
        pvcs.extend(observed.lost_pvcs_of(set));
    }
    let ordinals = pvcs.into_iter().filter_map(names::ordinal);
    ordinals.filter(|ordinal| is_member(*ordinal)).max().map_or(0, |highest| highest + 1)
}
