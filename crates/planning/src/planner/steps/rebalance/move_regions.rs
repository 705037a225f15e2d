//! Rebalances region groups onto members with less than their share, if the pool's `scale_out`
//! requests it. tsinfra chooses the targets. Moves run after all other steps, with the concurrency
//! of `EngineInfo::max_concurrent_moves`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use db_engine::cluster::ScaleOut;
use db_engine::engine::{GroupMove, Topology, host};
use db_engine::placement::fill::{PlacementOutcome, fill};
use db_engine::placement::layout::{Layout, MoveRole};
use db_engine::placement::rounds::space_dependencies;
use db_engine::placement::separation::Separation;
use db_engine::placement::separation_loss::{FailureDomain, SeparationLoss};
use tsinfra_model::diagnosis::replica::stuck_followers;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::plan::effect::MovedData;
use tsinfra_model::plan::region_impact::{MoveSummary, RegionMove};
use tsinfra_model::plan::step::{Expect, Step, StepId, StepName, Until};
use tsinfra_model::wording::bytes as size;

use crate::model::cluster::ClusterModel;
use crate::model::pool::PoolModel;
use crate::planner::draft::PlanDraft;
use crate::planner::facts::databases::regions::shares::{self, PlannedMoves};
use crate::planner::facts::databases::regions::{RegionContext, TOLERANCE, future_groups, moves};
use crate::planner::facts::databases::versions;
use crate::planner::facts::membership::durations::move_seconds;
use crate::planner::facts::membership::members;
use crate::planner::rules::databases::colocation::{Colocation, ColocationCause, consent_address};
use crate::planner::steps::databases::change_database;
use crate::planner::steps::waits;

/// Rebalancing that would move less than this is skipped. Each move pauses the writes to its region
/// for several seconds, and a flush or a compaction can change a region's size by about this much.
const IMBALANCE_MIN_BYTES: u64 = 64 << 20;

/// Plans replica moves that rebalance a pool if it gains members or is far out of balance, as after
/// an interrupted apply. If the moves cannot run now, adds a note with the reason.
pub fn plan_moves(
    plan: &mut PlanDraft,
    regions: &RegionContext<'_>,
    departing: &BTreeSet<u32>,
) -> Option<PlannedMoves> {
    let cluster = regions.cluster;
    let joining = regions.joining;
    let topology = cluster.topology?;
    let filled = shares::members_of(cluster.declared, cluster, |choice| choice != ScaleOut::None);
    let engine = cluster.engine;
    let can_move = engine
        .check_scale_out(ScaleOut::Migrate, &cluster.declared.settings, Some(topology))
        .is_ok();
    if filled.is_empty() || !can_move || plan.replaces.is_some() {
        return None;
    }
    let mut layout = shares::rebalance_layout(regions, &filled);
    let gains_members = joining.iter().any(|(address, _)| filled.contains(address));
    if !gains_members && (!departing.is_empty() || !shares::has_underfilled_member(&layout)) {
        return None;
    }
    let has_empty_member = !shares::empty_members(&layout, regions).is_empty();
    let mut pinned = BTreeSet::from_iter(shares::moved_groups(regions));
    pinned.extend(future_groups::history(regions));
    if !pinned.is_empty() {
        layout.pin(&Vec::from_iter(pinned.iter().copied()));
    }
    let wanted = shares::balance_goal(&layout, TOLERANCE);
    let mut outcome = fill(&layout, wanted).ok()?;
    // If sizes are known, moving an empty group (IoTDB's schema regions) does not improve the
    // balance.
    outcome.moves.retain(|replica_move| !regions.replica_map.has_sizes || replica_move.bytes > 0);
    outcome.moves.retain(|replica_move| !pinned.contains(&replica_move.group));
    // A new member needs regions of any size, because the regions determine where new rows go.
    let bytes: u64 = outcome.moves.iter().map(|replica_move| replica_move.bytes).sum();
    if regions.replica_map.has_sizes
        && bytes < IMBALANCE_MIN_BYTES
        && !gains_members
        && !has_empty_member
    {
        return None;
    }
    let colocations = SeparationLoss::from_moves(&layout, &outcome.moves);
    let mut planned = PlannedMoves { layout, goal: wanted, outcome };
    // Balance is no reason to give up separation, with or without consent.
    planned.drop_groups(&colocations);
    let note_prefix = "Data cannot be rebalanced yet";
    runnable_moves(plan, regions, departing, planned, note_prefix)
}

