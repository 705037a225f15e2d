//! Region groups that move onto members with less than their share, where a pool says by `scale_out` that they do: to where our own
//! placement has them, once all else is done, as many at a time as the engine takes (`Movement::moves_at_once`).

use std::collections::{BTreeMap, BTreeSet};

use db_engine::cluster::ScaleOut;
use db_engine::database_change::Fact;
use db_engine::drivers::driver;
use db_engine::engine::{GroupMove, Topology, host};
use db_engine::placement::fill::{Outcome, fill};
use db_engine::placement::layout::{Duty, Layout};

use crate::desired::{DesiredCluster, DesiredPool};
use crate::object::ObjectKey;
use crate::observed::DatabaseView;
use crate::plan::region_impact::Moving;
use crate::plan::step::{Expect, Risk, Step, StepId, Until};
use crate::planner::draft::PlanDraft;
use crate::planner::facts::durations::move_seconds;
use crate::planner::facts::members;
use crate::planner::facts::regions::shares::{self, Filling};
use crate::planner::facts::regions::{RegionsOf, TOLERANCE};
use crate::planner::input::PlanInput;
use crate::planner::steps::{change_database, waits};
use crate::wording::bytes as size;

/// What is to move: if members come to a pool that asks for it, or some are far from their share, as after an apply that
/// was stopped. Why it is not to move now is told.
pub fn due_moves(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    (name, cluster): (&str, &DesiredCluster),
    of: &RegionsOf<'_>,
    leaving: &BTreeSet<u32>,
) -> Option<Filling> {
    let joining = of.joining;
    let Some(DatabaseView::Seen(topology)) = input.observed.databases.get(name) else {
        return None;
    };
    let declared = input.stack.clusters.get(name)?;
    let filled = shares::members_of(declared, cluster, |choice| choice != ScaleOut::None);
    let engine = driver(declared.engine);
    let can_move =
        engine.check_scale_out(ScaleOut::Migrate, &declared.settings, Some(topology)).is_ok();
    if filled.is_empty() || !can_move || plan.replaces.is_some() {
        return None;
    }
    let layout = shares::to_fill(of, &filled);
    let found = |tolerance| {
        let mut outcome = fill(&layout, shares::within(tolerance)).ok()?;
        // Where sizes are told, what has none evens nothing out: schema of IoTDB.
        outcome.moves.retain(|one| !of.held.is_sized || one.bytes > 0);
        (!outcome.moves.is_empty()).then_some(outcome)
    };
    let comes = joining.iter().any(|(address, _)| filled.contains(address));
    if !comes && (!leaving.is_empty() || !shares::is_behind(&layout)) {
        return None;
    }
    let filling = Filling { found: found(TOLERANCE)?, layout };
    let what = "Nothing stored moves onto the members with less than their share yet";
    once_possible(input, plan, (name, cluster), (of, leaving), (filling, what))
}

