//! Checks whether a quota that rejects an additional pod still allows a rolling restart, in which each deleted pod frees quota.

use std::collections::BTreeMap;

use serde_json::Value;
use tsinfra_model::k8s::views::{ContainerView, PodView};
use tsinfra_model::observed::LiveObject;
use tsinfra_model::stack::quantity::Quantity;

/// The start of the API server's quota error. The quota's name follows, then the requested, used and limited amounts by resource
/// (`pkg/admission/plugin/resourcequota/controller.go` in k8s.io/apiserver 0.36.3).
pub const EXCEEDED: &str = "exceeded quota: ";

/// True if `why` is a quota error that disappears when `members` new pods replace the `present` pods one at a time. Also true if
/// the error's amounts cannot be parsed, because a restart normally needs no extra quota.
pub fn fits_after_restart(why: &str, present: &[&LiveObject], members: u32) -> bool {
    let Some((_, message)) = why.split_once(EXCEEDED).filter(|_| !present.is_empty()) else {
        return false;
    };
    let Some([requested, used, limited]) = amounts(message) else { return true };
    limited.iter().all(|(resource, limit)| {
        let amount_in =
            |amounts: &BTreeMap<&str, u128>| amounts.get(resource).copied().unwrap_or(0);
        let freed = present.iter().map(|pod| pod_usage(&pod.value, resource));
        let min_freed = freed.clone().min().unwrap_or(0);
        let after_one = (amount_in(&used) + amount_in(&requested)).saturating_sub(min_freed);
        let all = amount_in(&used) + amount_in(&requested) * u128::from(members);
        after_one.max(all.saturating_sub(freed.sum())) <= *limit
    })
}

/// Parses the requested, used and limited amounts from a ResourceQuota error, by resource, in thousandths of a unit.
fn amounts(message: &str) -> Option<[BTreeMap<&str, u128>; 3]> {
    let (_, message) = message.split_once(", requested: ")?;
    let (requested, message) = message.split_once(", used: ")?;
    let (used, limited) = message.split_once(", limited: ")?;
    Some([
        parse_resource_list(requested)?,
        parse_resource_list(used)?,
        parse_resource_list(limited)?,
    ])
}

fn parse_resource_list(list: &str) -> Option<BTreeMap<&str, u128>> {
    let amounts = list.split(',').map(|entry| {
        let (resource, amount) = entry.split_once('=')?;
        Some((resource, amount.parse::<Quantity>().ok()?.milli().into()))
    });
    amounts.collect()
}

/// A pod's usage of a quota resource, in thousandths. Init containers other than sidecars finish before the main containers
/// start.
fn pod_usage(pod: &Value, resource: &str) -> u128 {
    if matches!(resource, "pods" | "count/pods") {
        return 1000;
    }
    let (kind, name) = match resource.split_once('.') {
        Some((kind @ ("requests" | "limits"), name)) => (kind, name),
        _ => ("requests", resource),
    };
    let container_usage = |container: ContainerView<'_>| -> u128 {
        let amount = container.resource(kind, name);
        amount
            .and_then(|amount| amount.parse::<Quantity>().ok())
            .map_or(0, |amount| amount.milli().into())
    };
    let (sidecars, init_containers): (Vec<_>, Vec<_>) = PodView(pod)
        .init_containers()
        .partition(|container| container.restart_policy() == Some("Always"));
    let run: u128 = PodView(pod).containers().chain(sidecars).map(container_usage).sum();
    init_containers.into_iter().map(container_usage).fold(run, u128::max)
}
