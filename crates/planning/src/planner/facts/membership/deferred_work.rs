//! What the later stages of a change must do, as far as the rosters show it without a simulation.

use std::collections::BTreeSet;

use db_engine::cluster::{Role, ScaleOut};
use db_engine::database_change::DatabaseCondition;
use db_engine::engine::Rebalancing;
use tsinfra_model::diagnosis::replica::stuck_followers;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::follow_up::DeferredWork;
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::selection::Selection;
use tsinfra_model::plan::step::Until;

use crate::cluster_model::cluster::ClusterModel;
use crate::cluster_model::member::MemberModel;
use crate::cluster_model::pool::PoolModel;
use crate::cluster_model::roster::RosterFilter;
use crate::planner::facts::storage::pvcs::{self, DeletionEffect};
use crate::planner::input::PlanInput;

/// True if the plan's steps can give rise to moves or restarts, although the plan defers nothing.
pub fn may_cause_work(input: &PlanInput<'_>, plan: &Plan) -> bool {
    if *input.operation != Operation::Apply {
        return false;
    }

    let recounted = with_new_replica_counts(input, plan);
    let moves = plan.steps.values().filter(|step| step.moved_group().is_some());
    let with_moves = BTreeSet::from_iter(moves.filter_map(|step| step.database()));

    input.model.clusters.iter().any(|cluster| {
        let may_move = keeps_placement(cluster)
            && (recounted.contains(cluster.name)
                || creates_unspread_groups(plan, cluster)
                || leaves_balance_open(input, plan, cluster, with_moves.contains(cluster.name))
                || places_after_recovery(input, plan, cluster));
        may_move || may_leave_restarts(plan, cluster)
    })
}

/// True if the plan creates a database with its groups, whose replicas the engine places without
/// regard to `spread`.
fn creates_unspread_groups(plan: &Plan, cluster: &ClusterModel<'_>) -> bool {
    let Some(topology) = cluster.topology else { return false };
    if cluster.declared.spread.is_none() || cluster.engine.info().database_keys.groups.is_none() {
        return false;
    }

    let mut steps = plan.steps.values().filter(|step| step.database() == Some(cluster.name));
    steps.any(|step| {
        matches!(&step.until, Until::Database { fact: DatabaseCondition::DatabaseReady { database, .. }, .. }
            if !topology.databases.contains_key(database))
    })
}

/// True if only the next plan can find out whether a running pod must restart.
fn may_leave_restarts(plan: &Plan, cluster: &ClusterModel<'_>) -> bool {
    let is_running = cluster.roster.pods().next().is_some();
    let mut changed =
        cluster.pools.iter().filter(|pool| plan.changes.contains_key(&pool.stateful_set));

    changed.any(|pool| {
        // Only a new StatefulSet's revision shows whether the pods that it adopts are outdated.
        let adopts_pods = pool.orphaned_pods().next().is_some();

        // `spread` moves crowded members only while no pool changes its size.
        let is_resized = pool.live_size() != pool.replicas();
        adopts_pods || is_running && is_resized && cluster.declared.spread.is_some()
    })
}

/// True if members join or leave, and only the next plan can balance the resulting members.
fn leaves_balance_open(
    input: &PlanInput<'_>,
    plan: &Plan,
    cluster: &ClusterModel<'_>,
    has_moves: bool,
) -> bool {
    // A plan moves no group with a stuck replica.
    let skips_groups = !stuck_followers(input.observed, &cluster.database).is_empty();
    if skips_groups && has_moves {
        return true;
    }

    let name = plan.called(cluster.name);
    plan.impacts
        .iter()
        .filter(|impact| impact.cluster == name)
        .any(|impact| !impact.departing.is_empty() || impact.joining > 0 && !has_moves)
}

/// True if members are down, so that only the next plan can place the replicas.
fn places_after_recovery(input: &PlanInput<'_>, plan: &Plan, cluster: &ClusterModel<'_>) -> bool {
    let changes_pools = cluster.sets().any(|set| plan.changes.contains_key(set));
    let Some(topology) = cluster.topology else {
        return changes_pools && input.observed.has_unread_data(cluster.name);
    };

    // A down member hides the placement from a plan that changes a pool.
    if changes_pools {
        return topology.members.values().any(|member| !member.is_reachable());
    }

    // An interrupted scale-out can leave a listed member that is still starting, and then needs its
    // share of the data.
    let filled = cluster.pools.iter().filter(|pool| pool.declared.scale_out != ScaleOut::None);
    filled.flat_map(|pool| &pool.members).any(|member| {
        member.entry.is_some_and(|entry| entry.regions == 0 && !entry.is_reachable())
            && is_awaited(plan, member)
    })
}

