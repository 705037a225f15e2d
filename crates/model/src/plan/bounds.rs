//! The limits that an approval sets for a change with several stages.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::Plan;
use super::effect::StepEffect;
use super::step::{Action, Step, Until};
use crate::k8s::object::Kind;
use crate::wording::bytes;

/// Clients keep writing between the review and the moves. The moves may therefore exceed the
/// forecast by this fraction of it, plus [`SPARE_BYTES`].
const SPARE_DIVISOR: u64 = 4;

/// A region's reported size jumps when the database flushes its memory.
const SPARE_BYTES: u64 = 256 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Bounds {
    pub effects: BTreeSet<StepEffect>,
    /// How often each member may restart, by pod name.
    pub restarts: BTreeMap<String, usize>,
    /// `None` if the database does not report the size of some moves.
    pub bytes_moved: Option<u64>,
    /// The objects, members and data that may be deleted.
    pub deletions: BTreeSet<String>,
}

impl Bounds {
    /// Returns the bounds of a plan and its forecast stages.
    pub fn new(plan: &Plan) -> Self {
        let mut bounds = Self {
            effects: BTreeSet::new(),
            restarts: BTreeMap::new(),
            bytes_moved: Some(0),
            deletions: BTreeSet::new(),
        };

        for stage in plan.stages().filter(|stage| stage.refusals.is_empty()) {
            bounds.effects.extend(stage.steps.values().flat_map(Step::effects));
            bounds.deletions.extend(stage.steps.values().filter_map(deleted_name));
            for member in stage.restarted_members() {
                *bounds.restarts.entry(member.to_owned()).or_default() += 1;
            }

            let summary = stage.summary();
            bounds.bytes_moved = match bounds.bytes_moved {
                Some(sum) if !summary.moves_unknown_amount => {
                    Some(sum.saturating_add(summary.bytes_moved))
                }
                Some(_) | None => None,
            };
        }

        if bounds.effects.contains(&StepEffect::MovesData) {
            bounds.bytes_moved = bounds
                .bytes_moved
                .map(|sum| sum.saturating_add(sum / SPARE_DIVISOR).saturating_add(SPARE_BYTES));
        }
        bounds
    }

    /// Describes the first amount in which a plan exceeds the bounds, starting with a verb.
    pub(super) fn first_excess(&self, plan: &Plan) -> Option<String> {
        for member in plan.restarted_members() {
            if self.restarts.get(member).is_none_or(|left| *left == 0) {
                return Some(format!("restarts {member} more often than approved"));
            }
        }

        let left = self.bytes_moved?;
        let summary = plan.summary();
        if summary.bytes_moved > left {
            let moved = bytes(summary.bytes_moved);
            let left = bytes(left);
            return Some(format!("moves {moved}, but the approval covers at most {left}"));
        }
        summary.moves_unknown_amount.then(|| "moves an unknown amount of data".to_owned())
    }
}

impl Plan {
    /// Returns the pod names of the members that the plan's steps restart.
    pub fn restarted_members(&self) -> BTreeSet<&str> {
        self.steps.values().filter_map(Step::restarted_member).collect()
    }
}

impl Step {
    /// Returns the pod name of the member that the step restarts.
    pub fn restarted_member(&self) -> Option<&str> {
        if !self.has_effect(StepEffect::RestartsMember) {
            return None;
        }
        Some(&self.action.object()?.name)
    }
}

/// Names what a step deletes. The helper Jobs of a plan are not worth a review.
fn deleted_name(step: &Step) -> Option<String> {
    let object = step.action.object();
    if matches!(step.until, Until::MemberRemoved { .. }) && !step.is_passive() {
        return object.map(|pod| format!("member {}", pod.name));
    }

    match &step.action {
        Action::Purge { volume, .. } => Some(volume.to_string()),
        _ if step.effect.deletes_data() => Some(format!("data in step \"{}\"", step.title)),
        // The object is created again for the same pods or the same PVC.
        Action::Orphan { .. } | Action::Unbind { .. } => None,
        _ if step.has_effect(StepEffect::DeletesObject) => {
            object.filter(|key| key.kind != Kind::Job).map(ToString::to_string)
        }
        _ => None,
    }
}
