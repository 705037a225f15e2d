//! What a running step shares with the rest of its apply.

use std::cell::{Cell, RefCell};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use db_engine::replication::FirstSeen;
use tsinfra_model::plan::Plan;
use tsinfra_model::world::World;

use super::event::StepEventKind;
use super::heartbeats::Heartbeats;
use super::identity::ClusterIds;
use super::lock_guard::{LockGuard, LockRequest, sleep_renewing_lease};
use super::outcome::StepOutcome;
use super::progress_counts::PlannedRestarts;

#[derive(Clone, Copy)]
pub(super) struct StepContext<'a> {
    pub(super) world: &'a dyn World,
    pub(super) plan: &'a Plan,
    pub(super) restarts: &'a PlannedRestarts<'a>,
    /// When this apply first observed each database process whose replication lag cannot be
    /// measured.
    pub(super) first_seen: &'a RefCell<FirstSeen>,
    /// See [`ApplyOutcome::has_written`](super::ApplyOutcome::has_written).
    pub(super) has_written: &'a Cell<bool>,
    pub(super) stop: &'a AtomicBool,
    pub(super) lock_request: &'a LockRequest,
    /// The stack lock, while this process holds it.
    pub(super) lock: Option<&'a LockGuard<'a>>,
    /// `None` in the plan of a backup, and while the namespace is being created.
    pub(super) cluster_ids: Option<&'a ClusterIds<'a>>,
    /// `None` unless the step belongs to a backup or a restore.
    pub(super) heartbeats: Option<&'a Heartbeats>,
    pub(super) on_event: &'a dyn Fn(StepEventKind),
}

impl StepContext<'_> {
    pub(super) fn report(&self, event: StepEventKind) {
        (self.on_event)(event);
    }

    /// Sleeps while renewing the lock. Fails if the user interrupts the apply.
    pub(super) async fn sleep(&self, time: Duration) -> Result<(), StepOutcome> {
        sleep_renewing_lease(self.world, self.lock, self.stop, time).await
    }
}
