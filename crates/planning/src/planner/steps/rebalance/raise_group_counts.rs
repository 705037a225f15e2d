//! Adds region groups for new series, for pools with `scale_out = "split"` whose engine cannot
//! split existing groups.

use std::collections::BTreeSet;

use db_engine::cluster::ScaleOut;

use crate::planner::draft::PlanDraft;
use crate::planner::facts::databases::regions::RegionContext;
use crate::planner::facts::databases::regions::future_groups::{
    FutureGroups, as_configured, scaled_with_members,
};
use crate::planner::facts::databases::regions::shares::{
    has_underfilled_member, members_of, rebalance_layout,
};
use crate::planner::facts::databases::versions;
use crate::planner::steps::databases::change_database;
use crate::planner::steps::rebalance::move_regions::last_cluster_steps;

/// Adds a step for each database that needs more region groups. Returns the group counts, or none
/// if no pool sets `split`.
pub fn steps(
    plan: &mut PlanDraft,
    context: &RegionContext<'_>,
    departing: &BTreeSet<u32>,
) -> Vec<FutureGroups> {
    let RegionContext { input, cluster, .. } = *context;
    let Some(topology) = cluster.topology else { return Vec::new() };
    let filled = members_of(cluster.declared, cluster, |choice| choice == ScaleOut::Split);
    let pools = cluster.pools.iter();
    let pool = pools
        .into_iter()
        .find(|pool| pool.addresses.iter().any(|address| filled.contains(address)));
    let Some(pool) = pool else { return Vec::new() };
    let configured = as_configured(context, topology);
    let has_joining = context.joining.iter().any(|(address, _)| filled.contains(address));
    let is_due = has_joining
        || has_underfilled_member(&rebalance_layout(
            &RegionContext { future_groups: &configured, ..*context },
            &filled,
        ));
    if !is_due
        || !departing.is_empty()
        || plan.replaces.is_some()
        || topology.busy_reason().is_some()
    {
        return configured;
    }
    // An upgrade in the same plan restarts the members before the statement is sent, so both
    // versions must accept it.
    let versions = [&topology.version, versions::release(input, cluster.declared)];
    let engine = cluster.engine;
    if let Some(version) =
        versions.into_iter().find(|version| !engine.can_raise_group_count(version))
    {
        plan.findings.note_for(
            [&pool.stateful_set],
            format!(
                "{} {version} cannot add region groups to a database, so `scale_out = \"split\"` \
                 in {} only moves regions, like `migrate`.",
                cluster.declared.engine.title(),
                input.stack.pool_address(cluster.name, &pool.name),
            ),
        );
        return configured;
    }
    let wanted = scaled_with_members(context, topology);
    let mut after = last_cluster_steps(plan, cluster);
    for (target, configured) in wanted
        .iter()
        .zip(&configured)
        .filter(|(target, configured)| target.desired > configured.desired)
    {
        let database = &context.replica_map.databases[target.database as usize];
        let change = engine.raise_group_count(database, configured.desired, target.desired);
        let change_name = change.as_ref().map(|change| change.name.clone());
        let step = change
            .and_then(|change| change_database::step(input, cluster, pool, change, after.clone()));
        if let Some((change_name, step)) = change_name.zip(step) {
            after = [plan.add_statement(cluster.name, &change_name, step)].into();
        }
    }
    wanted
}
