//! The effect of a partial plan on regions, counting only the joins, removals and moves in the
//! selected steps.

use std::collections::BTreeMap;

use db_engine::database_change::DatabaseCondition;
use tsinfra_model::observed::ReplicaMapView;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::region_impact::RegionImpact;
use tsinfra_model::plan::step::Until;

use crate::planner::facts::databases::locations::Locations;
use crate::planner::facts::databases::regions::{RegionContext, expected_layout, impact};
use crate::planner::input::PlanInput;

/// Recomputes a partial plan's effect on each cluster's regions. `full_plan_moves` is the result of
/// [`moves`] for the full plan.
pub fn restrict_impacts(
    input: &PlanInput<'_>,
    plan: &mut Plan,
    full_plan_moves: &BTreeMap<String, usize>,
) {
    let all = std::mem::take(&mut plan.impacts);
    for name in input.desired.clusters.keys() {
        let address = input.stack.cluster_address(name);
        let full_impact = all.iter().find(|impact| impact.cluster == address.name());
        plan.impacts.extend(full_impact.and_then(|full_impact| {
            partial_impact(input, plan, name, full_impact, full_plan_moves)
        }));
    }
}

/// Counts the steps that move a region group to a planned location, by cluster.
pub fn moves(plan: &Plan) -> BTreeMap<String, usize> {
    let mut moves = BTreeMap::new();
    for step in plan.steps.values() {
        if let Until::Database { cluster, fact: DatabaseCondition::ReplicasOn { .. } } = &step.until
        {
            *moves.entry(cluster.clone()).or_default() += 1;
        }
    }
    moves
}

fn partial_impact(
    input: &PlanInput<'_>,
    plan: &Plan,
    name: &str,
    full_impact: &RegionImpact,
    full_plan_moves: &BTreeMap<String, usize>,
) -> Option<RegionImpact> {
    let cluster = input.model.cluster(name)?;
    let Some(ReplicaMapView::Available(replica_map)) = input.observed.replica_maps.get(name) else {
        return None;
    };
    let (replica_map, mut joining, mut departing) = expected_layout(input, cluster, replica_map);
    let all = (joining.len(), departing.len());
    let (added, removed) = (plan.joining_members(), plan.departing_members());
    joining.retain(|(address, _)| added.contains(address));
    departing.retain(|index| {
        replica_map.members.get(*index as usize).is_some_and(|address| removed.contains(address))
    });
    let moves = moves(plan).get(name).copied();
    let has_all_moves = moves == full_plan_moves.get(name).copied();
    if all == (joining.len(), departing.len()) && has_all_moves {
        return Some(full_impact.clone());
    }
    if joining.is_empty() && departing.is_empty() {
        // The balance after only some of the moves is not computed.
        let moving = if has_all_moves { full_impact.moving.clone() } else { None };
        let (forecast, joining, departing) = (None, 0, Vec::new());
        return moves.map(|_| RegionImpact {
            forecast,
            moving,
            joining,
            departing,
            ..full_impact.clone()
        });
    }

    let (replica_map, joining) = (&*replica_map, &*joining);
    let locations = &Locations::new(input, cluster, replica_map);
    let (future_groups, chooses_targets) = (&[], false);
    let context = RegionContext {
        input,
        cluster,
        replica_map,
        joining,
        locations,
        future_groups,
        chooses_targets,
    };
    impact(&context, &departing).ok().map(|(impact, _)| impact)
}
