//! Finds the steps of a finished plan that repair the stack as it was last applied. Every other step counts as a change.

use std::collections::{BTreeMap, BTreeSet};
use tsinfra_model::plan::operation::Operation;

use db_engine::database_change::DatabaseCondition;
use tsinfra_model::k8s::kinds::KindPhase;
use tsinfra_model::k8s::object::{
    ANNOTATION_CERTIFICATES, ANNOTATION_ONLINE_REVISIONS, ANNOTATION_PENDING_RESTART,
    ANNOTATION_RENEWED, Kind, ObjectKey,
};
use tsinfra_model::names;
use tsinfra_model::observed::certificates::served::ANNOTATION_PREVIOUS_EXPIRY;
use tsinfra_model::plan::step::{Action, Expect, Risk, Step, StepId, StepName, Until};
use tsinfra_model::plan::{ChangeOperation, Plan, PlanPurpose};
use tsinfra_model::stack::Repair;

use crate::desired::{DesiredCluster, certificates};
use crate::planner::facts::membership::members;
use crate::planner::input::PlanInput;

/// The prefix of the pod annotations that change with the content of a TLS Secret.
const TLS_ANNOTATIONS: &str = "tsinfra.dev/tls-";

pub(super) fn find(input: &PlanInput<'_>, plan: &Plan) -> BTreeMap<StepId, Repair> {
    if plan.purpose != PlanPurpose::Apply {
        return BTreeMap::new();
    }
    let clusters = input.desired.clusters.iter().filter(|_| !plan.steps.is_empty());
    let renewing: BTreeSet<&ObjectKey> =
        clusters.flat_map(|(name, it)| renewed_objects(input, plan, name, it)).collect();
    // Without its volumes, a StatefulSet would start an empty database.
    let has_volumes = !plan
        .drift
        .iter()
        .any(|it| matches!(it.object.kind, Kind::PersistentVolumeClaim | Kind::PersistentVolume));
    let classify = |id: &StepId, step: &Step| match () {
        () if restores(input, step, has_volumes) => Some(Repair::RestoreObjects),
        () if step.clears_stall(id) || restarts_stuck(input, plan, step) => {
            Some(Repair::RestartStuck)
        }
        () if replaces(input, plan, (id, step)) => Some(Repair::ReplaceMember),
        () if matches!(input.operation, Operation::Expand(_)) => {
            matches!(step.action, Action::Expand { .. }).then_some(Repair::ExpandVolumes)
        }
        () if renews(step, &renewing) => Some(Repair::RenewCertificates),
        () => separates(input, plan, (id, step)).then_some(Repair::SeparateReplicas),
    };
    plan.steps.iter().filter_map(|(id, step)| Some((id.clone(), classify(id, step)?))).collect()
}

/// True if a step writes exactly the manifest that an earlier apply wrote. Secrets are excluded, because their content is lost,
/// and so is storage.
fn restores(input: &PlanInput<'_>, step: &Step, has_volumes: bool) -> bool {
    let (Action::Create { object, .. } | Action::Update { object, .. }) = &step.action else {
        return false;
    };
    let is_restorable = match object.kind {
        Kind::StatefulSet => has_volumes,
        Kind::Secret => false,
        kind => kind.info().phase == KindPhase::Support,
    };
    let item = input
        .observed
        .inventory
        .as_ref()
        .and_then(|it| it.items.get(object))
        .filter(|_| is_restorable);
    let applied = item.zip(input.desired.objects.get(object));
    // Some steps write a temporary manifest, such as one with another seed address.
    let is_temporary = matches!(&step.action, Action::Update { manifest, .. } if applied.is_some_and(|(_, it)| it.manifest != *manifest));
    !is_temporary
        && applied
            .is_some_and(|(item, it)| item.is_expected() && item.is_last_applied(&it.manifest))
}

/// Returns the pod that a step restarts, unless the restart causes downtime.
fn restarted_pod(step: &Step) -> Option<&ObjectKey> {
    let (Action::Delete { object, .. } | Action::Restart { pod: object, .. }) = &step.action else {
        return None;
    };
    let is_restart = matches!(step.until, Until::MemberRejoined { .. } | Until::Database { .. })
        && step.risk <= Risk::Restarts
        || matches!(step.until, Until::Recreated { .. }) && step.risk == Risk::Restarts;
    (object.kind == Kind::Pod && is_restart).then_some(object)
}

/// True if a restart gives a pod nothing new: its StatefulSet does not change, and no rollout is unfinished.
fn keeps_template(input: &PlanInput<'_>, plan: &Plan, pod: &ObjectKey) -> bool {
    let pool = names::set_of_pod(pod).and_then(|set| input.desired.pool_of(&set));
    pool.is_some_and(|(_, _, pool)| {
        !plan.changes.contains_key(&pool.stateful_set) && !members::is_rolling(input, pool)
    })
}

