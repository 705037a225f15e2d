//! Acquires, renews and releases the stack lock. Each write is fenced: a compare-and-swap first
//! proves that the lock is held.
//!
//! That compare-and-swap also adds the step to the lock's Lease, which is the only record of the
//! steps in progress. Steps wait concurrently but write one at a time, so a process that lost the
//! lock while paused makes at most one more write. An interrupted apply is resumed by planning
//! again from the observed state.

mod priority;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use priority::LockContender;
use tokio::sync::{Mutex, MutexGuard};
use tsinfra_model::lock::{
    self, LEASE_DURATION, LeaseObserver, LockAvailability, RENEW_DEADLINE, StackLock,
};
use tsinfra_model::observed::{LiveObject, ObjectVersion, ReadScope};
use tsinfra_model::plan::step::{Action, StepId};
use tsinfra_model::world::records::StackRecords;
use tsinfra_model::world::{World, WriteError};

use super::outcome::{LockError, StepOutcome};

/// How often a waiting step reads the cluster again if no change is signaled.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(5);

const LOCK_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of attempts to get a write of the lock's Lease confirmed.
const ATTEMPTS_MAX: usize = 3;

/// The maximum number of running steps that the lock's Lease lists. Thousands may run, and each
/// write first updates the Lease.
const LISTED_STEPS_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockRequest {
    /// The user, host and process that request the lock.
    pub holder: String,
    /// The command that requests the lock: `apply` or `destroy`.
    pub purpose: String,
    /// How long to wait for another holder to release the lock.
    pub timeout: Duration,
}

impl LockRequest {
    fn to_lock(&self, now: String, epoch: i64) -> StackLock {
        StackLock {
            holder: self.holder.clone(),
            purpose: self.purpose.clone(),
            acquired: now.clone(),
            renewed: now,
            epoch,
            in_progress: BTreeSet::new(),
            more_in_progress: 0,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockEvent {
    Waiting(StackLock),
    /// The lock had expired and was taken over. The previous holder's steps may be incomplete, so
    /// the plan is checked again first.
    TakenOver(StackLock),
}

pub struct LockGuard<'a> {
    world: &'a dyn World,
    namespace: &'a str,
    stack: &'a str,
    state: Mutex<LeaseState>,
    write_permit: Mutex<()>,
    /// True once an unattended holder has found that it must stop.
    is_yielding: Cell<bool>,
}

struct LeaseState {
    /// The last confirmed content of the Lease.
    lock: StackLock,
    version: ObjectVersion,
    /// When the last confirmed write of the Lease started, as measured by `World::elapsed`.
    written_at: Duration,
    /// Steps that have started and are not known to be complete.
    started_steps: BTreeSet<String>,
    /// The most recently started step.
    latest: String,
    /// Writes of the Lease that were sent after the last confirmed write, and whose result is
    /// unknown.
    unconfirmed: Vec<StackLock>,
}

/// Acquires the stack lock, waiting up to `request.timeout`. Calls `on_event` once if waiting
/// starts, and once on a takeover.
pub async fn acquire<'a>(
    world: &'a dyn World,
    namespace: &'a str,
    stack: &'a str,
    request: &LockRequest,
    stop: &AtomicBool,
    mut on_event: impl FnMut(&LockEvent),
) -> Result<LockGuard<'a>, LockError> {
    let key = StackLock::key(namespace, stack);
    let scope = ReadScope { gets: vec![key.clone()], ..ReadScope::default() };
    let started = world.elapsed();
    let (mut watch, mut is_reported, mut unconfirmed) =
        (LeaseObserver::default(), false, Vec::new());
    let mut contender = LockContender::new(
        StackRecords { world, namespace, stack },
        &request.holder,
        request.timeout,
    );
    loop {
        let observed =
            world.observe(&scope).await.map_err(|error| LockError::Failed(error.to_string()))?;
        let lease = observed.objects.get(&key);
        let written_at = world.elapsed();
        let guard = |lock: StackLock, version: ObjectVersion| LockGuard {
            world,
            namespace,
            stack,
            state: Mutex::new(LeaseState {
                lock,
                version,
                written_at,
                started_steps: BTreeSet::new(),
                latest: String::new(),
                unconfirmed: Vec::new(),
            }),
            write_permit: Mutex::new(()),
            is_yielding: Cell::new(false),
        };
        if let Some((lock, version)) =
            lease.and_then(|lease| find_applied_write(lease, &unconfirmed))
        {
            return Ok(guard(lock, version));
        }
        match watch.observe(lease, written_at) {
            LockAvailability::Free { version, epoch, expired } => {
                let lock = request.to_lock(world.timestamp(), epoch);
                let lease = lock.to_lease(namespace, stack);
                match world.compare_and_swap(&key, &lease, version.as_ref()).await {
                    Ok(version) => {
                        if let Some(expired) = expired {
                            on_event(&LockEvent::TakenOver(expired));
                        }
                        return Ok(guard(lock, version));
                    }
                    // Another process won the race: read the Lease again.
                    Err(WriteError::Stale(_)) => {}
                    Err(WriteError::Unknown(_)) if unconfirmed.len() < ATTEMPTS_MAX => {
                        unconfirmed.push(lock)
                    }
                    Err(error) => return Err(LockError::Failed(error.to_string())),
                }
            }
            LockAvailability::Held(lock) => {
                let waited = world.elapsed().saturating_sub(started);
                if stop.load(Ordering::Relaxed) || !contender.keeps_waiting(&lock, waited).await {
                    return Err(LockError::Taken(Box::new(lock)));
                }
                if !std::mem::replace(&mut is_reported, true) {
                    on_event(&LockEvent::Waiting(lock));
                }
                pause(world, &scope, LOCK_POLL_INTERVAL).await;
            }
        }
    }
}

