//! Clusters that must be bootstrapped with a statement.

use db_engine::drivers::driver;
use db_engine::statement::Statement;
use tsinfra_model::k8s::object::{ANNOTATION_MEMBER, ANNOTATION_REBOUND};

use crate::desired::{DesiredCluster, DesiredPool};
use crate::planner::facts::databases::database;
use crate::planner::facts::membership::members;
use crate::planner::facts::objects::ownership;
use crate::planner::input::PlanInput;

/// Returns the bootstrap statement, unless the state, a PVC or the database shows that the cluster already exists. A
/// member that lost its data must rejoin instead, because the statement would create a second cluster.
pub fn pending_statement(
    input: &PlanInput<'_>,
    name: &str,
    cluster: &DesiredCluster,
) -> Option<Statement> {
    let statement = driver(cluster.database.engine).info().bootstrap_statement.clone()?;
    let mut claims = ownership::owned_by_cluster(input, name).map(|(_, live)| live);
    let has_data = claims.any(|claim| {
        [ANNOTATION_MEMBER, ANNOTATION_REBOUND].iter().any(|it| claim.annotation(it).is_some())
    });
    let is_bootstrapped = has_data || database::known_id(input, name).is_some();
    (!is_bootstrapped).then_some(statement)
}

/// True if the pool that bootstrapped a cluster still has its data but has no pods. New members report that they are
/// uninitialized until that pool runs again.
pub fn seeds_are_stopped(input: &PlanInput<'_>, name: &str, cluster: &DesiredCluster) -> bool {
    let has_data = |pool: &&DesiredPool| {
        members::for_pool(input, name, pool).any(|member| member.claim_with_member_id().is_some())
    };
    let pool = cluster.seed_pool().filter(has_data);
    pool.is_some_and(|pool| {
        input.observed.pods_of(&pool.stateful_set).all(|(_, pod)| pod.is_terminating())
    })
}
