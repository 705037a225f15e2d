//! The member that founded a cluster, and who lets new members in.

use db_engine::drivers::driver;

use crate::desired::{DesiredPool, founder, members};
use crate::planner::input::PlanInput;

/// Whether a pool's members ask another one than the first, which the database does not list.
pub fn is_awaited(input: &PlanInput<'_>, cluster: &str, pool: &DesiredPool) -> bool {
    let declared = input.stack.clusters.get(cluster);
    let found = declared.and_then(|declared| {
        let of_pool = declared.pools.get(&pool.name)?;
        founder::still_asked(input.stack, input.observed, (declared, of_pool), &pool.set)
    });
    found.is_some()
}

/// Whether the member at an address is the first of its cluster, and another one can let it in.
pub fn can_ask(input: &PlanInput<'_>, cluster: &str, address: &str) -> bool {
    let declared = input.stack.clusters.get(cluster);
    declared.is_some_and(|declared| {
        driver(declared.engine).seed_variable().is_some()
            && members::spec(input.stack, declared).seed_host == address
    })
}