/// Returns the lock and version in a Lease if the lock is one of `unconfirmed`, which proves that
/// the write took effect.
fn find_applied_write(
    lease: &LiveObject,
    unconfirmed: &[StackLock],
) -> Option<(StackLock, ObjectVersion)> {
    let lock = StackLock::from_lease(lease)?;
    unconfirmed.contains(&lock).then(|| (lock, lease.version()))
}

impl LockGuard<'_> {
    /// Waits for exclusive permission to write, which lasts until the returned guard is dropped.
    /// With one writer at a time, a process that lost the stack lock while paused makes at most one
    /// more write: the write that passed the lock check.
    pub async fn write_permit(&self) -> MutexGuard<'_, ()> {
        self.write_permit.lock().await
    }

    /// Records in the lock's Lease that a step is about to write. Fails if the lock was lost.
    pub async fn begin(&self, step: &StepId) -> Result<(), StepOutcome> {
        let mut state = self.state.lock().await;
        self.give_way(&state.lock).await?;
        state.started_steps.insert(step.0.clone());
        state.latest.clone_from(&step.0);
        drop(state);
        let fenced = self.fence().await;
        if fenced.is_err() {
            self.finish(step).await;
        }
        fenced
    }

    /// Marks a step as no longer in progress: it completed or certainly did not run. The next write
    /// of the Lease omits the step.
    pub async fn finish(&self, step: &StepId) {
        self.state.lock().await.started_steps.remove(&step.0);
    }

    /// Verifies that the stack lock is still held. Call it before a write outside any step, such as
    /// saving the state.
    pub async fn confirm(&self) -> Result<(), StepOutcome> {
        self.fence().await
    }

    /// Renews the Lease if a renewal is due. An unconfirmed renewal is not an error, because the
    /// next one may succeed.
    pub async fn renew(&self) -> Result<(), StepOutcome> {
        let mut state = self.state.lock().await;
        if self.world.elapsed().saturating_sub(state.written_at) < LEASE_DURATION / 3 {
            return if self.is_yielding.get() { Err(StepOutcome::Interrupted) } else { Ok(()) };
        }
        match self.write(&mut state).await {
            Ok(()) | Err(LeaseWriteError::Unconfirmed(_)) => self.give_way(&state.lock).await,
            Err(LeaseWriteError::Lost) => Err(lock_lost()),
        }
    }

    /// Interrupts an unattended run that has been paused, or whose lock a person is waiting for.
    async fn give_way(&self, lock: &StackLock) -> Result<(), StepOutcome> {
        let Self { world, namespace, stack, .. } = *self;
        let records = StackRecords { world, namespace, stack };
        self.is_yielding.set(self.is_yielding.get() || priority::must_yield(records, lock).await);
        if self.is_yielding.get() { Err(StepOutcome::Interrupted) } else { Ok(()) }
    }

    /// Proves that the lock is still held by writing its Lease. The write must be confirmed within
    /// [`RENEW_DEADLINE`].
    async fn fence(&self) -> Result<(), StepOutcome> {
        let mut state = self.state.lock().await;
        let mut why = String::new();
        for _ in 0..ATTEMPTS_MAX {
            match self.write(&mut state).await {
                Ok(())
                    if self.world.elapsed().saturating_sub(state.written_at) <= RENEW_DEADLINE =>
                {
                    return Ok(());
                }
                Ok(()) => why = format!("the update took more than {}s", RENEW_DEADLINE.as_secs()),
                Err(LeaseWriteError::Unconfirmed(reason)) => why = reason,
                Err(LeaseWriteError::Lost) => return Err(lock_lost()),
            }
        }
        Err(StepOutcome::Unknown(format!(
            "cannot renew the stack's lock: {why}. The step was not started"
        )))
    }

    /// Writes the renewal time and running steps to the Lease. If the response is lost, reads the
    /// Lease to learn the result.
    async fn write(&self, state: &mut LeaseState) -> Result<(), LeaseWriteError> {
        let written_at = self.world.elapsed();
        let others = state.started_steps.iter().filter(|step| **step != state.latest);
        let listed = state.started_steps.get(&state.latest).into_iter().chain(others);
        let lock = StackLock {
            renewed: self.world.timestamp(),
            in_progress: listed.take(LISTED_STEPS_MAX).cloned().collect(),
            more_in_progress: state.started_steps.len().saturating_sub(LISTED_STEPS_MAX),
            ..state.lock.clone()
        };
        let lease = lock.to_lease(self.namespace, self.stack);
        let key = StackLock::key(self.namespace, self.stack);
        let error = match self.world.compare_and_swap(&key, &lease, Some(&state.version)).await {
            Ok(version) => {
                (state.lock, state.version, state.written_at) = (lock, version, written_at);
                state.unconfirmed.clear();
                return Ok(());
            }
            Err(WriteError::Stale(_)) if state.unconfirmed.is_empty() => {
                return Err(LeaseWriteError::Lost);
            }
            Err(WriteError::Denied(why) | WriteError::Busy(why)) => {
                return Err(LeaseWriteError::Unconfirmed(why));
            }
            Err(WriteError::Stale(why)) => why,
            Err(WriteError::Unknown(why)) => {
                state.unconfirmed.push(lock.clone());
                why
            }
        };
        let scope = ReadScope { gets: vec![key.clone()], ..ReadScope::default() };
        let observed = self.world.observe(&scope).await;
        let observed = observed.map_err(|error| LeaseWriteError::Unconfirmed(error.to_string()))?;
        let lease = observed.objects.get(&key).ok_or(LeaseWriteError::Lost)?;
        if lease.version() == state.version {
            return Err(LeaseWriteError::Unconfirmed(error));
        }
        let (written, version) =
            find_applied_write(lease, &state.unconfirmed).ok_or(LeaseWriteError::Lost)?;
        let is_latest = written == lock;
        (state.lock, state.version) = (written, version);
        state.unconfirmed.clear();
        if !is_latest {
            return Err(LeaseWriteError::Unconfirmed(error));
        }
        state.written_at = written_at;
        Ok(())
    }

    /// Deletes the lock's Lease after the whole stack is deleted. If the Lease cannot be deleted,
    /// releases the lock instead.
    pub async fn remove(self) {
        let key = StackLock::key(self.namespace, self.stack);
        let scope = ReadScope { gets: vec![key.clone()], ..ReadScope::default() };
        let version = self.state.lock().await.version.clone();
        if let Ok(observed) = self.world.observe(&scope).await
            && let Some(lease) = observed.objects.get(&key)
            && lease.version() == version
        {
            let uid = lease.uid().to_owned();
            match self.world.perform(&Action::delete(key, uid)).await {
                // A pending deletion could remove the next holder's lock, so let the Lease expire
                // instead of releasing it.
                Ok(_) | Err(WriteError::Unknown(_)) => return,
                Err(WriteError::Denied(_) | WriteError::Busy(_) | WriteError::Stale(_)) => {}
            }
        }
        self.release().await;
    }

    /// Releases the stack lock. The Lease remains without a holder, to preserve its
    /// `leaseTransitions` count.
    pub async fn release(self) {
        let mut state = self.state.into_inner();
        let free = lock::released_lease(self.namespace, self.stack, state.lock.epoch);
        let key = StackLock::key(self.namespace, self.stack);
        let scope = ReadScope { gets: vec![key.clone()], ..ReadScope::default() };
        state.unconfirmed.push(state.lock.clone());
        // If the release fails, the lock expires.
        for _ in 0..ATTEMPTS_MAX {
            match self.world.compare_and_swap(&key, &free, Some(&state.version)).await {
                Ok(_) | Err(WriteError::Denied(_) | WriteError::Busy(_)) => return,
                Err(WriteError::Stale(_) | WriteError::Unknown(_)) => {}
            }
            let Ok(observed) = self.world.observe(&scope).await else { return };
            let lease = observed.objects.get(&key);
            match lease.and_then(|lease| find_applied_write(lease, &state.unconfirmed)) {
                Some((_, version)) => state.version = version,
                None => return,
            }
        }
    }
}