/// These moves, with the waits for members that still come up, if the database can make them now; else says why not, after
/// the words for what does not move.
pub fn once_possible(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    (name, cluster): (&str, &DesiredCluster),
    (of, leaving): (&RegionsOf<'_>, &BTreeSet<u32>),
    (mut filling, what): (Filling, &str),
) -> Option<Filling> {
    let DatabaseView::Seen(topology) = input.observed.databases.get(name)? else { return None };
    filling.found.moves.retain(|one| is_at_rest(topology, of, one.group));
    if filling.found.moves.is_empty() {
        return None;
    }
    // A move that an apply which was stopped has begun comes to its end, and is reckoned with.
    let mut by_then = topology.clone();
    by_then.busy.retain(|change| !driver(cluster.database.engine).is_group_move(change));
    let storing = || cluster.pools.iter().filter(|pool| pool.role.stores());
    let told = match leaving.is_empty() {
        true => hindrance(plan, (name, &by_then), of, (&filling.layout, &filling.found))
            .map(|why| format!("{what}: {why}.")),
        false => Some("The next plan evens out all members: other members leave first.".to_owned()),
    };
    if let Some(told) = told {
        plan.note_of(storing().map(|pool| &pool.set), told);
        return None;
    }
    // Some may still be coming up from an earlier apply.
    for pool in storing().filter(|pool| !members::is_rolled(input, pool)) {
        waits::wait_for(input, plan, name, pool, "a ready pod is not yet a member of the database");
    }
    Some(filling)
}

/// Whether it is known who holds a group: not as long as it moves, or nobody leads it.
pub fn is_at_rest(topology: &Topology, of: &RegionsOf<'_>, group: u32) -> bool {
    let id = of.held.groups.get(group as usize);
    topology.groups.is_empty() || id.is_none_or(|id| topology.groups.contains_key(id))
}

/// What keeps a database from moving its groups now, or would make what is planned wrong by then.
pub fn hindrance(
    plan: &PlanDraft,
    (name, topology): (&str, &Topology),
    of: &RegionsOf<'_>,
    (layout, found): (&Layout, &Outcome),
) -> Option<String> {
    if let Some(change) = topology.busy.first() {
        return Some(format!("the database is busy with `{change}`; plan again when that is done"));
    }
    let held = of.held;
    let mut members = held.members.iter().zip(layout.members());
    if let Some((address, _)) = members.find(|(_, it)| it.duty == Duty::KeepsAll) {
        let status = topology.members.get(address).map_or("away", |member| &member.status);
        return Some(format!("{} is {status}; plan again when it runs", host(address)));
    }
    let altered = plan.steps_about([name]).into_iter().find_map(|(_, step)| match &step.until {
        Until::Shown { cluster, fact: Fact::Has { database, replicas, .. } } if cluster == name => {
            let seen = topology.databases.get(database)?;
            (seen.replicas != *replicas).then_some(database)
        }
        _ => None,
    });
    if let Some(database) = altered {
        return Some(format!("the number of replicas of database `{database}` changes first"));
    }
    // One to come is taken to hold as many as the others can; once it is there it says so itself.
    let most = |address: &String| topology.members.get(address)?.regions_max;
    let usual = held.members.iter().filter_map(most).filter(|most| *most > 0).min();
    let mut counts: BTreeMap<u32, u64> = BTreeMap::new();
    let taken = found.moves.iter().map(|one| one.to);
    let takers: BTreeSet<u32> = taken.clone().collect();
    let there = layout.all_holders().iter().copied().filter(|place| takers.contains(place));
    taken.chain(there).for_each(|place| *counts.entry(place).or_default() += 1);
    counts.into_iter().find_map(|(place, count)| {
        let address = of.address(place)?;
        let most = most(address).or(usual).filter(|most| count > *most)?;
        Some(format!(
            "{} would hold {count} replicas, and its limit is {most}; raise the limit, or plan again when \
             all members have joined",
            host(address)
        ))
    })
}

/// Adds a step for each group that moves, which says where all of its replicas are to be, in the order of their rounds;
/// answers the last ones.
pub fn steps(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    (name, cluster): (&str, &DesiredCluster),
    (of, filling): (&RegionsOf<'_>, &Filling),
    moving: &Moving,
    after: BTreeSet<StepId>,
) -> BTreeSet<StepId> {
    let Some(declared) = input.stack.clusters.get(name) else { return after };
    let (layout, all) = (&filling.layout, &filling.found.moves);
    let mut queues = Queues::new(after, driver(declared.engine).moves_at_once());
    let round = |places: &Vec<usize>| places.iter().map(|it| moving.moves[*it].round).min();
    let mut groups = filling.by_group();
    groups.sort_by_key(round);
    for places in groups {
        let group = all[places[0]].group;
        let goes = |holder: &u32| places.iter().map(|it| all[*it]).find(|one| one.from == *holder);
        let holders = layout.holders(group).iter();
        let addresses = |holders: Vec<u32>| -> BTreeSet<String> {
            holders.into_iter().filter_map(|place| of.address(place).cloned()).collect()
        };
        let now = addresses(holders.clone().copied().collect());
        let then = addresses(holders.map(|it| goes(it).map_or(*it, |one| one.to)).collect());
        let told = |what: fn(usize, &Moving) -> &str| {
            places.iter().map(|it| what(*it, moving)).collect::<Vec<&str>>()
        };
        let because = told(|it, moving| &moving.moves[it].because).join("; ");
        let (from, to) = (
            told(|it, moving| &moving.moves[it].from).join(" and "),
            told(|it, moving| &moving.moves[it].to).join(" and "),
        );
        let database = &of.held.databases[layout.group(group).database as usize];
        let moved = GroupMove {
            group: of.held.groups[group as usize],
            database,
            version: &declared.version,
            now: &now,
            then: &then,
        };
        let changes = driver(declared.engine).move_group(&moved, &because);
        let bytes: u64 = places.iter().map(|it| all[*it].bytes).fold(0, u64::saturating_add);
        let holds = match of.held.is_sized {
            true => format!(" ({})", size(all[places[0]].bytes)),
            false => String::new(),
        };
        let taker = of.address(all[places[0]].to);
        let is_taker = |pool: &&DesiredPool| taker.is_some_and(|it| pool.addresses.contains(it));
        let Some(pool) = cluster.pools.iter().find(is_taker) else { return queues.last() };
        let (is_one, mut before, mut previous) = (changes.len() == 1, now.clone(), None);
        for mut change in changes {
            // Where each replica moves by a change of its own, that names only its own members.
            let held = before.clone();
            let own = exchanged(&mut before, &change.shows);
            let (from, to) = own.filter(|_| !is_one).unwrap_or_else(|| (from.clone(), to.clone()));
            change.title = format!("{}{holds} of {database}: from {from} to {to}", change.title);
            let what = change.name.clone();
            let busy: Vec<&String> = held.symmetric_difference(&before).collect();
            let step =
                change_database::step(input, cluster, (name, pool), change, queues.behind(&busy));
            let Some(step) = step else { return queues.last() };
            let mut step =
                Step { limit_seconds: move_seconds(input, name, bytes), risk: Risk::Moves, ..step };
            if queues.at_once.is_some() {
                let (object, cluster) = (pool.set.clone(), name.to_owned());
                step.expects = vec![Expect::OnlyMoves { object, cluster }];
            }
            let storing = cluster.pools.iter().filter(|pool| pool.role.stores());
            step.expects.extend(storing.map(|pool| Expect::Ready { object: pool.set.clone() }));
            // A region group takes one change at a time.
            step.after.extend(previous);
            let id = plan.add_statement(name, &what, step);
            queues.join(&busy, &id);
            previous = Some(id);
        }
    }
    queues.last()
}

/// What each move comes after: the one before it, or where groups move side by side the last one in a queue of each of its
/// members. Each of these has as many queues as it may give or take groups at once.
struct Queues {
    at_once: Option<u32>,
    /// What comes before all moves.
    first: BTreeSet<StepId>,
    /// How many moves each member has so far.
    counts: BTreeMap<String, u32>,
    /// The last move so far, by member and queue; without a name where there is one queue for all.
    last: BTreeMap<(String, u32), StepId>,
}

impl Queues {
    fn new(first: BTreeSet<StepId>, at_once: Option<u32>) -> Self {
        Self { at_once, first, counts: BTreeMap::new(), last: BTreeMap::new() }
    }

    /// The queues the next move of these members stands in.
    fn next(&self, members: &[&String]) -> Vec<(String, u32)> {
        let Some(at_once) = self.at_once else { return vec![(String::new(), 0)] };
        let count = |member: &String| self.counts.get(member).copied().unwrap_or(0);
        members.iter().map(|it| ((*it).clone(), count(it) % at_once.max(1))).collect()
    }

    fn behind(&self, members: &[&String]) -> BTreeSet<StepId> {
        let queues = self.next(members).into_iter();
        let last: BTreeSet<StepId> = queues.filter_map(|it| self.last.get(&it).cloned()).collect();
        if last.is_empty() { self.first.clone() } else { last }
    }

    fn join(&mut self, members: &[&String], id: &StepId) {
        for queue in self.next(members) {
            self.last.insert(queue, id.clone());
        }
        for member in members {
            *self.counts.entry((*member).clone()).or_default() += 1;
        }
    }

    /// What comes after all of them.
    fn last(self) -> BTreeSet<StepId> {
        if self.last.is_empty() { self.first } else { self.last.into_values().collect() }
    }
}

/// Who gives a replica and who gets it by a change, by their names; notes who holds the group then.
fn exchanged(now: &mut BTreeSet<String>, shows: &Fact) -> Option<(String, String)> {
    let Fact::Held { members, .. } = shows else { return None };
    let before = std::mem::replace(now, members.clone());
    let name = |address: Option<&String>| address.map(|address| host(address).to_owned());
    Some((name(before.difference(members).next())?, name(members.difference(&before).next())?))
}

/// What groups move after: all else, and whatever the database is at.
pub fn begin(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    (name, cluster): (&str, &DesiredCluster),
) -> BTreeSet<StepId> {
    let after = all_else(plan, name, cluster);
    match waits::waits_for_rest(plan, name).is_empty() {
        true => waits::at_rest(input, plan, (name, "moves"), 0, after),
        false => after,
    }
}

/// What comes last of all that is done to a cluster's members, their volumes and databases: nothing moves beside it.
pub fn all_else(plan: &PlanDraft, name: &str, cluster: &DesiredCluster) -> BTreeSet<StepId> {
    let is_its = |key: &ObjectKey| {
        let set = key.stateful_set();
        cluster.pools.iter().any(|pool| set.as_ref() == Some(&pool.set))
    };
    let waits = |until: &Until| match until {
        Until::Rolled { object, .. } => is_its(object),
        Until::Joined { cluster, .. } | Until::Shown { cluster, .. } => cluster == name,
        _ => false,
    };
    let sets = cluster.pools.iter().map(|pool| pool.set.name.as_str());
    let mut before = plan.steps_about(sets.chain([name]));
    before.retain(|(_, step)| step.action.object().is_some_and(is_its) || waits(&step.until));
    let earlier: BTreeSet<&StepId> = before.iter().flat_map(|(_, step)| &step.after).collect();
    before.iter().map(|(id, _)| *id).filter(|id| !earlier.contains(id)).cloned().collect()
}
