//! Compares a new plan with an approved one. An apply may continue without a new prompt if the new
//! plan does nothing that was not approved.

use std::collections::BTreeSet;

use db_engine::database_change::DatabaseCondition;

use super::step::{Step, StepId, Until};
use super::{Change, ChangeOperation, FieldConflict, Plan};
use crate::k8s::object::ObjectKey;
use crate::plan::effect::{RestartEffect, Risk, WriteEffect};

impl Plan {
    /// Describes the first thing that a new plan does and the `approved` plan does not, such as
    /// "deletes OBJECT". Returns `None` if the new plan only finishes the work of `approved`.
    pub fn first_unapproved(&self, approved: &Self) -> Option<String> {
        let forced = self.new_forced_conflicts(approved).next();
        let forced = forced.map(|FieldConflict { object, field, manager, .. }| {
            format!("overwrites field {field} of {object}, which was set by `{manager}`")
        });
        let changed = || {
            let mut changes = self.changes.iter();
            let new = changes.find(|(key, change)| !is_approved(key, change, approved));
            new.map(|(key, change)| format!("{} {key}", operation_verb(change.operation)))
        };
        let departing = approved.departing_members();
        let new_step = || {
            // Clearing stalled replication changes no data and no object, so it needs no prompt.
            let mut steps = self.steps.iter().filter(|(id, step)| !step.clears_stall(id));
            let new = steps.find(|(id, step)| !is_step_approved(id, step, approved, &departing));
            new.map(|(_, step)| format!("adds a step to {}", step.title))
        };
        forced.or_else(changed).or_else(new_step)
    }

    fn new_forced_conflicts(&self, approved: &Self) -> impl Iterator<Item = &FieldConflict> {
        let forced = self.conflicts.iter().filter(|conflict| conflict.is_forced);
        forced.filter(|conflict| !approved.conflicts.contains(conflict))
    }

    /// Returns the steps that only continue the work of `approved`.
    pub fn steps_approved_by(&self, approved: &Self) -> BTreeSet<&StepId> {
        let departing = approved.departing_members();
        let forced = self.new_forced_conflicts(approved);
        let changed =
            self.changes.iter().filter(|(key, change)| !is_approved(key, change, approved));
        let new: BTreeSet<&ObjectKey> =
            forced.map(|conflict| &conflict.object).chain(changed.map(|(key, _)| key)).collect();
        // A new plan may choose other targets for the replicas of the same departing members.
        let drains = |step: &Step| {
            let Until::Database { cluster, fact: DatabaseCondition::ReplicasOn { .. } } =
                &step.until
            else {
                return false;
            };
            let departing = |plan: &Self| {
                let impacts =
                    plan.impacts.iter().filter(|impact| impact.cluster == self.called(cluster));
                impacts.flat_map(|impact| impact.departing.clone()).collect::<BTreeSet<String>>()
            };
            step.risk() <= Risk::Moves
                && !departing(self).is_empty()
                && departing(self).is_subset(&departing(approved))
        };
        let is_covered = |(id, step): &(&StepId, &Step)| {
            (is_step_approved(id, step, approved, &departing) || drains(step))
                && !step.action.object().is_some_and(|object| new.contains(object))
        };
        let mut covered: BTreeSet<&StepId> =
            self.steps.iter().filter(is_covered).map(|(id, _)| id).collect();
        // A new stall is part of the approved work only if that work waits for the replicas.
        if covered.iter().any(|id| self.steps[*id].waits_for_replicas()) {
            let stalls = self.steps.iter().filter(|(id, step)| step.clears_stall(id));
            covered.extend(stalls.map(|(id, _)| id));
        }
        covered
    }
}

fn operation_verb(operation: ChangeOperation) -> &'static str {
    match operation {
        ChangeOperation::Create => "creates",
        ChangeOperation::Update => "changes",
        ChangeOperation::Delete => "deletes",
        ChangeOperation::Replace | ChangeOperation::Recycle => "re-creates",
        ChangeOperation::Keep => "keeps",
        ChangeOperation::Adopt => "adopts",
        ChangeOperation::Forget => "stops managing",
    }
}

/// True if the `approved` plan already contains all of a change to an object. An approved creation
/// also covers an update, because the object may exist by now but be incomplete.
fn is_approved(key: &ObjectKey, change: &Change, approved: &Plan) -> bool {
    let Some(known) = approved.changes.get(key) else {
        return change.operation == ChangeOperation::Keep;
    };
    let completes_creation =
        (known.operation, change.operation) == (ChangeOperation::Create, ChangeOperation::Update);
    let is_field_approved = |path: &str, after| {
        known.fields.iter().any(|field| field.path == path && field.after == after)
    };
    (known.operation == change.operation || completes_creation)
        && change.fields.iter().all(|field| is_field_approved(&field.path, field.after.clone()))
}

/// True if the `approved` plan covers a step. Steps are matched by ID, which describes what they
/// do. Removing a member is also covered if `approved` assumed that the member was already removed.
/// Steps that only wait need no approval.
fn is_step_approved(
    id: &StepId,
    step: &Step,
    approved: &Plan,
    departing: &BTreeSet<String>,
) -> bool {
    if step.is_passive() {
        return true;
    }
    let is_known = approved.steps.get(id).is_some_and(|known| {
        let mut accepted = known.effect;
        // A member that has recovered since restarts like the running members of its cluster.
        let cluster_of = |step: &Step| Some(approved.cluster_of(step.action.object()?));
        let interrupts = |other: &Step| {
            other.effect.restarts == RestartEffect::Member
                && other.effect.writes != WriteEffect::Continue
                && cluster_of(other) == cluster_of(known)
        };
        if accepted.restarts == RestartEffect::Member
            && accepted.writes == WriteEffect::Continue
            && approved.steps.values().any(interrupts)
        {
            accepted.writes = WriteEffect::Interrupted;
        }
        step.effect.is_within(accepted)
    });
    let is_approved_removal =
        matches!(&step.until, Until::MemberRemoved { address, .. } if departing.contains(address));
    is_known || is_approved_removal && step.risk() <= Risk::Moves
}