enum LeaseWriteError {
    /// The lock was taken over or deleted.
    Lost,
    /// The write could not be confirmed.
    Unconfirmed(String),
}

fn lock_lost() -> StepOutcome {
    StepOutcome::LockLost(
        "the stack's lock was taken over or deleted by another process; this run makes no further \
         changes"
            .to_owned(),
    )
}

/// Sleeps while renewing the lock. Fails if the user interrupts the apply.
pub(super) async fn sleep_renewing_lease(
    world: &dyn World,
    lock_guard: Option<&LockGuard<'_>>,
    stop: &AtomicBool,
    time: Duration,
) -> Result<(), StepOutcome> {
    let deadline = world.elapsed() + time;
    loop {
        keep_alive(lock_guard, stop).await?;
        let remaining = deadline.saturating_sub(world.elapsed());
        if remaining.is_zero() {
            return Ok(());
        }
        pause(world, &ReadScope::default(), remaining.min(POLL_INTERVAL)).await;
    }
}

/// Renews the lock if a renewal is due. Fails if the user has interrupted the apply.
pub(super) async fn keep_alive(
    lock_guard: Option<&LockGuard<'_>>,
    stop: &AtomicBool,
) -> Result<(), StepOutcome> {
    if stop.load(Ordering::Relaxed) {
        return Err(StepOutcome::Interrupted);
    }
    match lock_guard {
        Some(lock_guard) => lock_guard.renew().await,
        None => Ok(()),
    }
}

/// Returns after `time`, or as soon as anything in `scope` may have changed.
pub(super) async fn pause(world: &dyn World, scope: &ReadScope, time: Duration) {
    world.wait_for_change(scope, time).await;
    // A simulated `World` never sleeps, so yield to concurrent steps.
    tokio::task::yield_now().await;
}
