//! A cache of each simulated database's reported state, which waiting steps query repeatedly. The
//! cache is valid while the clock, pods, databases and faults are unchanged.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use db_engine::simulated::Simulated;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::observed::{DatabaseScope, DatabaseView, LiveObject};

use super::cluster::SimCluster;
use super::copy_on_write::SharedMap;
use super::databases;
use super::fault_state::InjectedFaults;

#[derive(Debug, Default)]
pub(super) struct ViewCache(RefCell<Option<CachedViews>>);

/// Cached database query results, with the simulation state that produced them. Holding that state
/// forces the cluster to copy on write, so comparing pointers detects changes.
#[derive(Debug)]
struct CachedViews {
    clock_ms: u64,
    objects: SharedMap<ObjectKey, Arc<LiveObject>>,
    revision: u64,
    databases: SharedMap<String, Simulated>,
    faults: InjectedFaults,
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
            faults: cluster.faults.clone(),
            cached: BTreeMap::new(),
        }
    }

    fn is_current(&self, cluster: &SimCluster) -> bool {
        // Only pods affect the views. Ignore other objects, because the lock is written before
        // every step.
        let pods_are_unchanged = self.objects.ptr_eq(&cluster.objects)
            || (cluster.last_change(&[Kind::Pod])..cluster.revision).contains(&self.revision);
        self.clock_ms == cluster.clock_ms
            && pods_are_unchanged
            && self.databases.ptr_eq(&cluster.databases)
            && self.faults == cluster.faults
    }
}

impl ViewCache {
    pub(super) fn view(&self, cluster: &SimCluster, scope: &DatabaseScope) -> DatabaseView {
        let mut cache = self.0.borrow_mut();
        cache.take_if(|cache| !cache.is_current(cluster));
        let cached = &mut cache.get_or_insert_with(|| CachedViews::new(cluster)).cached;
        if let Some((_, view)) = cached.get(&scope.cluster).filter(|(known, _)| known == scope) {
            return view.clone();
        }
        let view = databases::view(cluster, scope);
        cached.insert(scope.cluster.clone(), (scope.clone(), view.clone()));
        view
    }
}
