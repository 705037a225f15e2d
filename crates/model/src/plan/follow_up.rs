//! The later stages of a change that takes several plans.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Plan;
use super::effect::StepEffect;
use super::impact::{Impact, Irreversible};
use crate::wording::{bytes, count, summarize_names};

/// The plans that can be created only after a plan has been applied.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FollowUp {
    /// `None` unless `stages` reaches the end of the change.
    pub estimate: Option<ChangeEstimate>,
    /// The plans that a simulated copy of the cluster has produced. They are outlines, and never
    /// run. Only the last one can have refusals.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stages: Vec<Plan>,
    /// True if the plan defers no known work, but its steps can give rise to more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub defers_nothing: bool,
    /// How many stages the running command has already applied.
    #[serde(skip)]
    pub earlier_stages: usize,
    #[serde(default)]
    pub minimum: DeferredWork,
}

/// What the later stages are known to do, even without a forecast.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeferredWork {
    /// The pod names of the members that are removed from their database.
    pub removed_members: Vec<String>,
    pub restarts: usize,
    pub moves_data: bool,
    /// The part of the moved data whose size is known.
    pub bytes_moved: u64,
    /// The number of volumes that are deleted with the removed members.
    #[serde(default)]
    pub volumes_deleted: usize,
}

impl DeferredWork {
    /// Describes each part of the work like a step, with the effect that it has.
    pub fn tasks(&self) -> Vec<(String, StepEffect)> {
        let mut tasks = Vec::new();

        if self.bytes_moved > 0 {
            let title = format!("move at least {} between members", bytes(self.bytes_moved));
            tasks.push((title, StepEffect::MovesData));
        } else if self.moves_data {
            tasks.push(("move data between members".to_owned(), StepEffect::MovesData));
        }

        if !self.removed_members.is_empty() {
            let names = Vec::from_iter(self.removed_members.iter().map(String::as_str));
            tasks.push((format!("remove {}", summarize_names(&names)), StepEffect::DeletesObject));
        }

        if self.volumes_deleted > 0 {
            let title =
                format!("delete {} of those members", count(self.volumes_deleted, "volume"));
            tasks.push((title, StepEffect::DeletesData));
        }

        if self.restarts > 0 {
            let title = format!("restart {}", count(self.restarts, "member"));
            tasks.push((title, StepEffect::RestartsMember));
        }
        tasks
    }
}

impl Plan {
    /// Returns this plan, and then its forecast stages.
    pub fn stages(&self) -> impl Iterator<Item = &Self> + Clone {
        std::iter::once(self).chain(self.later_stages())
    }

    /// The number of this plan among the stages of its command. The last stage needs none.
    pub fn stage_number(&self) -> usize {
        1 + self.follow_up.as_ref().map_or(0, |follow_up| follow_up.earlier_stages)
    }

    pub fn later_stages(&self) -> &[Self] {
        self.follow_up.as_ref().map_or(&[], |follow_up| &follow_up.stages)
    }

    /// True if the change continues beyond the stages that the plan lists.
    pub fn has_unknown_stages(&self) -> bool {
        self.follow_up.as_ref().is_some_and(|follow_up| follow_up.estimate.is_none())
    }

    /// Returns the known work that no listed stage has.
    pub fn unlisted_tasks(&self) -> Vec<(String, StepEffect)> {
        let Some(follow_up @ FollowUp { estimate: None, .. }) = &self.follow_up else {
            return Vec::new();
        };

        let steps = follow_up.stages.iter().flat_map(|stage| stage.steps.values());
        let listed = BTreeSet::from_iter(steps.flat_map(|step| step.effects()));
        let mut tasks = follow_up.minimum.tasks();
        tasks.retain(|(_, effect)| !listed.contains(effect));
        tasks
    }

    /// Returns the impact of the whole change. It is only a minimum if the plan
    /// [has unknown stages](Self::has_unknown_stages).
    pub fn total_impact(&self) -> Impact {
        let Some(follow_up) = &self.follow_up else { return self.impact() };
        if let Some(estimate) = &follow_up.estimate {
            return estimate.total.clone();
        }

        let own = self.impact();
        let minimum = &follow_up.minimum;
        let mut total = ChangeEstimate::new(self, &follow_up.stages).total;
        let least_bytes = own.bytes_moved.saturating_add(minimum.bytes_moved);
        total.has_untimed_moves |= least_bytes > total.bytes_moved;
        total.bytes_moved = total.bytes_moved.max(least_bytes);
        total.moves_more |= minimum.moves_data && total.bytes_moved == 0;
        total.restarts = total.restarts.max(own.restarts + minimum.restarts);
        total.effects.extend(minimum.tasks().into_iter().map(|(_, effect)| effect));
        total
    }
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
        has_untimed_backups,
        drained_volumes,
        locked_out,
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
    total.has_untimed_backups |= has_untimed_backups;
    total.drained_volumes += drained_volumes;
    total.locked_out.extend(locked_out);
    total.moves_more |= moves_more;
    total.bytes_deleted = total.bytes_deleted.saturating_add(bytes_deleted);
    total.volumes_deleted += volumes_deleted;
    total.backups_deleted.extend(backups_deleted);
    total.deletes_more |= deletes_more;
}
