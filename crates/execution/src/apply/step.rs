//! Runs one step: rechecks its preconditions, performs its action and waits for completion.

use std::borrow::Cow;

use tsinfra_model::plan::step::{Action, StepId};

use super::event::{StepEvent, StepEventKind};
use super::outcome::{StepOutcome, StepResult};
use super::step_context::StepContext;
use super::wait_loop::{WaitOutcome, until};
use super::{backup, retry};

/// The maximum number of attempts to restart a pod that Kubernetes keeps re-creating from the old pod template.
const ATTEMPTS_MAX: u32 = 10;

/// The maximum number of attempts for an operation that the database rolls back. A repeated failure needs an operator's
/// attention.
const ROLLBACKS_MAX: u32 = 3;

pub(super) async fn run(
    context: &StepContext<'_>,
    backups: &backup::Sessions<'_>,
    id: &StepId,
    on_event: &dyn Fn(&StepEvent),
) -> StepResult {
    let world = context.world;
    let report = |kind: StepEventKind| {
        if matches!(kind, StepEventKind::Waiting { .. }) {
            context.is_waiting.set(true);
        }
        let event = StepEvent { at: world.elapsed(), step: id.clone(), kind };
        on_event(&event);
    };
    let started_at = world.elapsed();
    report(StepEventKind::Started);
    let outcome = match &context.plan.steps[id].action {
        Action::Backup(action) => Box::pin(backup::run(context, backups, action, &report)).await,
        _ => execute(context, id, &report).await,
    };
    if let (Some((lock_guard, _)), Ok(_)) = (context.guards, &outcome) {
        lock_guard.finish(id).await;
    }
    match &outcome {
        Ok(_) => report(StepEventKind::Done { took: world.elapsed().saturating_sub(started_at) }),
        Err(other) => {
            let (label, why) = other.describe();
            report(StepEventKind::Failed { label, why: why.to_owned() });
        }
    }
    outcome
}

/// Runs a step's action and waits for completion. Retries if a pod comes back with the old template or the database rolls back.
async fn execute(
    context: &StepContext<'_>,
    id: &StepId,
    report: &impl Fn(StepEventKind),
) -> StepResult {
    let mut step = Cow::Borrowed(&context.plan.steps[id]);
    let (started_at, mut rollbacks) = (context.world.timestamp(), 0);
    for _ in 0..ATTEMPTS_MAX {
        let attempt = retry::act_with_retries(context, id, &step, report).await?;
        context.is_waiting.set(true);
        match until(context, (&step, &started_at), attempt, report).await? {
            WaitOutcome::Done(output) => return Ok(output),
            WaitOutcome::Repeat { uid, why } => {
                report(StepEventKind::waiting(why));
                step = Cow::Owned(step.with_pod_uid(&uid));
            }
            // This step only waits; it has no statement to retry.
            WaitOutcome::RolledBack(why) if step.action == Action::Await => {
                return Err(StepOutcome::Stale(why));
            }
            WaitOutcome::RolledBack(why) => {
                rollbacks += 1;
                if rollbacks >= ROLLBACKS_MAX {
                    return Err(StepOutcome::Refused(format!(
                        "{why} (giving up after {rollbacks} attempts)"
                    )));
                }
                report(StepEventKind::waiting(format!("{why}; retrying")));
            }
        }
    }
    Err(StepOutcome::TimedOut(format!("not done after {ATTEMPTS_MAX} attempts")))
}
