//! The two ways in which any step waits: it polls a condition, or it awaits a long request.
//!
//! Both end at a timeout or after Ctrl-C. Meanwhile, both renew the stack lock and send the
//! heartbeats of a backup's Jobs.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use tsinfra_model::observed::ReadScope;
use tsinfra_model::wording::seconds;

use super::event::StepEventKind;
use super::lock_guard::{POLL_INTERVAL, keep_alive, pause};
use super::outcome::StepOutcome;
use super::step_context::StepContext;

/// How soon a long request of a backup or a restore ends after Ctrl-C.
const STOP_INTERVAL: Duration = Duration::from_secs(1);

/// The result of checking a condition once.
pub(super) enum Polled<T> {
    Ready(T),
    /// The condition does not hold yet. The next poll follows within `interval`.
    Pending {
        why: String,
        interval: Duration,
    },
    /// The timeout has expired, but the work continues. The wait gets this much more time.
    Extended(Duration),
}

/// Calls `poll` until its condition holds. A change in `scope` triggers the next poll early.
///
/// The argument of `poll` is true for the last poll, which starts after the timeout.
pub(super) async fn until<T>(
    context: &StepContext<'_>,
    mut timeout: Duration,
    scope: &ReadScope,
    mut poll: impl AsyncFnMut(bool) -> Result<Polled<T>, StepOutcome>,
) -> Result<T, StepOutcome> {
    let world = context.world;
    let started = world.elapsed();
    loop {
        let deadline = started + timeout;
        let is_last = world.elapsed() >= deadline;
        match poll(is_last).await? {
            Polled::Ready(value) => return Ok(value),
            Polled::Extended(more) => timeout += more,
            Polled::Pending { why, .. } if is_last => return Err(timed_out(timeout, &why)),
            Polled::Pending { why, interval } => {
                tick(context, &why).await?;
                pause(world, scope, interval.min(deadline.saturating_sub(world.elapsed()))).await;
            }
        }
    }
}

/// Awaits a request that may outlast the lock's Lease, and reports `activity` as its progress.
pub(super) async fn watch<T>(
    context: &StepContext<'_>,
    activity: &str,
    timeout: Duration,
    response: impl Future<Output = T>,
) -> Result<T, StepOutcome> {
    let (world, nothing) = (context.world, ReadScope::default());
    let deadline = world.elapsed().saturating_add(timeout);
    let interval = if context.heartbeats.is_some() { STOP_INTERVAL } else { POLL_INTERVAL };
    let mut response = pin!(response);
    tick(context, activity).await?;
    while world.elapsed() < deadline {
        let pause = pin!(pause(world, &nothing, interval));
        if let Either::Left((response, _)) = select(response.as_mut(), pause).await {
            return Ok(response);
        }
        // Heartbeats report the activity themselves, with the progress of the transfers.
        if context.heartbeats.is_none() {
            context.report(StepEventKind::waiting(activity.to_owned()));
        }
        // The request continues during a renewal, because it may be writing the Lease itself. A
        // renewal is never canceled halfway.
        match select(pin!(tick(context, activity)), response.as_mut()).await {
            Either::Left((ticked, _)) => ticked?,
            Either::Right((response, tick)) => return tick.await.map(|()| response),
        }
    }
    Err(timed_out(timeout, activity))
}

async fn tick(context: &StepContext<'_>, activity: &str) -> Result<(), StepOutcome> {
    keep_alive(context.lock, context.stop).await?;
    match context.heartbeats {
        Some(heartbeats) => heartbeats.send_if_due(context.world, activity, context.on_event).await,
        None => Ok(()),
    }
}

fn timed_out(timeout: Duration, why: &str) -> StepOutcome {
    StepOutcome::TimedOut(format!("not done after {}: {why}", seconds(timeout.as_secs())))
}
