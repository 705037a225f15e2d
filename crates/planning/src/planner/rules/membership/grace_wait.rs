//! Explains why stopping a whole cluster takes as long as its pods' grace period.

use tsinfra_model::wording::seconds;

use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;

pub fn note(input: &PlanInput<'_>, cluster: &str, wait_seconds: Option<u64>) -> Findings {
    let mut found = Findings::default();
    if let Some(wait) = wait_seconds {
        found.note(format!(
            "The last members of {} cannot shut down without a quorum. Kubernetes kills them after \
             their grace period of {}, which loses no data.",
            input.stack.cluster_address(cluster),
            seconds(wait)
        ));
    }
    found
}
