//! Members that find no machine with all the volumes they need.

use std::collections::{BTreeMap, BTreeSet};

use crate::plan::rule::Rule;
use crate::planner::draft::PlanDraft;
use crate::planner::facts::free_volumes;
use crate::planner::facts::free_volumes::by_machine::{self, Search};
use crate::planner::facts::free_volumes::stock::Stock;
use crate::planner::input::PlanInput;

/// Refuses members that no machine can take. Whether there are volumes enough, and machines, is asked before.
pub fn check(input: &PlanInput<'_>, plan: &mut PlanDraft) {
    let mut stocks: BTreeMap<Vec<(&str, u64)>, Stock<'_>> = BTreeMap::new();
    for (declared, pool) in free_volumes::pools(input) {
        let local = by_machine::local_volumes(input, declared);
        let addresses: BTreeSet<String> =
            local.iter().map(|it| input.stack.tier_address(&it.tier).to_string()).collect();
        let is_refused = plan.blocked.iter().any(|it| addresses.contains(&it.address));
        let mut claims = (0..pool.replicas()).flat_map(|ordinal| pool.claims_of(ordinal));
        if !local.is_empty()
            && !is_refused
            && claims.any(|claim| free_volumes::is_without_volume(input, &claim))
        {
            let wanted = local.iter().map(|it| (it.tier.as_str(), it.size.bytes())).collect();
            let stock = stocks.entry(wanted);
            let stock = stock.or_insert_with(|| Stock::of(input, local, &free_volumes::free));
            if !stock.has_plenty(input, declared, pool)
                && let Some(refusal) =
                    Search::over(input, (declared, pool), stock).lacking_room(&addresses)
            {
                plan.refuse(&pool.set, Rule::Volumes, refusal);
            }
        }
    }
}
