//! Tracks the running steps of an apply. Only a limited number may perform their action at once,
//! but any number may wait.

use std::cell::Cell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll};

use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::task::unconstrained;

use super::step::StepEnd;

/// The maximum number of steps that have started but are not waiting yet. The number is limited
/// because these steps write one at a time, and still perform their actions after another step has
/// failed.
const ACTING_MAX: usize = 16;

type StepFuture<'a> = LocalBoxFuture<'a, StepEnd<'a>>;

enum AfterActing<'a> {
    Ended(StepEnd<'a>),
    Waiting(StepFuture<'a>),
}

#[derive(Default)]
pub(super) struct RunningSteps<'a> {
    acting: FuturesUnordered<LocalBoxFuture<'a, AfterActing<'a>>>,
    waiting: FuturesUnordered<StepFuture<'a>>,
}

impl<'a> RunningSteps<'a> {
    pub(super) fn has_free_slot(&self) -> bool {
        self.acting.len() < ACTING_MAX
    }

    pub(super) fn is_empty(&self) -> bool {
        self.acting.is_empty() && self.waiting.is_empty()
    }

    /// Starts a step. The step receives a flag, which it sets when it begins to wait.
    pub(super) fn start<F: Future<Output = StepEnd<'a>> + 'a>(
        &mut self,
        step: impl FnOnce(Rc<Cell<bool>>) -> F,
    ) {
        let is_waiting = Rc::new(Cell::new(false));
        // Tokio's cooperative budget would preempt steps that can proceed, and each preemption
        // would make all waiting steps poll again.
        let mut task = unconstrained(step(Rc::clone(&is_waiting))).boxed_local();
        self.acting.push(Box::pin(async move {
            let acted = poll_fn(|context| match task.poll_unpin(context) {
                Poll::Pending if is_waiting.get() => Poll::Ready(None),
                polled => polled.map(Some),
            });
            let ended = acted.await;
            ended.map_or(AfterActing::Waiting(task), AfterActing::Ended)
        }));
    }

    /// Waits for the next step to end and returns its result. Returns `None` if a step frees its
    /// slot by starting to wait.
    pub(super) async fn next(&mut self) -> Option<StepEnd<'a>> {
        poll_fn(|context| self.poll(context)).await
    }

    /// Polls steps that still have to write first, so that waiting steps read the cluster only once
    /// per batch of writes.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<StepEnd<'a>>> {
        match self.acting.poll_next_unpin(context) {
            Poll::Ready(Some(AfterActing::Ended(end))) => Poll::Ready(Some(end)),
            Poll::Ready(Some(AfterActing::Waiting(task))) => {
                self.waiting.push(task);
                Poll::Ready(None)
            }
            _ if self.waiting.is_empty() => Poll::Pending,
            _ => self.waiting.poll_next_unpin(context),
        }
    }
}
