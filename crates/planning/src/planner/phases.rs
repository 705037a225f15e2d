//! Orders the operations of an apply against each other. An operation takes the steps that it must
//! follow, and returns the steps that others must follow. Only this file adds dependencies to a
//! step that is already planned.

mod maintenance;
pub mod operation;
mod pool_order;
mod file_restore;
pub mod recovery;

use std::collections::{BTreeMap, BTreeSet};

use tsinfra_model::inventory::history::CommandKind;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::step::{Action, Step, StepId, StepName};

use crate::desired::{services, unattended};
use crate::model::cluster::ClusterModel;
use crate::model::pool::PoolModel;
use crate::planner::draft::{
    PlanDraft, after_namespace, after_reconcile, create_id, delete_id, join_id, ready_id,
    reconcile_ids,
};
use crate::planner::facts::databases::versions::{
    ALL_POOLS, incompatible_versions, needs_full_restart,
};
use crate::planner::facts::membership::departures::ShrinkingPool;
use crate::planner::facts::membership::stage::{ClusterStage, lacks_members};
use crate::planner::facts::membership::{members, retired_pools, seed};
use crate::planner::facts::objects::nodes;
use crate::planner::facts::objects::scope::PlanScope;
use crate::planner::findings::in_cluster;
use crate::planner::input::PlanInput;
use crate::planner::rules::databases::{replication, versions};
use crate::planner::rules::membership::rollout;
use crate::planner::steps::backup::safeguard::SafetyBackup;
use crate::planner::steps::backup::{client_access, restore, safeguard};
use crate::planner::steps::databases::change_database::{exclusion_id, login_id, split_id};
use crate::planner::steps::databases::{
    change_database, change_users, clear_stall, initial_password, prepare_upgrade, set_online,
};
use crate::planner::steps::pool::PoolOperation;
use crate::planner::steps::provision::{admit_members, bootstrap_cluster, join};
use crate::planner::steps::rebalance::redistribute::EvacuationForecast;
use crate::planner::steps::rebalance::{await_rebalance, redistribute, temporary_settings};
use crate::planner::steps::replace::replace_member::MemberReplacement;
use crate::planner::steps::replace::{predecessor, replace_member};
use crate::planner::steps::restart::rolling_restart::RollingRestart;
use crate::planner::steps::scale_in::{
    drain, empty_members, leftover_claims, lift_constraints, retire_pool,
};
use crate::planner::steps::storage::{
    expand_storage, helper_job, label_claims, prepare_volume, reclaim_policy, recycle_volume,
};
use crate::planner::steps::teardown::delete_objects;
use crate::planner::steps::waits::join_steps;
use crate::planner::steps::{pool, stuck_runs, waits};

fn apply(input: &PlanInput<'_>, plan: &mut PlanDraft) {
    let clusters = || input.model.clusters.iter();
    let closed: Vec<Vec<StepId>> =
        clusters().map(|cluster| client_access::close(input, plan, cluster)).collect();
    pool::supporting_objects(input, plan);
    stuck_runs::steps(input, plan);
    // An interrupted scale-in comes first: a new one reuses its steps for the members that have
    // already stopped.
    let kept_members = leftover_claims::clean_up(input, plan);
    let replacement = MemberReplacement::find(input);
    let mut evacuations = Vec::new();
    for cluster in clusters() {
        evacuations.push(in_cluster(plan, cluster, |plan| {
            change_cluster(input, plan, cluster, replacement.as_ref())
        }));
    }
    for (cluster, closed) in clusters().zip(closed) {
        plan.steps.order_after(cluster.sets().flat_map(reconcile_ids), closed);
    }
    // The member being replaced may be waiting for a wiped volume.
    let mut jobs = recycle_volume::steps(input, plan);
    replace_member::unmark_recovered_claims(input, plan);
    predecessor::steps(input, plan);
    if let Some(replacement) = &replacement {
        replace(input, plan, replacement);
    }
    plan.findings.merge(kept_members);
    label_claims::steps(input, plan);
    retire_pool::delete_pools(input, plan);
    lift_constraints::steps(input, plan);
    jobs.extend(prepare_directories(input, plan));
    // A Job of an earlier run may still be working in a directory.
    let leftovers = helper_job::delete_leftovers(input, plan, &jobs);
    let desired = input.desired.objects.keys();
    let users =
        desired.filter(|key| matches!(key.kind, Kind::PersistentVolume | Kind::StatefulSet));
    plan.steps.order_after(users.flat_map(reconcile_ids), leftovers);
    delete_objects::delete_undeclared(input, plan);
    // The reclaim policy decides whether the deletion of a PVC also deletes its data.
    for (claim, patch) in reclaim_policy::steps(input, plan) {
        plan.steps.order_after([delete_id(claim)], [patch]);
    }
    // Regions move after all other changes to their cluster, except that a member is emptied before
    // it is removed.
    for (cluster, evacuation) in clusters().zip(evacuations) {
        in_cluster(plan, cluster, |plan| move_regions(input, plan, cluster, evacuation));
    }
    await_rebalance::steps(input, plan);
    clusters().for_each(|cluster| change_settings_temporarily(input, plan, cluster));
}

