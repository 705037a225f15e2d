//! The layout of each cluster before and after a plan, derived from the plan's steps.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::cluster::VolumeContent;
use db_engine::database_change::DatabaseCondition;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::plan::effect::DeletedData;
use tsinfra_model::plan::layout::{ClusterLayout, LayoutChange};
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::step::{Action, Step, Until};
use tsinfra_model::plan::{ChangeOperation, Plan};

use crate::cluster_model::data_volume::DataVolume;
use crate::cluster_model::database_pools::known_replicas;
use crate::cluster_model::layout::{DataByMember, LayoutSources};
use crate::cluster_model::member::{MemberIntent, MemberModel, MemberWorkload};
use crate::cluster_model::roster::{Roster, RosterFilter, RosterPool};
use crate::planner::facts::membership::members::replica_count;
use crate::planner::input::PlanInput;

/// Returns the change of each cluster in which the plan adds, removes, expands or moves anything,
/// by the cluster's current name.
pub fn find(input: &PlanInput<'_>, plan: &Plan) -> BTreeMap<String, LayoutChange> {
    let mut changes = BTreeMap::new();
    if plan.steps.is_empty() || !plan.refusals.is_empty() {
        return changes;
    }

    let outcome = PlanOutcome::new(plan);
    for roster in input.model.rosters() {
        let sources = LayoutSources::new(input.stack, input.observed, roster);
        let before = sources.layout(|_, member| exists(member));

        let steps = outcome.steps.get(roster.name).map_or(&[][..], Vec::as_slice);
        let data = outcome.data_after(input, roster, steps, sources.data.clone());
        let is_destroyed = *input.operation == Operation::Destroy && outcome.deletes_from(roster);
        let mut after = LayoutSources { data, ..sources }
            .layout(|pool, member| !is_destroyed && outcome.keeps(pool, member));
        outcome.update_members(input, roster, &mut after);

        let moves_data = steps.iter().any(|step| step.effect.moves_data());
        if moves_data || volumes(&before).ne(volumes(&after)) {
            changes.insert(plan.called(roster.name), LayoutChange { before, after });
        }
    }
    changes
}

fn exists(member: &MemberModel<'_>) -> bool {
    member.workload == MemberWorkload::Managed
        || member.pod.is_some()
        || member.listed.is_some()
        || member.intent == MemberIntent::Wanted && member.has_intact_data()
}

fn volumes(layout: &ClusterLayout) -> impl Iterator<Item = (&String, Option<u64>)> {
    layout.members().map(|member| (&member.name, member.capacity_bytes))
}

/// What a plan does to members and their data.
struct PlanOutcome<'a> {
    plan: &'a Plan,
    /// The steps that concern each cluster's database, in their order.
    steps: BTreeMap<&'a str, Vec<&'a Step>>,
    departing: BTreeSet<String>,
    expanded: BTreeSet<&'a ObjectKey>,
    deleted: BTreeSet<&'a ObjectKey>,
    restored: BTreeSet<&'a str>,
    /// The last size that a step gives each StatefulSet. Only an apply uses the declared size.
    sizes: BTreeMap<&'a ObjectKey, u64>,
}

impl<'a> PlanOutcome<'a> {
    fn new(plan: &'a Plan) -> Self {
        let mut steps = BTreeMap::<_, Vec<_>>::new();
        let (mut expanded, mut deleted) = (BTreeSet::new(), BTreeSet::new());
        let mut sizes = BTreeMap::new();

        for step in plan.order().unwrap_or_default().into_iter().map(|id| &plan.steps[id]) {
            if let Some(cluster) = step.database() {
                steps.entry(cluster).or_default().push(step);
            }

            match &step.action {
                Action::Expand { .. } => expanded.extend(step.action.object()),
                Action::Delete { .. } => deleted.extend(step.action.object()),
                action => sizes.extend(replica_count(action)),
            }
        }

        let restored = plan.restores().map(|(cluster, ..)| cluster).collect();
        let departing = plan.departing_members();
        Self { plan, steps, departing, expanded, deleted, restored, sizes }
    }

