//! Deletes a generated password together with its cluster's data, and no earlier: retained volumes are useless without it.

use std::collections::BTreeSet;

use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::observed::LiveObject;
use tsinfra_model::plan::step::StepId;
use tsinfra_model::plan::{ChangeOperation, PlanPurpose};

use crate::desired::members::password;
use crate::planner::draft::{PlanDraft, delete_id};
use crate::planner::input::PlanInput;
use crate::planner::steps::teardown::remove::{delete, keep};

pub fn is_password(live: &LiveObject) -> bool {
    password::generated_for(&live.value).is_some()
}

/// Deletes or keeps the generated Secrets among a cluster's `objects`. The cluster's PVCs must already be planned.
pub fn steps(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    objects: &[(&ObjectKey, &LiveObject)],
    because: &str,
    stopped: &BTreeSet<StepId>,
) {
    for &(key, live) in objects.iter().filter(|(_, live)| is_password(live)) {
        // A StatefulSet can also use PVCs that the stack does not own.
        let sets = objects.iter().filter(|(key, _)| key.kind == Kind::StatefulSet);
        let claims =
            sets.flat_map(|(set, _)| input.observed.claims_of(set)).chain(objects.iter().copied());
        let claims: Vec<&ObjectKey> = claims
            .map(|(key, _)| key)
            .filter(|key| key.kind == Kind::PersistentVolumeClaim)
            .collect();
        let is_deleted = |key: &&ObjectKey| {
            plan.changes.get(*key).is_some_and(|change| change.operation == ChangeOperation::Delete)
        };
        let mut declared = input.stack.clusters.values();
        if !claims.iter().all(is_deleted) {
            keep(plan, key, live, "the cluster's retained volumes need its password");
        } else if input.purpose() == PlanPurpose::Apply
            && declared.any(|cluster| cluster.credentials.as_ref() == Some(&key.name))
        {
            keep(plan, key, live, "another cluster uses it");
        } else {
            let after = claims
                .into_iter()
                .map(|claim| delete_id(claim).if_planned())
                .chain(stopped.clone());
            delete(plan, key, live, because, after.collect());
        }
    }
}
