//! The current and future members of pools, and their status.

pub mod online_settings;

use std::collections::BTreeSet;

use db_engine::cluster::Role;
use db_engine::drivers::driver;
use db_engine::engine::{Topology, TopologyMember, host};
use tsinfra_desired::desired::deferred;
use tsinfra_desired::desired::{DesiredCluster, members};
use tsinfra_model::k8s::object::{
    ANNOTATION_DATABASE, ANNOTATION_MEMBER, LABEL_DOMAIN, LABEL_SERVES, ObjectKey,
};
use tsinfra_model::names;
use tsinfra_model::observed::LiveObject;
use tsinfra_model::plan::step::Action;
use tsinfra_model::stack::Cluster;

use crate::cluster_model::cluster::ClusterModel;
use crate::cluster_model::member::{MemberModel, MemberWorkload};
use crate::cluster_model::pool::PoolModel;
use crate::cluster_model::roster::RosterFilter;
use crate::cluster_model::roster::RosterPool;
use crate::cluster_model::volume::VolumeData;
use crate::planner::facts::databases::database;
use crate::planner::facts::membership::orphans;
use crate::planner::facts::storage::expansion;
use crate::planner::facts::storage::retained_data::has_reserved_volume;
use crate::planner::input::PlanInput;

pub const DOMAIN_CONTROL: &str = "control";

/// Returns a placeholder for a future member of a pool. It has no ID yet.
pub fn future_member(pool: &RosterPool<'_>) -> TopologyMember {
    TopologyMember::expected(pool.title, pool.role.stores_data().then_some(u64::MAX))
}

/// Returns the topology at the start of a scale-in. By then, every member that the plan creates, or
/// restores with its StatefulSet, is running.
pub fn with_future_members<'a>(
    pools: impl IntoIterator<Item = &'a RosterPool<'a>>,
    topology: &Topology,
) -> Topology {
    let mut topology = topology.clone();
    for pool in pools {
        let current = pool.live_size();
        let is_created = |address: &&String| {
            names::ordinal_of(address).is_some_and(|ordinal| ordinal >= current)
        };
        for address in pool.addresses().iter().filter(is_created) {
            let new = future_member(pool);
            let member = topology.members.entry(address.clone()).or_insert(new);
            member.assume_running();
        }
    }
    topology
}

/// See [`tsinfra_model::observed::Member::may_respond`].
pub fn may_respond(input: &PlanInput<'_>, pod: &ObjectKey) -> bool {
    input.observed.objects.get(pod).is_some_and(|pod| pod.pod_state().passes_probe())
}

/// Returns whether all members of a pool exist and are Ready, and none needs a restart.
pub fn is_rolled_out(input: &PlanInput<'_>, pool: &RosterPool<'_>) -> bool {
    let (live, replicas) =
        (input.observed.objects.get(&pool.stateful_set), i64::from(pool.replicas()));
    let mut pods = pool.pods();
    !is_restart_requested(input, pool)
        && !pods.any(|(_, pod)| online_settings::has_removed(input, pool, pod))
        && live.is_some_and(|live| {
            live.is_rolled_out(replicas)
                || live.is_fully_ready(replicas) && has_only_pending_restarts(input, pool)
        })
}

pub fn is_rolling(input: &PlanInput<'_>, pool: &RosterPool<'_>) -> bool {
    input.observed.objects.get(&pool.stateful_set).is_some_and(LiveObject::is_rolling)
        && !has_only_pending_restarts(input, pool)
}

/// Returns whether some pods of a pool have a pending restart, and all other pods are up to date.
fn has_only_pending_restarts(input: &PlanInput<'_>, pool: &RosterPool<'_>) -> bool {
    let pods = || pool.pods().map(|(_, pod)| pod);
    pods().any(|pod| input.desired.is_pending_restart(&pool.stateful_set, pod))
        && !pods().any(|pod| has_old_template(input, pool, pod, false))
}