fn is_awaited(plan: &Plan, member: &MemberModel<'_>) -> bool {
    plan.steps.values().any(|step| {
        matches!(&step.until, Until::Joined { addresses, .. } if addresses.contains(&member.address))
    })
}

/// True if a restarted storage member can start on a different node. With `spread`, the next plan
/// may then have to move replicas apart.
pub fn may_colocate_replicas(input: &PlanInput<'_>, plan: &Plan) -> bool {
    if *input.operation != Operation::Apply {
        return false;
    }

    let restarted = plan.restarted_members();
    let can_change_node = |member: &MemberModel<'_>| {
        let mut pvcs = member.storage.iter().filter_map(|volume| volume.pvc);
        !pvcs.any(|pvc| pvcs::is_local(input, pvc))
    };

    let clusters = input.model.clusters.iter();
    let spread = clusters.filter(|cluster| cluster.declared.spread.is_some());
    spread
        .filter(|cluster| keeps_placement(cluster))
        .flat_map(|cluster| cluster.roster.managed_pools().filter(|pool| pool.role.stores_data()))
        .flat_map(|pool| pool.all_members(RosterFilter::Current))
        .any(|member| restarted.contains(member.key.name.as_str()) && can_change_node(member))
}

/// True if the stack has a rule for the placement of replicas, which tsinfra enforces with moves.
fn keeps_placement(cluster: &ClusterModel<'_>) -> bool {
    let has_rule = |pool: &PoolModel<'_>| {
        pool.declared.scale_out != ScaleOut::None || pool.role == Role::Compute
    };
    cluster.engine.info().rebalancing == Rebalancing::Planned
        && (cluster.declared.spread.is_some()
            || cluster.has_database_pools()
            || cluster.pools.iter().any(has_rule))
}

/// Returns the clusters in which the plan changes the replica count of a database.
fn with_new_replica_counts<'a>(input: &PlanInput<'_>, plan: &'a Plan) -> BTreeSet<&'a str> {
    let mut clusters = BTreeSet::new();

    for step in plan.steps.values() {
        let Until::Database {
            cluster,
            fact: DatabaseCondition::DatabaseReady { database, replicas, .. },
        } = &step.until
        else {
            continue;
        };
        let current = input.observed.topology(cluster).and_then(|all| all.databases.get(database));
        if current.is_some_and(|current| current.replicas != *replicas) {
            clusters.insert(cluster.as_str());
        }
    }
    clusters
}

pub fn find(input: &PlanInput<'_>, plan: &Plan, selection: &Selection) -> DeferredWork {
    let mut work = DeferredWork::default();
    // Only a whole apply is certain to reach every surplus member.
    if *input.operation == Operation::Apply && selection.is_all() {
        let departing = plan.departing_members();
        let recounted = with_new_replica_counts(input, plan);
        let deletes_rows = plan.summary().deletes_unknown_amount;

        for cluster in &input.model.clusters {
            // The steps of the other clusters are added to a recovery later, and would count twice.
            let is_recovering = plan.recovering.contains(cluster.address.name());
            if !plan.recovering.is_empty() && !is_recovering {
                continue;
            }

            // Fewer replicas or a shorter retention can leave less to move.
            let keeps_data = !deletes_rows && !recounted.contains(cluster.name);
            add_removals(input, plan, cluster, &departing, keeps_data, &mut work);
            if keeps_data {
                add_placement(input, plan, cluster, &mut work);
            }
        }
    }

    // Such a plan describes neither moves nor new writes, because the new pods have no nodes yet.
    work.moves_data |= plan
        .impacts
        .iter()
        .any(|impact| impact.joining > 0 && impact.moving.is_none() && impact.forecast.is_none());
    work
}

