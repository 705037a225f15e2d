//! Ends a wait for a database that is not working towards the awaited state.

use std::time::Duration;

use db_engine::engine::Topology;
use db_engine::statement::Mode;
use tsinfra_model::observed::Observed;
use tsinfra_model::plan::step::{Action, Step, Until};
use tsinfra_model::wording::seconds;

use super::outcome::StepOutcome;
use super::step_progress::StepProgress;

/// How long a database may be idle after a long-running statement. TDengine lists the transaction
/// of such a statement at once, and rolled one back after 10.5 s (recorded).
const STATEMENT_PATIENCE: Duration = Duration::from_secs(60);

/// How long a database may be idle in any other wait. KaiwuDB starts some moves only in its scan
/// of all replicas, which takes 10 minutes.
const BACKGROUND_PATIENCE: Duration = Duration::from_secs(1200);

/// Measures how long a step has waited for the same reason, while its database was idle.
#[derive(Default)]
pub(super) struct IdleTimer(Option<IdlePeriod>);

struct IdlePeriod {
    reason: String,
    since: Duration,
}

impl IdleTimer {
    /// Records one poll, and returns the step's progress. A statement that had no effect counts as
    /// rolled back, so that the step sends it again.
    pub(super) fn observe(
        &mut self,
        step: &Step,
        progress: StepProgress,
        observed: &Observed,
        now: Duration,
    ) -> Result<StepProgress, StepOutcome> {
        let previous = self.0.take();
        let StepProgress::Pending { why, .. } = &progress else { return Ok(progress) };
        let Some(reason) = why.first() else { return Ok(progress) };
        if !is_idle(&step.until, observed) {
            return Ok(progress);
        }

        // The reasons include replica counts, so a different reason is progress.
        let since = match previous {
            Some(period) if period.reason == *reason => period.since,
            Some(_) | None => now,
        };
        let idle_for = now.saturating_sub(since);

        if sends_long_statement(step) && idle_for >= STATEMENT_PATIENCE {
            return Ok(StepProgress::RolledBack(format!(
                "the statement had no effect: the database is idle, and {reason}"
            )));
        }
        if idle_for >= BACKGROUND_PATIENCE {
            return Err(StepOutcome::TimedOut(format!(
                "no progress for {}: the database is idle, and {reason}",
                seconds(BACKGROUND_PATIENCE.as_secs())
            )));
        }

        self.0 = Some(IdlePeriod { reason: reason.clone(), since });
        Ok(progress)
    }
}

fn sends_long_statement(step: &Step) -> bool {
    matches!(&step.action, Action::Execute { statement, .. } if statement.mode == Mode::LongRunning)
}

/// True if the database has not made the awaited change, and reports no work that could lead to it.
fn is_idle(until: &Until, observed: &Observed) -> bool {
    match until {
        Until::Database { cluster, fact } => observed.topology(cluster).is_some_and(|topology| {
            // A change that is done, but followed by a failure elsewhere, must not be repeated.
            has_no_work(topology) && fact.check(topology).is_err_and(|unmet| unmet.is_pending())
        }),
        Until::MemberRemoved { cluster, address, id } => {
            observed.topology(cluster).is_some_and(|topology| {
                let member = topology.members.get(address);
                has_no_work(topology)
                    && member.is_some_and(|member| member.id == *id && !member.is_draining())
            })
        }
        _ => false,
    }
}

/// A failed query may hide running work.
fn has_no_work(topology: &Topology) -> bool {
    topology.unknown.is_empty() && topology.temporary_busy_reason().is_none()
}
