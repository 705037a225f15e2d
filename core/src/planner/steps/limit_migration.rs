//! Region groups that move at the speed the stack allows: a limit that is set before the first one moves, and set back after
//! the last.

use std::collections::BTreeSet;

use db_engine::drivers::driver;

use crate::desired::DesiredCluster;
use crate::observed::DatabaseView;
use crate::plan::step::{Step, StepId, StepName, Until};
use crate::planner::draft::PlanDraft;
use crate::planner::input::PlanInput;
use crate::planner::steps::change_database;

/// Adds both steps where region groups move; and the second one where an apply ended before that.
pub fn steps(input: &PlanInput<'_>, plan: &mut PlanDraft) {
    for (name, cluster) in &input.desired.clusters {
        if !matches!(input.observed.databases.get(name), Some(DatabaseView::Seen(_))) {
            continue;
        }
        let moves: BTreeSet<StepId> = plan.moves.get(name).cloned().unwrap_or_default();
        let limit = input.stack.clusters.get(name).and_then(|it| it.migration_speed);
        let limit = limit.filter(|_| !moves.is_empty());
        let record = input.observed.inventory.as_ref().and_then(|it| it.clusters.get(name));
        if limit.is_none() && !record.is_some_and(|it| it.is_migration_limited) {
            continue;
        }
        let of = (name.as_str(), cluster);
        let reset = StepId::from(StepName::ResetMigration(name));
        // What an earlier apply has left slows down moves that nobody limits any more.
        let first = match limit {
            Some(_) => StepId::from(StepName::LimitMigration(name)),
            None => reset.clone(),
        };
        let before = earlier(plan, &moves);
        say(input, plan, of, (first.clone(), limit.map(|it| it.bytes())), before);
        come_after(plan, &moves, &first);
        if limit.is_some() {
            say(input, plan, of, (reset, None), moves);
        }
    }
}

/// What comes before any of these steps.
fn earlier(plan: &PlanDraft, moves: &BTreeSet<StepId>) -> BTreeSet<StepId> {
    let first = moves.iter().filter_map(|id| plan.steps.get(id));
    let first = first.filter(|step| step.after.is_disjoint(moves));
    first.flat_map(|step| step.after.iter().cloned()).collect()
}

fn come_after(plan: &mut PlanDraft, moves: &BTreeSet<StepId>, id: &StepId) {
    for one in moves {
        if let Some(step) = plan.steps.get_mut(one) {
            step.after.insert(id.clone());
        }
    }
}

fn say(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    (name, cluster): (&str, &DesiredCluster),
    (id, limit): (StepId, Option<u64>),
    after: BTreeSet<StepId>,
) {
    let Some(declared) = input.stack.clusters.get(name) else { return };
    let change = driver(declared.engine).limit_migration(&declared.settings, limit);
    let Some(change) = change else { return };
    let Some(pool) = cluster.pools.iter().find(|pool| pool.role.stores()) else { return };
    if let Some(step) = change_database::step(input, cluster, (name, pool), change, after) {
        // No database shows its limit: all members have taken it once the statement is answered.
        plan.step(id, Step { until: Until::Accepted, ..step });
    }
}
