//! Warns when a NetworkPolicy starts to restrict a running cluster, because tsinfra cannot detect the clients that it cuts off.

use crate::desired::services::network_policy;
use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;
use crate::planner::model::cluster::ClusterModel;

pub fn warn_new_policy(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> Findings {
    let mut found = Findings::default();
    let key = network_policy::key(input.stack, cluster.declared);
    if let Some(key) = key.filter(|key| !input.observed.objects.contains_key(key))
        && cluster.pools.iter().any(|pool| pool.live.is_some())
    {
        let warning = format!(
            "Warning: the new NetworkPolicy causes downtime for every client of {} that `network_policy.clients` does not \
             list. Check the list before you apply.",
            cluster.address
        );
        found.note_for([&key], warning);
    }
    found
}
