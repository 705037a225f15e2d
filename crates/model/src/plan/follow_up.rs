//! The estimated impact of a change that takes several plans.

use serde::{Deserialize, Serialize};

use super::Plan;
use super::impact::{Impact, Irreversible};

/// The plans that can be created only after a plan has been applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowUp {
    /// `None` if the plans could not be simulated.
    pub estimate: Option<ChangeEstimate>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeEstimate {
    pub follow_up_plans: usize,
    /// The impact of the first plan and its follow-up plans together.
    pub total: Impact,
}

impl ChangeEstimate {
    pub fn new(first: &Plan, follow_ups: &[Plan]) -> Self {
        let mut total = first.impact();
        let mut earlier_steps = first.steps.len();
        for plan in follow_ups {
            add(&mut total, plan.impact(), earlier_steps);
            earlier_steps += plan.steps.len();
        }
        Self { follow_up_plans: follow_ups.len(), total }
    }
}

/// Adds the impact of a later plan, whose steps are numbered after the `earlier_steps`.
fn add(total: &mut Impact, later: Impact, earlier_steps: usize) {
    let Impact {
        effects,
        restarts,
        downtime_seconds,
        stopped,
        interrupting_restarts,
        interrupting_moves,
        estimated_seconds,
        irreversible,
        bytes_moved,
        moves_more,
        has_untimed_moves,
        bytes_deleted,
        volumes_deleted,
        backups_deleted,
        deletes_more,
    } = later;
    total.effects.extend(effects);
    total.restarts += restarts;
    for (cluster, seconds) in downtime_seconds {
        *total.downtime_seconds.entry(cluster).or_default() += seconds;
    }
    total.stopped.extend(stopped);
    total.interrupting_restarts += interrupting_restarts;
    total.interrupting_moves += interrupting_moves;
    total.estimated_seconds = total.estimated_seconds.saturating_add(estimated_seconds);
    let renumber =
        |step: Irreversible| Irreversible { number: earlier_steps + step.number, ..step };
    total.irreversible = total.irreversible.take().or(irreversible.map(renumber));
    total.bytes_moved = total.bytes_moved.saturating_add(bytes_moved);
    total.has_untimed_moves |= has_untimed_moves;
    total.moves_more |= moves_more;
    total.bytes_deleted = total.bytes_deleted.saturating_add(bytes_deleted);
    total.volumes_deleted += volumes_deleted;
    total.backups_deleted.extend(backups_deleted);
    total.deletes_more |= deletes_more;
}
