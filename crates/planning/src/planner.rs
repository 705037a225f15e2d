//! Compares desired with observed objects to determine the changes, their order and the refusals.
//! The planner is pure.

pub mod timeouts;
pub mod input;
pub mod findings;
pub mod draft_steps;
pub mod draft;
pub mod facts;
pub mod rules;
pub mod state;
pub mod steps;
pub mod phases;

use facts::databases::versions::planned_upgrade;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::observed::Observed;
use tsinfra_model::plan::effect::Reversibility;
use tsinfra_model::plan::selection::{ObjectOwners, Selection};
use tsinfra_model::plan::{Plan, PlanPurpose};
use tsinfra_model::stack::Stack;
use tsinfra_model::world::DryRunRequest;

use crate::desired::{Desired, interference_warnings};
use crate::planner::draft::PlanDraft;
use crate::planner::facts::databases::regions;
use crate::planner::facts::objects::{differences, parts};
use crate::planner::findings::NoteObjects;
use crate::planner::input::PlanInput;
use crate::planner::rules::databases::{
    backup_changes, database_consents, releases, replication, setting_changes, stuck_replicas,
};
use crate::planner::rules::maintenance::stopped_clusters;
use crate::planner::rules::membership::{
    capacity, down_members, failed_members, health, memory, region_memory, restarts,
};
use crate::planner::rules::objects::{
    admission, consent, job_images, omissions, renamed, warnings,
};
use crate::planner::steps::ownership::{adopt, take_over};

/// The dry runs that [`plan`] needs: new or changed objects, and one pod of each pool that gets new
/// pods. A destroy needs none.
pub fn dry_run_requests(
    stack: &Stack,
    desired: &Desired,
    observed: &Observed,
    purpose: PlanPurpose,
) -> Vec<DryRunRequest> {
    if let Some(requests) = take_over::dry_run_requests(stack, desired, observed) {
        return requests.into_iter().filter(|_| purpose == PlanPurpose::Apply).collect();
    }
    match purpose {
        PlanPurpose::Apply => {
            let mut dry_run_requests = differences::dry_run_requests(stack, desired, observed);
            dry_run_requests.extend(admission::dry_run_requests(stack, desired, observed));
            dry_run_requests
        }
        PlanPurpose::Refresh => differences::dry_run_requests(stack, desired, observed),
        PlanPurpose::Adopt => adopt::dry_run_requests(stack, desired, observed),
        PlanPurpose::Destroy | PlanPurpose::Forget => Vec::new(),
    }
}

pub fn plan(input: &PlanInput<'_>) -> Plan {
    plan_selection(input, &Selection::default())
}

/// Plans the steps that `--target` and `--exclude` select. The operation only contributes steps:
/// all operations share the safeguards, the review and the state.
pub fn plan_selection(input: &PlanInput<'_>, selection: &Selection) -> Plan {
    let selection = &input.operation.selection().unwrap_or_else(|| selection.clone());
    let mut draft = PlanDraft::new(input);
    phases::operation::steps(input, &mut draft, selection);
    phases::safeguards(input, &mut draft);
    review(input, &mut draft);
    finish(input, draft, selection)
}

/// Runs the rules that need the complete list of steps.
fn review(input: &PlanInput<'_>, draft: &mut PlanDraft) {
    draft.findings.merge(replication::check(input, draft));
    draft.findings.merge(stuck_replicas::check(input, draft));
    if draft.converges(input) {
        draft.findings.merge(restarts::refuse_other_changes(input, draft));
        draft.findings.merge(restarts::note_pending(input, draft));
        draft.findings.merge(restarts::note_replaced_templates(input, draft));
        draft.findings.merge(setting_changes::report(input, draft));
        draft.findings.merge(region_memory::refuse(input, &draft.changes));
        draft.findings.merge(memory::warn(input, draft));
        draft.findings.merge(capacity::warn(input));
        draft.findings.merge(health::warn(input, draft));
        draft.findings.merge(omissions::warn_forgotten_inputs(input, &draft.changes));
        draft.findings.merge(releases::check(input, &draft.changes));
        for message in interference_warnings(input.stack, input.desired, input.observed) {
            draft.findings.note(message);
        }
        draft.findings = renamed::consolidate(input, std::mem::take(&mut draft.findings));
        draft.findings.merge(warnings::report(input, &draft.findings));
    }
    draft.findings.merge(database_consents::warn_weaker_durability(draft));
    draft.findings.merge(job_images::report(draft));
    // Unused consents are known only after all rules have run.
    draft.findings.merge(consent::warn_unused(input, draft));
}

/// Turns a draft into the plan of the selected steps, with the state that those steps need.
fn finish(input: &PlanInput<'_>, mut draft: PlanDraft, selection: &Selection) -> Plan {
    let covers_stack = draft.covers_stack;
    let note_objects = std::mem::take(&mut draft.findings.note_objects);
    let inventory = draft.inventory.take().unwrap_or_else(|| state::current(input));
    let mut plan = draft.finish(input, inventory);
    if covers_stack {
        plan = select(input, stopped_clusters::hold_back(input, plan), selection, &note_objects);
    }

    state::record_progress(input, &mut plan);
    if covers_stack && plan.purpose == PlanPurpose::Apply {
        plan.expiring_backups = backup_changes::expiring_later(input, &plan);
        let clusters = input.model.clusters.iter();
        plan.upgrades = clusters.filter_map(|cluster| planned_upgrade(input, cluster)).collect();
        for step in plan.steps.values_mut() {
            if !plan.expiring_backups.is_empty()
                && step.action.object().is_some_and(|key| key.kind == Kind::CronJob)
            {
                step.effect.reversibility = Reversibility::BackupExpiry;
            }
        }
    }
    plan.refusals.extend(restarts::refuse_rollout(input, &plan));
    plan.follow_up.take_if(|_| {
        plan.steps.is_empty() || !plan.refusals.is_empty() || !input.operation.has_follow_ups()
    });
    if covers_stack && plan.selection.is_none() {
        plan.is_state_outdated =
            !plan.inventory.has_same_content(input.observed.inventory.as_ref());
    }
    // The address of `restart` is the whole request, so nothing is left for a later plan.
    plan.selection = plan.selection.filter(|_| plan.requested_by.is_none());
    failed_members::refuse_running_member(input, plan)
}

/// Reduces the plan of a whole stack to a selection.
fn select(
    input: &PlanInput<'_>,
    full_plan: Plan,
    selection: &Selection,
    note_objects: &NoteObjects,
) -> Plan {
    let parts = if selection.is_all() {
        ObjectOwners::new()
    } else {
        parts::parts(input.stack, input.desired, input.observed)
    };
    let moves = regions::partial::moves(&full_plan);
    // A replacement that leaves nothing out is a full plan.
    let is_full =
        input.operation.replaced_pod().is_some() && selection.keeps_all(&full_plan, &parts);
    let selection = if is_full { &Selection::default() } else { selection };
    let mut plan = selection.filter_plan(full_plan, &parts);
    if !selection.is_all() {
        regions::partial::restrict_impacts(input, &mut plan, &moves);
        let is_selected =
            |key: &ObjectKey| plan.changes.contains_key(key) || selection.selects(key, &parts);
        plan.notes.retain(|note| {
            note_objects.get(note).is_none_or(|objects| objects.iter().any(is_selected))
        });
    }
    if plan.purpose == PlanPurpose::Apply {
        plan.missing = down_members::find(input, &plan, selection, &parts);
    }
    plan.inventory = state::intent(input, &plan, &parts);
    plan
}
