//! The seed node of a cluster, through which new members join.

use db_engine::drivers::driver;

use crate::desired::{members, seed};
use crate::planner::input::PlanInput;
use crate::planner::model::pool::PoolModel;

/// Returns whether a pool temporarily uses a different seed address, because the database does not list its seed node.
pub fn uses_temporary_seed(input: &PlanInput<'_>, pool: &PoolModel<'_>) -> bool {
    seed::temporary_seed_address(
        input.stack,
        input.observed,
        (pool.cluster, pool.declared),
        &pool.stateful_set,
    )
    .is_some()
}

/// Returns whether the member at `address` is the seed node, and can rejoin through another member.
pub fn can_rejoin_via_peer(input: &PlanInput<'_>, cluster: &str, address: &str) -> bool {
    let declared = input.stack.clusters.get(cluster);
    declared.is_some_and(|declared| {
        driver(declared.engine).info().seed_variable.is_some()
            && members::spec(input.stack, declared).seed_host == address
    })
}

/// True if a pool's member that starts with empty volumes waits until the database drops the old member, and never bootstraps a
/// cluster. This needs the cluster ID variable in the live pod template, which templates from an older tsinfra lack.
pub fn empty_members_wait(input: &PlanInput<'_>, pool: &PoolModel<'_>) -> bool {
    let variable = driver(pool.cluster.engine).info().cluster_id_variable;
    variable
        .zip(pool.live)
        .is_some_and(|(variable, live)| seed::has_variable(&live.value, variable))
        && input.observed.stored_cluster_id(&pool.cluster.name).is_some()
}

/// True if the member at `address` is the seed node, and needs the cluster ID variable to avoid bootstrapping a second cluster.
pub fn needs_cluster_id(input: &PlanInput<'_>, cluster: &str, address: &str) -> bool {
    input.stack.clusters.get(cluster).is_some_and(|declared| {
        driver(declared.engine).info().cluster_id_variable.is_some()
            && members::spec(input.stack, declared).seed_host == address
    })
}
