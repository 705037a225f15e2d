//! A cache of each simulated database's reported state, which waiting steps query repeatedly. The cache is valid while the clock,
//! pods, databases and faults are unchanged.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use db_engine::simulated::Simulated;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::observed::{DatabaseScope, DatabaseView, LiveObject};

use super::cluster::SimCluster;
use super::databases;
use super::fault_state::InjectedFaults;
use super::shared_map::SharedMap;

#[derive(Debug, Default)]
pub(super) struct ViewCache(RefCell<Option<CachedViews>>);

/// Cached database query results, with the simulation state that produced them. Holding that state forces the cluster to copy on
/// write, so comparing pointers detects changes.
#[derive(Debug)]
struct CachedViews {
    clock_ms: u64,
    objects: SharedMap<ObjectKey, Arc<LiveObject>>,
    revision: u64,
    databases: SharedMap<String, Simulated>,
    trouble: InjectedFaults,
    /// The query and its cached result for each database, by cluster name.
    cached: BTreeMap<String, (DatabaseScope, DatabaseView)>,
}

impl CachedViews {
    fn new(cluster: &SimCluster) -> Self {
        Self {
            clock_ms: cluster.clock_ms,
            objects: cluster.objects.clone(),
            revision: cluster.revision,
            databases: cluster.databases.clone(),
            trouble: cluster.faults.clone(),
            cached: BTreeMap::new(),
        }
    }

    fn is_current(&self, cluster: &SimCluster) -> bool {
        // Only pods affect the views. Ignore other objects, because the lock is written before every step.
        let pods_are_unchanged = self.objects.ptr_eq(&cluster.objects)
            || (cluster.last_change(&[Kind::Pod])..cluster.revision).contains(&self.revision);
        self.clock_ms == cluster.clock_ms
            && pods_are_unchanged
            && self.databases.ptr_eq(&cluster.databases)
            && self.trouble == cluster.faults
    }
}

impl ViewCache {
    pub(super) fn view(&self, cluster: &SimCluster, scope: &DatabaseScope) -> DatabaseView {
        let mut cache = self.0.borrow_mut();
        if !cache.as_ref().is_some_and(|cache| cache.is_current(cluster)) {
            *cache = Some(CachedViews::new(cluster));
        }
        let cached = cache.as_ref().and_then(|cache| {
            cache.cached.get(&scope.cluster).filter(|(cached_scope, _)| cached_scope == scope)
        });
        if let Some((_, view)) = cached {
            return view.clone();
        }
        let view = databases::view(cluster, scope);
        if let Some(cache) = cache.as_mut() {
            cache.cached.insert(scope.cluster.clone(), (scope.clone(), view.clone()));
        }
        view
    }
}
