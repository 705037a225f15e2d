//! Detects a renamed stack or storage tier from existing objects that carry the old name.

pub mod storage;
pub mod tiers;

use tsinfra_model::k8s::object::{LABEL_CLUSTER, LABEL_STACK, ObjectKey};
use tsinfra_model::plan::Refusal;
use tsinfra_model::plan::rule::Rule;

use crate::planner::facts::objects::ownership;
use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;
use crate::planner::model::pool::PoolModel;

/// If a stack appears renamed, replaces the refusals for single objects with one refusal per cluster. The replaced refusals
/// suggest deleting the object, which would destroy a database.
pub fn consolidate(input: &PlanInput<'_>, earlier: Findings) -> Findings {
    let mut found = tiers::consolidate(input, earlier);
    let owner = |key: &ObjectKey| {
        let live = input.observed.objects.get(key)?;
        let owner = live.label(LABEL_STACK)?;
        let is_ours = ownership::is_managed(input.stack, input.observed, key, live);
        (owner != input.stack.name && !is_ours).then_some(owner)
    };
    for cluster in &input.model.clusters {
        // A destroyed cluster leaves only its PVCs.
        let pool_owner = |pool: &PoolModel<'_>| {
            owner(&pool.stateful_set).or_else(|| pool.claims_of(0).find_map(|claim| owner(&claim)))
        };
        let Some(other) = cluster.pools.iter().find_map(pool_owner) else { continue };
        let is_about_cluster = |blocked: &Refusal| {
            let key = blocked.address.parse::<ObjectKey>().ok();
            let live = key.and_then(|key| input.observed.objects.get(&key));
            live.is_some_and(|live| {
                live.label(LABEL_STACK) == Some(other)
                    && live.label(LABEL_CLUSTER) == Some(cluster.name)
            })
        };
        found.refusals.retain(|blocked| !is_about_cluster(blocked));
        found.block(
            &cluster.address,
            Rule::Renamed,
            format!("this cluster or its data already exists and belongs to stack `{other}`"),
            format!(
                "a stack cannot be renamed. If this is the same stack, revert to `name = \"{other}\"`. Otherwise, \
                 rename the cluster"
            ),
        );
    }
    storage::consolidate(input, found)
}
