//! What a running step shares with the rest of its apply.

use std::cell::{Cell, RefCell};
use std::sync::atomic::AtomicBool;

use db_engine::replication::FirstSeen;
use tsinfra_model::plan::Plan;
use tsinfra_model::world::World;

use super::identity::ClusterIds;
use super::lock_guard::LockGuard;
use super::progress_counts::PlannedRestarts;

pub(super) struct StepContext<'a> {
    pub(super) world: &'a dyn World,
    pub(super) plan: &'a Plan,
    pub(super) restarts: &'a PlannedRestarts<'a>,
    /// When this apply first observed each database process whose replication lag cannot be measured.
    pub(super) first_seen: &'a RefCell<FirstSeen>,
    pub(super) stop: &'a AtomicBool,
    /// A flag that the step sets when it begins to wait, so that another step can start.
    pub(super) is_waiting: &'a Cell<bool>,
    /// The stack lock and the cluster ID tracker. `None` in the plan of a backup, and while the namespace is being created.
    pub(super) guards: Option<ApplyGuards<'a>>,
}

pub(super) type ApplyGuards<'a> = (&'a LockGuard<'a>, &'a ClusterIds<'a>);
