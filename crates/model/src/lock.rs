//! The stack lock, which allows one apply at a time. Does no I/O.
//!
//! The lock is a Lease next to the stack's state. Clocks of different hosts are never compared: a
//! holder is considered dead once its Lease has not changed for [`LEASE_DURATION`] plus
//! [`REQUEST_TIMEOUT`] on the observer's own clock. client-go's leader election does the same, but
//! provides no fencing.
//!
//! Here the Lease also provides fencing. Before each action, the holder writes the step's name into
//! the Lease with compare-and-swap, so a process that has lost the lock detects this before it
//! acts. The Lease is therefore also a journal of the steps that have started and are not known to
//! have finished.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use crate::k8s::object::{FIELD_MANAGER, Kind, LABEL_MANAGED_BY, LABEL_STACK, ObjectKey};
use crate::k8s::views::LeaseView;
use crate::observed::{LiveObject, ObjectVersion};

/// How long the stack lock's Lease stays valid without renewal. The holder renews it three times in
/// this period.
pub const LEASE_DURATION: Duration = Duration::from_secs(30);

/// How long after the last confirmed lock renewal an action may still send a request. The request
/// then ends, at most [`REQUEST_TIMEOUT`] later, before another process can consider the lock
/// holder dead.
pub const WRITE_DEADLINE: Duration = Duration::from_secs(20);

/// The time allowed for renewing the lock before an action. Equals [`LEASE_DURATION`] minus
/// [`WRITE_DEADLINE`].
pub const RENEW_DEADLINE: Duration = Duration::from_secs(10);

/// The timeout of one request. A request from a dead lock holder can therefore stay in flight for
/// at most this long.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Annotation of the lock's Lease: the command that the lock holder runs, such as `apply`.
const ANNOTATION_PURPOSE: &str = "tsinfra.dev/purpose";
/// Annotation of the lock's Lease: a JSON list of the steps in progress. A step is added before its
/// action runs.
pub const ANNOTATION_IN_PROGRESS: &str = "tsinfra.dev/begun";
const ANNOTATION_MORE_IN_PROGRESS: &str = "tsinfra.dev/more-begun";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackLock {
    /// The user, host and process that hold the lock.
    pub holder: String,
    /// The command that the lock holder runs: `apply` or `destroy`.
    pub purpose: String,
    /// When the lock was acquired, in RFC 3339.
    pub acquired: String,
    /// When the lock was last renewed, in RFC 3339.
    pub renewed: String,
    /// The number of times that the lock has changed hands (`leaseTransitions`).
    pub epoch: i64,
    /// The steps that have started and are not known to have finished. After a crash, they may be
    /// incomplete.
    pub in_progress: BTreeSet<String>,
    pub more_in_progress: usize,
}

/// The start of the holder's name if an unattended run holds the lock. Such a run gives way to
/// every other command.
pub const UNATTENDED_HOLDER: &str = "unattended run ";

pub fn is_unattended(holder: &str) -> bool {
    holder.starts_with(UNATTENDED_HOLDER)
}

impl StackLock {
    pub fn key(namespace: &str, stack: &str) -> ObjectKey {
        ObjectKey::namespaced(Kind::Lease, namespace, format!("tsinfra-{stack}"))
    }

    pub fn to_lease(&self, namespace: &str, stack: &str) -> Value {
        let mut lease = released_lease(namespace, stack, self.epoch);
        let in_progress = json!(self.in_progress).to_string();
        lease["metadata"]["annotations"] =
            json!({ ANNOTATION_PURPOSE: self.purpose, ANNOTATION_IN_PROGRESS: in_progress });
        if self.more_in_progress > 0 {
            lease["metadata"]["annotations"][ANNOTATION_MORE_IN_PROGRESS] =
                json!(self.more_in_progress.to_string());
        }
        lease["spec"]["holderIdentity"] = json!(self.holder);
        lease["spec"]["leaseDurationSeconds"] = json!(LEASE_DURATION.as_secs());
        lease["spec"]["acquireTime"] = json!(self.acquired);
        lease["spec"]["renewTime"] = json!(self.renewed);
        lease
    }

    /// Parses the lock from a Lease. Returns `None` if the Lease has no holder.
    pub fn from_lease(lease: &LiveObject) -> Option<Self> {
        let spec = LeaseView(&lease.value);
        let holder = spec.holder().unwrap_or_default().to_owned();
        let annotation = |name: &str| lease.annotation(name).unwrap_or_default().to_owned();
        (!holder.is_empty()).then(|| Self {
            holder,
            purpose: annotation(ANNOTATION_PURPOSE),
            acquired: spec.acquired_at().unwrap_or_default().to_owned(),
            renewed: spec.renewed_at().unwrap_or_default().to_owned(),
            epoch: epoch(lease),
            in_progress: serde_json::from_str(&annotation(ANNOTATION_IN_PROGRESS))
                .unwrap_or_default(),
            more_in_progress: annotation(ANNOTATION_MORE_IN_PROGRESS).parse().unwrap_or(0),
        })
    }
}

fn epoch(lease: &LiveObject) -> i64 {
    LeaseView(&lease.value).transitions().unwrap_or(0)
}

/// Returns a Lease's next `leaseTransitions` value, saturating at `i32::MAX` because the API server
/// stores 32 bits. Saturation is harmless, because tsinfra never compares these values.
pub fn next_epoch(epoch: i64) -> i64 {
    epoch.saturating_add(1).clamp(1, i64::from(i32::MAX))
}

pub fn released_lease(namespace: &str, stack: &str, epoch: i64) -> Value {
    json!({
        "apiVersion": Kind::Lease.api_version(),
        "kind": Kind::Lease.as_str(),
        "metadata": {
            "name": StackLock::key(namespace, stack).name,
            "namespace": namespace,
            "labels": { LABEL_MANAGED_BY: FIELD_MANAGER, LABEL_STACK: stack },
        },
        "spec": { "leaseTransitions": epoch },
    })
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockAvailability {
    /// The lock can be acquired with a compare-and-swap against `version`.
    Free {
        /// The version of the Lease, or `None` if the Lease does not exist yet.
        version: Option<ObjectVersion>,
        /// The `leaseTransitions` value that the new lock holder must write.
        epoch: i64,
        /// The previous holder's lock, if it expired.
        expired: Option<StackLock>,
    },
    Held(StackLock),
}

/// Detects the expiry of a lock from repeated reads, using only the local clock.
#[derive(Clone, Debug, Default)]
pub struct LeaseObserver {
    /// The latest version of the Lease, and the time when it was first observed.
    unchanged: Option<(ObjectVersion, Duration)>,
}

impl LeaseObserver {
    /// Returns the lock's availability, given the Lease as read at the local time `now`.
    pub fn observe(&mut self, lease: Option<&LiveObject>, now: Duration) -> LockAvailability {
        let Some(lease) = lease else {
            return LockAvailability::Free { version: None, epoch: 1, expired: None };
        };
        let version = lease.version();
        let since = match &self.unchanged {
            Some((seen, since)) if *seen == version => *since,
            _ => {
                self.unchanged = Some((version.clone(), now));
                now
            }
        };
        let is_expired = now.saturating_sub(since) >= LEASE_DURATION + REQUEST_TIMEOUT;
        match StackLock::from_lease(lease) {
            Some(lock) if !is_expired => LockAvailability::Held(lock),
            expired => LockAvailability::Free {
                version: Some(version),
                epoch: next_epoch(epoch(lease)),
                expired,
            },
        }
    }
}
