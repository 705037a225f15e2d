//! Compares a new plan with an approved one. An apply may continue without a new prompt if the new
//! plan does nothing that was not approved.

use std::collections::BTreeSet;

use db_engine::database_change::DatabaseCondition;

use super::bounds::Bounds;
use super::step::{Action, Step, StepId, Until};
use super::{Change, ChangeOperation, FieldConflict, Plan};
use crate::k8s::object::ObjectKey;
use crate::plan::effect::{Effect, RestartEffect, Risk, WriteEffect};

/// What a person has approved: a plan, its forecast stages, and their bounds.
#[derive(Clone, Debug)]
pub struct Approval {
    /// `None` once the only stage of the change is complete.
    plan: Option<Plan>,
    /// What is left of the bounds. A plan without later stages states none.
    bounds: Option<Bounds>,
    /// The members that the current stage has restarted.
    restarted: BTreeSet<String>,
}

impl Approval {
    pub fn new(plan: &Plan) -> Self {
        Self {
            plan: Some(plan.clone().into_outline()),
            bounds: plan.follow_up.is_some().then(|| Bounds::new(plan)),
            restarted: BTreeSet::new(),
        }
    }

    /// Like [`Self::new`], for a change that is planned again from its start. Even a plan with one
    /// stage has bounds then, because an interrupted drain can continue with other moves.
    pub fn for_resuming(plan: &Plan) -> Self {
        Self { bounds: Some(Bounds::new(plan)), ..Self::new(plan) }
    }

    /// Counts the finished steps of a plan against the bounds.
    pub fn record(&mut self, plan: &Plan, done: &BTreeSet<StepId>) {
        let Some(bounds) = &mut self.bounds else { return };

        for step in done.iter().filter_map(|id| plan.steps.get(id)) {
            self.restarted.extend(step.restarted_member().map(str::to_owned));
            if let Some(left) = &mut bounds.bytes_moved {
                *left = left.saturating_sub(step.effect.bytes_moved());
            }
        }
    }

    /// Ends a stage. Until then, a new plan may repeat a restart that has become stale.
    pub fn finish_stage(&mut self) {
        let Some(bounds) = &mut self.bounds else {
            self.plan = None;
            return;
        };

        for member in std::mem::take(&mut self.restarted) {
            bounds.restarts.entry(member).and_modify(|left| *left = left.saturating_sub(1));
        }
    }

    fn stages(&self) -> impl Iterator<Item = &Plan> + Clone {
        self.plan.iter().flat_map(Plan::stages).filter(|stage| stage.refusals.is_empty())
    }

    fn covers_change(&self, key: &ObjectKey, change: &Change) -> bool {
        // A plan lists a volume under its PVC, unless an interrupted run has deleted that PVC.
        let purges = |stage: &Plan| {
            let mut actions = stage.steps.values().map(|step| &step.action);
            actions.any(|action| matches!(action, Action::Purge { volume, .. } if volume == key))
        };

        change.operation == ChangeOperation::Keep
            || self.stages().any(|stage| is_approved(key, change, stage))
            || change.operation == ChangeOperation::Delete && self.stages().any(purges)
    }

    /// True if an approved step does the same work under another ID. A forecast cannot know which
    /// replicas a later plan picks, so the bounds limit the amount instead.
    fn covers_work(&self, step: &Step) -> bool {
        // A restore has no forecast. The restored cluster is new, so its settings affect no client.
        let is_restored = |cluster: &str| {
            self.stages().flat_map(Plan::restores).any(|(restored, ..)| restored == cluster)
        };
        if let Action::Execute { database, .. } = &step.action
            && step.effect == Effect::HARMLESS
        {
            return self.bounds.is_some() && is_restored(&database.cluster);
        }

        let Some(work) = StepPurpose::of(step) else { return false };
        if self.bounds.is_none() && !matches!(work, StepPurpose::Purge(_)) {
            return false;
        }

        let mut approved = self.stages().flat_map(|stage| stage.steps.values());
        approved.any(|known| {
            StepPurpose::of(known) == Some(work) && step.effect.is_within(known.effect)
        })
    }
}

/// The work of a step whose ID can differ between a forecast and the real plan.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StepPurpose<'a> {
    /// A replica move in this cluster.
    Move(&'a str),
    Restart(&'a str),
    Purge(&'a ObjectKey),
}

impl<'a> StepPurpose<'a> {
    fn of(step: &'a Step) -> Option<Self> {
        if let Action::Purge { volume, .. } = &step.action {
            return Some(Self::Purge(volume));
        }

        // A move that deletes rows needs its own approval.
        if step.moved_group().is_some() && !step.effect.deletes_data() {
            return step.database().map(Self::Move);
        }
        step.restarted_member().map(Self::Restart)
    }
}

impl Plan {
    /// Describes the first thing that a new plan does beyond an approval, such as "deletes
    /// OBJECT". Returns `None` if the new plan only continues the approved change.
    pub fn first_unapproved(&self, approval: &Approval) -> Option<String> {
        // A saved plan can outlive the database that it was reviewed for.
        for (cluster, approved_id) in approval.plan.iter().flat_map(|plan| &plan.basis.ids) {
            let id = self.basis.ids.get(cluster);
            if id.is_some_and(|id| id != approved_id && !approved_id.is_empty()) {
                return Some(format!("changes a different database in cluster `{cluster}`"));
            }
        }

        for conflict in self.conflicts.iter().filter(|conflict| conflict.is_forced) {
            if !approval.stages().any(|stage| stage.conflicts.contains(conflict)) {
                let FieldConflict { object, field, manager, .. } = conflict;
                return Some(format!(
                    "overwrites field {field} of {object}, which was set by `{manager}`"
                ));
            }
        }

        for (key, change) in &self.changes {
            if !approval.covers_change(key, change) {
                return Some(format!("{} {key}", operation_verb(change.operation)));
            }
        }

        let departing = BTreeSet::from_iter(approval.stages().flat_map(Self::departing_members));
        // Clearing stalled replication changes no data and no object, so it needs no prompt.
        let active =
            self.steps.iter().filter(|(id, step)| !step.is_passive() && !step.clears_stall(id));
        for (id, step) in active {
            let is_known =
                approval.stages().any(|stage| is_step_approved(id, step, stage, &departing));
            if !is_known && !approval.covers_work(step) {
                return Some(format!("adds a step to {}", step.title));
            }
        }

        approval.bounds.as_ref()?.first_excess(self)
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
    // An interrupted run has deleted the object, and only its creation remains.
    let is_recreated =
        matches!(known.operation, ChangeOperation::Replace | ChangeOperation::Recycle);
    if is_recreated && change.operation == ChangeOperation::Create {
        return true;
    }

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
