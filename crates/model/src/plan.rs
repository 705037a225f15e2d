//! The [`Plan`] type: the changes that an apply will make, and the steps that make them.

pub mod approved;
mod basis;
pub mod bounds;
pub mod invocation;
pub mod actions;
mod backups;
pub mod colocation;
pub mod drift;
pub mod effect;
pub mod graph;
pub mod identity;
pub mod fix;
pub mod follow_up;
pub mod impact;
pub mod layout;
pub mod note;
pub mod operation;
pub mod policy;
pub mod redact;
mod redundancy;
pub mod region_impact;
pub mod remedy;
pub mod refusal_code;
pub mod saved;
pub mod snapshot;
pub mod selection;
pub mod step;
pub mod upgrade;
mod content_changes;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

pub use basis::{Connection, MembershipSnapshot, PlanBasis};
use db_engine::database_change::DatabaseCondition;
use drift::{Drift, StateUpdate};
use effect::{DeletedData, Effect, MovedData};
use fix::Fix;
use follow_up::FollowUp;
use graph::{DependencyCycle, StepGraph};
use invocation::Invocation;
use refusal_code::RefusalCode;
use region_impact::RegionImpact;
use remedy::Remedy;
use selection::PlanSelection;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use step::{Action, Expect, Step, StepId, Until};
use upgrade::UpgradeProgress;

use crate::k8s::object::ObjectKey;
use crate::observed::DatabaseScope;
use crate::sealed::Format;
use crate::stack::ResourceMove;
use crate::stack::addresses::{RenameMap, ResourceAddress};
use crate::state::StackState;
use crate::state::history::CommandKind;

/// The format version of saved plans.
///
/// A plan with a different major version is refused. Unknown fields from a later minor version are
/// ignored, so such fields must be for display only. [`Step`], [`PlanBasis`] and the types in them
/// are the exception: an unknown field, action, precondition or wait rejects the whole file, so
/// that no step runs partly understood and no check is skipped.
pub const PLAN_FORMAT: Format = Format { major: 1, minor: 22 };

