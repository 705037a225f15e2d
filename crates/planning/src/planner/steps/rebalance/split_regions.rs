//! Splits region groups for pools with `scale_out = "split"` when moving whole groups cannot
//! balance the data. The next plan moves the halves, because their IDs exist only after the split.

use std::collections::BTreeSet;

use db_engine::cluster::ScaleOut;
use db_engine::placement::separation_loss::SeparationLoss;
use tsinfra_model::plan::step::Step;
use tsinfra_model::wording::bytes as size;

use crate::planner::draft::PlanDraft;
use crate::planner::facts::databases::regions::RegionContext;
use crate::planner::facts::databases::regions::shares::{self, members_of};
use crate::planner::facts::membership::durations::drain_seconds;
use crate::planner::rules::databases::colocation::{Colocation, ColocationCause};
use crate::planner::steps::databases::change_database;
use crate::planner::steps::rebalance::move_regions::last_cluster_steps;

/// Adds a step for each region group to split. Returns true if it added any.
pub fn steps(plan: &mut PlanDraft, context: &RegionContext<'_>, departing: &BTreeSet<u32>) -> bool {
    let RegionContext { input, cluster, .. } = *context;
    let Some(topology) = cluster.topology else { return false };
    let engine = cluster.engine;
    let filled = members_of(cluster.declared, cluster, |choice| choice == ScaleOut::Split);
    let is_refused = engine
        .check_scale_out(ScaleOut::Split, &cluster.declared.settings, Some(topology))
        .is_err();
    if filled.is_empty() || is_refused || plan.replaces.is_some() || !departing.is_empty() {
        return false;
    }
    let groups = shares::groups_to_split(context, &filled);
    let is_scheduled = context.locations.unscheduled.is_empty();
    if groups.is_empty() || topology.busy_reason().is_some() || !is_scheduled {
        return false;
    }
    // TDengine drops a replica, splits the vgroup, and then chooses dnodes for the missing replicas
    // of both halves.
    let placed = context.layout();
    let mut colocations = SeparationLoss::from_new_placement(&placed, &groups);
    let all = groups.iter().copied().collect();
    context
        .locations
        .unknown
        .iter()
        .for_each(|domain| colocations.add_unknown(&placed, *domain, &all));
    let (is_allowed, found) = Colocation::new(cluster, &colocations, ColocationCause::Split)
        .allows(input, "Splits are skipped");
    plan.findings.merge(found);
    if !is_allowed {
        return false;
    }
    let Some(pool) = cluster
        .pools
        .iter()
        .find(|pool| pool.addresses().iter().any(|address| filled.contains(address)))
    else {
        return false;
    };
    let layout = &context.replica_map.layout;
    let mut after = last_cluster_steps(plan, cluster);
    for group in groups {
        let group_noun = engine.info().terms.group;
        let because = format!("the data cannot be balanced by moving whole {group_noun}s");
        let Some(mut change) =
            engine.split_group(context.replica_map.groups[group as usize], because)
        else {
            return false;
        };
        let bytes = layout.all_bytes()[layout.replicas(group)].iter().copied().max().unwrap_or(0);
        let database = &context.replica_map.databases[layout.group(group).database as usize];
        let size_suffix = if context.replica_map.has_sizes {
            format!(" ({})", size(bytes))
        } else {
            String::new()
        };
        change.title = format!("{}{size_suffix} of {database} in two", change.title);
        let change_name = change.name.clone();
        let Some(step) = change_database::step(input, cluster, pool, change, after) else {
            return false;
        };
        let step = Step { timeout_seconds: drain_seconds(bytes), ..step };
        after = [plan.add_statement(cluster.name, &change_name, step)].into();
    }
    plan.findings.defer_for(
        context.cluster.sets(),
        "`SPLIT VGROUP` requires the enterprise edition, which tsinfra has not been tested \
         against. Support for `SPLIT VGROUP` is based only on TDengine's source code. The next \
         plan moves the vgroups that the split creates."
            .to_owned(),
    );
    true
}
