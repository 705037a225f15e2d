//! Resolves the renames that `[[moved]]` entries declare.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::stack::addresses::{ResourceAddress, object_name_for};
use crate::stack::{Cluster, Stack};

/// The rename of a resource: a `[[moved]]` entry, or a rename that an entry implies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ResourceMove {
    pub from: ResourceAddress,
    pub to: ResourceAddress,
}

/// A `[[moved]]` entry that renames a module, with all its `for_each` instances and everything that
/// they declare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModuleMove {
    /// The position among all `[[moved]]` entries.
    pub index: usize,
    /// The module's old qualified name, such as `site.inner`.
    pub from: String,
    pub to: String,
}

/// True if `instance` is named like an instance of a module with `for_each`: `MODULE-KEY`.
pub fn is_keyed_instance(instance: &str, module: &str) -> bool {
    instance.strip_prefix(module).is_some_and(|key| key.starts_with('-'))
}

impl Stack {
    /// Returns whether the stack declares a resource. A pool's address may use an earlier name of
    /// its cluster.
    pub fn declares(&self, address: &ResourceAddress) -> bool {
        match self.with_final_cluster(address) {
            Some(ResourceAddress::Cluster(name)) => self.clusters.contains_key(&name),
            Some(ResourceAddress::Tier(name)) => self.storage.contains_key(&name),
            Some(ResourceAddress::Pool(cluster, pool)) => {
                self.clusters.get(&cluster).is_some_and(|cluster| cluster.pools.contains_key(&pool))
            }
            None => false,
        }
    }

    /// Replaces the cluster in a pool's address with the cluster's final name. Other addresses are
    /// unchanged. Returns `None` if the moves form a cycle.
    pub fn with_final_cluster(&self, address: &ResourceAddress) -> Option<ResourceAddress> {
        match address {
            ResourceAddress::Pool(cluster, pool) => {
                Some(ResourceAddress::Pool(self.final_cluster_name(cluster)?, pool.clone()))
            }
            ResourceAddress::Cluster(_) | ResourceAddress::Tier(_) => Some(address.clone()),
        }
    }

    pub fn resource_addresses(&self) -> Vec<ResourceAddress> {
        let pools = |cluster: &str| {
            let pools =
                self.clusters.get(cluster).into_iter().flat_map(|cluster| cluster.pools.keys());
            pools.map(|pool| ResourceAddress::pool(cluster, pool)).collect::<Vec<ResourceAddress>>()
        };
        let clusters = self
            .clusters
            .keys()
            .flat_map(|name| [ResourceAddress::cluster(name)].into_iter().chain(pools(name)));
        clusters.chain(self.storage.keys().map(|name| ResourceAddress::tier(name))).collect()
    }

    /// Returns a resource's address after following all moves, or `None` if the moves form a cycle.
    pub fn final_address(&self, address: &ResourceAddress) -> Option<ResourceAddress> {
        match address {
            ResourceAddress::Cluster(name) => {
                self.final_cluster_name(name).map(ResourceAddress::Cluster)
            }
            ResourceAddress::Pool(cluster, pool) => {
                let cluster = self.final_cluster_name(cluster)?;
                let pool = self.follow_renames(pool, |pool| self.next_pool_name(&cluster, pool))?;
                Some(ResourceAddress::Pool(cluster, pool))
            }
            ResourceAddress::Tier(name) => {
                let to = |name: &str| self.next_name(&ResourceAddress::tier(name));
                self.follow_renames(name, to).map(ResourceAddress::Tier)
            }
        }
    }

    fn final_cluster_name(&self, name: &str) -> Option<String> {
        self.follow_renames(name, |name| self.next_name(&ResourceAddress::cluster(name)))
    }

    /// Returns a module's qualified name after following all moves, or `None` if the moves form a
    /// cycle.
    pub fn final_module_name(&self, name: &str) -> Option<String> {
        self.follow_renames(name, |name| self.in_next_module(name))
    }

    fn next_name(&self, from: &ResourceAddress) -> Option<String> {
        let own = self
            .moved
            .iter()
            .find(|entry| entry.from == *from)
            .map(|entry| entry.to.name().to_owned());
        own.or_else(|| {
            let (module, name) = from.name().rsplit_once('.')?;
            Some(format!("{}.{name}", self.in_next_module(module)?))
        })
    }

    /// Applies the most specific module move to the qualified name of a module instance. An
    /// instance that is still declared keeps its name, because `site-b` can be a module of its own
    /// instead of a key of `site`.
    fn in_next_module(&self, module: &str) -> Option<String> {
        let moves = self.moved_modules.iter().filter_map(|entry| {
            let rest = module.strip_prefix(&entry.from)?;
            let key = rest.split('.').next()?;
            let is_moved = (key.is_empty() || key.starts_with('-'))
                && !self.modules.contains(&format!("{}{key}", entry.from))
                // The keys of a module that moves to one of its own keys do not move again.
                && (key.is_empty()
                    || !is_keyed_instance(&entry.to, &entry.from)
                    || !module.starts_with(&entry.to));
            is_moved.then_some((entry, rest))
        });
        moves
            .max_by_key(|(entry, _)| entry.from.len())
            .map(|(entry, rest)| format!("{}{rest}", entry.to))
    }

    /// Returns the name that a `[[moved]]` entry renames a pool to. The entry may use an old or
    /// current name of the cluster.
    fn next_pool_name(&self, cluster: &str, pool: &str) -> Option<String> {
        let moves = self.moved.iter().find(|entry| match &entry.from {
            ResourceAddress::Pool(from_cluster, from) if from == pool => {
                self.final_cluster_name(from_cluster).as_deref() == Some(cluster)
            }
            _ => false,
        });
        moves.map(|entry| entry.to.name().to_owned())
    }

    /// Follows a chain of renames to its end. Returns `None` for a cycle.
    fn follow_renames(&self, name: &str, next: impl Fn(&str) -> Option<String>) -> Option<String> {
        let mut name = name.to_owned();
        for _ in 0..=self.moved.len() + self.moved_modules.len() {
            match next(&name) {
                Some(next_name) => name = next_name,
                None => return Some(name),
            }
        }
        None
    }

    /// Returns the names that a cluster's objects may have: its own name, and its names before any
    /// `[[moved]]` entry.
    pub fn possible_names(&self, cluster: &Cluster) -> BTreeSet<String> {
        let now = ResourceAddress::cluster(&cluster.name);
        let before = self
            .moved
            .iter()
            .filter(|entry| self.final_address(&entry.from).as_ref() == Some(&now));
        let before = before.map(|entry| object_name_for(entry.from.name()));
        before.chain([cluster.name.clone()]).collect()
    }
}
