//! Reports a plan that removes deletion protection, and a pool that shrinks only because a default value applies.

use tsinfra_model::stack::quantity::Quantity;

use crate::desired::protection;
use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;
use crate::planner::model::cluster::ClusterModel;
use crate::planner::model::pool::PoolModel;

pub fn report(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> Findings {
    let mut found = Findings::default();
    let (address, sets) = (&cluster.address, cluster.sets());
    match (protection::is_set(input.stack, input.observed, cluster.name), cluster.declared.protect) {
        (true, Some(false)) => found.note_for(sets, format!(
            "Warning: this plan removes deletion protection from {address}. After that, `destroy` can delete the \
             cluster without `--consent`."
        )),
        (true, None) => found.note_for(sets, format!(
            "{address} stays protected although the stack does not set `protect`. Set `protect = true` to keep \
             the protection, or `protect = false` to remove it."
        )),
        (true, Some(true)) | (false, _) => {}
    }
    for pool in &cluster.pools {
        for (key, from, to) in lowered_by_default(pool) {
            found.note_for([&pool.stateful_set], format!(
                "Warning: `{key}` in {} drops from {from} to the default value, {to}. If you omitted a key or an \
                 input by accident, restore it.",
                pool.address
            ));
        }
    }
    found
}

/// Lists a pool's omitted keys whose default is lower than the live value, as (key, live value, default value).
fn lowered_by_default(pool: &PoolModel<'_>) -> Vec<(&'static str, String, String)> {
    let (declared, Some(live)) = (pool.declared, pool.live) else { return Vec::new() };
    let members = live.as_set().replicas().filter(|replicas| *replicas > i64::from(declared.nodes));
    let nodes = members.map(|from| ("nodes", from.to_string(), declared.nodes.to_string()));
    let resources = [("cpu", declared.cpu), ("memory", declared.memory)].map(|(key, to)| {
        let limit = live.as_set().template().main_container()?.resource("limits", key)?;
        let from: Quantity = limit.parse().ok()?;
        (from.milli() > to.milli()).then(|| (key, from.to_string(), to.to_string()))
    });
    let lowered = std::iter::once(nodes).chain(resources).flatten();
    lowered.filter(|(key, ..)| declared.defaulted.contains(*key)).collect()
}