/// Adds the steps that protect those of any operation, and orders them first.
pub fn safeguards(input: &PlanInput<'_>, plan: &mut PlanDraft, scope: &PlanScope<'_>) {
    // With `before_risky_steps`, a cluster's backup precedes every change to the cluster.
    for SafetyBackup { last_step, changes } in safeguard::steps(input, plan, scope) {
        plan.steps.order_after(changes, [last_step]);
    }
    // A backup waits for the replicas too, so stalls are cleared even before the backup.
    for cluster in &input.model.clusters {
        in_cluster(plan, cluster, |plan| clear_stall(input, plan, cluster));
    }
    store_stack_first(input, plan);
}

/// The CronJob gets the new stack before anything else changes, so that an unattended run can
/// finish an interrupted apply, and never reverts it.
fn store_stack_first(input: &PlanInput<'_>, plan: &mut PlanDraft) {
    if input.stack.unattended.is_none() {
        return;
    }
    let key = |kind: Kind| unattended::key(kind, &input.stack.namespace, &input.stack.name);
    // Only an administrator can bind a role that does not exist.
    for (role, binding) in unattended::BINDINGS {
        plan.steps.order_after(reconcile_ids(&key(binding)), after_reconcile(&key(role)));
    }
    let cron_job = key(Kind::CronJob);
    if !plan.changes.contains_key(&cron_job) {
        return;
    }
    let own: BTreeSet<ObjectKey> = unattended::keys(input.stack).collect();
    let permissions = own.iter().filter(|key| **key != cron_job).flat_map(after_reconcile);
    plan.steps.order_after(reconcile_ids(&cron_job), permissions);
    let is_later = |step: &Step| {
        !step.is_passive()
            && !step
                .action
                .object()
                .is_some_and(|key| own.contains(key) || key.kind == Kind::Namespace)
    };
    let later: Vec<StepId> =
        plan.steps.all().filter(|(_, step)| is_later(step)).map(|(id, _)| id.clone()).collect();
    plan.steps.order_after(later, after_reconcile(&cron_job));
}

/// Plans a cluster's region moves. A member is emptied before it is removed.
fn move_regions(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    evacuation: Option<EvacuationForecast>,
) {
    if let Some(moves) = redistribute::steps(input, plan, cluster, evacuation) {
        plan.steps.order_after(empty_members::removal_statements(plan, cluster.name), moves);
    }
}

/// Puts each temporary setting in effect for the steps that need it.
fn change_settings_temporarily(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
) {
    for steps in [temporary_settings::unlock_group_counts, temporary_settings::limit_migration] {
        if let Some(order) = steps(input, plan, cluster) {
            plan.steps.order_after(order.users, Some(order.setting));
        }
    }
}

