//! Keeps every step from starting a member away from the data of its `hostPath` volume (safety rule
//! 26).

use tsinfra_model::diagnosis::affinity::is_unpinned;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::names;
use tsinfra_model::plan::fix::{Fix, KubectlCall, Subcommand};
use tsinfra_model::plan::operation::{Maintenance, Operation};
use tsinfra_model::plan::rule::Rule;
use tsinfra_model::plan::step::Action;
use tsinfra_model::plan::{ChangeOperation, Plan, PlanPurpose};

use crate::model::member::{MemberIntent, MemberWorkload};
use crate::model::pool::PoolModel;
use crate::model::unpinned::{DataLocation, UnpinnedVolume, can_pods_move};
use crate::planner::draft::delete_id;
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
pub fn defer_new_members(input: &PlanInput<'_>, pool: &PoolModel<'_>) -> Findings {
    let mut found = Findings::default();
    let mut storage = pool.members.iter().flat_map(|member| &member.storage);
    let binds_volumes = storage.any(|storage| storage.volume.is_none());
    if *input.operation != Operation::Apply || !binds_volumes || !can_pods_move(input.observed) {
        return found;
    }

    for tier in pool.desired.tiers.iter().filter_map(|tier| input.stack.storage.get(tier)) {
        let class = input.stack.storage_class(tier);
        let has_unpinned_volume = input.observed.volumes().any(|(_, live)| {
            let volume = live.as_volume();
            volume.class_name() == Some(&class)
                && volume.claim_uid().is_none()
                && is_unpinned(&live.value)
        });

        if has_unpinned_volume {
            let text = format!(
                "StorageClass `{class}` has hostPath volumes without node affinity. The next plan \
                 pins each one to the node on which its member starts."
            );
            found.defer_for([&pool.stateful_set], text);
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

    for cluster in &input.model.clusters {
        for volume in cluster.unpinned_volumes(input.observed) {
            let is_discarded = plan.steps.contains_key(&delete_id(volume.claim))
                || input.is_declared_lost(&volume.member.key);
            if !is_discarded && gets_new_pod(plan, &volume) {
                refuse(input, &mut found, &volume);
            }
        }
    }
    found
}

fn gets_new_pod(plan: &Plan, volume: &UnpinnedVolume<'_, '_>) -> bool {
    let member = volume.member;
    let set = names::set_of_pod(&member.key);
    let is_set = |object: &ObjectKey| set.as_ref() == Some(object);
    let is_absent = member.pod.is_none() && member.workload != MemberWorkload::Managed;

    plan.steps.values().any(|step| match &step.action {
        Action::Delete { object: pod, .. } | Action::ForceDeletePod { pod, .. } => {
            *pod == member.key
        }
        Action::Scale { object, to, .. } => is_absent && is_set(object) && *to > member.ordinal,
        Action::Create { object, .. } | Action::Update { object, .. } => {
            is_absent && is_set(object) && member.intent == MemberIntent::Wanted
        }
        _ => false,
    })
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
    found.block_with_fixes(&volume.key, Rule::Node, reason, help, fixes);
}

/// Only the pods show where the volumes are mounted, and a stop or a destroy deletes the pods.
pub fn warn_stopped(input: &PlanInput<'_>, changes: &Changes) -> Findings {
    let mut found = Findings::default();

    for cluster in &input.model.clusters {
        let stops_with_data = |claim: &ObjectKey| match input.operation {
            Operation::Destroy => {
                changes.get(claim).is_some_and(|change| change.operation == ChangeOperation::Keep)
            }
            Operation::Maintenance { task: Maintenance::Stop(names), .. } => {
                names.contains(cluster.address.name())
            }
            _ => false,
        };

        let mut places = Vec::new();
        for volume in cluster.unpinned_volumes(input.observed) {
            if stops_with_data(volume.claim)
                && let Some(node) = volume.member.node
            {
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
