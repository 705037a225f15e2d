//! Waits for a request that may outlast the stack lock's Lease.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use tsinfra_model::observed::ReadScope;
use tsinfra_model::wording::seconds;

use super::{POLL_INTERVAL, sleep_renewing_lease};
use crate::apply::event::StepEventKind;
use crate::apply::outcome::StepOutcome;
use crate::apply::step_context::StepContext;

pub(in crate::apply) struct LongRequest<'a> {
    pub(in crate::apply) context: &'a StepContext<'a>,
    /// The progress message, such as "comparing the replicas of region 3".
    pub(in crate::apply) activity: String,
    pub(in crate::apply) timeout: Duration,
}

impl LongRequest<'_> {
    /// Awaits `response`. Meanwhile, it renews the lock, reports progress and checks for a stop request.
    pub(in crate::apply) async fn wait<T>(
        &self,
        response: impl Future<Output = T>,
        report: &impl Fn(StepEventKind),
    ) -> Result<T, StepOutcome> {
        let Self { context, activity, timeout } = self;
        let (world, lock_guard) = (context.world, context.guards.map(|(lock_guard, _)| lock_guard));
        let (mut response, started, nothing) =
            (pin!(response), world.elapsed(), ReadScope::default());
        while world.elapsed() < started + *timeout {
            // A renewal must not be cancelled halfway, so only the pause races with the response.
            sleep_renewing_lease(world, lock_guard, context.stop, Duration::ZERO).await?;
            if let Either::Left((result, _)) =
                select(response.as_mut(), world.wait_for_change(&nothing, POLL_INTERVAL)).await
            {
                return Ok(result);
            }
            report(StepEventKind::waiting(activity.clone()));
        }
        let timeout = seconds(timeout.as_secs());
        Err(StepOutcome::TimedOut(format!("not done after {timeout}: {activity}")))
    }
}
