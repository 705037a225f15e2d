//! What steps that wait share: one watch a kind, which says when to look again and what there is to see.
//!
//! A change wakes only the steps that wait for an object of that name. What changed during a look ends the wait after that look at
//! once.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::select_all;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::live::informer::Informer;
use crate::live::listing::{is_listable, selector};
use crate::live::request::{Link, encoded, list_path};
use crate::object::{Labels, ObjectKey};
use crate::observed::{DatabaseScope, List, Objects, Scope};

/// Changes come in bursts; a look after each would be one too many.
const BURST: Duration = Duration::from_millis(50);
/// How soon to look again where nothing can tell of changes: databases, and what may not be watched.
const BLIND: Duration = Duration::from_secs(1);

/// The watches of one world, made as they are needed.
#[derive(Default)]
pub(crate) struct Watches {
    informers: RefCell<BTreeMap<Query, Rc<Informer>>>,
    /// How many changes there had been at the last look, by the names of the scope.
    known: RefCell<BTreeMap<Vec<ObjectKey>, u64>>,
}

/// The path and selector of a list, as in the request for it.
pub(crate) type Query = String;

impl Watches {
    /// The objects of a scope and the pods of its databases, as far as the watches have told; `None` if any is not watched.
    pub(crate) async fn cached(&self, link: &Link, scope: &Scope) -> Option<Objects> {
        let names = names(scope);
        let asked = scope.databases.iter().map(DatabaseScope::pod_prefix);
        let all = names.iter().cloned().chain(asked);
        let all: Vec<_> = all.map(|name| (self.informer(link, &name), name)).collect();
        for (informer, _) in &all {
            informer.started().await;
        }
        let changes = sum(&self.changes(link, &names));
        self.known.borrow_mut().insert(names, changes);
        let is_whole =
            scope.lists.is_empty() && all.iter().all(|(informer, _)| informer.is_watching());
        is_whole
            .then(|| all.iter().flat_map(|(informer, name)| informer.with_prefix(name)).collect())
    }

    /// Returns once something in the scope may have changed since the last look at it, or after `at_most`.
    pub(crate) async fn wait_for_change(
        &self,
        link: Option<&Link>,
        scope: &Scope,
        at_most: Duration,
    ) {
        let Some(link) = link else { return sleep(at_most.min(BLIND)).await };
        let names = names(scope);
        let mut changes = self.changes(link, &names);
        let has_news = self.known.borrow().get(&names).is_some_and(|known| *known < sum(&changes));
        if !has_news {
            let is_watched = scope.lists.is_empty()
                && scope.databases.is_empty()
                && names.iter().all(|name| self.informer(link, name).is_watching());
            let limit = if is_watched { at_most } else { at_most.min(BLIND) };
            // The caller looks, whether or not something happened.
            let _ = timeout(limit, any(&mut changes)).await;
        }
        self.known.borrow_mut().insert(names, sum(&changes));
    }

    fn changes(&self, link: &Link, names: &[ObjectKey]) -> Vec<watch::Receiver<u64>> {
        names.iter().map(|name| self.informer(link, name).changes(&name.name)).collect()
    }

    /// The informer that knows of an object: that of its whole kind, where the user may list the kind.
    fn informer(&self, link: &Link, key: &ObjectKey) -> Rc<Informer> {
        let query = match is_listable(key.kind) {
            true => list_query(&List {
                kind: key.kind,
                namespace: key.namespace.clone(),
                labels: Labels::new(),
            }),
            false => get_query(key),
        };
        let start = |query: &Query| Rc::new(Informer::start(link, key.kind, query.clone()));
        Rc::clone(self.informers.borrow_mut().entry(query).or_insert_with_key(start))
    }
}

/// What the names of a scope's objects begin with.
fn names(scope: &Scope) -> Vec<ObjectKey> {
    scope.gets.iter().cloned().chain(scope.prefixes()).collect()
}

fn sum(changes: &[watch::Receiver<u64>]) -> u64 {
    changes.iter().map(|count| *count.borrow()).sum()
}

/// Any of these told something, and had a moment to tell the rest of it.
async fn any(receivers: &mut [watch::Receiver<u64>]) {
    if receivers.is_empty() {
        return std::future::pending().await;
    }
    let _ = select_all(receivers.iter_mut().map(|receiver| receiver.changed().boxed_local())).await;
    sleep(BURST).await;
}

/// The query of a list.
pub(crate) fn list_query(list: &List) -> Query {
    let path = list_path(list.kind, list.namespace.as_deref());
    format!("{path}?labelSelector={}", encoded(&selector(&list.labels)))
}

/// The query of one object, as a list of it.
pub(crate) fn get_query(key: &ObjectKey) -> Query {
    let path = list_path(key.kind, key.namespace.as_deref());
    format!("{path}?fieldSelector=metadata.name%3D{}", encoded(&key.name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::live::scripted::Reaction::Says;
    use crate::live::scripted::server;
    use crate::object::Kind;

    #[test]
    fn a_watch_asks_for_what_was_looked_at() {
        let labels = Labels::from([("tsinfra.dev/stack".into(), "plant".into())]);
        let list = List { kind: Kind::Pod, namespace: Some("tsdb".into()), labels };
        assert_eq!(
            list_query(&list),
            "/api/v1/namespaces/tsdb/pods?labelSelector=tsinfra.dev%2Fstack%3Dplant"
        );
        let volume = ObjectKey::global(Kind::PersistentVolume, "pv-1");
        assert_eq!(
            get_query(&volume),
            "/api/v1/persistentvolumes?fieldSelector=metadata.name%3Dpv-1"
        );
    }

    #[tokio::test]
    async fn without_a_connection_a_wait_ends_all_the_same() {
        let at_most = Duration::from_millis(10);
        let (watches, scope) = (Watches::default(), Scope::default());
        let wait = watches.wait_for_change(None, &scope, at_most);
        assert!(timeout(Duration::from_secs(5), wait).await.is_ok());
    }

    fn members() -> Scope {
        Scope {
            pods_of: vec![ObjectKey::within(Kind::StatefulSet, "tsdb", "db-data")],
            ..Scope::default()
        }
    }

    /// Holds that waits are short, and the cache answers nothing. Gives the number of requests.
    async fn requests_while_blind(watch: crate::live::scripted::Reaction) -> usize {
        let run = async {
            let listed = Says(200, json!({ "metadata": { "resourceVersion": "9" } }));
            let (link, log) = server(vec![listed, watch, Says(403, json!({}))]).await;
            let watches = Watches::default();
            for _ in 0..5 {
                let scope = members();
                let wait = watches.wait_for_change(Some(&link), &scope, Duration::from_secs(600));
                timeout(Duration::from_secs(30), wait).await.expect("a short wait");
            }
            assert_eq!(watches.cached(&link, &members()).await, None);
            log.take().len()
        };
        tokio::task::LocalSet::new().run_until(run).await
    }

    #[tokio::test]
    async fn a_watch_that_lost_its_place_begins_anew_and_wakes_the_wait() {
        let lost = json!({ "type": "ERROR", "object": { "code": 410 } });
        assert_eq!(requests_while_blind(Says(200, lost)).await, 3);
    }

    #[tokio::test]
    async fn where_watching_is_forbidden_a_wait_is_short() {
        assert_eq!(requests_while_blind(Says(403, json!({}))).await, 2);
    }
}