/// Returns the replica moves that the database can run now, and adds waits for starting members. If
/// no move can run, adds a note with the reason. The note starts with `note_prefix` if the
/// database's state blocks the moves.
pub fn runnable_moves(
    plan: &mut PlanDraft,
    regions: &RegionContext<'_>,
    departing: &BTreeSet<u32>,
    mut planned: PlannedMoves,
    note_prefix: &str,
) -> Option<PlannedMoves> {
    let RegionContext { input, cluster, .. } = *regions;
    let topology = cluster.topology?;
    planned
        .outcome
        .moves
        .retain(|replica_move| is_group_stable(topology, regions, replica_move.group));
    if planned.outcome.moves.is_empty() {
        return None;
    }
    // A move from an interrupted apply will finish, and the layout already includes it.
    let mut expected = topology.clone();
    expected.busy.retain(|change| !cluster.engine.is_group_move(change));
    let storing = || cluster.storage_pools();
    let note_text = if departing.is_empty() {
        move_blocker(plan, cluster.name, &expected, regions, &planned.layout, &planned.outcome)
            .map(|why| format!("{note_prefix}: {why}."))
    } else {
        Some(
            "Rebalancing is deferred to the next plan, because this plan removes members."
                .to_owned(),
        )
    };
    if let Some(note_text) = note_text {
        plan.findings.defer_for(storing().map(|pool| &pool.stateful_set), note_text);
        return None;
    }
    // Members from an earlier apply may still be starting.
    for pool in storing().filter(|pool| !members::is_rolled_out(input, pool)) {
        let because = "a pod can be ready before it has joined the database";
        waits::ensure_pool_wait(input, plan, pool, because);
    }
    let cause = ColocationCause::for_moves(regions.locations);
    if let ColocationCause::Unscheduled(pods) = &cause {
        let note = format!(
            "Replicas will move in a second plan, after Kubernetes has scheduled {pods}. tsinfra \
             needs each pod's node and zone to keep replicas apart."
        );
        plan.findings.defer_for(storing().map(|pool| &pool.stateful_set), note);
        return None;
    }
    let colocations = planned.separation_losses(regions.locations);
    let (is_allowed, found) =
        Colocation::new(cluster, &colocations, cause).allows(input, "Some moves are skipped");
    plan.findings.merge(found);
    if !is_allowed {
        planned.drop_groups(&colocations);
    }
    (!planned.outcome.moves.is_empty()).then_some(planned)
}

/// True if a region group has a leader and no running move, so that the locations of its replicas
/// are known.
pub fn is_group_stable(topology: &Topology, regions: &RegionContext<'_>, group: u32) -> bool {
    let id = regions.replica_map.groups.get(group as usize);
    let stuck = stuck_followers(regions.input.observed, &regions.cluster.database);
    if stuck.iter().any(|follower| Some(&follower.group) == id) {
        return false;
    }
    topology.groups.is_empty() || id.is_none_or(|id| topology.groups.contains_key(id))
}

/// Why the database cannot run replica moves now, or why they would be invalid when they run.
#[derive(Debug, thiserror::Error)]
pub enum MoveBlocker {
    #[error(
        "the database is still running `{operation}`. Plan again after that operation finishes"
    )]
    Busy { operation: String },
    #[error("{pod} is {status}. Plan again after the member has recovered")]
    MemberDown { pod: String, status: String },
    #[error("the replica count of database `{database}` must change first")]
    ReplicaCount { database: String },
    #[error(
        "{pod} would hold {count} replicas, which exceeds its limit of {limit}. Raise the limit, \
         or plan again after all members have joined"
    )]
    OverLimit { pod: String, count: u64, limit: u64 },
}

