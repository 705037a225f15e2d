//! Members that leave hand over what they store before they are told to go, where steps can say to where: left to itself
//! a database may put it on those that leave next.

use std::collections::BTreeSet;

use db_engine::placement::evacuate::evacuate;
use db_engine::placement::layout::Duty;

use crate::desired::{DesiredCluster, DesiredPool};
use crate::object::ObjectKey;
use crate::observed::DatabaseView;
use crate::plan::region_impact::Moving;
use crate::plan::step::{Action, Risk, StepId, Until};
use crate::planner::draft::{PlanDraft, join_id, settled};
use crate::planner::facts::regions::shares::{Filling, WANTED};
use crate::planner::facts::regions::{self, RegionsOf};
use crate::planner::facts::{members, retired_pools};
use crate::planner::input::PlanInput;
use crate::planner::steps::move_regions::{self, hindrance, is_at_rest};
use crate::planner::steps::waits;

/// Adds a step for each group that moves off members that leave, `moving`, and has these leave after the last one.
pub fn steps(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    (name, cluster): (&str, &DesiredCluster),
    (of, leaving): (&RegionsOf<'_>, &BTreeSet<u32>),
    moving: &Moving,
) {
    let view = input.observed.databases.get(name);
    let Some(DatabaseView::Seen(topology)) = view.filter(|_| regions::can_be_placed(input, name))
    else {
        return;
    };
    let mut layout = of.layout();
    leaving.iter().for_each(|member| layout.set_duty(*member, Duty::GivesAll));
    let Ok(found) = evacuate(&layout, WANTED) else { return };
    let waits = waits_before_anybody_leaves(plan, name);
    let mut by_then = topology.clone();
    if !waits.is_empty() {
        by_then.busy.clear();
    }
    // Then the database empties them itself, as it removes them.
    let is_held_up = hindrance(plan, (name, &by_then), of, (&layout, &found)).is_some()
        || found.moves.iter().any(|one| !is_at_rest(topology, of, one.group));
    if found.moves.is_empty() || is_held_up || !topology.all_run() || !are_drained(plan, name) {
        return;
    }
    let stays = |pool: &&DesiredPool| !members::shrinks(input, pool);
    let there = cluster.pools.iter().filter(stays).flat_map(|pool| {
        settled(&pool.set).into_iter().chain([join_id(name, &pool.name)]).collect::<Vec<StepId>>()
    });
    let after = there.chain(waits::told(plan, name)).chain(waits).collect();
    let filling = Filling { layout, found };
    let last = move_regions::steps(input, plan, (name, cluster), (of, &filling), moving, after);
    let retired = retired_pools::pools(input, name, cluster);
    let title = |pod: &ObjectKey| {
        let set = pod.set_of_pod();
        let pool =
            cluster.pools.iter().chain(&retired).find(|pool| Some(&pool.set) == set.as_ref());
        pool.map_or("member", |pool| pool.title)
    };
    for id in leavings(plan, name) {
        let Some(step) = plan.steps.get_mut(&id) else { continue };
        let Action::Execute { member, statement, .. } = &step.action else { continue };
        step.after.extend(last.iter().cloned());
        if step.risk == Risk::Moves {
            step.risk = Risk::None;
            step.title = format!(
                "drain {} {}, which is empty by then: `{}`",
                title(member),
                member.name,
                statement.text
            );
        }
    }
}

/// The steps that end once a member of a cluster has left.
fn leavings(plan: &PlanDraft, name: &str) -> BTreeSet<StepId> {
    let mut steps = plan.steps_about([name]);
    steps.retain(|(_, step)| matches!(&step.until, Until::Left { cluster, .. } if cluster == name));
    steps.into_iter().map(|(id, _)| id.clone()).collect()
}

/// The waits until the database is at rest, but for those of pools whose members leave after others have.
fn waits_before_anybody_leaves(plan: &PlanDraft, name: &str) -> BTreeSet<StepId> {
    let leavings = leavings(plan, name);
    let comes_later = |wait: &StepId| {
        let (mut earlier, mut next) = (BTreeSet::from([wait]), vec![wait]);
        while let Some(id) = next.pop() {
            let before = plan.steps.get(id).into_iter().flat_map(|step| &step.after);
            next.extend(before.filter(|id| earlier.insert(id)));
        }
        earlier.into_iter().any(|id| leavings.contains(id))
    };
    waits::waits_for_rest(plan, name).into_iter().filter(|wait| !comes_later(wait)).collect()
}

/// Whether members are told to leave at all, and none is given up: what is planned otherwise is left as it is.
fn are_drained(plan: &PlanDraft, name: &str) -> bool {
    leavings(plan, name).iter().any(|id| matches!(plan.steps[id].action, Action::Execute { .. }))
}