/// Clears stalled replication before all steps that wait for replicas to catch up, which would
/// otherwise time out. An apply and a repair clear a stall even if no step waits.
fn clear_stall(input: &PlanInput<'_>, plan: &mut PlanDraft, cluster: &ClusterModel<'_>) {
    let steps = replication::steps_of(plan, cluster).into_iter();
    let waiting = steps.filter(|(_, step)| step.waits_for_replicas());
    let waiting: Vec<StepId> = waiting.map(|(id, _)| id.clone()).collect();
    // A backup alone copies every replica instead, and so changes nothing in the database.
    if input.operation.command_kind() == CommandKind::Backup {
        return;
    }
    let is_repair =
        matches!(input.operation, Operation::Repair { .. } | Operation::FinishReplacement);
    if (!waiting.is_empty() || is_repair || input.operation.converges())
        && let Some(clearing) = clear_stall::steps(input, plan, cluster)
    {
        plan.steps.order_after(waiting, clearing.last().cloned());
    }
}

/// Plans the changes to a cluster's database and pools. Returns a forecast of where the removed
/// members' replicas will go.
fn change_cluster(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    replacement: Option<&MemberReplacement<'_>>,
) -> Option<EvacuationForecast> {
    let restore = restore::due(input, plan, cluster);
    if restore.is_some()
        && let Some(collector) = cluster.declared.collector()
    {
        let text = format!(
            "After the restore, the next plan restarts {} with {}.",
            cluster.address, collector.title
        );
        plan.findings.defer_for(cluster.sets(), text);
    }
    if let Some(request) = restore.as_ref().filter(|request| request.files.is_some()) {
        let verified = file_restore::steps(input, plan, cluster, request);
        admit_clients_after(input, plan, cluster, verified);
        change_users(input, plan, cluster);
        return None;
    }
    change_database::add_password_step(input, plan, cluster);
    admit_members::steps(input, plan, cluster);
    // Statements may need the new members, and the members that are about to be removed.
    let staying = cluster.pools.iter().filter(|pool| !members::shrinks(input, pool));
    let joined = staying.clone().flat_map(join_steps).collect();
    let mut joined = initial_password::set(input, plan, cluster, joined);
    if restore.is_some() {
        joined = change_database::before_restore(input, plan, cluster, joined);
    } else {
        // A resumed upgrade has no join steps, and its statements must not reach the old version.
        let is_upgrade = incompatible_versions(input, cluster.name).is_some();
        let upgraded = staying.filter(|_| is_upgrade);
        let ready = upgraded.map(|pool| ready_id(&pool.stateful_set).if_planned());
        // A scale-in would have to follow the statements and precede the upgrade. It is refused.
        if !is_upgrade || !cluster.pools.iter().any(|pool| members::shrinks(input, pool)) {
            let after = joined.iter().cloned().chain(ready).collect();
            change_database::steps(input, plan, cluster, after);
        }
    }
    plan.findings.merge(versions::check(input, cluster));
    let evacuation = redistribute::forecast_evacuation(input, plan, cluster);
    let can_empty = evacuation.as_ref().is_some_and(|forecast| forecast.can_empty);
    let retired = if retired_pools::is_deferred(input, cluster) {
        Vec::new()
    } else {
        cluster.roster.retired_pools().collect()
    };
    let retiring: Vec<ShrinkingPool<'_>> =
        retired.iter().filter_map(|pool| ShrinkingPool::new(input, cluster, pool)).collect();
    let replacement =
        replacement.filter(|replacement| replacement.failed.cluster.name == cluster.name);
    let mut reserved =
        replacement.map(|replacement| replacement.reserved_ids(plan)).unwrap_or_default();
    reserved.extend(impossible_waits(input, cluster, &retiring));
    if cluster.pools.iter().any(|pool| is_touched(input, plan, pool)) {
        change_pools(input, plan, cluster, &reserved, replacement, can_empty);
    } else {
        finish_interrupted(input, plan, cluster, &reserved);
    }
    plan.steps.reserve(reserved);
    bootstrap(input, plan, cluster);
    for pool in &cluster.pools {
        plan.findings.merge(rollout::note_ignored_limit(input, &plan.changes, pool));
        join::note_unreachable_voter(input, plan, pool);
    }
    if !retired.is_empty() {
        // The remaining pools receive the data, so all their changes come first. The database
        // drains one member at a time.
        retire_pool::wait_for_receivers(input, plan, cluster);
        let mut after = waits::last_statements(plan, cluster.name);
        after.extend(cluster.pools.iter().flat_map(join_steps));
        for pool in &retiring {
            after.extend(retire_pool::drain_members(input, plan, pool, &after, can_empty));
        }
    }
    plan.steps.reserve(BTreeSet::new());
    // Once a StatefulSet has the new image, any re-created pod starts the new version.
    for prepared in prepare_upgrade::steps(input, plan, cluster) {
        for set in cluster.sets() {
            let pods = input.model.pods_of(set).map(|(pod, _)| delete_id(pod));
            let later = pods.chain(reconcile_ids(set)).chain([delete_id(set)]);
            plan.steps.order_after(later, [prepared.clone()]);
        }
    }
    // Clients must not reach a database that still accepts the default password.
    let (opening, secured) = initial_password::before_clients(input, plan, cluster);
    plan.steps.order_after(opening, secured);
    // Clients must not reach a database whose restore is not verified.
    let has_login = joined.into_iter().chain([login_id(cluster.name)]).collect();
    if let Some(request) = &restore {
        let verified = restore::cluster(input, plan, cluster, request, has_login);
        admit_clients_after(input, plan, cluster, verified);
    }
    // A value that a member rejects must not reach a pod template, where it would keep new pods
    // from starting.
    let sent =
        cluster.pools.iter().filter_map(|pool| set_online::steps(input, plan, cluster, pool));
    let sent: Vec<StepId> = sent.collect();
    plan.steps.order_after(
        cluster.pools.iter().map(|pool| StepName::Update(&pool.stateful_set).into()),
        sent,
    );
    for pool in &cluster.pools {
        // The re-creation of a StatefulSet includes its expansions.
        if !pool_order::is_recreated(&plan.changes, pool) {
            expand_storage::add_expansion_steps(input, plan, pool, &BTreeSet::new());
        }
    }
    change_users(input, plan, cluster);
    evacuation
}

