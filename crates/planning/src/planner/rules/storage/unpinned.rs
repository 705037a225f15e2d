//! Keeps every step from starting a member away from the data of its `hostPath` volume (safety rule
//! 26).

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use tsinfra_model::diagnosis::affinity::is_unpinned;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::names;
use tsinfra_model::plan::fix::{Fix, KubectlCall, Subcommand};
use tsinfra_model::plan::operation::{Maintenance, Operation};
use tsinfra_model::plan::refusal_code::RefusalCode;
use tsinfra_model::plan::step::Action;
use tsinfra_model::plan::{ChangeOperation, Plan, PlanPurpose};

use crate::cluster_model::member::{MemberModel, MemberWorkload};
use crate::cluster_model::roster::RosterFilter;
use crate::cluster_model::unpinned::{DataLocation, UnpinnedVolume, can_pods_move};
use crate::planner::draft::delete_id;
use crate::planner::facts::membership::members::replica_count;
use crate::planner::findings::{Changes, Findings};
use crate::planner::input::PlanInput;

/// True if an operation pins volumes in a stage of its own. A backup must not depend on the
/// permission to change volumes, and a drill's volumes hold only a copy.
pub fn pins_first(operation: &Operation) -> bool {
    match operation {
        Operation::Apply
        | Operation::Restart { .. }
        | Operation::Repair { .. }
        | Operation::Replace { .. }
        | Operation::Maintenance { .. } => true,
        Operation::Destroy
        | Operation::Refresh
        | Operation::Adopt
        | Operation::Forget
        | Operation::Eject { .. }
        | Operation::FinishReplacement
        | Operation::Backup { .. }
        | Operation::Drill { .. }
        | Operation::EndDrill { .. }
        | Operation::Expand(_) => false,
    }
}

/// Asks for another plan if a new member can bind a volume without a node affinity. Its node is
/// known only after it has started.
pub fn defer_new_members(input: &PlanInput<'_>) -> Findings {
    let mut found = Findings::default();
    if *input.operation != Operation::Apply || !can_pods_move(input.observed) {
        return found;
    }

    let mut classes = BTreeSet::new();
    for (_, live) in input.observed.volumes() {
        if live.as_volume().pvc_uid().is_none() && is_unpinned(&live.value) {
            classes.extend(live.as_volume().class_name());
        }
    }

    for pool in input.model.pools() {
        let mut storage = pool.members.iter().flat_map(|member| &member.storage);
        if storage.all(|storage| storage.volume.is_some()) {
            continue;
        }

        for tier in pool.desired.tiers.iter().filter_map(|tier| input.stack.storage.get(tier)) {
            let class = input.stack.storage_class(tier);
            if classes.contains(class.as_str()) {
                let text = format!(
                    "StorageClass `{class}` has hostPath volumes without node affinity. The next \
                     plan pins each one to the node on which its member starts."
                );
                found.defer_for([&pool.stateful_set], text);
            }
        }
    }
    found
}

/// Refuses a plan that would let the scheduler choose a node for a member with an unpinned volume.
pub fn refuse_starts(input: &PlanInput<'_>, plan: &Plan) -> Findings {
    let mut found = Findings::default();
    if input.purpose() != PlanPurpose::Apply || input.operation.is_drill() {
        return found;
    }

    let new_pods = LazyCell::new(|| NewPods::of(plan));
    for cluster in &input.model.clusters {
        // A recovery also starts members that the stack no longer declares. While the database does
        // not respond, only their PVCs show that they exist.
        for volume in cluster.unpinned_volumes_of(input.observed, RosterFilter::All) {
            let is_discarded = plan.steps.contains_key(&delete_id(volume.pvc))
                || input.is_declared_lost(&volume.member.key);
            if !is_discarded && new_pods.includes(volume.member) {
                refuse(input, &mut found, &volume);
            }
        }
    }
    found
}

/// The steps after which Kubernetes schedules new pods.
#[derive(Default)]
struct NewPods<'a> {
    deleted: BTreeSet<&'a ObjectKey>,
    /// The highest replica count that a step gives each StatefulSet.
    sizes: BTreeMap<&'a ObjectKey, u64>,
}

impl<'a> NewPods<'a> {
    fn of(plan: &'a Plan) -> Self {
        let mut pods = Self::default();
        for step in plan.steps.values() {
            if let Action::Delete { object: pod, .. } | Action::ForceDeletePod { pod, .. } =
                &step.action
            {
                pods.deleted.insert(pod);
            }
            if let Some((set, size)) = replica_count(&step.action) {
                let highest = pods.sizes.entry(set).or_default();
                *highest = size.max(*highest);
            }
        }
        pods
    }

    fn includes(&self, member: &MemberModel<'_>) -> bool {
        if self.deleted.contains(&member.key) {
            return true;
        }
        if member.pod.is_some() || member.workload == MemberWorkload::Managed {
            return false;
        }

        let Some(set) = names::set_of_pod(&member.key) else { return false };
        self.sizes.get(&set).is_some_and(|size| u64::from(member.ordinal) < *size)
    }
}

fn refuse(input: &PlanInput<'_>, found: &mut Findings, volume: &UnpinnedVolume<'_, '_>) {
    let name = &volume.member.key.name;
    let reason = format!(
        "possible data loss: {name} could start on a node without its data, because its hostPath \
         volume has no node affinity"
    );

    let (fixes, help) = match volume.location {
        DataLocation::Node(_) => {
            let fixes = [Fix::from(Subcommand::Apply)];
            let help = format!("{}, which pins the volume", input.describe(&fixes));
            (fixes, help)
        }
        DataLocation::Unknown => {
            let fixes = [Fix::from(KubectlCall::Pin(volume.key.clone()))];
            let help = format!("{}. Then {}", volume.describe_search(), input.describe(&fixes));
            (fixes, help)
        }
    };
    found.block_with_fixes(&volume.key, RefusalCode::Unpinned, reason, help, fixes);
}

/// Only the pods show where the volumes are mounted, and a stop or a destroy deletes the pods.
pub fn warn_stopped(input: &PlanInput<'_>, changes: &Changes) -> Findings {
    let mut found = Findings::default();

    for cluster in &input.model.clusters {
        let is_destroyed = match input.operation {
            Operation::Destroy => true,
            Operation::Maintenance { task: Maintenance::Stop(names), .. }
                if names.contains(cluster.address.name()) =>
            {
                false
            }
            _ => continue,
        };

        let mut places = Vec::new();
        for volume in cluster.unpinned_volumes(input.observed) {
            let operation = changes.get(volume.pvc).map(|change| change.operation);
            let keeps_data = !is_destroyed || operation == Some(ChangeOperation::Keep);
            if keeps_data && let Some(node) = volume.member.node {
                places.push(format!("{} on {node}", volume.key.name));
            }
        }

        if !places.is_empty() {
            let text = format!(
                "hostPath volumes of {} have no node affinity. Before the cluster can start again, \
                 you may have to pin each one to the node with its data. They are mounted here: {}.",
                cluster.address,
                places.join(", ")
            );
            found.warn_for(cluster.sets(), text);
        }
    }
    found
}
