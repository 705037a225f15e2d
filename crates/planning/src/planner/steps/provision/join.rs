//! Waits until a database lists the members of its pools as running.

use std::collections::BTreeSet;

use db_engine::cluster::Role;
use db_engine::drivers::driver;
use db_engine::engine::host;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::names;
use tsinfra_model::observed::{DatabaseView, LiveObject};
use tsinfra_model::plan::remedy::MemberFix;

use crate::desired::{DesiredCluster, DesiredPool};
use crate::planner::draft::{PlanDraft, ready_id};
use crate::planner::facts::databases::database::{
    is_queryable, {self},
};
use crate::planner::facts::membership::members::{
    is_rolled_out, {self},
};
use crate::planner::facts::objects::nodes;
use crate::planner::input::PlanInput;
use crate::planner::steps::provision::partial_join::skip_lost_members;
use crate::planner::steps::waits::{
    wait_rolled_out, {self},
};

/// Adds waits for members that are not running yet, for example after an interrupted apply, so that the plan is not reported as
/// empty. Members on failed nodes are excluded.
pub fn wait_for_starting_members(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    (name, cluster): (&str, &DesiredCluster),
) {
    for pool in cluster.pools.iter().filter(|pool| !is_rolled_out(input, pool)) {
        let exists = input.observed.objects.contains_key(&pool.stateful_set);
        if !exists
            || nodes::has_quorum_despite_failed_nodes(input, pool)
            || skip_lost_members(input, plan, (name, cluster), pool)
        {
            continue;
        }
        note_unlisted(input, plan, name, pool);
        let is_queryable = pool.role != Role::Control || is_queryable(input, name, cluster);
        let because = "some members of the pool are not running";
        if !plan.steps.contains(&ready_id(&pool.stateful_set)) {
            wait_rolled_out(plan, pool, pool.replicas(), because, BTreeSet::new());
        }
        if is_queryable {
            waits::wait_joined(input, plan, name, pool, because);
        }
    }
}

/// Suggests replacing a control member whose pod runs but that the database does not list. An IoTDB 2.0.1-beta ConfigNode can
/// stay unlisted permanently after a first start on an overloaded node.
fn note_unlisted(input: &PlanInput<'_>, plan: &mut PlanDraft, cluster: &str, pool: &DesiredPool) {
    let view = input.observed.databases.get(cluster);
    if pool.role != Role::Control || !matches!(view, Some(DatabaseView::Available(_))) {
        return;
    }
    for member in members::for_pool(input, cluster, pool).filter(|member| member.listed.is_none()) {
        // A member that has never run may still be starting.
        let was_member = member.claim_with_member_id().is_some();
        if member.pod.is_some_and(|pod| pod.is_ready() || was_member) {
            let name = &member.key.name;
            let text = format!(
                "Pod {name} exists, but the database does not list it as a member. If this persists, run `tsinfra \
                 replace STACK {name}` to replace it with an empty member."
            );
            plan.findings.note_remedy(name, MemberFix::Replace, text);
        }
    }
}

/// Suggests restarting the leader if a voting member stays unready after a power loss. The leader keeps using the member's old
/// address until it restarts, or until TCP times out after 15 minutes. Both were seen with IoTDB 2.0.1-beta.
pub fn note_unreachable_voter(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &str,
    pool: &DesiredPool,
) {
    let view = input.observed.databases.get(cluster);
    let Some(DatabaseView::Available(topology)) = view.filter(|_| pool.role == Role::Control)
    else {
        return;
    };
    let declared = input.stack.clusters.get(cluster);
    if !declared.is_some_and(|declared| driver(declared.engine).info().leader_caches_addresses) {
        return;
    }
    let leader = topology.voters.iter().find(|(_, voter)| voter.is_leader);
    let Some(leader) = leader.map(|(address, _)| host(address)) else { return };
    let pods = (0..pool.replicas()).map(|ordinal| names::pod(&pool.stateful_set, ordinal));
    let live = |pod: &ObjectKey| input.observed.objects.get(pod);
    let unready: Vec<ObjectKey> =
        pods.filter(|pod| !live(pod).is_some_and(LiveObject::is_ready)).collect();
    // With a second voter down, restarting the leader would lose the quorum.
    let [pod] = unready.as_slice() else { return };

    // Restarting the leader also loses the quorum if the voter's node is still down. An unreadable Node counts as down.
    let is_on_ready_node = |live: &&LiveObject| {
        let host_node = live.as_pod().node_name().and_then(|node| input.observed.node(node));
        !live.is_terminating() && host_node.flatten().is_some_and(LiveObject::is_ready)
    };
    let since = live(pod).filter(is_on_ready_node).and_then(|live| live.as_pod().started_at());
    let was_member = names::ordinal(pod).is_some_and(|ordinal| {
        input.observed.member(cluster, &pool.stateful_set, ordinal).claim_with_member_id().is_some()
    });
    if let Some(since) = since.filter(|_| was_member && pod.name != leader && pool.replicas() > 2) {
        plan.findings.note(format!(
            "{} has been running since {since} but is not ready. If the member's node lost power, the leader {leader} \
             may keep using the pod's old address for 15 minutes or longer. To fix this, run `kubectl -n {} \
             delete pod {leader}`.",
            pod.name, input.stack.namespace
        ));
    }
}

/// Adds waits for pools whose pods are ready but which the database does not report as running. The cause is an interrupted apply
/// or a lost member.
pub fn wait_for_missing_members(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    name: &str,
    cluster: &DesiredCluster,
) {
    let is_bootstrapped = database::inventory_id(input, name).is_some();
    let view = input.observed.databases.get(name);
    for pool in cluster.pools.iter().filter(|pool| is_rolled_out(input, pool)) {
        let missing = match view {
            Some(DatabaseView::Available(topology)) => {
                pool.addresses.iter().any(|address| topology.running(address).is_err())
            }
            // Without a topology, treat the members of every data pool as missing.
            _ => pool.role != Role::Control,
        };
        if missing {
            note_unlisted(input, plan, name, pool);
            let because = "the pool's pods are ready, but the database does not report all of them as running";
            waits::wait_joined(input, plan, name, pool, because);
        }
    }
    if !cluster.pools.iter().all(|pool| is_rolled_out(input, pool)) {
        return;
    }
    match view {
        Some(DatabaseView::Available(topology))
            if topology.busy.is_empty() && topology.all_running() =>
        {
            // Running moves finish automatically, so only an idle database gets this note.
            let mut problems = topology.out_of_sync.iter().chain(&topology.leaderless);
            if let Some(first) = problems.next() {
                let more = match problems.count() {
                    0 => String::new(),
                    more => format!(" (and {more} more)"),
                };
                let cluster_address = input.stack.cluster_address(name);
                plan.findings.note(format!(
                    "Some replicas in {cluster_address} are out of sync: {first}{more}. If this persists, the member has lost its \
                     data (for example, because its volume was replaced), and the database will not restore it \
                     automatically. To rebuild the member, delete its PVC and its pod, then run `tsinfra \
                     replace`."
                ));
            }
        }
        Some(DatabaseView::Unreachable { why }) if is_bootstrapped => {
            let cluster_address = input.stack.cluster_address(name);
            let name = cluster_address.name();
            plan.findings
                .note(format!("The database of cluster `{name}` does not respond: {why}."));
        }
        _ => {}
    }
}