/// A complete description of an apply, computed in advance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    pub format: Format,
    pub stack: String,
    pub namespace: String,
    pub purpose: PlanPurpose,
    /// The inputs of the plan. An apply is refused if they have changed.
    pub basis: PlanBasis,
    /// The command line that requested the plan.
    #[serde(default)]
    pub called: Invocation,
    /// The changes made to the stack's objects outside tsinfra since the last apply.
    #[serde(default)]
    pub drift: Vec<Drift>,
    /// The changes that a refresh-only plan makes to the stack's state.
    #[serde(rename = "learns", default)]
    pub state_updates: Vec<StateUpdate>,
    /// The pod name of the member that the plan replaces, if any.
    #[serde(default)]
    pub replaces: Option<String>,
    /// The command, such as `restart`, that requested the plan, with the placeholder `STACK` for
    /// the stack file's path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_by: Option<String>,
    /// The subcommand that requested the plan.
    #[serde(default)]
    pub command_kind: CommandKind,
    /// The `--target` and `--exclude` selection of a partial plan.
    #[serde(default)]
    pub selection: Option<PlanSelection>,
    /// The clusters, pools and tiers that the plan renames. Their objects keep their names.
    #[serde(default)]
    pub moved: Vec<ResourceMove>,
    /// The current names of the clusters, pools and tiers whose objects were created under other
    /// names.
    #[serde(default)]
    pub names: RenameMap,
    pub changes: BTreeMap<ObjectKey, Change>,
    /// The plan's steps, by ID. [`Plan::order`] checks that their dependencies are acyclic.
    pub steps: BTreeMap<StepId, Step>,
    /// The changes that tsinfra's safety rules or Kubernetes reject. A plan with any refusal is
    /// never applied.
    #[serde(rename = "blocked")]
    pub refusals: Vec<Refusal>,
    /// The users that the plan cannot change, each with the reason. The rest of the plan applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<Refusal>,
    /// The fields that both the stack and another field manager set.
    pub conflicts: Vec<FieldConflict>,
    /// The effect of membership changes on each cluster's region replicas.
    #[serde(rename = "outlooks", default)]
    pub impacts: Vec<RegionImpact>,
    /// The layouts before and after this stage, by the current name of each cluster that changes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub layouts: BTreeMap<String, layout::LayoutChange>,
    pub notes: Vec<note::Note>,
    /// Set if this plan is only the first stage of the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follow_up: Option<FollowUp>,
    /// True if later moves depend on the nodes and the leaders after a restart, which no forecast
    /// can predict.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_uncertain_moves: bool,
    /// True if the plan has no steps, but defers a change while a member is down.
    #[serde(skip)]
    pub is_held_up: bool,
    /// The current names of the clusters that the plan only recovers. The request reaches them in
    /// the next plan.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub recovering: BTreeSet<String>,
    /// The upgrades that the plan starts or continues.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upgrades: Vec<UpgradeProgress>,
    /// The IDs of the backups that the next scheduled backup deletes because of this plan, by the
    /// `NAME` of `[backup.NAME]`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub expiring_backups: BTreeMap<String, BTreeSet<String>>,
    /// The fixes for members that will not recover automatically, by pod name. Plan files keep
    /// only the text of these fixes.
    #[serde(skip)]
    pub remedies: BTreeMap<String, Remedy>,
    /// The `same-disk` consents that notes offer for members whose volumes have a new node.
    #[serde(skip)]
    pub offered_disks: Vec<String>,
    /// The pod names of members that are down, and that no step restores or waits for.
    #[serde(default)]
    pub missing: Vec<String>,
    /// The result of `stop`, `start` or `vacate`, in full sentences. Valid only if the plan is
    /// empty.
    #[serde(skip)]
    pub conclusions: Vec<String>,
    /// The stack's state to save after the last step. Before the first step, the apply also saves
    /// the state that it intends.
    #[serde(rename = "inventory")]
    pub state: StackState,
    /// Whether the stored state is outdated and must be saved even if there are no steps.
    #[serde(rename = "is_record_due", default)]
    pub is_state_outdated: bool,
    pub databases: Vec<DatabaseScope>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PlanPurpose {
    /// Create, update and delete objects to match the stack.
    Apply,
    Destroy,
    /// Update only the state.
    Refresh,
    /// Adopt existing objects that no stack owns. Only their labels change.
    Adopt,
    /// Stop managing objects that the stack no longer declares. Only their labels change.
    Forget,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Change {
    pub operation: ChangeOperation,
    /// Why the object changes, as a clause that follows "because".
    #[serde(rename = "because")]
    pub reason: String,
    /// A short description of the object, such as `3 ConfigNodes, 10Gi each`.
    pub summary: String,
    /// The changed fields, sorted by path. A creation lists every field of the manifest.
    pub fields: Vec<FieldChange>,
}

pub const DEFAULT_CREATE_REASON: &str = "the stack declares it and it does not exist";

/// [`DEFAULT_CREATE_REASON`] as it appears in plans that older releases saved. Do not reword it.
const LEGACY_CREATE_REASON: &str = "the stack declares it and it is not there";

impl Change {
    /// True if an object is created only because it does not exist yet.
    ///
    /// The reason's text is compared, because nothing else in a plan identifies a StatefulSet that
    /// is re-created for its orphaned pods. If you reword [`DEFAULT_CREATE_REASON`], keep accepting
    /// the old sentence here: saved plans contain it.
    pub fn has_default_reason(&self) -> bool {
        [DEFAULT_CREATE_REASON, LEGACY_CREATE_REASON].contains(&self.reason.as_str())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ChangeOperation {
    Create,
    Update,
    Delete,
    /// The object is re-created without affecting the existing members or their data.
    Replace,
    /// The object is deleted with its data, then re-created.
    Recycle,
    /// A destroy leaves the object in place, because it holds data that must be kept.
    Keep,
    /// The stack starts to manage an existing object without changing it.
    Adopt,
    /// The stack stops managing the object and leaves it unchanged.
    Forget,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FieldChange {
    /// The field's path, such as `.spec.template.spec.containers[name=datanode].image`.
    pub path: String,
    /// The old value, or `None` if the field was unset.
    pub before: Option<Value>,
    /// The new value, or `None` if the field will be unset.
    pub after: Option<Value>,
    /// The field manager that changed the field from the stack's value, if the field has drifted.
    pub drifted_by: Option<String>,
}

impl FieldChange {
    /// Returns the name of the annotation that changes, on the object or on its pod template.
    pub fn annotation(&self) -> Option<&str> {
        self.path.split_once(".metadata.annotations[\"")?.1.strip_suffix("\"]")
    }

    pub fn reversed(&self) -> Self {
        Self { before: self.after.clone(), after: self.before.clone(), ..self.clone() }
    }
}

/// A refusal: a change that is unsafe or impossible, and how to fix it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Refusal {
    /// The subject of the refusal: an object's address, or `cluster.pool`.
    pub address: String,
    #[serde(rename = "rule")]
    pub code: RefusalCode,
    pub reason: String,
    pub help: String,
    /// The addresses to pass to `--consent`, if the user can override the refusal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consents: Vec<String>,
    /// The steps of the fix that `help` recommends, in order. Empty if the user must revert a
    /// change or make a decision. Plan files keep only the text.
    #[serde(skip)]
    pub fixes: Vec<Fix>,
}

/// A field that both the stack and another field manager set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FieldConflict {
    pub object: ObjectKey,
    pub field: String,
    pub manager: String,
    /// Whether the plan takes ownership of the field.
    #[serde(rename = "taken")]
    pub is_forced: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanSummary {
    pub add: usize,
    pub change: usize,
    pub destroy: usize,
    /// The number of objects re-created without affecting their members or data.
    pub replace: usize,
    pub adopt: usize,
    /// The number of objects that are no longer managed.
    pub forget: usize,
    pub steps: usize,
    /// The number of steps that wait for a condition after their action.
    pub waits: usize,
    /// The bytes of region replicas that move between members, for databases that report sizes.
    pub bytes_moved: u64,
    #[serde(rename = "moves_more")]
    pub moves_unknown_amount: bool,
    /// The total capacity in bytes of the deleted or wiped volumes. Their actual usage is unknown.
    pub bytes_deleted: u64,
    /// The number of deleted or wiped volumes.
    #[serde(skip)]
    pub volumes_deleted: usize,
    #[serde(rename = "deletes_more")]
    pub deletes_unknown_amount: bool,
}

impl PlanPurpose {
    /// Returns the subcommand that applies this kind of plan.
    pub fn command(self) -> &'static str {
        match self {
            Self::Apply => "apply",
            Self::Destroy => "destroy",
            Self::Refresh => "apply --refresh-only",
            Self::Adopt => "adopt",
            Self::Forget => "forget",
        }
    }
}

impl Plan {
    pub fn database(&self, cluster: &str) -> Option<&DatabaseScope> {
        // The planner sorts databases by cluster name, but a plan from a file may have any order.
        match self.databases.binary_search_by(|database| database.cluster.as_str().cmp(cluster)) {
            Ok(index) => self.databases.get(index),
            Err(_) => self.databases.iter().find(|database| database.cluster == cluster),
        }
    }

    /// Stores the command line in the plan, and inserts its stack file and options into the
    /// commands that the plan suggests.
    #[must_use]
    pub fn with_invocation(mut self, invocation: Invocation) -> Self {
        let refusals = self
            .refusals
            .iter_mut()
            .chain(&mut self.skipped)
            .flat_map(|refusal| [&mut refusal.reason, &mut refusal.help]);
        let notes = self.notes.iter_mut().map(|note| &mut note.text);
        for text in notes.chain(refusals).chain(&mut self.conclusions) {
            *text = invocation.expand_commands(text);
        }
        Self { called: invocation, ..self }
    }

    /// Returns the command line that requested the plan, reconstructed for older plan files.
    /// Suggested commands reuse it.
    pub fn effective_invocation(&self) -> Cow<'_, Invocation> {
        if !self.called.file.is_empty() {
            return Cow::Borrowed(&self.called);
        }
        // Older saved plans do not contain the command line.
        let sandbox = (self.basis.target == "sandbox").then(|| "--sandbox".to_owned());
        let file = self.basis.stack_file.clone().unwrap_or_default();
        Cow::Owned(Invocation {
            file,
            connection_args: sandbox.into_iter().collect(),
            ..Invocation::default()
        })
    }

    /// Returns the full command that requests this plan again.
    pub fn command(&self) -> String {
        if let Some(command) = &self.called.resume_command {
            return command.clone();
        }
        if let Some(template) = &self.requested_by {
            return self.effective_invocation().rerun_command(template);
        }
        match &self.replaces {
            // `replace` does not accept `--target` or `--exclude`.
            Some(member) if !self.effective_invocation().is_partial() => {
                self.effective_invocation().rerun_command(&format!("replace STACK {member}"))
            }
            _ => self
                .effective_invocation()
                .rerun_command(&format!("{} STACK", self.purpose.command())),
        }
    }

    /// Removes what only an apply needs. The manifests may contain secrets, and are most of a
    /// plan's size.
    #[must_use]
    pub fn into_outline(mut self) -> Self {
        for step in self.steps.values_mut() {
            if let Action::Create { manifest, .. } | Action::Update { manifest, .. } =
                &mut step.action
            {
                manifest.take();
            }
        }
        self.basis.objects.clear();
        self.state.items.clear();
        self
    }

    /// Returns whether the plan has neither steps nor refusals.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty() && self.refusals.is_empty()
    }

    /// True if the plan has no steps, no refusals and no listed updates to the stack's state.
    pub fn is_idle(&self) -> bool {
        self.is_empty() && self.state_updates.is_empty()
    }

    /// Returns whether applying the plan would write anything.
    pub fn has_work(&self) -> bool {
        !self.steps.is_empty() || !self.state_updates.is_empty() || self.is_state_outdated
    }

    /// Returns whether the plan only saves the state, although the user did not request a refresh.
    pub fn is_state_only(&self) -> bool {
        self.steps.is_empty() && self.state_updates.is_empty() && self.is_state_outdated
    }

    /// Returns the current name of the cluster that was created as `cluster`.
    pub fn called(&self, cluster: &str) -> String {
        self.names.current_address(&ResourceAddress::cluster(cluster)).name().to_owned()
    }

    /// Returns the addresses of the members that must join their database during the apply.
    pub fn joining_members(&self) -> BTreeSet<String> {
        let waits = self.steps.values().filter_map(|step| match &step.until {
            Until::Joined { addresses, .. } => Some(addresses),
            _ => None,
        });
        waits.flatten().cloned().collect()
    }

    /// Returns the addresses of the members that the plan removes, or expects to be removed
    /// already.
    pub fn departing_members(&self) -> BTreeSet<String> {
        let departing = self.steps.values().flat_map(|step| {
            let awaited = match &step.until {
                Until::MemberRemoved { address, .. } => Some(address),
                _ => None,
            };
            let required = step.expects.iter().filter_map(|expect| match expect {
                Expect::MemberRemoved { address, .. } => Some(address),
                _ => None,
            });
            awaited.into_iter().chain(required)
        });
        departing.cloned().collect()
    }

    /// Returns whether any step moves region groups in the cluster of `impact`, for any reason.
    pub fn rebalances(&self, impact: &RegionImpact) -> bool {
        self.steps.values().any(|step| match &step.until {
            Until::Database { cluster, fact: DatabaseCondition::ReplicasOn { .. } } => {
                self.called(cluster) == impact.cluster
            }
            _ => false,
        })
    }

    pub fn summary(&self) -> PlanSummary {
        let contents = self.content_changes();
        let count = |operation| {
            let all = self.changes.values().chain(contents.values());
            all.filter(|change| change.operation == operation).count()
        };
        let effects = || self.steps.values().map(|step| step.effect);
        PlanSummary {
            add: count(ChangeOperation::Create) + count(ChangeOperation::Recycle),
            change: count(ChangeOperation::Update),
            destroy: count(ChangeOperation::Delete) + count(ChangeOperation::Recycle),
            replace: count(ChangeOperation::Replace),
            adopt: count(ChangeOperation::Adopt),
            forget: count(ChangeOperation::Forget),
            steps: self.steps.len(),
            waits: self.steps.values().filter(|step| step.until.waits()).count(),
            bytes_moved: effects().map(Effect::bytes_moved).fold(0, u64::saturating_add),
            moves_unknown_amount: effects().any(|effect| {
                matches!(effect.moves, MovedData::AtLeast(_) | MovedData::UnknownAmount)
            }),
            bytes_deleted: effects().map(Effect::bytes_deleted).fold(0, u64::saturating_add),
            volumes_deleted: effects().filter(|effect| effect.deleted_volume().is_some()).count(),
            deletes_unknown_amount: effects().any(|effect| effect.deletes == DeletedData::Rows),
        }
    }

    /// Returns the steps in display order, which is also a valid execution order.
    ///
    /// # Errors
    /// Returns [`DependencyCycle`] if some steps can never start.
    pub fn order(&self) -> Result<Vec<&StepId>, DependencyCycle> {
        StepGraph::new(&self.steps).order()
    }
}