/// True if `tsinfra restart` names a pod of the pool, or if a pod must move to restore `spread`.
pub fn is_restart_requested(input: &PlanInput<'_>, pool: &RosterPool<'_>) -> bool {
    let restarts = |pod: &LiveObject| {
        input.operation.restarts(pod.uid()) || input.desired.pods_to_move.contains(pod.uid())
    };
    (input.operation.is_restart() || !input.desired.pods_to_move.is_empty())
        && pool.pods().any(|(_, pod)| restarts(pod))
}

/// True if `current` members of a pool are a majority of the metadata quorum. Always true for a
/// pool without voters.
pub fn is_majority(pool: &PoolModel<'_>, current: i64) -> bool {
    let voters = if pool.cluster.voters > 0 { pool.cluster.voters } else { pool.replicas() };
    !pool.is_seed() || 2 * current > i64::from(voters)
}

/// True if a pool's desired StatefulSet is unchanged since the last apply, so that any difference
/// from the live one is drift.
pub fn was_applied(pool: &PoolModel<'_>) -> bool {
    pool.item.is_some_and(|item| item.is_last_applied(pool.manifest))
}

/// Returns the live replica count of a StatefulSet that was scaled down outside tsinfra, and the
/// count that starts the missing members. Each of them must still have PVCs that carry its ID.
pub fn external_scale_down(input: &PlanInput<'_>, pool: &RosterPool<'_>) -> Option<(u32, u32)> {
    let current = u32::try_from(pool.live_replicas()).ok().filter(|count| *count > 0)?;
    if !was_scaled_externally(pool) {
        return None;
    }

    let has_member_id = |live: &LiveObject| {
        !live.is_terminating() && has_known_member_id(input, pool.cluster_name, live)
    };
    let can_return = |ordinal: &u32| {
        let Some(member) = pool.member(*ordinal) else { return false };
        let has_ids = member.storage.iter().all(|volume| volume.pvc.is_some_and(has_member_id));
        has_ids && (!pool.is_retired() || !member.is_unlisted())
    };
    let returning = (current..u32::MAX).take_while(can_return).last()? + 1;

    // The stack has no size for a retired pool, but the database still needs all of its members.
    let wanted = if pool.is_retired() { returning } else { pool.replicas() };
    (current < wanted && wanted <= returning).then_some((current, wanted))
}

/// Returns the StatefulSet whose replica count an action sets, and that count.
pub fn replica_count(action: &Action) -> Option<(&ObjectKey, u64)> {
    match action {
        Action::Create { object, manifest } | Action::Update { object, manifest, .. } => {
            Some((object, manifest["spec"]["replicas"].as_u64()?))
        }
        Action::Scale { object, to, .. } => Some((object, u64::from(*to))),
        _ => None,
    }
}

/// Returns the last member that a scale-in outside tsinfra has stopped, and that the database may
/// list. A member joins before its PVC gets the member ID.
pub fn last_scaled_away<'p, 'a>(pool: &'p RosterPool<'a>) -> Option<&'p MemberModel<'a>> {
    if !was_scaled_externally(pool) {
        return None;
    }

    let stopped = pool.all_members(RosterFilter::All).filter(|member| {
        let has_data = matches!(member.data, VolumeData::Intact | VolumeData::Unknown);
        let may_have_joined = has_data || member.has_lost_pvc();
        member.workload == MemberWorkload::ScaledAway && may_have_joined
    });
    stopped.last()
}

/// True if a PVC is annotated with a member ID, and with the stored database ID of `cluster`.
pub fn has_known_member_id(input: &PlanInput<'_>, cluster: &str, pvc: &LiveObject) -> bool {
    let known = database::stored_id(input, cluster);
    known.is_some()
        && pvc.annotation(ANNOTATION_DATABASE) == known
        && pvc.annotation(ANNOTATION_MEMBER).is_some()
}

/// Returns whether a StatefulSet's replica count was last set outside tsinfra. If so, members above
/// that count were stopped without being decommissioned.
pub fn was_scaled_externally(pool: &RosterPool<'_>) -> bool {
    pool.live.is_some_and(deferred::was_scaled_externally)
}

