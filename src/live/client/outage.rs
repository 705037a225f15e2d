//! Bounds the retries of long operations.

use std::time::Duration;

use crate::backup::job::OUTAGE_TIMEOUT;

/// The retries with which a request of a backup or a restore outlasts an outage of the API server
/// or of a kubelet.
#[derive(Default)]
pub(crate) struct OutageBudget {
    spent: Duration,
}

impl OutageBudget {
    const PAUSE: Duration = Duration::from_secs(2);

    /// Counts a failed attempt, and pauses. Returns false once the budget is used up.
    pub(crate) async fn allows_retry(&mut self, attempt: Duration) -> bool {
        // An attempt may have worked for hours before its connection broke.
        self.spent += attempt.min(OUTAGE_TIMEOUT / 3) + Self::PAUSE;
        tokio::time::sleep(Self::PAUSE).await;
        self.spent < OUTAGE_TIMEOUT
    }

    pub(crate) fn has_failed(&self) -> bool {
        !self.spent.is_zero()
    }
}
