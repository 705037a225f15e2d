//! What becomes of regions when members come and leave.

use db_engine::drivers::driver;

use crate::observed::HoldingsView;
use crate::plan::region_impact::RegionImpact;
use crate::planner::draft::PlanDraft;
use crate::planner::facts::regions::shares::{Filling, WANTED};
use crate::planner::facts::regions::{self, RegionsOf, moving};
use crate::planner::input::PlanInput;
use crate::planner::rules::leaving;
use crate::planner::steps::{
    clear_compute_pools, empty_members, move_regions, raise_group_counts, split_regions,
};

/// Tells what is known of each cluster whose storing members change, and moves what new ones are to have at once; refuses
/// to have members leave whose replicas have nowhere to go.
pub fn steps(input: &PlanInput<'_>, plan: &mut PlanDraft) {
    for (name, cluster) in &input.desired.clusters {
        let held = match input.observed.holdings.get(name) {
            Some(HoldingsView::Told(held)) if !held.groups.is_empty() => held,
            Some(HoldingsView::Untold { why }) => {
                leaving::untold(input, plan, name, why);
                continue;
            }
            _ => continue,
        };
        let (held, joining, leaving) = regions::expected(input, (name, cluster), held);
        let held = &*held;
        let engine = cluster.database.engine;
        let (joining, is_decided) = (&*joining, false);
        let of = RegionsOf { input, cluster: name, engine, held, joining, coming: &[], is_decided };
        let is_cut = split_regions::steps(input, plan, (name, cluster), &of, &leaving);
        let coming = raise_group_counts::steps(input, plan, (name, cluster), &of, &leaving);
        let of = RegionsOf { coming: &coming, ..of };
        let filling = match is_cut {
            true => None,
            false => clear_compute_pools::due_moves(input, plan, (name, cluster), &of, &leaving)
                .or_else(|| move_regions::due_moves(input, plan, (name, cluster), &of, &leaving)),
        };
        if let Some(filling) = filling {
            let ordered = match driver(engine).moves_at_once() {
                Some(at_once) => moving::ordered(&filling.layout, &filling.found.moves, at_once),
                None => filling.ordered(),
            };
            let Filling { layout, found } = &filling;
            let decided = RegionsOf { is_decided: true, ..of };
            let moving = moving::moving(&decided, layout, WANTED, (found, &ordered));
            let after = move_regions::begin(input, plan, (name, cluster));
            move_regions::steps(input, plan, (name, cluster), (&of, &filling), &moving, after);
            plan.impacts
                .push(RegionImpact { moving: Some(moving), ..regions::beginning(&of, &leaving) });
            continue;
        }
        if joining.is_empty() && leaving.is_empty() {
            continue;
        }
        let is_decided = !leaving.is_empty() && regions::can_be_placed(input, name);
        let of = RegionsOf { is_decided, ..of };
        match regions::impact(&of, &leaving) {
            Ok(impact) => {
                if let Some(moving) = impact.moving.as_ref().filter(|_| is_decided) {
                    empty_members::steps(input, plan, (name, cluster), (&of, &leaving), moving);
                }
                plan.impacts.push(impact);
            }
            // Who may not leave at all is refused already.
            Err(_) if leaving::is_refused(plan, &of) => {}
            Err(no_way) => leaving::refuse(plan, &of, &no_way),
        }
    }
}