/// Returns the configured maximum of region replicas per member of a pool, or `None` if the engine
/// chooses it.
pub fn max_regions(declared: &Cluster, pool: &str) -> Option<u64> {
    let name = driver(declared.engine).info().region_limit_setting?;
    let own = declared.pools.get(pool).and_then(|pool| pool.settings.get(name));
    own.or_else(|| declared.settings.get(name))?.parse().ok()
}

/// Removes from `topology` the quorum voters that the stack does not want, and ensures that a
/// remaining voter is the leader.
pub fn retain_desired_voters(cluster: &DesiredCluster, voters: u32, topology: &mut Topology) {
    let Some(pool) = cluster.seed_pool().filter(|_| voters > 0) else { return };
    let votes = |address: &String| {
        pool.addresses.contains(address)
            && names::ordinal_of(address).is_some_and(|ordinal| ordinal < voters)
    };
    topology.voters.retain(|address, _| votes(address));
    if !topology.voters.values().any(|voter| voter.is_leader)
        && let Some(first) = topology.voters.values_mut().next()
    {
        first.is_leader = true;
    }
}

/// Returns the pod key for a member's address. `pool` is any pool of the member's cluster, and
/// supplies the namespace.
pub fn pod_at(pool: &RosterPool<'_>, address: &str) -> ObjectKey {
    ObjectKey { name: host(address).to_owned(), ..names::pod(&pool.stateful_set, 0) }
}

/// Returns whether a pod must restart to match the stack. `changes` is whether the plan changes the
/// pod template.
///
/// The next revision of a changing or deleted StatefulSet is not known yet, so the pod is compared
/// with the desired template. This spares a pod that a reverted change never reached.
pub fn has_old_template(
    input: &PlanInput<'_>,
    pool: &RosterPool<'_>,
    pod: &LiveObject,
    changes: bool,
) -> bool {
    if input.operation.restarts(pod.uid()) || input.desired.pods_to_move.contains(pod.uid()) {
        return true;
    }
    if online_settings::has_removed(input, pool, pod) {
        return true;
    }
    if input.desired.is_pending_restart(&pool.stateful_set, pod) {
        return false;
    }
    // `updateRevision` is stale until the controller has observed the current generation.
    let set =
        input.observed.objects.get(&pool.stateful_set).filter(|set| set.has_observed_generation());
    let is_newest = set
        .is_some_and(|set| pod.label("controller-revision-hash") == set.as_set().update_revision());
    if set.is_some() && (is_newest || !changes) {
        return changes || !is_newest;
    }
    let wanted = input.desired.objects.get(&pool.stateful_set);
    wanted.is_none_or(|wanted| {
        orphans::differs_from_template(&wanted.manifest["spec"]["template"], pod).is_some()
    })
}

/// True if a pool has more members than desired and the engine supports removing the extra members.
pub fn shrinks(input: &PlanInput<'_>, pool: &RosterPool<'_>) -> bool {
    let live = input.observed.objects.get(&pool.stateful_set);
    let current = live.and_then(|live| live.as_set().replicas()).unwrap_or(0);
    let engine =
        input.desired.pool_of(&pool.stateful_set).map(|(_, cluster, _)| cluster.database.engine);
    let is_removable = pool.role != Role::Control
        || engine.is_some_and(|engine| driver(engine).info().can_remove_voters);
    is_removable && current > i64::from(pool.replicas())
}

/// Returns the addresses of a pool's surplus members that the database is already decommissioning.
pub fn decommissioning<'a>(input: &PlanInput<'_>, pool: &PoolModel<'a>) -> BTreeSet<&'a String> {
    let Some(topology) = pool.topology else { return BTreeSet::new() };
    let is_surplus = |address: &String| {
        let ordinal = names::ordinal_of(address).filter(|ordinal| *ordinal >= pool.replicas());
        ordinal.is_some_and(|ordinal| {
            members::address(input.stack, &pool.stateful_set.name, ordinal) == *address
        })
    };
    let decommissioning = topology.members.iter().filter(|(_, member)| member.is_draining());
    decommissioning.map(|(address, _)| address).filter(|address| is_surplus(address)).collect()
}

