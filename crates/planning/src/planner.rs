//! Compares desired with observed objects to determine the changes, their order and the refusals. The planner is pure.

pub mod timeouts;
pub mod refusal;
pub mod findings;
pub mod model;
pub mod input;
pub mod draft_steps;
pub mod draft;
pub mod facts;
pub mod rules;
pub mod state;
pub mod steps;
pub mod phases;
mod repairs;

use std::collections::BTreeSet;

use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::observed::Observed;
use tsinfra_model::plan::drift::state_updates;
use tsinfra_model::plan::selection::{ObjectOwners, Selection};
use tsinfra_model::plan::{Plan, PlanPurpose};
use tsinfra_model::stack::{RequestedOperation, Stack};
use tsinfra_model::world::DryRunRequest;

use crate::desired::{Desired, interference_warnings};
use crate::planner::draft::PlanDraft;
use crate::planner::facts::databases::regions;
use crate::planner::facts::objects::{differences, parts};
use crate::planner::findings::Changes;
use crate::planner::input::PlanInput;
use crate::planner::rules::databases::{certificates, database_identity, releases, replication};
use crate::planner::rules::maintenance::stopped_clusters;
use crate::planner::rules::membership::{capacity, down_members, memory, restarts, shape};
use crate::planner::rules::objects::{
    admission, changes, consent, copied, drift, forgotten_inputs, renamed, warnings,
};
use crate::planner::rules::storage::interrupted_destroy;
use crate::planner::steps::databases::{repair_replicas, unblock_database};
use crate::planner::steps::ownership::{adopt, forget, take_over};
use crate::planner::steps::storage::{expand_storage, helper_job, label_claims, rebind};
use crate::planner::steps::teardown::delete_objects;

/// The dry runs that [`plan`] needs: new or changed objects, and one pod of each pool that gets new pods. A destroy needs none.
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

/// Computes the full plan, then reduces it to the steps that `--target` and `--exclude` select.
pub fn plan_selection(input: &PlanInput<'_>, selection: &Selection) -> Plan {
    let mut draft = PlanDraft::new(input);
    if draft.findings.merge_refused(copied::check(input)) {
        return draft.finish(input, state::current(input));
    }
    if let Some(plan) = take_over::plan(input, selection) {
        return plan;
    }
    draft.findings.merge(shape::check_identity(input));
    if input.purpose == PlanPurpose::Apply
        && let Some(inventory) = rebind::steps(input, &mut draft, selection)
    {
        return draft.finish(input, inventory);
    }
    match input.purpose {
        PlanPurpose::Apply if input.stack.requested.ignores_changes() => {
            return plan_repair(input, draft);
        }
        // Nothing else can be evaluated while a database is unresponsive.
        PlanPurpose::Apply if unblock_database::steps(input, &mut draft) => {
            return draft.finish(input, state::current(input));
        }
        PlanPurpose::Apply => {
            let (changes, found) = rules::before_steps(input);
            draft.changes.extend(changes);
            draft.findings.merge(found);
            phases::apply(input, &mut draft);
            // The following checks need each cluster's complete list of steps.
            draft.findings.merge(restarts::refuse_other_changes(input, &draft));
            draft.findings.merge(replication::check(input, &draft));
            draft.findings.merge(restarts::note_pending(input, &draft));
            draft.findings.merge(rules::databases::setting_changes::report(input, &draft));
            draft.findings.merge(memory::warn(input, &draft));
            draft.findings.merge(capacity::warn(input));
            draft.findings.merge(forgotten_inputs::warn(input, &draft.changes));
            draft.findings.merge(releases::check(input, &draft.changes));
            for message in interference_warnings(input.stack, input.desired, input.observed) {
                draft.findings.note(message);
            }
            draft.findings = renamed::consolidate(input, draft.findings);
            draft.findings.merge(warnings::report(input, &draft.findings));
        }
        PlanPurpose::Destroy if phases::wipe_scratch(input, &mut draft) => {}
        PlanPurpose::Destroy => {
            draft.findings.merge(drift::report(input, Changes::new()).1);
            delete_objects::destroy_stack(input, &mut draft);
            draft
                .findings
                .merge(interrupted_destroy::warn_partial_retention(input, &draft.changes));
            draft.findings.merge(certificates::warn_deleted(input, &draft.changes));
            helper_job::delete_leftovers(input, &mut draft, &BTreeSet::new());
            phases::back_up_first(input, &mut draft);
        }
        PlanPurpose::Refresh => return plan_refresh(input, draft),
        PlanPurpose::Adopt => return adopt::adopt(input, draft, selection),
        PlanPurpose::Forget => return forget::forget(input, draft, selection),
    }
    draft.findings.merge(rules::objects::job_images::report(&draft));
    // Unused consents are known only after all rules have run.
    draft.findings.merge(consent::warn_unused(input, &draft));
    let parts = if selection.is_all() {
        ObjectOwners::new()
    } else {
        parts::parts(input.stack, input.desired, input.observed)
    };
    let note_objects = std::mem::take(&mut draft.findings.note_objects);
    let full_plan = stopped_clusters::hold_back(input, draft.finish(input, state::current(input)));
    let moves = regions::partial::moves(&full_plan);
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
        plan.missing = down_members::find(input, &plan, (selection, &parts));
    }
    plan.repairs = repairs::find(input, &plan);
    plan.inventory = state::intent(input, &plan, &parts);
    let stored = input.observed.inventory.as_ref();
    plan.is_state_outdated = plan.selection.is_none() && !plan.inventory.has_same_content(stored);
    // The address of `restart` is the whole request, so nothing is left for a later plan.
    plan.selection = plan.selection.filter(|_| plan.requested_by.is_none());
    plan
}

