//! Cancels a decommission that has stopped making progress. A draining member accepts no new data,
//! so leaving it in that state would silently reduce the cluster's capacity.

use std::time::Duration;

use db_engine::drivers::driver;
use db_engine::engine::host;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::step::{Action, Step, Until};
use tsinfra_model::wording::{self, escape_untrusted};

use super::outcome::StepOutcome;
use super::step_context::StepContext;

/// How long a drain may make no progress. A healthy KaiwuDB has been observed to pause for 28 s.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);

/// The number of replicas on a draining member, and the time when that number last changed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StallDetector(Option<(u64, Duration)>);

impl StallDetector {
    /// Records how many replicas remain on a draining member. An unknown count (`None`) is ignored.
    pub(super) fn observe(&mut self, remaining: Option<u64>, now: Duration) {
        let Some(remaining) = remaining else { return };
        if self.0.is_none_or(|(before, _)| before != remaining) {
            self.0 = Some((remaining, now));
        }
    }

    /// The remaining replica count, if the drain has stalled.
    pub(super) fn stalled_count(self, now: Duration) -> Option<u64> {
        let (remaining, since) = self.0?;
        (now.saturating_sub(since) >= STALL_TIMEOUT).then_some(remaining)
    }
}

/// Cancels a stalled decommission and returns the step's outcome. `None` if the database engine
/// does not support canceling.
pub(super) async fn cancel_drain(
    context: &StepContext<'_>,
    step: &Step,
    remaining: u64,
) -> Option<StepOutcome> {
    let cancel = cancel_action(step, context.plan)?;
    let Action::Execute { member, database, statement } = &cancel else { return None };
    let Until::MemberRemoved { id, .. } = &step.until else { return None };
    let why = match context.world.diagnose_drain(database, *id).await {
        Some(why) => format!("the database reports: {}", escape_untrusted(&why)),
        None => "another member may be down or full (check `tsinfra status STACK`)".to_owned(),
    };
    let message = format!(
        "decommissioning {} stalled with {} left and no progress for {}: {why}",
        member.name,
        wording::replica_count(remaining, driver(database.engine).info().terms),
        wording::seconds(STALL_TIMEOUT.as_secs())
    );
    let mut permit = None;
    if let Some(lock_guard) = context.lock {
        permit = Some(lock_guard.write_permit().await);
        if let Err(lost) = lock_guard.confirm().await {
            return Some(lost);
        }
    }
    let performed = context.world.perform(&cancel).await;
    drop(permit);
    Some(match performed {
        Ok(_) => StepOutcome::Refused(format!(
            "{message}. The decommission was canceled with `{}`, so the member stays in the \
             cluster",
            statement.text
        )),
        Err(refused) => refused.into(),
    })
}

/// Returns the action that cancels a step's member removal, or `None` if the database engine does
/// not support canceling.
fn cancel_action(step: &Step, plan: &Plan) -> Option<Action> {
    let Until::MemberRemoved { cluster, address, id } = &step.until else { return None };
    let database = plan.databases.iter().find(|database| database.cluster == *cluster)?.clone();
    let statement = driver(database.engine).cancel_removal(*id)?;
    let member = ObjectKey::namespaced(Kind::Pod, &database.namespace, host(address));
    Some(Action::Execute { member, database, statement })
}
