//! Removing one object: what its deletion waits for, and what is kept instead.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::object::{Kind, ObjectKey, at, claim_templates};
use crate::observed::LiveObject;
use crate::plan::step::{Action, Expect, Risk, Step, StepId, Until};
use crate::plan::{Change, Operation};
use crate::planner::draft::{PlanDraft, delete_id};
use crate::planner::facts::directories::Directory;
use crate::planner::facts::ownership;
use crate::planner::input::PlanInput;
use crate::planner::limits::{FREE_SECONDS, STOP_SECONDS_MIN};

/// When a deletion is done. Claims, volumes, and Services with a load balancer behind them, are held
/// back by their controllers until what they stand for is gone; other kinds go when they are told.
pub fn removed(object: &ObjectKey, live: &LiveObject) -> Until {
    let held_back = matches!(object.kind, Kind::PersistentVolume | Kind::PersistentVolumeClaim)
        || object.kind == Kind::Service && live.text("/spec/type") == Some("LoadBalancer");
    if held_back { Until::Gone { object: object.clone() } } else { Until::Accepted }
}

fn describe(key: &ObjectKey, live: &LiveObject) -> String {
    let size = match key.kind {
        Kind::PersistentVolumeClaim => live.text("/spec/resources/requests/storage"),
        Kind::PersistentVolume => live.text("/spec/capacity/storage"),
        _ => None,
    };
    match (key.kind, live.number("/spec/replicas"), size) {
        (Kind::StatefulSet, Some(1), _) => "1 member stops".to_owned(),
        (Kind::StatefulSet, Some(members), _) => format!("{members} members stop"),
        (_, _, Some(size)) => size.to_owned(),
        _ => String::new(),
    }
}

/// Classes go once no claim is left to use them, and stay while others do; volumes of ours go only if they never held data.
pub fn storage_down(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    (key, live): (&ObjectKey, &LiveObject),
    because: &str,
) {
    if key.kind == Kind::StorageClass
        && let Some(claim) = claim_of_others(input, &key.name)
    {
        let why = format!("{claim}, which is not part of this stack, uses it");
        keep(plan, key, live, &why);
        return;
    }
    let phase = live.text("/status/phase").unwrap_or("Available");
    let claimed = live.value.pointer("/spec/claimRef").is_some();
    if key.kind == Kind::PersistentVolume && (claimed || phase == "Failed") {
        let why = if phase == "Bound" { "a claim uses it" } else { "it may hold data" };
        keep(plan, key, live, &format!("its tier says retain, and {why}"));
        return;
    }
    let class = match key.kind {
        Kind::StorageClass => Some(key.name.as_str()),
        _ => live.text("/spec/storageClassName"),
    };
    let ends_its_use = |step: &Step| match &step.until {
        Until::PodsGone { object } => has_class(input, object, class),
        _ => step.action.object().is_some_and(|object| {
            (object.kind == Kind::PersistentVolumeClaim || step.risk == Risk::Deletes)
                && has_class(input, object, class)
        }),
    };
    let users = plan.steps.iter().filter(|(_, step)| ends_its_use(step));
    let claims_gone: BTreeSet<StepId> = users.map(|(id, _)| id.clone()).collect();
    delete(plan, key, live, because, claims_gone, removed(key, live), FREE_SECONDS);
}

/// Whether a claim or a volume is of a class, or the members of a StatefulSet have such claims.
fn has_class(input: &PlanInput<'_>, object: &ObjectKey, class: Option<&str>) -> bool {
    // Of members without their StatefulSet nobody knows.
    let Some(live) = input.observed.objects.get(object) else {
        return object.kind == Kind::StatefulSet;
    };
    match object.kind {
        Kind::PersistentVolumeClaim | Kind::PersistentVolume => {
            live.text("/spec/storageClassName") == class
        }
        Kind::StatefulSet => claim_templates(&live.value).iter().any(|template| {
            at(template, "/spec/storageClassName").and_then(Value::as_str) == class
        }),
        _ => false,
    }
}

/// Says that an object stays though the stack goes.
pub fn keep(plan: &mut PlanDraft, key: &ObjectKey, live: &LiveObject, because: &str) {
    let mut summary = describe(key, live);
    // Whoever clears a machine by hand has to know where the data are.
    if let Some(Directory { path, nodes }) =
        Directory::of(&live.value).filter(|it| !it.nodes.is_empty())
    {
        summary = format!("{path} of {summary} on {}", nodes.join(", "));
    }
    let because = because.to_owned();
    let change = Change { operation: Operation::Keep, because, summary, fields: Vec::new() };
    plan.changes.entry(key.clone()).or_insert(change);
}

/// Adds an object's deletion, by uid.
pub fn delete(
    plan: &mut PlanDraft,
    key: &ObjectKey,
    live: &LiveObject,
    because: &str,
    after: BTreeSet<StepId>,
    until: Until,
    limit_seconds: u64,
) {
    let change = Change {
        operation: Operation::Delete,
        because: because.to_owned(),
        summary: describe(key, live),
        fields: Vec::new(),
    };
    let uid = live.uid().to_owned();
    let expects =
        vec![Expect::Unchanged { object: key.clone(), uid: uid.clone(), digest: String::new() }];
    let step = Step {
        action: Action::Delete { object: key.clone(), uid },
        title: format!("delete {key}"),
        because: because.to_owned(),
        expects,
        after,
        until,
        limit_seconds,
        risk: Risk::None,
        bytes: 0,
    };
    plan.changes.insert(key.clone(), change);
    plan.step(delete_id(key), step);
}

/// Adds the step by which a pod goes whose machine will not say that it has stopped. `left`: what makes that harmless.
pub fn force_delete_pod(
    plan: &mut PlanDraft,
    (pod, live): (&ObjectKey, &LiveObject),
    because: &str,
    left: Expect,
    after: BTreeSet<StepId>,
    until: Until,
) -> StepId {
    let (object, uid) = (pod.clone(), live.uid().to_owned());
    // Nobody there says any more that it is not ready, where the Node went with it.
    let away =
        (!live.is_ready()).then(|| Expect::NotReady { object: object.clone(), uid: uid.clone() });
    let step = Step {
        action: Action::ForceDeletePod { pod: object, uid },
        title: format!("force-delete {pod}, whose machine is gone"),
        because: because.to_owned(),
        expects: away.into_iter().chain([left]).collect(),
        after,
        until,
        limit_seconds: STOP_SECONDS_MIN,
        risk: Risk::None,
        bytes: 0,
    };
    plan.step(delete_id(pod), step);
    delete_id(pod)
}

/// A claim of somebody else that has its volume by a class, or waits for one.
fn claim_of_others(input: &PlanInput<'_>, class: &str) -> Option<ObjectKey> {
    let is_of_others = |claim: &ObjectKey| match input.observed.objects.get(claim) {
        Some(live) => !ownership::is_ours(input.stack, input.observed, claim, live),
        // All that is in the stack's own namespace was looked at.
        None => claim.namespace.as_ref() != Some(&input.stack.namespace),
    };
    let has_class = |live: &LiveObject| live.text("/spec/storageClassName") == Some(class);
    let volumes = input.observed.of_kind(Kind::PersistentVolume);
    let bound = volumes
        .filter(|(_, live)| has_class(live) && live.text("/status/phase") == Some("Bound"))
        .filter_map(|(_, live)| live.claim_ref());
    let claims = input.observed.of_kind(Kind::PersistentVolumeClaim);
    let there = claims.filter(|(_, live)| has_class(live)).map(|(claim, _)| claim.clone());
    bound.chain(there).find(is_of_others)
}
