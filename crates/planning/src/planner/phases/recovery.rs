//! The first stage of a cluster: the work without which no change to it can be judged.

use tsinfra_model::plan::PlanPurpose;
use tsinfra_model::plan::operation::Operation;

use crate::model::cluster::ClusterModel;
use crate::planner::draft::PlanDraft;
use crate::planner::facts::databases::restores;
use crate::planner::input::PlanInput;
use crate::planner::steps::databases::unblock_database;
use crate::planner::steps::storage::{rebind, unprovisioned};

/// Plans or refuses one kind of recovery for each of `clusters` that needs it, and adds those
/// clusters to [`PlanDraft::recovering`].
pub fn steps(input: &PlanInput<'_>, plan: &mut PlanDraft, clusters: &[&ClusterModel<'_>]) {
    if input.purpose() != PlanPurpose::Apply || !input.operation.uses_clusters() {
        return;
    }
    let remaining = |plan: &PlanDraft| {
        let mut remaining = clusters.to_vec();
        remaining.retain(|cluster| !plan.recovering.contains(cluster.address.name()));
        remaining
    };
    rebind::steps(input, plan, clusters);
    if *input.operation == Operation::Apply {
        unprovisioned::steps(input, plan, &remaining(plan));
    }
    if input.operation.converges() {
        for cluster in remaining(plan) {
            // Members that wait for the files of a backup do not respond, and no restart helps.
            let record = restores::record(input, cluster.name, "");
            let awaits_files = restores::is_recorded(input, cluster.name, "")
                && record.is_some_and(|record| record.cluster.is_some());
            if !awaits_files && unblock_database::steps(input, plan, cluster) {
                plan.recovering.insert(cluster.address.name().to_owned());
            }
        }
    }
}
