//! Applies the stack's migration speed limit before the first region move, and resets it after the
//! last.

use std::collections::BTreeSet;

use tsinfra_model::plan::step::{Step, StepId, StepName, Until};

use crate::model::cluster::ClusterModel;
use crate::planner::draft::PlanDraft;
use crate::planner::input::PlanInput;
use crate::planner::steps::databases::change_database;

/// Adds steps that set the migration speed limit before `moves` and reset it afterwards. Also
/// resets a limit that an interrupted apply left set. Returns the step that the moves must wait
/// for.
pub fn steps(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    moves: &BTreeSet<StepId>,
) -> Option<StepId> {
    let limit = cluster.declared.migration_speed.filter(|_| !moves.is_empty());

    if cluster.topology.is_none()
        || limit.is_none() && !cluster.state.is_some_and(|state| state.is_migration_limited)
    {
        return None;
    }
    let reset = StepId::from(StepName::ResetMigration(cluster.name));
    // Reset a leftover limit first, or it would slow down moves that are no longer limited.
    let first = match limit {
        Some(_) => StepId::from(StepName::LimitMigration(cluster.name)),
        None => reset.clone(),
    };
    let is_first = |id: &&StepId| !plan.steps.dependencies(id).any(|before| moves.contains(before));
    let before = moves.iter().filter(is_first).flat_map(|id| plan.steps.dependencies(id));
    let before = before.cloned().map(StepId::if_planned).collect();
    // The limit has the purpose of the moves.
    let repair = moves.first().and_then(|id| plan.steps.get(id)?.repair);
    plan.as_repair(repair, |plan| {
        add_limit_step(
            input,
            plan,
            cluster,
            first.clone(),
            limit.map(|speed| speed.bytes()),
            before,
        );
        if limit.is_some() {
            add_limit_step(input, plan, cluster, reset, None, moves.clone());
        }
    });
    Some(first.if_planned())
}

fn add_limit_step(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    id: StepId,
    limit: Option<u64>,
    after: BTreeSet<StepId>,
) {
    let change = cluster.engine.limit_migration(&cluster.declared.settings, limit);
    let Some(change) = change else { return };
    let Some(pool) = cluster.storage_pools().next() else { return };
    if let Some(step) = change_database::step(input, cluster, pool, change, after) {
        // No database reports its limit. All members have applied it once the statement returns.
        plan.add_step(id, Step { until: Until::Accepted, ..step });
    }
}