/// True if a step restarts a member that is down while its database responds.
fn restarts_stuck(input: &PlanInput<'_>, plan: &Plan, step: &Step) -> bool {
    let is_down =
        |it: &Expect| matches!(it, Expect::NotReady { .. } | Expect::MemberUnreachable { .. });
    restarted_pod(step).is_some_and(|pod| {
        let cluster = names::set_of_pod(pod).and_then(|set| input.desired.pool_of(&set));
        step.expects.iter().any(is_down)
            && input.observed.objects.get(pod).is_some_and(|it| input.operation.restarts(it.uid()))
            && cluster.is_some_and(|(name, ..)| input.observed.topology(name).is_some())
            && keeps_template(input, plan, pod)
    })
}

/// True if a step removes the member that the request declares lost, or that member's pod or PVCs.
fn replaces(input: &PlanInput<'_>, plan: &Plan, (id, step): (&StepId, &Step)) -> bool {
    let Some(name) = &plan.replaces else { return false };
    let pod = ObjectKey::namespaced(Kind::Pod, &plan.namespace, name);
    let is_own_claim = |claim: &ObjectKey| input.stack.names.member_of_claim(claim) == Some(name);
    let is_part = match &step.action {
        Action::Execute { member, .. } => *member == pod && step.removes_failed_member(),
        Action::Delete { object, .. }
        | Action::ForceDeletePod { pod: object, .. }
        | Action::Relabel { object, .. } => *object == pod || is_own_claim(object),
        Action::SetReclaim { volume, policy, .. } if policy == "Retain" => input
            .observed
            .objects
            .get(volume)
            .and_then(|it| it.claim_ref())
            .is_some_and(|it| is_own_claim(&it)),
        Action::Update { object, .. } => *id == StepName::SetSeed(object).into(),
        _ => false,
    };
    is_part && input.is_declared_lost(&pod)
}

/// Returns a cluster's certificate Secret and StatefulSets, if new certificates are the only change to them.
fn renewed_objects<'a>(
    input: &PlanInput<'_>,
    plan: &'a Plan,
    name: &str,
    cluster: &DesiredCluster,
) -> Vec<&'a ObjectKey> {
    let secret = input.stack.clusters.get(name).and_then(|it| certificates::key(input.stack, it));
    let keys = cluster.pools.iter().map(|pool| &pool.stateful_set).chain(&secret);
    let changes: Vec<_> = keys.filter_map(|key| plan.changes.get_key_value(key)).collect();
    let is_renewal = |key: &ObjectKey, path: &str| {
        let has = |names: &[&str]| names.iter().any(|it| path.contains(&format!("[\"{it}\"]")));
        match key.kind {
            Kind::Secret => {
                input.observed.expiring.contains_key(key)
                    && has(&[
                        ANNOTATION_CERTIFICATES,
                        ANNOTATION_RENEWED,
                        ANNOTATION_PREVIOUS_EXPIRY,
                    ])
            }
            _ => {
                path.contains(TLS_ANNOTATIONS)
                    || has(&[
                        ANNOTATION_CERTIFICATES,
                        ANNOTATION_PENDING_RESTART,
                        ANNOTATION_ONLINE_REVISIONS,
                    ])
            }
        }
    };
    let only_renews = changes.iter().all(|(key, change)| {
        change.operation == ChangeOperation::Update
            && change.fields.iter().all(|it| is_renewal(key, &it.path))
            && change.fields.iter().any(|it| {
                it.path.contains(TLS_ANNOTATIONS) || it.path.contains(ANNOTATION_CERTIFICATES)
            })
    });
    let is_settled = || !cluster.pools.iter().any(|pool| members::is_rolling(input, pool));
    if only_renews && is_settled() {
        changes.into_iter().map(|(key, _)| key).collect()
    } else {
        Vec::new()
    }
}

fn renews(step: &Step, renewing: &BTreeSet<&ObjectKey>) -> bool {
    match &step.action {
        Action::Update { object, .. } => renewing.contains(object),
        _ => restarted_pod(step)
            .and_then(names::set_of_pod)
            .is_some_and(|set| renewing.contains(&set)),
    }
}

/// True if a step moves a replica or a pod away from another one, as `spread` requires.
fn separates(input: &PlanInput<'_>, plan: &Plan, (id, step): (&StepId, &Step)) -> bool {
    if let Action::Execute { database, .. } = &step.action {
        let name = &database.cluster;
        let is_move = matches!(
            step.until,
            Until::Database { fact: DatabaseCondition::ReplicasOn { .. }, .. }
        );
        let is_limit = [StepName::LimitMigration(name), StepName::ResetMigration(name)]
            .map(StepId::from)
            .contains(id);
        return (is_move || is_limit)
            && plan.impacts.iter().any(|it| it.separates && it.cluster == plan.called(name));
    }
    restarted_pod(step).is_some_and(|pod| {
        input
            .observed
            .objects
            .get(pod)
            .is_some_and(|it| input.desired.pods_to_move.contains(it.uid()))
            && keeps_template(input, plan, pod)
    })
}