/// Changes the users after the databases exist, and while no member starts or stops. A member that
/// is down and that the plan only waits for delays nothing.
fn change_users(input: &PlanInput<'_>, plan: &mut PlanDraft, cluster: &ClusterModel<'_>) {
    let mut after = waits::last_statements(plan, cluster.name);
    after.insert(login_id(cluster.name));
    after.insert(initial_password::step_id(cluster.name));
    let is_changing =
        |pool: &PoolModel<'_>| is_touched(input, plan, pool) || members::is_rolling(input, pool);
    if cluster.topology.is_none() || cluster.pools.iter().any(is_changing) {
        after.extend(cluster.pools.iter().flat_map(join_steps));
    }
    change_users::steps(input, plan, cluster, after);
}

fn admit_clients_after(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    step: StepId,
) {
    let services = services::keys_for_clients(input.stack, cluster.declared);
    plan.steps.order_after(services.iter().flat_map(reconcile_ids), [step]);
}

/// Returns the readiness and join steps to skip before a scale-in that force-removes a member.
/// Another pool may have a member on the same failed node, and would then never become ready.
fn impossible_waits<'a>(
    input: &PlanInput<'_>,
    cluster: &ClusterModel<'_>,
    shrinking: impl IntoIterator<Item = &'a ShrinkingPool<'a>>,
) -> BTreeSet<StepId> {
    let is_forced = shrinking.into_iter().any(|pool| drain::forces_removal(input, pool));
    let failed = cluster.pools.iter().filter(|pool| {
        is_forced
            && (0..pool.replicas()).any(|ordinal| nodes::is_lost_with_node(input, pool, ordinal))
    });
    failed
        .flat_map(|pool| [ready_id(&pool.stateful_set), join_id(cluster.name, &pool.name)])
        .collect()
}

