//! Checks that Kubernetes admits a plan's new pods. Kubernetes accepts a StatefulSet even if it rejects the pods later, so one
//! pod of each affected pool gets a dry run.
//!
//! A ResourceQuota still counts the pods that a restart replaces, so the `quota` module rechecks a rejection without them.

pub mod quota;
pub mod fix;

use serde_json::json;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::k8s::views::StatefulSetView;
use tsinfra_model::observed::{LiveObject, Observed};
use tsinfra_model::plan::rule::Rule;
use tsinfra_model::stack::Stack;
use tsinfra_model::world::{DryRunRequest, Preview};

use crate::desired::pod::member_pod;
use crate::desired::{Desired, DesiredObject};
use crate::planner::facts::objects::ownership::can_modify;
use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;
use crate::planner::rules::objects::admission::quota::EXCEEDED;

/// A placeholder owner UID for a StatefulSet that does not exist yet. A dry run never stores it.
const PLACEHOLDER_UID: &str = "00000000-0000-0000-0000-000000000000";

/// A pool that gets new pods because it is new, its template changes, or it scales out.
pub struct PoolWithNewPods<'a> {
    pub set: &'a ObjectKey,
    wanted: &'a DesiredObject,
    live: Option<&'a LiveObject>,
    /// True if the new pods replace the pool's existing pods, and false if they are only added to them.
    replace: bool,
}

impl PoolWithNewPods<'_> {
    /// Returns an unused ordinal for a dry-run pod: the first one without a pod, counting up from the current replica count.
    fn free_ordinal(&self, observed: &Observed) -> u64 {
        let members = self.live.and_then(|live| live.as_set().replicas());
        let members = members.and_then(|replicas| u64::try_from(replicas).ok()).unwrap_or(0);
        let is_free =
            |ordinal: &u64| !observed.objects.contains_key(&member_pod::key(self.set, *ordinal));
        (members..).find(is_free).unwrap_or(members)
    }

    fn dry_run_request(&self, observed: &Observed) -> DryRunRequest {
        let ordinal = self.free_ordinal(observed);
        let (object, mut manifest) =
            member_pod::from_stateful_set(self.set, &self.wanted.manifest, ordinal);
        // Admission policies may check a pod's owner. `blockOwnerDeletion` is omitted, because it requires an extra permission.
        manifest["metadata"]["ownerReferences"] = json!([{
            "apiVersion": Kind::StatefulSet.api_version(),
            "kind": Kind::StatefulSet.as_str(),
            "name": self.set.name,
            "uid": self.live.map_or(PLACEHOLDER_UID, LiveObject::uid),
            "controller": true,
        }]);
        DryRunRequest { object, manifest, uid: None, force: false }
    }

    fn refuse(&self, input: &PlanInput<'_>, found: &mut Findings, why: &str) {
        let Some(pool) = input.model.pool(self.set) else { return };
        let present: Vec<&LiveObject> = if self.replace {
            input.observed.pods_of(self.set).map(|(_, pod)| pod).collect()
        } else {
            Vec::new()
        };
        if quota::fits_after_restart(why, &present, pool.replicas()) {
            return;
        }
        if why.contains(EXCEEDED) && may_free_quota(input, self.set) {
            found.note_for([self.set], format!(
                "Kubernetes would currently reject the pods of {} ({why}). This plan deletes or replaces other pods, \
                 which may free enough quota. If too little quota is freed, the new members cannot start.",
                &pool.address
            ));
            return;
        }
        found.block(
            &pool.address,
            Rule::Refused,
            format!("Kubernetes would reject the pods of this pool: {why}"),
            fix::for_rejection(why, pool.cluster.engine, &input.stack.namespace),
        );
    }
}

pub fn pools_with_new_pods<'a>(
    stack: &Stack,
    desired: &'a Desired,
    observed: &'a Observed,
) -> Vec<PoolWithNewPods<'a>> {
    let sets = desired.objects.iter().filter(|(key, _)| key.kind == Kind::StatefulSet);
    let pools = sets.filter_map(|(set, wanted)| {
        let live = observed.objects.get(set);
        let Some(existing) = live else {
            return Some(PoolWithNewPods { set, wanted, live, replace: true });
        };
        let is_template_path = |path: &String| path.starts_with(".spec.template");
        let replace = wanted.changed_fields(existing).iter().any(is_template_path);
        let members = StatefulSetView(&wanted.manifest).replicas();
        let scales_out = members > existing.as_set().replicas();
        let gets_new_pods = (replace || scales_out) && can_modify(stack, observed, set, existing);
        gets_new_pods.then_some(PoolWithNewPods { set, wanted, live, replace })
    });
    pools.collect()
}

/// The pods to dry-run. Empty if the namespace does not exist yet, because its policies are unknown.
pub fn dry_run_requests(
    stack: &Stack,
    desired: &Desired,
    observed: &Observed,
) -> Vec<DryRunRequest> {
    let namespace =
        observed.objects.get(&ObjectKey::cluster_scoped(Kind::Namespace, &stack.namespace));
    if namespace.is_none_or(LiveObject::is_terminating) {
        return Vec::new();
    }
    pools_with_new_pods(stack, desired, observed)
        .iter()
        .map(|pool| pool.dry_run_request(observed))
        .collect()
}

/// Refuses pools whose pods Kubernetes would reject.
pub fn check(input: &PlanInput<'_>) -> Findings {
    let mut found = Findings::default();
    for pool in pools_with_new_pods(input.stack, input.desired, input.observed) {
        let pod = member_pod::key(pool.set, pool.free_ordinal(input.observed));
        match input.previews.get(&pod).map(|previewed| &previewed.result) {
            Some(Preview::Rejected(why)) => pool.refuse(input, &mut found, why),
            Some(Preview::Unchecked(why)) => found.note(format!(
                "Could not check whether namespace `{}` admits the database pods: {why}.",
                input.stack.namespace
            )),
            // A pod of this name exists, so admission accepts such pods.
            Some(Preview::Stale(_) | Preview::Stored(_) | Preview::Conflict(_)) | None => {}
        }
    }
    found
}

/// Whether the plan deletes or replaces pods of other pools, which may free quota.
fn may_free_quota(input: &PlanInput<'_>, set: &ObjectKey) -> bool {
    let pools = pools_with_new_pods(input.stack, input.desired, input.observed);
    let restarts = pools.iter().any(|pool| pool.replace && pool.live.is_some() && pool.set != set);
    let mut sets = input
        .observed
        .of_kind(Kind::StatefulSet)
        .filter(|(key, live)| *key != set && can_modify(input.stack, input.observed, key, live));
    restarts
        || sets.any(|(key, live)| {
            let wanted = input.desired.objects.get(key);
            let members = wanted.and_then(|object| StatefulSetView(&object.manifest).replicas());
            members.unwrap_or(0) < live.as_set().replicas().unwrap_or(0)
        })
}
