//! Joins each cluster, pool and member of a stack with its live objects and its database's member
//! list. The planner, `status` and unattended runs all read members through this model.

pub mod member;
pub mod pool;
pub mod cluster;
pub mod upgrade;
pub mod replication;
pub mod retained;
pub mod tolerance;
pub mod concerns;

use std::collections::BTreeMap;

use db_engine::engine::host;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::observed::Observed;
use tsinfra_model::stack::Stack;

use crate::desired::Desired;
use crate::model::cluster::ClusterModel;
use crate::model::member::MemberModel;
use crate::model::pool::PoolModel;

/// The clusters, pools and members that the stack declares. `facts` finds undeclared ones, because
/// that depends on ownership.
pub struct Model<'a> {
    /// The declared clusters, sorted by name.
    pub clusters: Vec<ClusterModel<'a>>,
    /// For each StatefulSet, the index of its cluster in `clusters` and the index of its pool in
    /// that cluster.
    sets: BTreeMap<&'a ObjectKey, (usize, usize)>,
    /// For each pod name, the pod's StatefulSet and ordinal.
    pods: BTreeMap<&'a str, (&'a ObjectKey, usize)>,
}

impl<'a> Model<'a> {
    /// Combines a stack with its desired and observed objects. `desired` must have been built from
    /// `stack`.
    pub fn new(stack: &'a Stack, desired: &'a Desired, observed: &'a Observed) -> Self {
        let join = |declared| ClusterModel::new(stack, desired, observed, declared);
        let clusters: Vec<ClusterModel<'a>> = stack.clusters.values().filter_map(join).collect();
        let (mut sets, mut pods) = (BTreeMap::new(), BTreeMap::new());
        for (position, cluster) in clusters.iter().enumerate() {
            for (index, pool) in cluster.pools.iter().enumerate() {
                let set = &pool.desired.stateful_set;
                sets.insert(set, (position, index));
                let members = pool.members.iter().enumerate();
                pods.extend(
                    members.map(|(ordinal, member)| (host(member.address), (set, ordinal))),
                );
            }
        }
        Self { clusters, sets, pods }
    }

    pub fn cluster(&self, name: &str) -> Option<&ClusterModel<'a>> {
        self.clusters.get(self.clusters.binary_search_by_key(&name, |cluster| cluster.name).ok()?)
    }

    /// All pools, by cluster and then in start order.
    pub fn pools(&self) -> impl Iterator<Item = &PoolModel<'a>> {
        self.clusters.iter().flat_map(|cluster| &cluster.pools)
    }

    pub fn pool(&self, set: &ObjectKey) -> Option<&PoolModel<'a>> {
        let (cluster, pool) = self.sets.get(set)?;
        self.clusters.get(*cluster)?.pools.get(*pool)
    }

    /// The member that runs in a pod, with its pool.
    pub fn member(&self, pod: &ObjectKey) -> Option<(&PoolModel<'a>, &MemberModel<'a>)> {
        let (set, ordinal) = self.pods.get(pod.name.as_str())?;
        let pool = self.pool(set)?;
        Some((pool, pool.members.get(*ordinal).filter(|member| member.key == *pod)?))
    }

    /// The pool that a StatefulSet runs, with its cluster.
    pub fn cluster_and_pool(&self, set: &ObjectKey) -> Option<(&ClusterModel<'a>, &PoolModel<'a>)> {
        let pool = self.pool(set)?;
        Some((self.cluster(&pool.cluster.name)?, pool))
    }
}
