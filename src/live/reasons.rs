//! What tells people why something takes long: warning events, and the machines of pods that are not ready.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::live::errors::Trouble;
use crate::live::listing::pages;
use crate::live::request::{Link, encoded};
use crate::live::watch::get_query;
use crate::object::ObjectKey;
use crate::observed::{EventNote, LiveObject, Observed};
use crate::world::Unseen;

/// Events kept.
const EVENTS: usize = 200;
/// How long steps that wait share one answer. The roles of `tsinfra rbac` allow no watch of events or Nodes.
const SHARED_FOR: Duration = Duration::from_secs(2);

/// The last answers.
#[derive(Default)]
pub(super) struct Reasons {
    events: Recent<Vec<EventNote>, Unseen>,
    machines: Recent<Option<LiveObject>, Trouble>,
}

impl Reasons {
    /// The warnings of a namespace, newest first.
    pub(super) async fn events(
        &self,
        link: &Link,
        namespace: Option<&str>,
        may_lag: bool,
    ) -> Result<Vec<EventNote>, Unseen> {
        let Some(namespace) = namespace else { return Ok(Vec::new()) };
        self.events.read(namespace, may_lag, events(link, namespace)).await
    }

    /// The machines of pods that are not ready, each by its name: there may be thousands of others. Whoever may not list them does
    /// without.
    pub(super) async fn machines(
        &self,
        link: &Link,
        seen: &Observed,
        may_lag: bool,
    ) -> BTreeMap<ObjectKey, Option<LiveObject>> {
        let mut found = BTreeMap::new();
        for key in seen.doubtful_machines() {
            if link.bars_machines.load(Ordering::Relaxed) {
                break;
            }
            let read = async {
                let found = pages(link, &get_query(&key)).await?.into_live(key.kind);
                Ok(found.into_iter().next().map(|(_, live)| live))
            };
            match self.machines.read(&key.name, may_lag, read).await {
                Ok(live) => drop(found.insert(key, live)),
                Err(Trouble::Failed(failure)) if failure.code == 403 => {
                    link.bars_machines.store(true, Ordering::Relaxed);
                }
                Err(_) => break,
            }
        }
        found
    }
}

/// Answers by name.
struct Recent<T, E>(RefCell<BTreeMap<String, Rc<Slot<T, E>>>>);

/// An answer and when it came. Locked while the next one is read.
type Slot<T, E> = Mutex<Option<(Instant, Result<T, E>)>>;

impl<T, E> Default for Recent<T, E> {
    fn default() -> Self {
        Self(RefCell::default())
    }
}

impl<T: Clone, E: Clone> Recent<T, E> {
    /// An answer that came while the caller waited for its turn is shared, also a failure; an earlier one only if `may_lag`.
    async fn read(
        &self,
        name: &str,
        may_lag: bool,
        read: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let asked = Instant::now();
        let slot = Rc::clone(self.0.borrow_mut().entry(name.to_owned()).or_default());
        let mut last = slot.lock().await;
        if let Some((came, answer)) = &*last
            && (*came > asked || may_lag && answer.is_ok() && came.elapsed() < SHARED_FOR)
        {
            return answer.clone();
        }
        let answer = read.await;
        *last = Some((Instant::now(), answer.clone()));
        answer
    }
}

async fn events(link: &Link, namespace: &str) -> Result<Vec<EventNote>, Unseen> {
    let path = format!("/api/v1/namespaces/{}/events", encoded(namespace));
    let listed = pages(link, &format!("{path}?fieldSelector=type%3DWarning")).await;
    let listed = listed.map_err(|trouble| {
        let ask = crate::live::errors::Asked {
            verb: "list",
            resource: "events",
            group: "",
            namespace: Some(namespace),
        };
        trouble.unseen(format!("listing events in namespace `{namespace}`"), &ask)
    })?;
    Ok(newest(listed.items.into_iter().map(|item| item.value).collect()))
}

/// The newest warnings, each said once.
pub(crate) fn newest(mut events: Vec<Value>) -> Vec<EventNote> {
    events.retain(|event| event["type"] == "Warning");
    events.sort_by_cached_key(|event| std::cmp::Reverse(moment(event)));
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let note = |event: &Value| EventNote {
        kind: text(&event["involvedObject"]["kind"]),
        name: text(&event["involvedObject"]["name"]),
        uid: text(&event["involvedObject"]["uid"]),
        at: moment(event),
        reason: text(&event["reason"]),
        message: text(&event["message"]),
    };
    events.iter().take(EVENTS).map(note).collect()
}

/// When an event was last seen: which field says so depends on who wrote it.
fn moment(event: &Value) -> String {
    ["/series/lastObservedTime", "/lastTimestamp", "/eventTime", "/metadata/creationTimestamp"]
        .into_iter()
        .filter_map(|field| event.pointer(field)?.as_str())
        .max()
        .unwrap_or_default()
        .to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_newest_warnings_come_first() {
        let event = |name: &str, kind: &str, fields: Value| {
            let mut event = json!({
                "type": kind, "reason": "FailedScheduling", "message": "m",
                "involvedObject": { "kind": "Pod", "name": name },
            });
            for (field, value) in fields.as_object().expect("an object") {
                event[field] = value.clone();
            }
            event
        };
        let names: Vec<String> = newest(vec![
            event("a", "Warning", json!({ "lastTimestamp": "2026-11-22T09:00:00Z" })),
            event("b", "Normal", json!({ "lastTimestamp": "2026-11-22T09:09:00Z" })),
            event(
                "c",
                "Warning",
                json!({ "eventTime": "2026-11-22T09:05:00.123456Z", "lastTimestamp": null }),
            ),
        ])
        .into_iter()
        .map(|note| note.name)
        .collect();
        assert_eq!(names, ["c", "a"]);
    }
}
