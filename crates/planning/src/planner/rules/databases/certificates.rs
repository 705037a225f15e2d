//! TLS rules. A cluster cannot mix members with and without certificates, and running members trust
//! only their existing CA.

use std::collections::BTreeSet;

use serde_json::Value;
use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER, ObjectKey};
use tsinfra_model::k8s::views::StatefulSetView;
use tsinfra_model::observed::certificates;
use tsinfra_model::plan::ChangeOperation;
use tsinfra_model::plan::fix::KubectlCall;
use tsinfra_model::plan::rule::Rule;

use crate::desired::certificates as desired;
use crate::model::cluster::ClusterModel;
use crate::planner::facts::databases::certificates::is_down_after_expiry;
use crate::planner::facts::objects::ownership;
use crate::planner::findings::{Changes, Findings};
use crate::planner::input::PlanInput;

/// Refuses TLS changes that would partition a running cluster.
pub fn check(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> Findings {
    let mut found = Findings::default();
    let Some(key) = cluster.engine.info().insecure_key else { return found };
    let Some(has_tls) = is_tls_enabled(cluster) else { return found };
    // The fix must stop all members, because any that kept running would reject the restarted ones.
    let all = cluster.roster.stateful_sets();
    let sets: Vec<&str> = all.map(|(key, _)| key.name.as_str()).collect();
    let secret = desired::key(input.stack, cluster.declared);
    let address = &cluster.address;
    match secret {
        Some(_) if !has_tls => found.block(
            address,
            Rule::Immutable,
            "cannot enable TLS on an existing cluster. The existing members run without \
             certificates and would reject members that use them",
            format!("restore `{key} = true`, or declare a new cluster and migrate the data"),
        ),
        None if has_tls => found.block(
            address,
            Rule::Immutable,
            "cannot disable TLS on an existing cluster. The existing members use certificates and \
             would reject members without them",
            format!("remove `{key}`, or declare a new cluster and migrate the data"),
        ),
        Some(secret) if !input.observed.objects.contains_key(&secret) => found.block(
            &secret,
            Rule::Credentials,
            "the Secret does not exist, and the running members trust only certificates signed by \
             the CA key that it contained",
            format!(
                "restore the Secret from a backup. If you have no backup, run `{kubectl}` and \
                 apply again. Deleting the StatefulSets causes downtime until all members have \
                 restarted on their volumes with new certificates",
                kubectl = input
                    .kubectl(KubectlCall::Other(format!("delete statefulset {}", sets.join(" "))))
            ),
        ),
        _ => {}
    }
    found
}

/// Whether an existing cluster uses certificates. `None` if it has no StatefulSet.
fn is_tls_enabled(cluster: &ClusterModel<'_>) -> Option<bool> {
    let template = cluster.pools.iter().find_map(|pool| desired::template(&pool.live?.value))?;
    Some(certificates::issue(template) > 0)
}

/// Warns that a cluster re-created from its retained data will have new certificates.
pub fn warn_deleted(input: &PlanInput<'_>, changes: &Changes) -> Findings {
    let mut found = Findings::default();
    let has_change = |key: &ObjectKey, kind: Kind, operation: ChangeOperation| {
        key.kind == kind && changes.get(key).is_some_and(|change| change.operation == operation)
    };
    let clusters_with = |kind: Kind, operation: ChangeOperation| -> BTreeSet<&str> {
        let all = ownership::owned(input).filter(|(key, _)| has_change(key, kind, operation));
        all.filter_map(|(_, live)| live.label(LABEL_CLUSTER)).collect()
    };
    let deleted = clusters_with(Kind::Secret, ChangeOperation::Delete);
    let kept = clusters_with(Kind::PersistentVolumeClaim, ChangeOperation::Keep);
    let both: Vec<String> = deleted.intersection(&kept).map(|name| (*name).to_owned()).collect();
    for cluster in both {
        found.note(format!(
            "This plan deletes the certificates of {} but keeps its data. If you create the \
             cluster again, its clients will need the new `ca.crt`.",
            input.stack.cluster_address(&cluster)
        ));
    }
    found
}

pub fn report_renewal(input: &PlanInput<'_>) -> Findings {
    let mut found = Findings::default();
    for cluster in &input.model.clusters {
        let Some(key) = desired::key(input.stack, cluster.declared) else { continue };
        if is_down_after_expiry(input, cluster.name) {
            found.merge(refuse_upgrade(cluster));
            found.note_for(
                cluster.sets(),
                format!(
                    "Warning: the members of {} have expired certificates, and the database does \
                     not respond. This plan restarts all those members at once with new \
                     certificates. The downtime lasts until a majority has recovered.",
                    cluster.address
                ),
            );
        } else if let Some(expiry) = input.observed.expiring.get(&key) {
            let has_expired =
                cluster.roster.pods().any(|(pod, _)| input.observed.expired.contains(pod));
            let verb = if has_expired { "expired" } else { "expire" };
            found.note(format!(
                "The certificates in {key} {verb} at {expiry}. This plan renews the certificates \
                 and performs a rolling restart."
            ));
        }
    }
    found
}

/// Refuses a change of the image tag during the renewal of expired certificates. The checks before
/// an upgrade need a response from the database.
fn refuse_upgrade(cluster: &ClusterModel<'_>) -> Findings {
    fn tag(set: &Value) -> Option<&str> {
        Some(StatefulSetView(set).template().main_container()?.image()?.rsplit_once(':')?.1)
    }
    let mut found = Findings::default();
    if cluster
        .pools
        .iter()
        .any(|pool| pool.live.is_some_and(|live| tag(&live.value) != tag(pool.manifest)))
    {
        let reason =
            "cannot check the upgrade while expired certificates keep the database from responding";
        let help =
            "revert `version` and `image`, and apply to renew the certificates. Then upgrade";
        found.block(&cluster.address, Rule::Upgrade, reason, help);
    }
    found
}
