//! Offers and checks the consent with which `destroy` deletes the volumes that it would retain
//! (safety rule 8).

use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::observed::LiveObject;
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::refusal_code::RefusalCode;
use tsinfra_model::plan::step::StepName;
use tsinfra_model::plan::{ChangeOperation, Plan};
use tsinfra_model::wording::{bytes, count, summarize_names};

use crate::planner::draft::delete_id;
use crate::planner::facts::databases::database;
use crate::planner::facts::objects::ownership;
use crate::planner::facts::storage::pvcs::{self, DeletionEffect};
use crate::planner::findings::{Changes, Findings};
use crate::planner::input::PlanInput;

const MANUAL_DELETION: &str = "follow \"Delete local volumes\" in docs/destroy-restore.md";

/// Runs after a cluster's PVCs are planned.
pub fn check(input: &PlanInput<'_>, cluster: &str, changes: &Changes) -> Findings {
    let mut found = Findings::default();
    if *input.operation != Operation::Destroy {
        return found;
    }

    let mut kept = Vec::from_iter(ownership::owned_by_cluster(input, cluster));
    kept.retain(|(key, _)| {
        let operation = changes.get(key).map(|change| change.operation);
        key.kind == Kind::PersistentVolumeClaim && operation == Some(ChangeOperation::Keep)
    });
    let consent = pvcs::deletion_consent(input.stack, cluster);
    let is_given = found.use_consent(input, &consent);
    let volumes = Vec::from_iter(kept.iter().filter_map(|(_, pvc)| pvcs::volume_of(input, pvc)));
    if volumes.is_empty() {
        return found;
    }

    if is_given {
        refuse_partial_deletion(input, &mut found, cluster, &kept);
    } else if kept.iter().all(|(_, pvc)| can_be_deleted(input, pvc)) {
        let size = volumes.iter().map(|(_, volume)| pvcs::volume_bytes(volume)).sum();
        let text = format!(
            "{} keeps {} ({}). If you no longer need that data, repeat the destroy with --consent \
             {consent}, which deletes it permanently.",
            input.stack.cluster_address(cluster),
            count(volumes.len(), "volume"),
            bytes(size),
        );
        found.note_for(kept.iter().map(|(key, _)| *key), text);
    } else if kept.iter().any(|(_, pvc)| !pvcs::has_provisioner(input, pvc)) {
        let text = format!(
            "{} keeps data on local or static volumes, which `destroy` never wipes. If you no \
             longer need that data, {MANUAL_DELETION}.",
            input.stack.cluster_address(cluster),
        );
        found.note_for(kept.iter().map(|(key, _)| *key), text);
    }
    found
}

/// Refuses a `--target` or an `--exclude` that leaves only some steps of a confirmed deletion.
pub fn refuse_partial_selection(input: &PlanInput<'_>, plan: &Plan) -> Findings {
    let mut found = Findings::default();
    if *input.operation != Operation::Destroy {
        return found;
    }
    let has_step = |name: StepName<'_>| plan.steps.contains_key(&name.into());

    for roster in input.model.rosters() {
        let mut confirmed = Vec::from_iter(ownership::owned_by_cluster(input, roster.name));
        confirmed.retain(|(key, live)| {
            key.kind == Kind::PersistentVolumeClaim
                && pvcs::has_deletion_consent(input, live)
                && matches!(pvcs::deletion_effect(input, live), DeletionEffect::Purged(..))
        });

        let has_begun = confirmed.iter().any(|(key, _)| {
            has_step(StepName::Hold(key)) || plan.steps.contains_key(&delete_id(key))
        });
        if has_begun && !confirmed.iter().all(|(key, _)| has_step(StepName::Purge(key))) {
            let address = input.stack.cluster_address(roster.name);
            let consent = pvcs::deletion_consent(input.stack, roster.name);
            let reason = format!(
                "--consent {consent} covers all volumes of the cluster, but this partial plan omits some"
            );
            let help =
                format!("select the whole cluster with --target {address}, or omit the consent");
            found.block(&address, RefusalCode::Reclaim, reason, help);
        }
    }
    found
}

fn can_be_deleted(input: &PlanInput<'_>, pvc: &LiveObject) -> bool {
    pvcs::has_provisioner(input, pvc) && database::foreign_cluster_id(input, pvc).is_none()
}

/// The remaining volumes would be useless without the deleted ones.
fn refuse_partial_deletion(
    input: &PlanInput<'_>,
    found: &mut Findings,
    cluster: &str,
    kept: &[(&ObjectKey, &LiveObject)],
) {
    let obstacles = kept.iter().filter(|(_, pvc)| !can_be_deleted(input, pvc));
    let names = Vec::from_iter(obstacles.map(|(key, _)| key.name.as_str()));

    found.block(
        input.stack.cluster_address(cluster),
        RefusalCode::Reclaim,
        format!(
            "tsinfra cannot delete the data of {}. It deletes only volumes that a provisioner \
             created, and that hold this database",
            summarize_names(&names)
        ),
        format!(
            "destroy the cluster without --consent {}. Then {MANUAL_DELETION}",
            pvcs::deletion_consent(input.stack, cluster)
        ),
    );
}