pub fn move_blocker(
    plan: &PlanDraft,
    name: &str,
    topology: &Topology,
    regions: &RegionContext<'_>,
    layout: &Layout,
    outcome: &PlacementOutcome,
) -> Option<MoveBlocker> {
    if let Some(change) = topology.busy.first() {
        return Some(MoveBlocker::Busy { operation: change.clone() });
    }
    let replica_map = regions.replica_map;
    let mut members = replica_map.members.iter().zip(layout.members());
    if let Some((address, _)) = members.find(|(_, member)| member.move_role == MoveRole::Frozen) {
        let status = topology.members.get(address).map_or("down", |member| &member.status);
        return Some(MoveBlocker::MemberDown {
            pod: host(address).to_owned(),
            status: status.to_owned(),
        });
    }
    if let Some(database) = change_database::with_new_replica_count(plan, name, topology) {
        return Some(MoveBlocker::ReplicaCount { database: database.clone() });
    }
    // Assume that a new member has the lowest limit of the others, until it joins and reports its
    // own.
    let limit = |address: &String| topology.members.get(address)?.regions_max;
    let default_limit =
        replica_map.members.iter().filter_map(limit).filter(|limit| *limit > 0).min();
    let mut counts: BTreeMap<u32, u64> = BTreeMap::new();
    let move_targets = outcome.moves.iter().map(|replica_move| replica_move.to);
    let targets: BTreeSet<u32> = move_targets.clone().collect();
    let existing = layout.all_holders().iter().copied().filter(|index| targets.contains(index));
    move_targets.chain(existing).for_each(|index| *counts.entry(index).or_default() += 1);
    counts.into_iter().find_map(|(index, count)| {
        let address = regions.address(index)?;
        let limit = limit(address).or(default_limit).filter(|limit| count > *limit)?;
        Some(MoveBlocker::OverLimit { pod: host(address).to_owned(), count, limit })
    })
}

