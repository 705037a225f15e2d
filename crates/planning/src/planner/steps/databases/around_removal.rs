//! Plans the statements that an engine needs just before or after it removes a member.

use std::collections::BTreeSet;

use db_engine::database_change::{DatabaseChange, DatabaseCondition};
use db_engine::engine::host;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::plan::effect::Effect;
use tsinfra_model::plan::step::{Action, Expect, Step, StepId, StepName, Until};

use crate::model::cluster::ClusterModel;
use crate::planner::draft::PlanDraft;
use crate::planner::timeouts::JOIN_TIMEOUT_SECONDS;

/// Adds the steps that prepare a running member for its removal, and returns the last steps.
/// `expects` are the preconditions of the removal, because a statement for a member that is down
/// may never end.
pub fn prepare(
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    pod: &ObjectKey,
    changes: &[DatabaseChange],
    expects: &[Expect],
    mut after: BTreeSet<StepId>,
) -> BTreeSet<StepId> {
    for change in changes {
        after = [add_step(plan, cluster, pod, change.clone(), expects.to_vec(), after)].into();
    }
    after
}

/// Adds the step that the engine needs after the forced removal of the member at `address`, if any.
///
/// The database keeps no record of this step, so it must precede the deletion of the member's PVCs.
/// A run that finds those PVCs then repeats it.
pub fn finish_forced(
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    pod: &ObjectKey,
    address: &str,
    after: BTreeSet<StepId>,
) -> Option<StepId> {
    let change = cluster.engine.after_forced_removal(cluster.topology?, address)?;
    Some(add_step(plan, cluster, pod, change, Vec::new(), after))
}

fn add_step(
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    pod: &ObjectKey,
    change: DatabaseChange,
    expects: Vec<Expect>,
    after: BTreeSet<StepId>,
) -> StepId {
    let id: StepId = StepName::Execute(cluster.name, &change.name).into();
    if plan.steps.contains(&id) {
        return id;
    }

    let name = change.member.as_deref().map_or(pod.name.as_str(), host).to_owned();
    let member = ObjectKey { name, ..pod.clone() };
    let action = match change.statement {
        Some(statement) => {
            Action::Execute { member, database: cluster.database.clone(), statement }
        }
        None => Action::Await,
    };
    let until = match change.condition {
        // No query shows such a change.
        DatabaseCondition::Idle => Until::Accepted,
        fact => Until::Database { cluster: cluster.name.to_owned(), fact },
    };

    let step = Step::immediate(
        action,
        Effect::HARMLESS,
        change.title,
        change.reason,
        after,
        JOIN_TIMEOUT_SECONDS,
    );
    plan.add_step(id, Step { expects, until, ..step })
}
