//! The steps under way: a few that act, and any number that only wait.

use std::cell::Cell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll};

use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::task::unconstrained;

use super::step::End;
use crate::plan::step::StepId;

/// Steps that have started and do not wait yet, at most. Their effects go one by one, and those that have started still act
/// after another step has failed.
const ACTING_MAX: usize = 16;

/// A step until its end.
type Task<'a> = LocalBoxFuture<'a, (StepId, End)>;

/// What became of a step that was acting.
enum AfterActing<'a> {
    Ended((StepId, End)),
    Waits(Task<'a>),
}

/// The steps under way.
#[derive(Default)]
pub(super) struct Running<'a> {
    acting: FuturesUnordered<LocalBoxFuture<'a, AfterActing<'a>>>,
    waiting: FuturesUnordered<Task<'a>>,
}

impl<'a> Running<'a> {
    /// Whether another step may start.
    pub(super) fn has_room(&self) -> bool {
        self.acting.len() < ACTING_MAX
    }

    pub(super) fn is_empty(&self) -> bool {
        self.acting.is_empty() && self.waiting.is_empty()
    }

    /// Starts a step. The step is given a flag to set once it only waits.
    pub(super) fn start<F: Future<Output = (StepId, End)> + 'a>(
        &mut self,
        step: impl FnOnce(Rc<Cell<bool>>) -> F,
    ) {
        let waits = Rc::new(Cell::new(false));
        // Tokio would interrupt steps that need not wait, and each time all that wait would look again.
        let mut task = unconstrained(step(Rc::clone(&waits))).boxed_local();
        self.acting.push(Box::pin(async move {
            let acted = poll_fn(|context| match task.poll_unpin(context) {
                Poll::Pending if waits.get() => Poll::Ready(None),
                polled => polled.map(Some),
            });
            let ended = acted.await;
            ended.map_or(AfterActing::Waits(task), AfterActing::Ended)
        }));
    }

    /// The next step that ends; `None` if one has begun to wait instead, which makes room as well.
    pub(super) async fn next(&mut self) -> Option<(StepId, End)> {
        poll_fn(|context| self.poll(context)).await
    }

    /// Steps that act come first: those that wait then look once after many effects, and not after each.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<(StepId, End)>> {
        match self.acting.poll_next_unpin(context) {
            Poll::Ready(Some(AfterActing::Ended(end))) => Poll::Ready(Some(end)),
            Poll::Ready(Some(AfterActing::Waits(task))) => {
                self.waiting.push(task);
                Poll::Ready(None)
            }
            _ if self.waiting.is_empty() => Poll::Pending,
            _ => self.waiting.poll_next_unpin(context),
        }
    }
}
