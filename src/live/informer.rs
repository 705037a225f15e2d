//! A list that a watch keeps up to date, as client-go's informers do: one request serves all steps that wait.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http_body_util::BodyExt as _;
use kube::client::Body;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::live::errors::Trouble;
use crate::live::item::Item;
use crate::live::listing::{live_object, pages};
use crate::live::request::{Call, Link, encoded};
use crate::object::{Kind, ObjectKey, with_prefix};
use crate::observed::LiveObject;

/// The server ends a watch after this time; quiet connections die unseen otherwise.
const WATCH_SECONDS: u64 = 240;
/// How much longer to wait for that end.
const OVERDUE: Duration = Duration::from_secs(30);
/// The pause before another watch: a server in trouble is not asked in a tight loop.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a look waits for the first list, before it reads by itself.
const FIRST_LIST: Duration = Duration::from_secs(5);
/// The longest event that is read: etcd takes no object above 1.5 MiB unless it is told to.
const EVENT_MAX: usize = 16 << 20;

/// The objects of one query, until this is dropped.
pub(super) struct Informer {
    cache: Arc<Cache>,
    task: JoinHandle<()>,
}

struct Cache {
    kind: Kind,
    health: watch::Sender<Health>,
    contents: Mutex<Contents>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Health {
    Starting,
    Watching,
    /// The watch is broken or forbidden, so that the objects are of no use.
    Blind,
}

#[derive(Default)]
struct Contents {
    objects: BTreeMap<ObjectKey, LiveObject>,
    /// How often objects have changed whose names begin so, for the prefixes that somebody waits for.
    changes: BTreeMap<String, watch::Sender<u64>>,
}

/// One line of a watch.
#[derive(Deserialize)]
struct Event {
    r#type: String,
    object: Item,
}

impl Informer {
    /// Lists and watches what a path with a query names.
    pub(super) fn start(link: &Link, kind: Kind, query: String) -> Self {
        let health = watch::Sender::new(Health::Starting);
        let cache = Arc::new(Cache { kind, health, contents: Mutex::default() });
        Self { task: tokio::spawn(Arc::clone(&cache).follow(link.clone(), query)), cache }
    }

    /// Waits until the first list has come, or has failed.
    pub(super) async fn started(&self) {
        let mut health = self.cache.health.subscribe();
        drop(timeout(FIRST_LIST, health.wait_for(|it| *it != Health::Starting)).await);
    }

    /// Whether changes are heard of.
    pub(super) fn is_watching(&self) -> bool {
        *self.cache.health.borrow() == Health::Watching
    }

    /// The objects whose keys start with `prefix`, without their field managers.
    pub(super) fn with_prefix(&self, prefix: &ObjectKey) -> Vec<(ObjectKey, LiveObject)> {
        let contents = self.cache.contents();
        let named = with_prefix(&contents.objects, prefix.clone());
        named.map(|(key, live)| (key.clone(), live.clone())).collect()
    }

    /// Counts the changes of objects whose names begin so.
    pub(super) fn changes(&self, prefix: &str) -> watch::Receiver<u64> {
        self.cache.contents().changes.entry(prefix.to_owned()).or_default().subscribe()
    }
}

impl Drop for Informer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Cache {
    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lists and watches again and again, unless the user may not.
    async fn follow(self: Arc<Self>, link: Link, query: String) {
        loop {
            let ended = self.list_and_watch(&link, &query).await;
            self.turn(Health::Blind);
            if matches!(ended, Err(Trouble::Failed(failure)) if matches!(failure.code, 401 | 403 | 405))
            {
                return;
            }
            sleep(PAUSE).await;
        }
    }

    /// All that wait look again: changes may have passed unheard.
    fn turn(&self, health: Health) {
        if self.health.send_replace(health) != health {
            self.contents().changes.values().for_each(count_one);
        }
    }

