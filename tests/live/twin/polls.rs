//! Synchronizes queries with the twin's polls of the API server. A client has already observed the pods, so it must not get a
//! response from an older state.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

/// The maximum time that a query waits for a poll. If the API server does not respond, the last state remains.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Polls {
    counters: Mutex<PollCounters>,
    ended: Condvar,
    requested: Notify,
}

/// The sequence numbers of the last poll that started and the last that ended.
#[derive(Default)]
struct PollCounters {
    started: u64,
    ended: u64,
    /// The pod IPs of the queries that wait for the next poll.
    queried: BTreeSet<IpAddr>,
}

impl Polls {
    /// Starts a poll and returns its sequence number, with the pod IPs that it must cover.
    pub(super) fn begin(&self) -> (u64, BTreeSet<IpAddr>) {
        let mut counters = self.counters();
        counters.started += 1;
        (counters.started, std::mem::take(&mut counters.queried))
    }

    /// Ends a poll, whether or not it succeeded.
    pub(super) fn end(&self, number: u64) {
        self.counters().ended = number;
        self.ended.notify_all();
    }

    /// Waits until a query requests a poll.
    pub(super) async fn requested(&self) {
        self.requested.notified().await;
    }

    /// Waits for a poll of the pod with this IP that starts after this call. Returns immediately if polling has never started.
    pub(super) fn catch_up(&self, ip: IpAddr) {
        let mut counters = self.counters();
        counters.queried.insert(ip);
        let due = counters.started + 1;
        if due > 1 {
            self.requested.notify_one();
            let is_early = |counters: &mut PollCounters| counters.ended < due;
            let _ = self.ended.wait_timeout_while(counters, POLL_TIMEOUT, is_early);
        }
    }

    fn counters(&self) -> MutexGuard<'_, PollCounters> {
        self.counters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