/// Returns a cluster's pools in the order in which to change them.
///
/// Shrinking pools come last, so that their data can move to new members. Among those, a pool with
/// a decommission in progress comes first, because the database drains one member at a time.
pub fn pools_in_change_order<'a>(
    input: &PlanInput<'_>,
    cluster: &'a ClusterModel<'a>,
) -> Vec<&'a PoolModel<'a>> {
    let mut pools: Vec<&PoolModel<'_>> = cluster.pools.iter().collect();
    pools.sort_by_key(|pool| {
        (shrinks(input, pool), decommissioning(input, pool).is_empty(), EndpointOrder::of(pool))
    });
    pools
}

/// The order in which pools change so that the client Service always has an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EndpointOrder {
    /// All other members join through a control pool.
    Control,
    /// A compute pool scales out from zero members.
    StartsServing,
    Unchanged,
    /// The pool's new role takes its members out of the client Service.
    StopsServing,
}

impl EndpointOrder {
    pub fn of(pool: &PoolModel<'_>) -> Self {
        if pool.role == Role::Control {
            return Self::Control;
        }
        // No member can join a database that is down, and another pool's change may be the cure.
        let (Some(live), Some(_)) = (pool.live, pool.topology) else { return Self::Unchanged };

        let serves_now = live.as_set().template().metadata().label(LABEL_SERVES).is_some();
        if serves_now && !pool.role.serves_clients() {
            Self::StopsServing
        } else if pool.role == Role::Compute && pool.live_replicas() == 0 && pool.replicas() > 0 {
            Self::StartsServing
        } else {
            Self::Unchanged
        }
    }
}

/// Returns whether the members of a StatefulSet vote on the cluster's metadata.
pub fn is_control(live: &LiveObject) -> bool {
    live.as_set().template().metadata().label(LABEL_DOMAIN) == Some(DOMAIN_CONTROL)
}

/// Returns the desired data volume size of a pool's members, in bytes.
pub fn pool_bytes(input: &PlanInput<'_>, pool: &RosterPool<'_>) -> u64 {
    let set = input.desired.objects.get(&pool.stateful_set);
    set.map_or(0, |set| expansion::data_bytes(input, &set.manifest))
}

/// Returns whether the database lists members of a pool that were stopped by deleting or scaling
/// down its StatefulSet. The plan starts them again.
pub fn has_stopped_members(pool: &PoolModel<'_>) -> bool {
    let mut stopped = pool.members.iter().skip(usize::try_from(pool.live_replicas()).unwrap_or(0));
    stopped.any(|member| {
        member.entry.is_some() && !member.pod.is_some_and(|pod| pod.pod_state().passes_probe())
    })
}

/// True if a plan adopts orphaned pods of a cluster, or starts members that were scaled away.
pub fn regains_members(cluster: &ClusterModel<'_>) -> bool {
    cluster.pools.iter().any(|pool| has_stopped_members(pool) || pool.has_orphans())
}

/// True if a pool has a PVC, or a retained volume that one of its PVCs will bind.
pub fn has_kept_data(input: &PlanInput<'_>, pool: &PoolModel<'_>) -> bool {
    let mut volumes = pool.members.iter().flat_map(|member| &member.storage);
    volumes.any(|volume| volume.pvc.is_some() || has_reserved_volume(input, &volume.key))
}

/// True if a pool's members start only after the statement that excludes them from storing data.
/// They would otherwise receive replicas at once.
pub fn awaits_exclusion(input: &PlanInput<'_>, pool: &PoolModel<'_>) -> bool {
    // A database that does not respond may need the data of these members before any statement.
    let may_be_needed = pool.topology.is_none() && has_kept_data(input, pool);
    pool.role == Role::Compute && !may_be_needed
}
