//! Queries on the model that the planner's steps and rules share.

use std::collections::BTreeSet;

use db_engine::drivers::driver;
use db_engine::engine::Engine;
use tsinfra_model::k8s::object::ObjectKey;

use super::model::Model;
use super::model::cluster::ClusterModel;
use super::model::pool::PoolModel;

impl<'a> Model<'a> {
    /// The pool that a StatefulSet runs, with its cluster.
    pub fn cluster_and_pool(&self, set: &ObjectKey) -> Option<(&ClusterModel<'a>, &PoolModel<'a>)> {
        let pool = self.pool(set)?;
        Some((self.cluster(&pool.cluster.name)?, pool))
    }
}

impl<'a> ClusterModel<'a> {
    /// The pool that bootstraps the cluster.
    pub fn seed_pool(&self) -> Option<&PoolModel<'a>> {
        self.pools.iter().find(|pool| pool.is_seed)
    }

    /// The pools whose members store data, in start order.
    pub fn storage_pools(&self) -> impl Iterator<Item = &PoolModel<'a>> {
        self.pools.iter().filter(|pool| pool.role.stores_data())
    }
}

impl PoolModel<'_> {
    /// The addresses of the members whose ordinal is at least `first`.
    pub fn addresses_from(&self, first: i64) -> BTreeSet<String> {
        let members = self.members.iter().filter(|member| i64::from(member.ordinal) >= first);
        members.map(|member| member.address.clone()).collect()
    }

    pub fn engine(&self) -> &'static dyn Engine {
        driver(self.cluster.engine)
    }
}
