//! Adds up the uploads or downloads that several Jobs run at the same time.

use std::collections::BTreeMap;

use super::restic::TransferProgress;
use crate::k8s::object::ObjectKey;
use crate::wording::{bytes, seconds};

#[derive(Debug, Default)]
pub struct ConcurrentTransfers {
    /// The size of each pod's latest transfer, while any pod still has one.
    sizes: BTreeMap<ObjectKey, u64>,
}

impl ConcurrentTransfers {
    /// Describes the progress, or returns `None` if no Job has a transfer. The total includes the
    /// transfers that have ended before the others, although their Jobs no longer report them.
    pub fn describe(&mut self, jobs: &BTreeMap<ObjectKey, TransferProgress>) -> Option<String> {
        let total: u64 = jobs.values().map(|job| job.total_bytes).sum();
        if total == 0 {
            self.sizes.clear();
            return None;
        }
        let mut finished = 0;
        for (pod, job) in jobs {
            if job.total_bytes > 0 {
                self.sizes.insert(pod.clone(), job.total_bytes);
            } else if job.error.is_empty() {
                finished += self.sizes.get(pod).copied().unwrap_or(0);
            }
        }
        let done: u64 = jobs.values().map(|job| job.bytes_done).sum();
        let rate: u64 = jobs.values().map(|job| job.bytes_done / job.seconds_elapsed.max(1)).sum();
        let left = total.saturating_sub(done).checked_div(rate);
        let left = left.map(|left| format!(", {} left", seconds(left))).unwrap_or_default();
        Some(format!(
            "{} of {} at {}/s{left}",
            bytes(finished + done),
            bytes(finished + total),
            bytes(rate)
        ))
    }
}
