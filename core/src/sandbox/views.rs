//! What databases say of themselves, worked out once for as long as nothing changes that it follows from: whoever waits asks
//! again and again.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use db_engine::simulated::Simulated;

use super::cluster::Cluster;
use super::databases;
use super::shared_map::SharedMap;
use super::trouble::Trouble;
use crate::object::{Kind, ObjectKey};
use crate::observed::{DatabaseScope, DatabaseView, LiveObject};

/// What was said at one moment.
#[derive(Debug, Default)]
pub(super) struct Views(RefCell<Option<Moment>>);

/// A moment, by all that an answer follows from. Shared with the world, which so cannot change it in place.
#[derive(Debug)]
struct Moment {
    clock_ms: u64,
    objects: SharedMap<ObjectKey, Arc<LiveObject>>,
    revision: u64,
    databases: SharedMap<String, Simulated>,
    trouble: Trouble,
    /// By cluster.
    said: BTreeMap<String, (DatabaseScope, DatabaseView)>,
}

impl Moment {
    fn of(cluster: &Cluster) -> Self {
        Self {
            clock_ms: cluster.clock_ms,
            objects: cluster.objects.clone(),
            revision: cluster.revision,
            databases: cluster.databases.clone(),
            trouble: cluster.trouble.clone(),
            said: BTreeMap::new(),
        }
    }

    fn is_now(&self, cluster: &Cluster) -> bool {
        // Of all objects only pods decide who is asked, and the lock is written before each step.
        let are_pods_as_they_were = self.objects.ptr_eq(&cluster.objects)
            || (cluster.last_change(&[Kind::Pod])..cluster.revision).contains(&self.revision);
        self.clock_ms == cluster.clock_ms
            && are_pods_as_they_were
            && self.databases.ptr_eq(&cluster.databases)
            && self.trouble == cluster.trouble
    }
}

impl Views {
    /// What a database says of itself now.
    pub(super) fn view(&self, cluster: &Cluster, scope: &DatabaseScope) -> DatabaseView {
        let mut moment = self.0.borrow_mut();
        if !moment.as_ref().is_some_and(|moment| moment.is_now(cluster)) {
            *moment = Some(Moment::of(cluster));
        }
        let said = moment
            .as_ref()
            .and_then(|it| it.said.get(&scope.cluster).filter(|(of, _)| of == scope));
        if let Some((_, view)) = said {
            return view.clone();
        }
        let view = databases::view(cluster, scope);
        if let Some(moment) = moment.as_mut() {
            moment.said.insert(scope.cluster.clone(), (scope.clone(), view.clone()));
        }
        view
    }
}
