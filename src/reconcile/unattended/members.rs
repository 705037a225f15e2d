//! The conditions of members that an unattended run recognizes: stuck, without a Node, or short of space.

use std::collections::BTreeSet;

use crate::desired::{DesiredCluster, storage};
use crate::inventory::control::Control;
use crate::inventory::history::{CommandKind, History};
use crate::k8s::object::{Kind, ObjectKey};
use crate::observed::{LiveObject, Member, Observed};
use crate::planner::facts::databases::replication::{lag, unrepaired};
use crate::stack::quantity::Quantity;
use crate::survey::StackSurvey;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ailment {
    /// The member's process is running on a healthy node, but has stopped responding.
    Stuck,
    /// The Node of the member's volume was deleted.
    Lost,
}

/// The only member of its cluster that is down.
pub(super) struct AilingMember<'a> {
    pub(super) ailment: Ailment,
    pub(super) cluster: &'a DesiredCluster,
    pub(super) name: String,
    /// Identifies this occurrence. A restarted or replaced member has a different key.
    pub(super) key: String,
}

fn members<'a>(
    observed: &'a Observed,
    cluster: &'a DesiredCluster,
) -> impl Iterator<Item = Member<'a>> {
    cluster.pools.iter().flat_map(move |pool| {
        (0..pool.replicas()).map(move |ordinal| {
            observed.member(&cluster.database.cluster, &pool.stateful_set, ordinal)
        })
    })
}

/// Returns the members that are down, or `None` if the database does not respond.
fn down_members<'a>(
    observed: &'a Observed,
    cluster: &'a DesiredCluster,
) -> Option<Vec<Member<'a>>> {
    let topology = observed.topology(&cluster.database.cluster)?;
    let is_up = |member: &Member<'_>| {
        member.is_serving()
            && member
                .listed
                .is_some_and(|(address, _)| topology.running(address).is_ok() && !topology.is_unreachable(address))
    };
    Some(members(observed, cluster).filter(|member| !is_up(member)).collect())
}

/// Returns the members that a restart or a replacement would fix. The database must respond, and all other members must be
/// healthy: several failures at once have a common cause, which no such repair removes.
pub(super) fn ailing(
    StackSurvey { desired, observed, .. }: &StackSurvey,
) -> impl Iterator<Item = AilingMember<'_>> {
    desired.clusters.values().filter_map(|cluster| {
        let [member] = <[Member<'_>; 1]>::try_from(down_members(observed, cluster)?).ok()?;
        let lost = member.claims.iter().find(|(claim, _)| is_node_deleted(observed, claim));
        let (ailment, uid) = match lost {
            Some((_, claim)) => (Ailment::Lost, claim.uid()),
            None => (
                Ailment::Stuck,
                member.pod.filter(|pod| is_stuck(observed, cluster, &member, pod))?.uid(),
            ),
        };
        Some(AilingMember {
            ailment,
            cluster,
            key: format!("{}/{uid}", member.key.name),
            name: member.key.name,
        })
    })
}

fn is_node_deleted(observed: &Observed, claim: &ObjectKey) -> bool {
    let are_nodes_known = observed.of_kind(Kind::Node).next().is_some();
    storage::node_of_claim(observed, claim)
        .is_some_and(|node| are_nodes_known && observed.objects.nodes_named(node).next().is_none())
}

/// A member that is starting may be replaying its log, and the kubelet already restarts one that crashes. Neither is stuck.
fn is_stuck(
    observed: &Observed,
    cluster: &DesiredCluster,
    member: &Member<'_>,
    pod: &LiveObject,
) -> bool {
    let node = pod.as_pod().node_name().and_then(|name| observed.node(name).flatten());
    let topology = observed.topology(&cluster.database.cluster);
    node.is_some_and(LiveObject::is_ready)
        && !pod.is_terminating()
        && !pod.is_crash_looping()
        && (pod.is_ready() || pod.has_lost_readiness())
        && topology
            .zip(member.listed)
            .is_some_and(|(topology, (address, _))| topology.is_unreachable(address))
}

/// Returns whether all replicas of a cluster are known to be in sync, or `None` if a member is down.
pub(super) fn is_in_sync(
    StackSurvey { observed, .. }: &StackSurvey,
    cluster: &DesiredCluster,
) -> Option<bool> {
    let topology = observed.topology(&cluster.database.cluster)?;
    down_members(observed, cluster)?.is_empty().then(|| {
        let lag = lag(observed, &cluster.database).unwrap_or_default();
        topology.busy_reason().is_none()
            && topology.out_of_sync.is_empty()
            && lag.stalled.is_empty()
            && lag.unknown.is_empty()
            && lag.unmetered.is_empty()
            && unrepaired(observed, &cluster.database).is_empty()
    })
}

/// Returns the names of a cluster's members that are down. If the database does not respond, only their pods count.
pub(super) fn down_names(observed: &Observed, cluster: &DesiredCluster) -> Vec<String> {
    let down = down_members(observed, cluster)
        .unwrap_or_else(|| members(observed, cluster).filter(|member| !member.is_serving()).collect());
    down.into_iter().map(|member| member.key.name).collect()
}

/// Returns the clusters that a person may have stopped. The mark of a stop is deleted with the StatefulSets, so earlier checks and
/// the history decide about a cluster that has none.
pub(super) fn possibly_stopped(
    StackSurvey { stack, desired, observed, .. }: &StackSurvey,
    control: &Control,
    history: &History,
) -> BTreeSet<String> {
    let checked = control.heartbeat.as_ref().map_or(0, |heartbeat| heartbeat.checked_after);
    let has_stop =
        history.runs.iter().any(|run| run.id > checked && run.command_kind() == CommandKind::Stop);
    let is_stopped = |name: &&String| match observed.sets_of(name).next() {
        Some(_) => observed.shutdown(&stack.name, name).is_some(),
        None => has_stop || control.stopped.contains(*name),
    };
    desired.clusters.keys().filter(is_stopped).cloned().collect()
}

/// A PVC whose pool sets `max_size`.
pub(super) struct ExpandableClaim<'a> {
    pub(super) key: &'a ObjectKey,
    pub(super) live: &'a LiveObject,
    pub(super) pod: &'a LiveObject,
    pub(super) max_size: Quantity,
}

pub(super) fn expandable_claims(
    StackSurvey { stack, observed, .. }: &StackSurvey,
) -> impl Iterator<Item = ExpandableClaim<'_>> {
    let pools = stack
        .clusters
        .values()
        .flat_map(|cluster| cluster.pools.values().map(move |pool| (cluster, pool)));
    pools.flat_map(move |(cluster, pool)| {
        let set = stack.stateful_set(&cluster.name, &pool.name);
        let volumes = pool.storage().filter_map(|(content, storage)| Some((content, storage.max_size?)));
        let claims =
            volumes.flat_map(|volume| (0..pool.nodes).map(move |ordinal| (volume, ordinal)));
        claims.filter_map(move |((content, max_size), ordinal)| {
            let (key, live) =
                observed.objects.get_key_value(&stack.names.claim(&set, content, ordinal))?;
            Some(ExpandableClaim {
                key,
                live,
                pod: observed.objects.get(&crate::names::pod(&set, ordinal))?,
                max_size,
            })
        })
    })
}