/// When all members restart at once, all pools share one wait for an idle database. Returns its ID
/// if a later pool adds it.
fn shared_idle_wait<'a>(
    input: &PlanInput<'_>,
    name: &str,
    mut later: impl Iterator<Item = &'a RollingRestart<'a>>,
) -> Option<StepId> {
    let is_shared = later.any(RollingRestart::can_run) && needs_full_restart(input, name);
    is_shared.then(|| StepName::Idle(name, ALL_POOLS).into())
}

/// Plans the rest of an interrupted apply in a cluster whose pools do not change. The pools restart
/// in turn.
fn finish_interrupted(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    reserved: &BTreeSet<StepId>,
) {
    let pools = cluster.pools.iter().filter(|pool| !members::is_rolled_out(input, pool));
    let restarts: Vec<RollingRestart<'_>> =
        pools.filter_map(|pool| RollingRestart::find(input, cluster, pool, None)).collect();
    for (index, restart) in restarts.iter().enumerate() {
        let shared = shared_idle_wait(input, cluster.name, restarts[index + 1..].iter());
        plan.steps.reserve(reserved.iter().cloned().chain(shared).collect());
        let takes_turns = !needs_full_restart(input, cluster.name);
        let earlier = restarts[..index].iter().filter(|other| takes_turns && other.can_run());
        // The control members can be observed only through running members.
        let is_running = restart.pool.members.iter().all(|member| member.has_ready_pod());
        let peers = earlier
            .filter(|other| is_running || pool_order::are_peers(cluster, restart.pool, other.pool));
        let ready = peers.map(|peer| ready_id(&peer.pool.stateful_set).if_planned());
        restart.steps(input, plan, ready.chain([login_id(cluster.name)]).collect());
    }
    plan.steps.reserve(reserved.clone());
    plan.findings.merge(rollout::note_unready_members(input, cluster));
    join::wait_for_starting_members(input, plan, cluster);
    join::wait_for_missing_members(input, plan, cluster);
}

/// Plans the changes to a cluster's pools, in the order of [`pool_order`].
fn change_pools(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    reserved: &BTreeSet<StepId>,
    replacement: Option<&MemberReplacement<'_>>,
    can_empty: bool,
) {
    let stage = ClusterStage::of(input, cluster);
    let turns = pool_order::turns(input, &plan.changes, cluster);
    let pools = Vec::from_iter(turns.iter().map(|turn| turn.pool));
    let operations: Vec<PoolOperation<'_>> =
        pools.iter().map(|pool| PoolOperation::choose(input, plan, cluster, pool)).collect();
    for (index, turn) in turns.iter().enumerate() {
        let pool = turn.pool;
        let mut after = after_namespace(&pool.stateful_set);
        after.insert(login_id(cluster.name));
        // A split does not finish while members are missing.
        if !lacks_members(pool) {
            after.insert(split_id(cluster.name));
        }
        if members::awaits_exclusion(input, pool) {
            after.insert(exclusion_id(cluster.name));
        }
        if members::shrinks(input, pool) {
            after.extend(waits::last_statements(plan, cluster.name));
        }
        // No pod may start with the previous certificates.
        let secrets = pool.desired.dependencies.iter().filter(|key| key.kind == Kind::Secret);
        after.extend(secrets.flat_map(after_reconcile));
        let awaited = turns.iter().filter(|other| {
            turn.waits_for(other, cluster, stage)
                && !replacement.is_some_and(|replacement| replacement.needs(pool, other.pool))
        });
        after.extend(awaited.flat_map(|other| join_steps(other.pool)));
        if stage != ClusterStage::FullRestart {
            after.extend(pool_order::prerequisites(pool));
        }
        let later = || operations[index + 1..].iter();
        let mut reserved = reserved.clone();
        reserved.extend(shared_idle_wait(
            input,
            cluster.name,
            later().filter_map(PoolOperation::restart),
        ));
        let shrinking = later().filter_map(PoolOperation::shrinking);
        reserved.extend(impossible_waits(input, cluster, shrinking));
        plan.steps.reserve(reserved);
        operations[index].steps(input, plan, cluster, pool, after, can_empty);
    }
    if stage == ClusterStage::FullRestart {
        // After a full restart, no pool is reported as running without the others.
        let ready = pools.iter().map(|pool| ready_id(&pool.stateful_set).if_planned());
        plan.steps.order_after(pools.iter().map(|pool| join_id(cluster.name, &pool.name)), ready);
    }
}

