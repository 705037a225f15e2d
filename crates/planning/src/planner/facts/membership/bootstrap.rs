//! Clusters that must be bootstrapped with a statement.

use crate::planner::model::cluster::ClusterModel;
use crate::planner::model::pool::PoolModel;
use db_engine::statement::Statement;
use tsinfra_model::k8s::object::{ANNOTATION_MEMBER, ANNOTATION_REBOUND};

use crate::planner::facts::databases::database;
use crate::planner::facts::objects::ownership;
use crate::planner::input::PlanInput;

/// Returns the bootstrap statement, unless the state, a PVC or the database shows that the cluster already exists. A
/// member that lost its data must rejoin instead, because the statement would create a second cluster.
pub fn pending_statement(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> Option<Statement> {
    let statement = cluster.engine.info().bootstrap_statement.clone()?;
    let mut claims = ownership::owned_by_cluster(input, cluster.name).map(|(_, live)| live);
    let has_data = claims.any(|claim| {
        [ANNOTATION_MEMBER, ANNOTATION_REBOUND].iter().any(|name| claim.annotation(name).is_some())
    });
    let is_bootstrapped = has_data || database::known_id(input, cluster.name).is_some();
    (!is_bootstrapped).then_some(statement)
}

/// True if the pool that bootstrapped a cluster still has its data but has no pods. New members report that they are
/// uninitialized until that pool runs again.
pub fn seeds_are_stopped(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> bool {
    let has_data = |pool: &&PoolModel<'_>| {
        pool.members.iter().any(|member| member.claim_with_member_id().is_some())
    };
    let pool = cluster.seed_pool().filter(has_data);
    pool.is_some_and(|pool| {
        input.observed.pods_of(&pool.stateful_set).all(|(_, pod)| pod.is_terminating())
    })
}
