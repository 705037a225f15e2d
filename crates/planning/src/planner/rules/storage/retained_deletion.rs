//! Offers and checks the consent with which `destroy` deletes the volumes that it would retain
//! (safety rule 8).

use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::observed::LiveObject;
use tsinfra_model::plan::ChangeOperation;
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::rule::Rule;
use tsinfra_model::wording::{bytes, count, summarize_names};

use crate::planner::facts::databases::database;
use crate::planner::facts::objects::ownership;
use crate::planner::facts::storage::claims;
use crate::planner::findings::{Changes, Findings};
use crate::planner::input::PlanInput;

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
    let consent = claims::deletion_consent(input.stack, cluster);
    let is_given = found.use_consent(input, &consent);
    if kept.is_empty() {
        return found;
    }

    if is_given {
        refuse_partial_deletion(input, &mut found, cluster, &kept);
    } else if kept.iter().all(|(_, claim)| can_be_deleted(input, claim)) {
        let volumes = kept.iter().filter_map(|(_, claim)| claims::volume_of(input, claim));
        let size = volumes.map(|(_, volume)| claims::volume_bytes(volume)).sum();
        let text = format!(
            "{} keeps {} ({}). If you no longer need that data, repeat the destroy with --consent \
             {consent}, which deletes it permanently.",
            input.stack.cluster_address(cluster),
            count(kept.len(), "volume"),
            bytes(size),
        );
        found.note_for(kept.iter().map(|(key, _)| *key), text);
    }
    found
}

fn can_be_deleted(input: &PlanInput<'_>, claim: &LiveObject) -> bool {
    claims::has_provisioner(input, claim) && database::foreign_cluster_id(input, claim).is_none()
}

/// The remaining volumes would be useless without the deleted ones.
fn refuse_partial_deletion(
    input: &PlanInput<'_>,
    found: &mut Findings,
    cluster: &str,
    kept: &[(&ObjectKey, &LiveObject)],
) {
    let obstacles = kept.iter().filter(|(_, claim)| !can_be_deleted(input, claim));
    let names = Vec::from_iter(obstacles.map(|(key, _)| key.name.as_str()));

    found.block(
        input.stack.cluster_address(cluster),
        Rule::Reclaim,
        format!(
            "tsinfra cannot delete the data of {}. It deletes only volumes that a provisioner \
             created, and that hold this database",
            summarize_names(&names)
        ),
        format!(
            "destroy the cluster without --consent {}. Then delete those PVCs and their \
             PersistentVolumes, and wipe their disks",
            claims::deletion_consent(input.stack, cluster)
        ),
    );
}