    /// Ends once events may have been lost.
    async fn list_and_watch(&self, link: &Link, query: &str) -> Result<(), Trouble> {
        let listed = pages(link, query).await?;
        self.contents().objects = listed.items.into_iter().map(|item| self.entry(item)).collect();
        let mut version = listed.version;
        loop {
            let path = format!(
                "{query}&watch=true&allowWatchBookmarks=true&resourceVersion={}&timeoutSeconds={WATCH_SECONDS}",
                encoded(&version)
            );
            let events = link.open(&Call::get(path)).await?.into_body();
            self.turn(Health::Watching);
            let limit = Duration::from_secs(WATCH_SECONDS) + OVERDUE;
            let Ok(Some(reached)) = timeout(limit, self.read(events, version)).await else {
                return Ok(());
            };
            version = reached;
            sleep(PAUSE).await;
        }
    }

    /// Takes in the events of a watch, a line each. Answers the version to go on from, if the watch ended in order.
    async fn read(&self, mut events: Body, mut version: String) -> Option<String> {
        let mut line = Vec::new();
        while let Some(frame) = events.frame().await {
            let Ok(data) = frame.ok()?.into_data() else { continue };
            for part in data.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(part);
                if part.ends_with(b"\n") {
                    version = self.take_in(serde_json::from_slice(&line).ok()?)?;
                    line.clear();
                }
            }
            if line.len() > EVENT_MAX {
                return None;
            }
        }
        line.is_empty().then_some(version)
    }

    /// Answers the version of an event; `None` for an error, such as that the server has forgotten where the watch was.
    fn take_in(&self, event: Event) -> Option<String> {
        let (key, live) = self.entry(event.object);
        let version = live.text("/metadata/resourceVersion")?.to_owned();
        let mut contents = self.contents();
        match event.r#type.as_str() {
            "ADDED" | "MODIFIED" => drop(contents.objects.insert(key.clone(), live)),
            "DELETED" => drop(contents.objects.remove(&key)),
            "BOOKMARK" => {}
            _ => return None,
        }
        let prefixes = (1..=key.name.len()).filter_map(|end| key.name.get(..end));
        prefixes.filter_map(|prefix| contents.changes.get(prefix)).for_each(count_one);
        Some(version)
    }

    /// No wait asks who owns a field.
    fn entry(&self, item: Item) -> (ObjectKey, LiveObject) {
        live_object(self.kind, item.value)
    }
}

fn count_one(changes: &watch::Sender<u64>) {
    changes.send_modify(|count| *count += 1);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cache() -> Cache {
        Cache {
            kind: Kind::Pod,
            health: watch::Sender::new(Health::Watching),
            contents: Mutex::default(),
        }
    }

    fn event(what: &str, name: &str, version: &str) -> String {
        let metadata = json!({ "name": name, "namespace": "tsdb", "resourceVersion": version });
        format!("{}\n", json!({ "type": what, "object": { "metadata": metadata } }))
    }

    #[tokio::test]
    async fn events_change_the_cache_and_wake_only_whom_they_concern() {
        let cache = cache();
        let counts = ["a-", "b-0", "c-"]
            .map(|it| cache.contents().changes.entry(it.to_owned()).or_default().subscribe());
        let events = [
            event("ADDED", "a-0", "2"),
            event("MODIFIED", "b-0", "3"),
            event("DELETED", "a-0", "4"),
            event("BOOKMARK", "", "9"),
        ];
        let reached = cache.read(events.concat().into_bytes().into(), "1".to_owned()).await;
        assert_eq!(reached.as_deref(), Some("9"));
        assert_eq!(counts.map(|count| *count.borrow()), [2, 1, 0]);
        assert!(cache.contents().objects.keys().map(|key| &key.name).eq(["b-0"]));
    }

    #[tokio::test]
    async fn no_watch_goes_on_from_an_event_that_was_not_understood() {
        let whole = event("ADDED", "a-0", "2");
        for odd in
            [&event("ERROR", "", "3"), whole.trim_end(), "[]\n", "<html>\n", "{\"object\":7}\n"]
        {
            let events = format!("{whole}{odd}").into_bytes();
            assert_eq!(cache().read(events.into(), "1".to_owned()).await, None, "{odd}");
        }
    }
}
