//! Gives existing PVCs and generated passwords' Secrets the fields of their `patch`. New objects
//! get the fields at their creation.

use std::collections::BTreeSet;

use serde_json::Value;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::k8s::patch::{FieldEdit, merge_patch_of};
use tsinfra_model::observed::LiveObject;
use tsinfra_model::plan::effect::Effect;
use tsinfra_model::plan::step::{Action, Step, StepName};
use tsinfra_model::plan::{Change, ChangeOperation, FieldChange};

use crate::desired::members::password;
use crate::planner::draft::{PlanDraft, delete_id};
use crate::planner::facts::objects::ownership;
use crate::planner::facts::storage::{claim_patches, expansion};
use crate::planner::input::PlanInput;
use crate::planner::steps::teardown::remove::expect_same;
use crate::planner::timeouts::API_TIMEOUT_SECONDS;

const REASON: &str = "it differs from its `patch` in the stack";

/// Must follow the planning of all deletions, because a deleted object needs no patch.
pub fn steps(input: &PlanInput<'_>, plan: &mut PlanDraft) {
    for pool in input.model.pools() {
        for claim in claim_patches::claims(input, pool) {
            add_step(plan, claim.key, claim.live, &claim.edits);
        }
    }

    for cluster in input.stack.clusters.values() {
        for key in password::keys(input.stack, cluster) {
            let Some(live) = input.observed.objects.get(&key) else { continue };
            // With `generate`, the user may still have created the Secret.
            if password::generated_for(&live.value).is_some()
                && ownership::can_modify(input.stack, input.observed, &key, live)
            {
                let edits = password::patched_fields(cluster, &key).edits(&live.value);
                add_step(plan, &key, live, &edits);
            }
        }
    }
}

fn add_step(plan: &mut PlanDraft, key: &ObjectKey, live: &LiveObject, edits: &[FieldEdit]) {
    if edits.is_empty() || plan.steps.contains(&delete_id(key)) {
        return;
    }

    // An expansion of the same PVC has its change already.
    let change = plan.changes.entry(key.clone()).or_insert_with(|| Change {
        operation: ChangeOperation::Update,
        reason: REASON.to_owned(),
        summary: "patched without a restart".to_owned(),
        fields: Vec::new(),
    });
    if change.operation != ChangeOperation::Update {
        return;
    }
    change.fields.extend(edits.iter().map(|edit| FieldChange {
        path: edit.field.path().to_string(),
        before: edit.field.value_in(&live.value).map(Value::from),
        after: edit.value.clone().map(Value::from),
        drifted_by: None,
    }));

    // A CSI driver may reject a modification while it expands the same volume.
    let after = BTreeSet::from([expansion::expand_id(key).if_planned()]);
    let (object, uid) = (key.clone(), live.uid().to_owned());
    let action = Action::Patch { object, uid, patch: merge_patch_of(edits) };
    let title = format!("patch {key}");
    let step = Step::immediate(action, Effect::HARMLESS, title, REASON, after, API_TIMEOUT_SECONDS);
    plan.add_step(StepName::Patch(key), Step { expects: vec![expect_same(key, live)], ..step });
}