fn is_touched(input: &PlanInput<'_>, plan: &PlanDraft, pool: &PoolModel<'_>) -> bool {
    plan.changes.contains_key(&pool.stateful_set) || members::is_restart_requested(input, pool)
}

/// Plans the start of a new or stopped cluster. The seed pool starts first, and the other pools
/// join through it.
fn bootstrap(input: &PlanInput<'_>, plan: &mut PlanDraft, cluster: &ClusterModel<'_>) {
    let Some(seeds) = cluster.seed_pool() else { return };

    // New pools of a new or stopped cluster join through the seed pool. `--target` then includes
    // that pool.
    let is_stopped =
        !cluster.engine.info().bootstrap.is_automatic() && seed::seeds_are_stopped(cluster);
    if is_stopped || seed::bootstraps_at_first_start(input, cluster) {
        let new = cluster.pools.iter().filter(|pool| !pool.has_claims() && !pool.is_seed());
        let new = new.map(|pool| &pool.stateful_set);
        plan.steps.order_after(new.map(create_id), [create_id(&seeds.stateful_set).if_planned()]);
    }
    let Some(done) = bootstrap_cluster::steps(input, plan, cluster, seeds) else { return };
    // Other pools cannot join before the bootstrap, and no member becomes ready.
    let others = cluster.sets().filter(|set| **set != seeds.stateful_set).map(create_id);
    plan.steps.order_after(others.chain([ready_id(&seeds.stateful_set)]), [done]);
    // Statements require an idle database.
    let replicated = bootstrap_cluster::wait_for_replication(plan, cluster, seeds);
    plan.steps.order_after(waits::last_statements(plan, cluster.name), replicated);
}

fn replace(input: &PlanInput<'_>, plan: &mut PlanDraft, replacement: &MemberReplacement<'_>) {
    let mut gone = replacement.remove_member(input, plan);
    // The new volumes follow the deletion of the PVCs, so that the member cannot start with a mix
    // of old and new volumes.
    let volumes = replacement.new_volumes.iter().map(create_id);
    plan.steps.order_after(volumes.clone(), gone.clone());
    gone.extend(volumes.map(StepId::if_planned));
    replacement.wait_for_member(input, plan, gone);
}

/// Plans the helper Jobs that prepare the directories of new local volumes, and returns the keys of
/// those Jobs.
fn prepare_directories(input: &PlanInput<'_>, plan: &mut PlanDraft) -> BTreeSet<ObjectKey> {
    let (jobs, prepared): (_, BTreeMap<ObjectKey, StepId>) = prepare_volume::steps(input, plan);
    for (volume, last) in &prepared {
        plan.steps.order_after([create_id(volume)], [last.clone()]);
    }
    // No member starts or restarts before all new directories of its cluster are prepared, so that
    // an unusable directory is found while there is nothing to undo.
    for cluster in &input.model.clusters {
        let tiers = cluster.pools.iter().flat_map(|pool| &pool.desired.tiers);
        let before = tiers.map(|tier| StepId::from(StepName::Directories(tier)).if_planned());
        let sets = cluster.pools.iter().flat_map(|pool| reconcile_ids(&pool.stateful_set));
        plan.steps.order_after(sets, before);
    }
    // Do not force-remove a member before its replacement's directory is known to be usable.
    if plan.replaces.is_some() {
        let all =
            plan.steps.all().filter(|(_, step)| matches!(step.action, Action::Execute { .. }));
        let statements: Vec<StepId> = all.map(|(id, _)| id.clone()).collect();
        plan.steps.order_after(statements, prepared.into_values());
    }
    jobs
}
