//! Backoff and jitter for retries, and the reasons that the user sees while a retry is pending.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use db_engine::placement::random::{STATE_INCREMENT, splitmix};

/// The initial backoff delay, for retries whose delay the server did not specify.
const BACKOFF_BASE: Duration = Duration::from_millis(100);
/// The maximum backoff delay, before jitter.
const BACKOFF_MAX: Duration = Duration::from_secs(2);

pub(crate) struct Retries {
    /// The state of the [`splitmix`] random number generator, which is good enough for retry
    /// jitter.
    rng_state: AtomicU64,
    /// The reasons for pending retries, by sequence number.
    pending: Mutex<BTreeMap<u64, String>>,
    next_id: AtomicU64,
}

impl Retries {
    /// Creates the retry state. The same seed produces the same delays.
    pub(crate) fn seeded(seed: u64) -> Self {
        let (rng_state, next_id) = (AtomicU64::new(seed), AtomicU64::new(0));
        Self { rng_state, pending: Mutex::default(), next_id }
    }

    /// Adds up to 50% of jitter to `pause`, so that clients with the same `Retry-After` do not all
    /// retry at once.
    pub(crate) fn with_jitter(&self, pause: Duration) -> Duration {
        let mut state = self.rng_state.fetch_add(STATE_INCREMENT, Ordering::Relaxed);
        let fraction = u32::try_from(splitmix(&mut state) >> 48).unwrap_or(0);
        pause + pause * fraction / (2 * u32::from(u16::MAX))
    }

    /// Returns the delay before retry number `attempt`: exponential backoff with jitter.
    pub(crate) fn backoff_delay(&self, attempt: u32) -> Duration {
        self.with_jitter((BACKOFF_BASE * 2_u32.saturating_pow(attempt)).min(BACKOFF_MAX))
    }

    /// Registers the reason for a pending retry, until the returned guard is dropped.
    pub(crate) fn register(&self, reason: String) -> RetryGuard<'_> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        if let Ok(mut pending) = self.pending.lock() {
            pending.insert(id, reason);
        }
        RetryGuard { retries: self, id }
    }

    pub(crate) fn oldest_reason(&self) -> Option<String> {
        self.pending.lock().ok()?.values().next().cloned()
    }
}

/// A guard that keeps the reason for a pending retry visible to the user, until the guard is
/// dropped.
pub(crate) struct RetryGuard<'a> {
    retries: &'a Retries,
    id: u64,
}

impl Drop for RetryGuard<'_> {
    fn drop(&mut self) {
        if let Ok(mut pending) = self.retries.pending.lock() {
            pending.remove(&self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitter_adds_between_0_and_50_percent() {
        let retries = Retries::seeded(7);
        let second = Duration::from_secs(1);
        let pauses: Vec<Duration> = (0..1000).map(|_| retries.with_jitter(second)).collect();
        assert!(pauses.iter().all(|pause| (second..=second * 3 / 2).contains(pause)));
        let (shortest, longest) = (pauses.iter().min(), pauses.iter().max());
        assert!(shortest.zip(longest).is_some_and(|(a, b)| *b - *a > second * 2 / 5), "no spread");
        assert_eq!(retries.backoff_delay(60).max(BACKOFF_MAX * 3 / 2), BACKOFF_MAX * 3 / 2);
    }

    #[test]
    fn same_seed_gives_same_delays() {
        let pauses = |seed| {
            let retries = Retries::seeded(seed);
            [0, 1, 2, 3].map(|attempt| retries.backoff_delay(attempt))
        };
        assert_eq!(pauses(1), pauses(1));
        assert_ne!(pauses(1), pauses(2));
    }

    #[test]
    fn guard_keeps_reason_registered() {
        let retries = Retries::seeded(0);
        let first = retries.register("first".to_owned());
        let second = retries.register("second".to_owned());
        assert_eq!(retries.oldest_reason().as_deref(), Some("first"));
        drop(first);
        assert_eq!(retries.oldest_reason().as_deref(), Some("second"));
        drop(second);
        assert_eq!(retries.oldest_reason(), None);
    }
}
