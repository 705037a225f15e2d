//! A cluster as declared, desired, stored in the state and reported by its database.

use std::collections::BTreeMap;
use std::ops::Deref;

use db_engine::drivers::driver;
use db_engine::engine::{Engine, Outage, Topology, host};
use tsinfra_model::inventory::ClusterState;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::names;
use tsinfra_model::observed::{DatabaseView, Observed};
use tsinfra_model::stack::addresses::ResourceAddress;
use tsinfra_model::stack::{Cluster, Stack};

use super::member::{MemberModel, labeled_pods};
use super::pool::PoolModel;
use crate::desired::seed::{DepartingSeed, departing_seed};
use crate::desired::{Desired, DesiredCluster};

pub struct ClusterModel<'a> {
    /// The cluster's name before any rename. Its Kubernetes objects keep this name.
    pub name: &'a str,
    /// The cluster's resource address (`cluster.NAME`), with the name after any rename.
    pub address: ResourceAddress,
    pub engine: &'static dyn Engine,
    pub declared: &'a Cluster,
    pub desired: &'a DesiredCluster,
    pub state: Option<&'a ClusterState>,
    /// The members and regions that the database reported, or `None` if it did not respond.
    pub topology: Option<&'a Topology>,
    /// Why the database is unreachable. Set only if a pod exists but gave no usable response.
    pub outage: Option<&'a Outage>,
    /// The pools in start order.
    pub pools: Vec<PoolModel<'a>>,
    /// Set while the seed pool migrates to a new pool.
    pub departing_seed: Option<DepartingSeed>,
    observed: &'a Observed,
}

impl<'a> ClusterModel<'a> {
    pub(super) fn new(
        stack: &Stack,
        all: &'a Desired,
        observed: &'a Observed,
        declared: &'a Cluster,
    ) -> Option<Self> {
        let name = declared.name.as_str();
        let desired = all.clusters.get(name)?;
        let join = |pool| PoolModel::new(stack, all, observed, declared, pool);
        Some(Self {
            name,
            address: stack.cluster_address(name),
            engine: driver(declared.engine),
            declared,
            desired,
            state: observed.inventory.as_ref().and_then(|state| state.clusters.get(name)),
            topology: observed.topology(name),
            outage: match observed.databases.get(name) {
                Some(DatabaseView::Unreachable { why }) => Some(why),
                _ => None,
            },
            pools: desired.pools.iter().filter_map(join).collect(),
            departing_seed: departing_seed(stack, observed, declared),
            observed,
        })
    }

    /// The declared members, by pool in start order and then by ordinal.
    pub fn members(&self) -> impl Iterator<Item = &MemberModel<'a>> {
        self.pools.iter().flat_map(|pool| &pool.members)
    }

    /// Every member that is declared, has a pod or is listed by the database, with its pool. The
    /// members that no declared pool covers come last, sorted by name.
    pub fn all_members(&self) -> Vec<(Option<&PoolModel<'a>>, MemberModel<'a>)> {
        let named = |name| MemberModel::named(self.observed, &self.database, name);
        let mut members = Vec::new();
        for pool in &self.pools {
            // A stray pod may have any ordinal, so only the existing pods are added.
            let pods = self.observed.pods_of(&pool.stateful_set);
            let mut surplus: Vec<_> = pods
                .filter(|(key, _)| names::ordinal(key) >= Some(pool.replicas()))
                .map(|(key, _)| named(&key.name))
                .collect();
            surplus.sort_by_key(|member| member.ordinal);
            let all = pool.members.iter().cloned().chain(surplus);
            members.extend(all.map(|member| (Some(pool), member)));
        }
        let listed = self.topology.into_iter().flat_map(|topology| topology.members.keys());
        let known = labeled_pods(self.observed, &self.database).chain(listed);
        let mut others: BTreeMap<&str, &String> = known.map(|name| (host(name), name)).collect();
        for (_, member) in &members {
            others.remove(member.key.name.as_str());
        }
        members.extend(others.into_values().map(|name| (None, named(name))));
        members
    }

    /// The pools in the order of the stack, which sorts them by name.
    pub fn pools_by_name(&self) -> Vec<&PoolModel<'a>> {
        let mut pools: Vec<&PoolModel<'a>> = self.pools.iter().collect();
        pools.sort_by_key(|pool| &pool.desired.name);
        pools
    }

    pub fn sets(&self) -> impl Iterator<Item = &'a ObjectKey> + use<'a> {
        self.desired.pools.iter().map(|pool| &pool.stateful_set)
    }

    /// True if `address` is the database address of a member that the stack declares.
    pub fn declares(&self, address: &str) -> bool {
        self.pools.iter().any(|pool| pool.addresses.contains(address))
    }

    /// The pool that bootstraps the cluster.
    pub fn seed_pool(&self) -> Option<&PoolModel<'a>> {
        self.pools.iter().find(|pool| pool.is_seed)
    }

    /// The pools whose members store data, in start order.
    pub fn storage_pools(&self) -> impl Iterator<Item = &PoolModel<'a>> {
        self.pools.iter().filter(|pool| pool.role.stores_data())
    }

    /// The number of declared members that store data.
    pub fn storage_member_count(&self) -> u32 {
        self.storage_pools().map(|pool| pool.replicas()).sum()
    }
}

impl Deref for ClusterModel<'_> {
    type Target = DesiredCluster;

    fn deref(&self) -> &DesiredCluster {
        self.desired
    }
}
