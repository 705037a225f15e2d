//! Retired pools, which still exist but are no longer declared in the stack.

use std::collections::BTreeSet;

use db_engine::cluster::Role;
use db_engine::engine::host;
use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER, LABEL_DOMAIN, LABEL_POOL, ObjectKey};
use tsinfra_model::names;
use tsinfra_model::observed::{LiveObject, ReplicaMapView};

use crate::desired::DesiredPool;
use crate::model::cluster::ClusterModel;
use crate::model::pool::PoolModel;
use crate::planner::facts::databases::locations::Locations;
use crate::planner::facts::membership::durations::stop_seconds;
use crate::planner::facts::membership::members::{is_control, regains_members};
use crate::planner::facts::membership::{orphans, seed};
use crate::planner::facts::objects::ownership;
use crate::planner::facts::storage::claims;
use crate::planner::input::PlanInput;
use crate::planner::timeouts::STOP_TIMEOUT_SECONDS_MIN;

/// Returns a cluster's undeclared pools that still have a StatefulSet, PVCs or volumes, each with
/// zero desired members.
pub fn pools(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> Vec<DesiredPool> {
    let is_pool_object = |key: &ObjectKey, live: &LiveObject| match key.kind {
        Kind::StatefulSet | Kind::PersistentVolumeClaim => true,
        Kind::PersistentVolume => claims::is_held_for_claim(key, live),
        _ => false,
    };
    let undeclared = input
        .observed
        .objects
        .of_cluster(cluster.name)
        .filter(|(key, live)| is_pool_object(key, live))
        .filter_map(|(key, live)| {
            let pool = live.label(LABEL_POOL)?;
            let is_declared = cluster.pools.iter().any(|declared| declared.name == pool);
            (!is_declared && ownership::is_managed(input.stack, input.observed, key, live))
                .then_some(pool)
        });
    let undeclared: BTreeSet<&str> = undeclared.collect();
    undeclared.into_iter().filter_map(|pool| retired(input, cluster, pool)).collect()
}

fn retired(input: &PlanInput<'_>, cluster: &ClusterModel<'_>, pool: &str) -> Option<DesiredPool> {
    let set = input.stack.stateful_set(cluster.name, pool);
    // Names are concatenated, so two pools can collide: `a-b` with `c`, and `a` with `b-c`.
    let is_foreign = |live: &LiveObject| {
        !ownership::is_managed(input.stack, input.observed, &set, live)
            || live.label(LABEL_CLUSTER) != Some(cluster.name)
            || live.label(LABEL_POOL) != Some(pool)
    };
    let live = input.observed.objects.get(&set);
    if input.desired.pool_of(&set).is_some() || live.is_some_and(is_foreign) {
        return None;
    }
    let votes = |(_, pod): &(&ObjectKey, &LiveObject)| pod.label(LABEL_DOMAIN) == Some("control");
    let role = if live.is_some_and(is_control)
        || orphans::for_stateful_set(input, &set).iter().any(votes)
    {
        Role::Control
    } else {
        Role::Mixed
    };
    let roles = cluster.engine.info().roles;
    let title = roles.iter().find(|info| info.role == role).map_or("member", |info| info.title);
    Some(DesiredPool {
        name: pool.to_owned(),
        role,
        is_seed: false,
        is_retired: true,
        stateful_set: set,
        title,
        addresses: BTreeSet::new(),
        claims: Vec::new(),
        ready_within_seconds: live.map_or(STOP_TIMEOUT_SECONDS_MIN, stop_seconds),
        tiers: BTreeSet::new(),
        dependencies: Vec::new(),
        names: input.stack.names.clone(),
    })
}

/// Returns whether a StatefulSet or any of its orphaned pods exists.
pub fn exists(input: &PlanInput<'_>, set: &ObjectKey) -> bool {
    input.observed.objects.contains_key(set) || !orphans::for_stateful_set(input, set).is_empty()
}

/// True if a Service belongs to an undeclared pool that still exists. The Service is then deleted
/// with the pool's members.
pub fn is_retired_pool_service(input: &PlanInput<'_>, service: &ObjectKey) -> bool {
    input.stack.names.set_of_service(service).is_some_and(|set| exists(input, &set))
}

/// Returns the new pods that must be scheduled before an undeclared pool is drained. The pool's
/// replicas can be kept in separate nodes and zones only if the location of each receiving pod is
/// known.
pub fn awaited_pods(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> Vec<String> {
    let Some(ReplicaMapView::Available(replica_map)) =
        input.observed.replica_maps.get(cluster.name)
    else {
        return Vec::new();
    };
    let is_retired = |(address, replicas): (&String, usize)| {
        let pod = ObjectKey::namespaced(Kind::Pod, &input.stack.namespace, host(address));
        let set = names::set_of_pod(&pod);
        replicas > 0 && set.is_some_and(|set| input.desired.pool_of(&set).is_none())
    };
    if replica_map.members.iter().zip(replica_map.layout.counts()).any(is_retired) {
        Locations::new(input, cluster, replica_map).unscheduled
    } else {
        Vec::new()
    }
}

/// True if draining an undeclared pool must wait until the plan has restarted or adopted the members
/// of other pools.
pub fn awaits_members(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> bool {
    regains_members(input, cluster) && !pools(input, cluster).is_empty()
}

/// True if the removal of a cluster's undeclared pools is left to the next plan, because members of
/// other pools must start again, new pods must be scheduled or voters must move first.
pub fn is_deferred(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> bool {
    let all_ready = |pool: &PoolModel<'_>| {
        let live = input.observed.objects.get(&pool.stateful_set);
        live.map(|live| live.as_set())
            .is_some_and(|set| set.ready_replicas().unwrap_or(0) >= set.replicas().unwrap_or(0))
    };
    let responds = cluster.topology.is_some();
    !responds && !cluster.pools.iter().all(all_ready)
        || awaits_members(input, cluster)
        || seed::awaits_voter_move(cluster)
        || !awaited_pods(input, cluster).is_empty()
}

/// Returns the ordinal of a pool's PVC, if it is beyond both the live and the desired replica
/// count.
pub fn ordinal_above(input: &PlanInput<'_>, pool: &DesiredPool, claim: &ObjectKey) -> Option<u32> {
    let replicas = match input.observed.objects.get(&pool.stateful_set) {
        Some(set) => u32::try_from(set.as_set().replicas()?).ok()?,
        None if pool.is_retired => 0,
        None => return None,
    };
    let is_in_pool = input.stack.names.set_of_claim(claim).as_ref() == Some(&pool.stateful_set);
    names::ordinal(claim).filter(|ordinal| is_in_pool && *ordinal >= replicas.max(pool.replicas()))
}
