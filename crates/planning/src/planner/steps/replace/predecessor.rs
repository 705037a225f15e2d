//! Finishes the replacement of a member that has rejoined on an empty volume with a new ID, while
//! the database still counts on the replicas of its old ID.

use std::collections::BTreeSet;

use tsinfra_model::plan::step::{Expect, Step, StepName};

use crate::planner::draft::PlanDraft;
use crate::planner::facts::membership::dead_member::{DeadMember, ReplacementStatus};
use crate::planner::facts::membership::durations;
use crate::planner::input::PlanInput;
use crate::planner::steps::databases::change_database;

pub fn steps(input: &PlanInput<'_>, plan: &mut PlanDraft) {
    for failed in DeadMember::all(input) {
        if !matches!(failed.replacement_status(input), Ok(ReplacementStatus::Running)) {
            continue;
        }
        let Some(change) = failed.predecessor_removal() else { continue };

        let name = change.name.clone();
        let step =
            change_database::step(input, failed.cluster, failed.pool, change, BTreeSet::new());
        let Some(step) = step else { continue };

        // The database cannot be idle before this step. If the old volume returns, the pod restarts.
        let expects = vec![Expect::Ready { object: failed.pod.clone() }];
        let timeout_seconds = durations::drain_seconds(failed.pool.declared.data_bytes());
        plan.add_step(
            StepName::Execute(failed.name, &name),
            Step { expects, timeout_seconds, ..step },
        );
        plan.replaces.get_or_insert(failed.pod.name);
    }
}