    /// True if the plan gives a StatefulSet a size that includes this member.
    fn starts(&self, set: &ObjectKey, member: &MemberModel<'_>) -> bool {
        self.sizes.get(set).is_some_and(|size| u64::from(member.ordinal) < *size)
    }

    /// True if the plan deletes a StatefulSet, a pod or a PVC of a cluster. A destroy then leaves no
    /// member, not even one whose StatefulSet is already missing.
    fn deletes_from(&self, roster: &Roster<'_>) -> bool {
        let sets = roster.pools().map(|pool| &pool.stateful_set);
        let pods = roster.members(RosterFilter::All).map(|member| &member.key);
        let pvcs = roster.pools().flat_map(RosterPool::pvcs).map(|(key, _)| key);
        let mut changes = sets.chain(pods).chain(pvcs).filter_map(|key| self.plan.changes.get(key));
        changes.any(|change| change.operation == ChangeOperation::Delete)
    }

    /// True if a member exists after the plan.
    fn keeps(&self, pool: &RosterPool<'_>, member: &MemberModel<'_>) -> bool {
        let change = self.plan.changes.get(&pool.stateful_set).map(|change| change.operation);
        match (change, member.intent) {
            (Some(ChangeOperation::Delete), _) => false,
            (_, MemberIntent::Wanted) => exists(member) || self.starts(&pool.stateful_set, member),
            (_, MemberIntent::Surplus) => {
                // A member that never joined is removed by the scale-in alone.
                let is_scaled_away = change.is_some() && member.listed.is_none();
                exists(member) && !self.departing.contains(&member.address) && !is_scaled_away
            }
        }
    }

    /// Returns `None` if the database decides where some data goes, or how much remains.
    fn data_after(
        &self,
        input: &PlanInput<'_>,
        roster: &Roster<'_>,
        steps: &[&Step],
        before: Option<DataByMember>,
    ) -> Option<DataByMember> {
        if self.restored.contains(roster.name) {
            return None;
        }

        let topology = input.observed.topology(roster.name);
        let mut moved = BTreeMap::new();
        for step in steps {
            match &step.until {
                Until::Database {
                    fact: DatabaseCondition::ReplicasOn { group, members }, ..
                } => {
                    moved.insert(*group, Vec::from_iter(members));
                }
                Until::Database {
                    fact: DatabaseCondition::DatabaseReady { database, replicas, .. },
                    ..
                } if topology
                    .and_then(|topology| topology.databases.get(database))
                    .is_some_and(|current| current.replicas != *replicas) =>
                {
                    return None;
                }
                _ if step.effect.moves_data() || step.effect.deletes == DeletedData::Rows => {
                    return None;
                }
                _ => {}
            }
        }

        match known_replicas(input.observed, roster.name) {
            Some(map) if !moved.is_empty() => Some(DataByMember::after_moves(map, &moved)),
            Some(_) | None => before,
        }
    }

    /// Sets the sizes of new and expanded volumes, and forgets where re-created members ran.
    fn update_members(
        &self,
        input: &PlanInput<'_>,
        roster: &Roster<'_>,
        after: &mut ClusterLayout,
    ) {
        let Some(cluster) = input.model.cluster(roster.name) else { return };
        let mut declared = BTreeMap::new();
        for pool in &cluster.pools {
            for (member, volume) in pool.members.iter().zip(DataVolume::all(input.stack, pool)) {
                let is_started = self.starts(&pool.stateful_set, member);
                declared.insert(&member.key.name, (member, volume, is_started));
            }
        }

        for layout in after.members_mut() {
            let Some((member, volume, is_started)) = declared.get(&layout.name) else { continue };
            let pvc = member.pvc(VolumeContent::Data);
            if pvc.is_some_and(|(key, _)| self.deleted.contains(key)) {
                // The new PVC comes from the StatefulSet's template, and can bind any volume.
                layout.capacity_bytes = None;
            } else if pvc.is_none() && *is_started
                || member.data_pvcs().any(|(key, _)| self.expanded.contains(key))
            {
                layout.capacity_bytes = volume.is_size_known.then_some(volume.bytes);
            }
            if self.departing.contains(&member.address) {
                (layout.node, layout.zone) = (None, None);
            }
        }
    }
}
