//! Waits until new members hold their share of the data, for engines that rebalance automatically.

use std::collections::BTreeSet;

use db_engine::cluster::ScaleOut;
use db_engine::database_change::DatabaseCondition;
use db_engine::drivers::driver;
use tsinfra_model::plan::step::{Step, StepName, Until};
use tsinfra_model::wording::count;

use crate::desired::{DesiredCluster, DesiredPool};
use crate::planner::draft::PlanDraft;
use crate::planner::facts::membership::{durations, members};
use crate::planner::input::PlanInput;
use crate::planner::steps::waits;

/// Adds a wait for each storage pool that gains members and whose `scale_out` is not `none`.
pub fn steps(input: &PlanInput<'_>, plan: &mut PlanDraft) {
    for (name, cluster) in &input.desired.clusters {
        if driver(cluster.database.engine).info().rebalances_automatically {
            for pool in cluster.pools.iter().filter(|pool| pool.role.stores_data()) {
                add_rebalance_wait(input, plan, (name, cluster), pool);
            }
        }
    }
}

fn add_rebalance_wait(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    (name, cluster): (&str, &DesiredCluster),
    pool: &DesiredPool,
) {
    let declared = input.stack.clusters.get(name).and_then(|it| it.pools.get(&pool.name));
    let Some(choice) = declared.map(|it| it.scale_out).filter(|it| *it != ScaleOut::None) else {
        return;
    };
    // A cluster that is not bootstrapped yet has nothing to rebalance.
    let Some(topology) = input.observed.topology(name) else {
        return;
    };
    let is_new = |address: &&String| !topology.members.contains_key(*address);
    let new: BTreeSet<String> = pool.addresses.iter().filter(is_new).cloned().collect();
    if new.is_empty() {
        return;
    }
    let (members, held) =
        (count(new.len(), pool.title), driver(cluster.database.engine).info().terms.shard);
    let title = format!(
        "wait for the database to rebalance {held}s onto {members} of `{}`",
        pool.stateful_set.name
    );
    let because = format!(
        "the pool's `scale_out` is `{}`, and the database rebalances automatically",
        choice.as_str()
    );
    let after = waits::join_steps(name, pool).collect();
    let bytes = members::pool_bytes(input, pool).saturating_mul(new.len() as u64);
    let timeout_seconds = durations::move_seconds(input, name, bytes);
    let until = Until::Database {
        cluster: name.to_owned(),
        fact: DatabaseCondition::Balanced { addresses: new },
    };
    let step = Step::waiting(title, because, after, until, timeout_seconds);
    plan.add_step(StepName::Share(name, &pool.name), step);
}