/// Plans `tsinfra repair`, a maintenance task, or the last steps of a member replacement. The plan ignores changes to the stack,
/// because those may be refused until the operation is complete.
fn plan_repair(input: &PlanInput<'_>, mut draft: PlanDraft) -> Plan {
    draft.findings.merge(database_identity::check(input));
    match &input.stack.requested {
        RequestedOperation::Repair { members, .. } => {
            repair_replicas::steps(input, &mut draft, members)
        }
        RequestedOperation::Maintenance { task, .. } => {
            phases::maintenance::plan(input, &mut draft, task)
        }
        RequestedOperation::Backup { request, .. } => {
            steps::backup::commands::steps(input, &mut draft, request);
            draft.findings.merge(rules::objects::job_images::report(&draft));
        }
        RequestedOperation::Expand(sizes) => expand_storage::requested(input, &mut draft, sizes),
        _ => label_claims::steps(input, &mut draft),
    }
    if !matches!(
        input.stack.requested,
        RequestedOperation::Maintenance { .. }
            | RequestedOperation::Backup { .. }
            | RequestedOperation::Expand(_)
    ) {
        phases::clear_stalls(input, &mut draft);
    }
    let mut inventory = state::current(input);
    state::note_unclean_stops(input, &mut inventory);
    let mut plan = draft.finish(input, inventory);
    plan.repairs = repairs::find(input, &plan);
    state::note_temporary_settings(&plan.steps, &mut plan.inventory);
    plan.is_state_outdated = state::note_recreated_claims(input, &mut plan.inventory);
    state::note_deletions(&plan.steps, &mut plan.inventory);
    plan.inventory = state::with_restores(&plan, plan.inventory.clone());
    plan
}

/// Plans a refresh, which updates the state to match Kubernetes and reports drift, but does not correct the drift.
fn plan_refresh(input: &PlanInput<'_>, mut draft: PlanDraft) -> Plan {
    let (corrections, _) = changes::compute(input);
    draft.findings.merge(drift::report(input, corrections).1);
    let inventory = state::refreshed(input);
    let inventory_updates = state_updates(&state::current(input), &inventory);
    Plan { state_updates: inventory_updates, ..draft.finish(input, inventory) }
}
