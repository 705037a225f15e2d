//! Reads the response to a long-running statement while its step waits for the result.
//!
//! A database can reject a statement long after receiving it, and then only the response has the
//! reason.

use std::cell::RefCell;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, LocalBoxFuture, select};
use tsinfra_model::lock::WRITE_DEADLINE;
use tsinfra_model::plan::step::{Action, Step};
use tsinfra_model::world::{StepOutput, World, WriteError, pause};

use super::outcome::{StepOutcome, StepResult};
use super::step_context::StepContext;
use super::wait_loop;

pub(super) const RUNNING_ACTIVITY: &str = "the database is running the statement";

type Response = Result<Option<StepOutput>, WriteError>;

/// The response to a statement that the database is still running.
pub(super) struct LateResponse<'a>(LocalBoxFuture<'a, Response>);

/// The error in a late response, once that response has arrived.
#[derive(Default)]
pub(super) struct LateFailure(RefCell<Option<WriteError>>);

impl LateFailure {
    pub(super) fn take(&self) -> Option<WriteError> {
        self.0.take()
    }
}

impl<'a> LateResponse<'a> {
    /// Performs an action. Returns its response, or else a handle to the response as soon as the
    /// action can send nothing more, so that other steps may write.
    pub(super) async fn send(world: &'a dyn World, action: Action) -> Result<Response, Self> {
        let response: LocalBoxFuture<'a, Response> =
            Box::pin(async move { world.perform(&action).await });
        match select(response, pin!(pause(world, WRITE_DEADLINE))).await {
            Either::Left((response, _)) => Ok(response),
            Either::Right(((), response)) => Err(Self(response)),
        }
    }

    /// Runs `wait`, and meanwhile stores a failure of the statement in `failure`. The wait reads it
    /// at its next poll, because a renewal of the lock must not be canceled halfway.
    pub(super) async fn read_during<T>(
        self,
        failure: &LateFailure,
        wait: impl Future<Output = T>,
    ) -> T {
        let read = async {
            failure.0.replace(self.0.await.err());
            pending().await
        };
        select(pin!(wait), pin!(read)).await.factor_first().0
    }

    /// Awaits the response for a step that has no completion condition. After the step's timeout,
    /// the statement counts as sent, and a later step waits for its result.
    pub(super) async fn read(self, context: &StepContext<'_>, step: &Step) -> StepResult {
        let timeout = Duration::from_secs(step.timeout_seconds);
        match wait_loop::watch(context, RUNNING_ACTIVITY, timeout, self.0).await {
            Ok(response) => Ok(response?),
            Err(StepOutcome::TimedOut(_)) => Ok(Some(StepOutput::StatementUnanswered)),
            Err(outcome) => Err(outcome),
        }
    }
}
