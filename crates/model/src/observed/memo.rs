//! A cache for a value that is computed from an object. The same objects are observed repeatedly,
//! and walking their fields dominates the cost of an observation.

use std::sync::{Arc, OnceLock, Weak};

use serde_json::Value;

use super::{LiveObject, Managers};

/// Caches one result computed from a Kubernetes object; clones share the cache. The result is valid
/// only while the object's `value` and `managers` are the same allocations. Any two caches compare
/// equal, so they do not affect `==`.
#[derive(Clone, Debug, Default)]
pub struct Memo<T>(Arc<OnceLock<MemoEntry<T>>>);

#[derive(Debug)]
struct MemoEntry<T> {
    /// The JSON that the result came from. `Weak` stops its address from being reused, without
    /// forcing writers to copy it.
    value: Weak<Value>,
    managers: Weak<Managers>,
    result: T,
}

impl<T: Clone> Memo<T> {
    pub fn get_or_compute(&self, live: &LiveObject, compute: impl FnOnce() -> T) -> T {
        let entry = self.0.get();
        if let Some(entry) = entry.filter(|entry| entry.is_valid_for(live)) {
            return entry.result.clone();
        }
        let result = compute();
        if entry.is_none() {
            let (value, managers) = (Arc::downgrade(&live.value), Arc::downgrade(&live.managers));
            // If a clone stored a result first, keep that result.
            let _ = self.0.set(MemoEntry { value, managers, result: result.clone() });
        }
        result
    }
}

impl<T> MemoEntry<T> {
    fn is_valid_for(&self, live: &LiveObject) -> bool {
        self.value.as_ptr() == Arc::as_ptr(&live.value)
            && self.managers.as_ptr() == Arc::as_ptr(&live.managers)
    }
}

impl<T> PartialEq for Memo<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Memo<T> {}
