//! Clusters that begin only once their first member is told to.

use db_engine::drivers::driver;
use db_engine::statement::Statement;

use crate::desired::DesiredCluster;
use crate::planner::facts::{database, members};
use crate::planner::input::PlanInput;

/// What the first member is told, where nobody has told it yet: neither the record nor a claim knows of a database, and none
/// answers. A member that lost what it stored is let in by the others instead: told, it would begin another cluster.
pub fn due(input: &PlanInput<'_>, name: &str, cluster: &DesiredCluster) -> Option<Statement> {
    let statement = driver(cluster.database.engine).found()?;
    let mut pools = cluster.pools.iter();
    let has_data = pools.any(|pool| {
        members::of_pool(input, name, pool).any(|member| member.claim_with_its_id().is_some())
    });
    let is_founded = has_data || database::known_id(input, name).is_some();
    (!is_founded).then_some(statement)
}