/// Returns the PVCs whose data a whole apply deletes with the surplus members, in whichever stage.
pub fn pvcs_at_risk(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> BTreeSet<ObjectKey> {
    let members = members_to_remove(cluster).into_iter();
    members.flat_map(|(_, member)| deleted_pvcs(input, member)).cloned().collect()
}

/// Returns the surplus members that the database lists, if a successful apply removes them all.
fn members_to_remove<'a>(cluster: &'a ClusterModel<'_>) -> Vec<(Role, &'a MemberModel<'a>)> {
    let mut members = Vec::new();

    for pool in cluster.roster.managed_pools() {
        for member in pool.all_members(RosterFilter::Surplus) {
            let Some(entry) = member.entry else { continue };

            // An apply succeeds although it keeps a member that was scaled away. That member can
            // block the drain of all others.
            if !pool.is_retired() && member.pod.is_none() && !entry.is_reachable() {
                return Vec::new();
            }
            members.push((pool.role, member));
        }
    }
    members
}

fn deleted_pvcs<'a>(
    input: &PlanInput<'_>,
    member: &'a MemberModel<'_>,
) -> impl Iterator<Item = &'a ObjectKey> {
    let is_purged = |pvc| matches!(pvcs::deletion_effect(input, pvc), DeletionEffect::Purged(..));
    let purged = member.storage.iter().filter(move |volume| volume.pvc.is_some_and(is_purged));
    purged.map(|volume| &volume.key)
}

fn add_removals(
    input: &PlanInput<'_>,
    plan: &Plan,
    cluster: &ClusterModel<'_>,
    departing: &BTreeSet<String>,
    keeps_data: bool,
    work: &mut DeferredWork,
) {
    let surplus = members_to_remove(cluster);
    if surplus.is_empty() {
        return;
    }

    // The plan's own moves may already take these groups off the surplus members.
    let steps = plan.steps.values().filter(|step| step.database() == Some(cluster.name));
    let moved = BTreeSet::from_iter(steps.filter_map(|step| step.moved_group()));

    for (role, member) in surplus {
        if departing.contains(&member.address) {
            continue;
        }
        work.removed_members.push(member.key.name.clone());
        work.volumes_deleted += deleted_pvcs(input, member).count();
        if keeps_data
            && role != Role::Control
            && member.entry.is_some_and(|entry| entry.regions > 0)
        {
            work.moves_data = true;
            work.bytes_moved += stored_bytes(input, cluster, member, &moved).unwrap_or(0);
        }
    }

    // Every remaining member gets the address of the new seed node.
    if cluster.departing_seed.is_some() {
        work.restarts += cluster.pools.iter().map(|pool| pool.members.len()).sum::<usize>();
    }
}

/// Adds the data that must move to a new value of `pools`.
fn add_placement(
    input: &PlanInput<'_>,
    plan: &Plan,
    cluster: &ClusterModel<'_>,
    work: &mut DeferredWork,
) {
    // A drain or a move of this plan can concern the same replicas, which would count twice.
    let mut steps = plan.steps.values().filter(|step| step.database() == Some(cluster.name));
    if !cluster.has_database_pools()
        || steps.any(|step| step.effect.moves_data())
        || !members_to_remove(cluster).is_empty()
    {
        return;
    }

    for (database, data) in cluster.misplaced_data(input.observed) {
        if cluster.has_new_pools(database) {
            work.moves_data = true;
            work.bytes_moved += data.bytes.unwrap_or(0);
        }
    }
}

/// Returns the size of a member's replicas, without those of the `omitted` groups.
fn stored_bytes(
    input: &PlanInput<'_>,
    cluster: &ClusterModel<'_>,
    member: &MemberModel<'_>,
    omitted: &BTreeSet<i64>,
) -> Option<u64> {
    let view = input.observed.replica_maps.get(cluster.name)?;
    let map = view.available().filter(|map| map.has_sizes)?;
    let index = map.members.iter().position(|address| *address == member.address)?;

    let layout = &map.layout;
    let groups = layout.groups().filter(|group| !omitted.contains(&map.groups[*group as usize]));
    let replicas = groups.flat_map(|group| layout.replicas(group));
    let held = replicas.filter(|replica| layout.all_holders()[*replica] as usize == index);
    Some(held.fold(0, |sum, replica| sum.saturating_add(layout.all_bytes()[replica])))
}