/// Adds a step for each replica move, in scheduled order, and returns the last steps. A group's
/// replicas move one at a time. Given several targets at once, the database could choose an order
/// that temporarily colocates two replicas.
pub fn steps(
    plan: &mut PlanDraft,
    regions: &RegionContext<'_>,
    planned: &PlannedMoves,
    moving: &MoveSummary,
    after: BTreeSet<StepId>,
) -> BTreeSet<StepId> {
    let RegionContext { input, cluster, .. } = *regions;
    let (layout, all) = (&planned.layout, &planned.outcome.moves);
    let mut queues = MoveQueues::new(after, cluster.engine.info().max_concurrent_moves);
    let needs_space = space_dependencies(layout, all, |index| moving.moves[index].round);
    let is_checked =
        |domain| !input.has_consent(consent_address(input.stack, cluster.name, domain));
    let nodes = is_checked(FailureDomain::Host);
    let zones = is_checked(FailureDomain::Zone) && Separation::widest(layout) == Separation::Zones;
    // The holders and the last step of each group so far, and the last step of each move.
    let mut holders: BTreeMap<u32, BTreeSet<String>> = BTreeMap::new();
    let mut group_ends: BTreeMap<u32, StepId> = BTreeMap::new();
    let mut move_ends: BTreeMap<usize, StepId> = BTreeMap::new();
    for index in step_order(planned, moving, &needs_space, queues.concurrency.is_some()) {
        let group = all[index].group;
        let database = &regions.replica_map.databases[layout.group(group).database as usize];
        let now = holders.entry(group).or_insert_with(|| {
            let members = layout.holders(group).iter();
            members.filter_map(|member| regions.address(*member).cloned()).collect()
        });
        let (replica_move, RegionMove { from, to, because, .. }) =
            (all[index], &moving.moves[index]);
        let Some((source, target)) =
            regions.address(replica_move.from).zip(regions.address(replica_move.to))
        else {
            return queues.last();
        };
        let has_target = |pool: &&PoolModel<'_>| pool.addresses().contains(target);
        let Some(pool) = cluster.pools.iter().find(has_target) else { return queues.last() };
        let then = now.iter().filter(|holder| *holder != source).chain([target]).cloned().collect();
        let group = regions.replica_map.groups[group as usize];
        let version = versions::release(input, cluster.declared);
        let moved = GroupMove { group, database, version, from: now, to: &then };
        let holds = if regions.replica_map.has_sizes {
            format!(" ({})", size(replica_move.bytes))
        } else {
            String::new()
        };
        for mut change in cluster.engine.move_group(&moved, because) {
            change.title = format!("{}{holds} of {database} from {from} to {to}", change.title);
            let mut change_name = change.name.clone();
            if plan.steps.contains(&StepName::Execute(cluster.name, &change_name).into()) {
                change_name = format!("{change_name}/{}", host(target));
            }
            let sender = regions.address(moves::sender(layout, &replica_move)).unwrap_or(source);
            let busy = [sender, target];
            let after = queues.dependencies(&busy);
            let step = change_database::step(input, cluster, pool, change, after);
            let Some(step) = step else { return queues.last() };
            let timeout_seconds = move_seconds(input, cluster.name, replica_move.bytes);
            let mut step = Step { timeout_seconds, ..step };
            step.effect.moves =
                MovedData::from_size(regions.replica_map.has_sizes.then_some(replica_move.bytes));
            if queues.concurrency.is_some() {
                let (object, cluster) = (pool.stateful_set.clone(), cluster.name.to_owned());
                step.expects = vec![Expect::OnlyMoves { object, cluster }];
            }
            let storing = cluster.storage_pools();
            step.expects
                .extend(storing.map(|pool| Expect::Ready { object: pool.stateful_set.clone() }));
            let pod = |address: &String| members::pod_at(pool, address);
            // The database does not always show a move of an interrupted apply as running.
            step.expects.push(Expect::ReplicasOn {
                object: pod(source),
                cluster: cluster.name.to_owned(),
                group,
                members: now.clone(),
            });
            let others: Vec<ObjectKey> =
                now.iter().filter(|holder| *holder != source).map(pod).collect();
            if !others.is_empty() && (nodes || zones) {
                let (object, from) = (pod(target), pod(source));
                step.expects.push(Expect::ReplicasSeparated { object, from, others, nodes, zones });
            }
            // A region group takes one change at a time.
            step.after.extend(group_ends.get(&replica_move.group).cloned());
            step.after
                .extend(needs_space[index].iter().filter_map(|send| move_ends.get(send).cloned()));
            let id = plan.add_statement(cluster.name, &change_name, step);
            queues.push(&busy, &id);
            group_ends.insert(replica_move.group, id.clone());
            move_ends.insert(index, id);
        }
        *now = then;
    }
    queues.last()
}

/// Returns the indexes of the moves, group by group. If a move needs the space that another move
/// frees, the order follows the rounds instead.
fn step_order(
    planned: &PlannedMoves,
    moving: &MoveSummary,
    needs_space: &[Vec<usize>],
    is_concurrent: bool,
) -> Vec<usize> {
    let round = |index: &usize| moving.moves[*index].round;
    let mut groups = planned.by_group();
    groups.sort_by_key(|indexes| indexes.iter().map(round).min());
    if is_concurrent {
        groups = busiest_senders_first(planned, groups);
    }

    let mut order = groups.concat();
    if needs_space.iter().any(|sends| !sends.is_empty()) {
        order.sort_by_key(round);
    }
    order
}

/// Orders the groups by the bytes that their sender still has to send. The busiest sender decides
/// the duration, so it must never wait behind the moves of a member that has time to spare.
fn busiest_senders_first(planned: &PlannedMoves, groups: Vec<Vec<usize>>) -> Vec<Vec<usize>> {
    let mut remaining: BTreeMap<u32, u64> = BTreeMap::new();
    let mut ranked = Vec::new();

    for indexes in groups.into_iter().rev() {
        let mut rank = 0;
        for one in indexes.iter().map(|index| &planned.outcome.moves[*index]) {
            let bytes = remaining.entry(moves::sender(&planned.layout, one)).or_default();
            *bytes = bytes.saturating_add(one.bytes);
            rank = *bytes;
        }
        ranked.push((Reverse(rank), indexes));
    }

    ranked.reverse();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, indexes)| indexes).collect()
}

