//! The steps that `stop` and `start` share: scale a StatefulSet, and set or remove its label.

use std::collections::BTreeSet;

use tsinfra_model::k8s::object::{LABEL_CLUSTER, LABEL_STOPPED};
use tsinfra_model::plan::effect::Effect;
use tsinfra_model::plan::step::{Action, Step, StepId, StepName};
use tsinfra_model::plan::{Change, ChangeOperation, FieldChange};
use tsinfra_model::wording::count;

use crate::planner::draft::PlanDraft;
use crate::planner::facts::databases::effects;
use crate::planner::facts::membership::live_pools::LivePool;
use crate::planner::input::PlanInput;
use crate::planner::steps::teardown::remove::{expect_same, set_label};
use crate::planner::timeouts::API_TIMEOUT_SECONDS;

/// Records a new replica count as a change. Returns the step, for the caller to complete and add.
pub fn scale(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    pool: &LivePool<'_>,
    to: u32,
    because: &str,
    after: BTreeSet<StepId>,
) -> Step {
    let (members, from) = (count(pool.members.len(), pool.title(input)), pool.replicas);
    let (path, before) = (".spec.replicas".to_owned(), Some(from.into()));
    let fields = vec![FieldChange { path, before, after: Some(to.into()), drifted_by: None }];
    let change = Change {
        operation: ChangeOperation::Update,
        reason: because.to_owned(),
        summary: members.clone(),
        fields,
    };
    plan.changes.insert(pool.key.clone(), change);
    let action =
        Action::Scale { object: pool.key.clone(), uid: pool.live.uid().to_owned(), from, to };
    let title =
        format!("{} {members} of `{}`", if to == 0 { "stop" } else { "start" }, pool.key.name);
    let effect = if to == 0 {
        Effect::SHUTDOWN
    } else {
        let cluster = pool.live.label(LABEL_CLUSTER).and_then(|name| input.model.cluster(name));
        cluster.map_or(Effect::HARMLESS, effects::of_returning_members)
    };
    let step = Step::immediate(action, effect, title, because, after, API_TIMEOUT_SECONDS);
    Step { expects: vec![expect_same(pool.key, pool.live)], ..step }
}

/// Adds the step that marks a pool as stopped with `replicas` members, or removes the mark. `None`
/// if the mark is already correct.
pub fn mark(
    plan: &mut PlanDraft,
    pool: &LivePool<'_>,
    replicas: Option<u32>,
    after: &BTreeSet<StepId>,
) -> Option<StepId> {
    if pool.live.stopped_replicas() == replicas {
        return None;
    }
    let title = match replicas {
        Some(replicas) => format!("label {} with {LABEL_STOPPED}={replicas}", pool.key),
        None => format!("remove label {LABEL_STOPPED} from {}", pool.key),
    };
    let value = replicas.map(|replicas| replicas.to_string());
    let action = set_label(pool.key, pool.live, LABEL_STOPPED, value.as_deref());
    let because = "the label records that the pool is stopped, and how many members it has";
    let step = Step::immediate(
        action,
        Effect::HARMLESS,
        title,
        because,
        after.clone(),
        API_TIMEOUT_SECONDS,
    );
    Some(plan.add_step(StepName::Relabel(pool.key), step))
}
