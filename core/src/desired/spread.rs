//! How strictly a pool's members are spread over machines: a spread is demanded as long as none is kept from its
//! volumes by that.

use std::collections::BTreeMap;

use super::storage::{self, Hosts, hostname};
use crate::object::{Kind, ObjectKey};
use crate::observed::{LiveObject, Observed};
use crate::stack::{Pool, Stack, Tier, TierKind};

/// What a pod does that cannot be placed on a machine of its own: it shares one.
const PREFERRED: &str = "ScheduleAnyway";

/// What a pod of a pool does that cannot be spread (`whenUnsatisfiable`).
pub(super) fn of(
    stack: &Stack,
    observed: &Observed,
    (pool, set): (&Pool, &ObjectKey),
    hosts: &Hosts,
) -> &'static str {
    let is_preferred = is_preferred_already(observed, set)
        || shares_machines(stack, pool, hosts)
        || is_kept_from_volumes(observed, pool, set);
    if is_preferred { PREFERRED } else { "DoNotSchedule" }
}

/// Whether the live set only prefers a spread already. It is left at that: to demand it again would
/// restart every member, and move none.
fn is_preferred_already(observed: &Observed, set: &ObjectKey) -> bool {
    let Some(live) = observed.objects.get(set) else { return false };
    let spread = "/spec/template/spec/topologySpreadConstraints/0/whenUnsatisfiable";
    live.text(spread) == Some(PREFERRED)
}

/// Whether a pool's local tiers have fewer hosts in common than it has members: then not all can have a machine
/// of their own, and a spread that is demanded would keep a member from coming back to its volumes.
fn shares_machines(stack: &Stack, pool: &Pool, hosts: &Hosts) -> bool {
    let is_declared = |tier: &&Tier| matches!(tier.kind, TierKind::Local(_));
    let tiers = pool.storage().filter_map(|(_, storage)| stack.storage.get(&storage.tier));
    hosts.fewer_than(pool.nodes as usize, tiers.filter(is_declared)).is_some()
}

/// Whether the volumes of members are where a demanded spread lets them not come back to: on a machine that has two more
/// of them than another one, as after a member was replaced while a machine was away. Machines that are away or closed
/// now count, since they come back.
fn is_kept_from_volumes(observed: &Observed, pool: &Pool, set: &ObjectKey) -> bool {
    let may_take = |node: &LiveObject| {
        pool.pod.node_selector.iter().all(|(name, value)| node.label(name) == Some(value))
    };
    let is_open = |host: &String| {
        observed
            .objects
            .nodes_called(host)
            .any(|(key, node)| may_take(node) && hostname(key, node) == *host)
    };
    let mut members: BTreeMap<String, usize> = BTreeMap::new();
    for ordinal in 0..pool.nodes {
        let claims = pool.storage().map(|(content, _)| ObjectKey::claim_of(set, content, ordinal));
        let machine = claims.filter_map(|it| storage::machine_of_claim(observed, &it)).next();
        let host = machine.and_then(|machine| storage::host_called(observed, machine));
        if let Some(host) = host.filter(is_open) {
            *members.entry(host).or_default() += 1;
        }
    }
    let Some(most) = members.values().max().filter(|most| **most > 1) else { return false };
    let mut nodes = observed.of_kind(Kind::Node).filter(|(_, node)| may_take(node));
    nodes.any(|(key, node)| most - members.get(&hostname(key, node)).unwrap_or(&0) > 1)
}
