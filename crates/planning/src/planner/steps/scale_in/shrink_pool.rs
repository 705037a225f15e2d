//! Scale-in, one member at a time from the highest ordinal. Each member is drained and removed from
//! the database, then the StatefulSet is scaled down, then the member's PVCs are deleted (safety
//! rules 2, 6 and 7).

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tsinfra_model::k8s::fields;
use tsinfra_model::observed::LiveObject;
use tsinfra_model::plan::Change;
use tsinfra_model::plan::effect::Effect;
use tsinfra_model::plan::step::{Action, Expect, Step, StepId, StepName};
use tsinfra_model::wording::count;

use crate::planner::draft::{PlanDraft, update_id};
use crate::planner::facts::membership::departures::ShrinkingPool;
use crate::planner::facts::membership::removal::DepartingMember;
use crate::planner::facts::membership::{durations, removal};
use crate::planner::input::PlanInput;
use crate::planner::rules::membership::removals;
use crate::planner::steps::scale_in::drain::{self, remove_one_at_a_time};
use crate::planner::steps::{repairs, stateful_set, waits};

/// Adds the steps that scale in a pool. Later steps wait for the final update of the pool's
/// StatefulSet.
pub fn steps(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    shrinking: &ShrinkingPool<'_>,
    change: &Change,
    after: &BTreeSet<StepId>,
    can_empty: bool,
) {
    let pool = shrinking.pool;
    let Some(live) = shrinking.live else { return };
    plan.findings.merge(removals::refuse_other_changes(input, shrinking, change));
    remove_one_at_a_time(input, plan, shrinking, after, can_empty, |plan, departing, after| {
        let scale_step = shrink(input, plan, shrinking, live, change, departing, after);
        let after = drain::force_delete(input, plan, shrinking, departing, [scale_step].into());
        let is_last = departing.ordinal == pool.replicas();
        if is_last && removal::pod_to_force_delete(input, departing).is_some() {
            let because = "the remaining members must be ready";
            return [waits::wait_rolled_out(plan, pool, departing.ordinal, because, after)].into();
        }
        after
    });
}

/// Adds a step that lowers a StatefulSet's replica count by one to stop a decommissioned member.
fn shrink(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    shrinking: &ShrinkingPool<'_>,
    live: &LiveObject,
    change: &Change,
    departing: &DepartingMember,
    after: BTreeSet<StepId>,
) -> StepId {
    let ordinal = departing.ordinal;
    let (set, is_last) = (&shrinking.pool.stateful_set, ordinal == shrinking.pool.replicas());
    let manifest =
        input.desired.objects.get(set).map(|object| with_replicas(&object.manifest, ordinal));
    let manifest = manifest.unwrap_or_default();
    // The first update also applies all other changes, so later updates must expect them.
    let before = match input.stored_preview(set) {
        Some(stored) if ordinal + 1 < shrinking.current_replicas => stored,
        _ => &live.value,
    };
    let digest = fields::digest(&manifest, &with_replicas(before, ordinal + 1));
    let mut expects = vec![shrinking.expect_removed(departing)];
    if ordinal + 1 == shrinking.current_replicas {
        let (object, uid) = (set.clone(), live.uid().to_owned());
        expects.push(Expect::Unchanged { object, uid, digest: digest.clone() });
    }
    let members = count(ordinal as usize, "member");
    let force = change.fields.iter().any(|field| field.drifted_by.is_some());
    let uid = live.uid().to_owned();
    let repair = repairs::of_update(input, plan, set, &manifest);
    let action = Action::Update { object: set.clone(), uid, digest, manifest, force };
    let title = format!("scale {set} down to {members} (stops {})", departing.pod.name);
    let until = shrinking.scale_down_condition(input, departing, true);
    let timeout = durations::ready_seconds(shrinking.pool);
    let step = Step {
        expects,
        until,
        repair,
        ..Step::immediate(action, Effect::HARMLESS, title, &change.reason, after, timeout)
    };
    if is_last {
        stateful_set::add_step(input, plan, set, update_id(set), step)
    } else {
        plan.add_step(StepName::Shrink(set, ordinal), step)
    }
}

fn with_replicas(set: &Value, replicas: u32) -> Value {
    let mut set = set.clone();
    set["spec"]["replicas"] = json!(replicas);
    set
}
