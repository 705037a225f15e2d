//! Warns if a plan would end a running backup or restore. Its Jobs end with their members' pods.

use tsinfra_model::backup::job;
use tsinfra_model::plan::effect::{RestartEffect, StepEffect};
use tsinfra_model::plan::step::{Step, Until};
use tsinfra_model::wording::summarize_names;

use super::replication::steps_of;
use crate::planner::draft::PlanDraft;
use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;

pub fn warn(input: &PlanInput<'_>, draft: &PlanDraft) -> Findings {
    let mut found = Findings::default();
    for cluster in &input.model.clusters {
        let mut members = job::busy_members(input.observed, cluster.name);
        if members.is_empty() {
            continue;
        }
        let steps = steps_of(draft, cluster);
        members.retain(|pod| {
            steps.iter().any(|(_, step)| {
                step.has_effect(StepEffect::StopsDatabase)
                    || step.action.object() == Some(pod) && stops_member(step)
            })
        });
        let names = Vec::from_iter(members.iter().map(|pod| pod.name.as_str()));
        if !names.is_empty() {
            found.warn_for(
                cluster.sets(),
                format!(
                    "this plan stops {}, which ends the running backup or restore of {}. \
                     Wait until it has finished, or run it again afterwards.",
                    summarize_names(&names),
                    cluster.address
                ),
            );
        }
    }
    found
}

fn stops_member(step: &Step) -> bool {
    step.effect.restarts == RestartEffect::Member
        || matches!(step.until, Until::MemberRemoved { .. })
}
