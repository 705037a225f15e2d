//! Names the images of the Jobs that a plan runs. The summary of each StatefulSet names the other images.

use std::collections::BTreeSet;

use crate::desired::pod::images;
use crate::k8s::object::Kind;
use crate::plan::step::Action;
use crate::planner::draft::PlanDraft;
use crate::planner::findings::Findings;

pub fn report(draft: &PlanDraft) -> Findings {
    let mut found = Findings::default();
    let jobs = draft.steps.all().filter_map(|(_, step)| match &step.action {
        Action::Create { object, manifest } if object.kind == Kind::Job => Some(manifest),
        _ => None,
    });
    let mut images: BTreeSet<&str> =
        jobs.flat_map(|job| images::of_template(&job["spec"]["template"])).collect();
    images.extend(draft.steps.all().filter_map(|(_, step)| match &step.action {
        Action::Backup(action) => Some(action.repository.image.as_str()),
        _ => None,
    }));
    if !images.is_empty() {
        found.note(format!("The Jobs in this plan run {}.", Vec::from_iter(images).join(" and ")));
    }
    found
}