/// Orders replica moves with queues: each move waits for the previous move in its queues.
/// Sequential moves share one queue. Otherwise, each member has one queue per concurrent move, and
/// a move joins one at its sender and one at its target.
struct MoveQueues {
    concurrency: Option<u32>,
    /// The steps that precede all moves.
    first: BTreeSet<StepId>,
    /// The number of moves per member so far.
    counts: BTreeMap<String, u32>,
    /// The latest move, by member and queue index. The member name is empty for the single shared
    /// queue.
    last: BTreeMap<(String, u32), StepId>,
}

impl MoveQueues {
    fn new(first: BTreeSet<StepId>, concurrency: Option<u32>) -> Self {
        Self { concurrency, first, counts: BTreeMap::new(), last: BTreeMap::new() }
    }

    /// Returns the queues that the next replica move between `members` joins, as (member, queue
    /// index).
    fn next_queues(&self, members: &[&String]) -> Vec<(String, u32)> {
        let Some(concurrency) = self.concurrency else { return vec![(String::new(), 0)] };
        let count = |member: &String| self.counts.get(member).copied().unwrap_or(0);
        members
            .iter()
            .map(|member| ((*member).clone(), count(member) % concurrency.max(1)))
            .collect()
    }

    fn dependencies(&self, members: &[&String]) -> BTreeSet<StepId> {
        let queues = self.next_queues(members).into_iter();
        let last: BTreeSet<StepId> =
            queues.filter_map(|queue| self.last.get(&queue).cloned()).collect();
        if last.is_empty() { self.first.clone() } else { last }
    }

    fn push(&mut self, members: &[&String], id: &StepId) {
        for queue in self.next_queues(members) {
            self.last.insert(queue, id.clone());
        }
        for member in members {
            *self.counts.entry((*member).clone()).or_default() += 1;
        }
    }

    /// Returns the last move of each queue, for later steps to wait for. Without moves, returns the
    /// steps that precede all moves.
    fn last(self) -> BTreeSet<StepId> {
        if self.last.is_empty() { self.first } else { self.last.into_values().collect() }
    }
}

/// The dependencies of the first moves: the cluster's other steps, and a wait for an idle database.
pub fn prepare_moves(plan: &mut PlanDraft, cluster: &ClusterModel<'_>) -> BTreeSet<StepId> {
    let after = last_cluster_steps(plan, cluster);
    if waits::idle_waits(plan, cluster.name).is_empty() {
        waits::wait_idle(plan, cluster, "moves", 0, after)
    } else {
        after
    }
}

/// The last steps that affect a cluster's members, volumes or databases. Replica moves start only
/// after these steps.
pub fn last_cluster_steps(plan: &PlanDraft, cluster: &ClusterModel<'_>) -> BTreeSet<StepId> {
    let belongs_to_cluster = |key: &ObjectKey| {
        cluster
            .pools
            .iter()
            .any(|pool| pool.desired.names.set_of(key).as_ref() == Some(&pool.stateful_set))
    };
    let waits = |until: &Until| match until {
        Until::RolledOut { object, .. } => belongs_to_cluster(object),
        Until::Joined { cluster: name, .. } | Until::Database { cluster: name, .. } => {
            name == cluster.name
        }
        _ => false,
    };
    let sets = cluster.pools.iter().map(|pool| pool.stateful_set.name.as_str());
    let mut before = plan.steps.about(sets.chain([cluster.name]));
    before.retain(|(_, step)| {
        step.action.object().is_some_and(belongs_to_cluster) || waits(&step.until)
    });
    let earlier: BTreeSet<&StepId> =
        before.iter().flat_map(|(id, _)| plan.steps.dependencies(id)).collect();
    before.iter().map(|(id, _)| *id).filter(|id| !earlier.contains(id)).cloned().collect()
}
