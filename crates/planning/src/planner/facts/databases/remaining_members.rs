//! Predicts the topology during a scale-in: the remaining members and their region counts.

use db_engine::engine::{MemberState, Topology};
use tsinfra_model::names;

use crate::desired::members;
use crate::planner::facts::membership::departures::ShrinkingPool;
use crate::planner::facts::membership::retired_pools;
use crate::planner::facts::{self};
use crate::planner::input::PlanInput;

impl ShrinkingPool<'_> {
    /// Predicts the database's member list at the moment when a shrinking pool loses its first member. If the whole pool is
    /// removed, members that are still starting count as running, because the removal waits for them.
    pub(crate) fn predicted_topology(
        &self,
        input: &PlanInput<'_>,
        topology: &Topology,
    ) -> Topology {
        let (cluster, pools) = (self.cluster, &self.cluster.desired.pools);
        let mut topology = facts::membership::members::with_future_members(input, pools, topology);
        if topology.blocked_removals.is_empty() {
            // The plan waits for these operations to finish.
            topology.busy.clear();
        }

        facts::membership::members::retain_desired_voters(
            cluster,
            cluster.declared.voters,
            &mut topology,
        );
        // Pools that shrink earlier have lost their decommissioned members by then.
        let pools = facts::membership::members::pools_in_change_order(input, cluster);
        let earlier =
            pools.into_iter().take_while(|pool| pool.stateful_set != self.desired.stateful_set);
        for pool in earlier {
            let gone = facts::membership::members::decommissioning(input, pool);
            topology.members.retain(|address, _| !gone.contains(address));
        }
        if !retired_pools::is_retired(self.desired) {
            return topology;
        }
        // Pools that shrink or retire earlier have lost their surplus members by then.
        let retired = retired_pools::pools(input, cluster);
        let earlier = retired.iter().filter(|pool| pool.name < self.desired.name);
        for pool in cluster.desired.pools.iter().chain(earlier) {
            let stays = |address: &String| {
                let pool_ordinal = names::ordinal_of(address).filter(|ordinal| {
                    *address == members::address(input.stack, &pool.stateful_set.name, *ordinal)
                });
                pool_ordinal.is_none_or(|ordinal| ordinal < pool.replicas())
            };
            topology.members.retain(|address, _| stays(address));
        }
        let members = cluster.pools.iter().flat_map(|pool| &pool.members);
        for starting in members.filter(|member| member.is_joining()) {
            if let Some(entry) = topology.members.get_mut(starting.address)
                && entry.state == MemberState::Unknown
            {
                entry.state = MemberState::Running;
            }
        }
        topology
    }

    /// Predicts how a removed member's regions spread over the members with room, filling the members that stay first.
    pub(crate) fn redistribute_regions(
        &self,
        input: &PlanInput<'_>,
        topology: &mut Topology,
        mut regions: u64,
    ) {
        let set = &self.desired.stateful_set.name;
        let is_departing = |address: &str| {
            let pool_ordinal =
                names::ordinal_of(address).filter(|ordinal| *ordinal >= self.desired.replicas());
            pool_ordinal
                .is_some_and(|ordinal| members::address(input.stack, set, ordinal) == address)
        };
        for departing in [false, true] {
            for (address, member) in &mut topology.members {
                let free_slots = member.regions_max.unwrap_or(0).saturating_sub(member.regions);
                if is_departing(address) == departing {
                    let taken = free_slots.min(regions);
                    (member.regions, regions) = (member.regions + taken, regions - taken);
                }
            }
        }
    }
}
