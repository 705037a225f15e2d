//! A sorted map whose clones share unchanged entries, because the simulation state is cloned before each write.

use std::borrow::Borrow;
use std::ops::{Deref, DerefMut};

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

/// A persistent map with an in-place API like that of `BTreeMap`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SharedMap<K: Ord, V>(RedBlackTreeMapSync<K, V>);

impl<K: Ord, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self(RedBlackTreeMapSync::new_sync())
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    pub fn insert(&mut self, key: K, value: V) {
        self.0.insert_mut(key, value);
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let value = self.0.get(key)?.clone();
        self.0.remove_mut(key);
        Some(value)
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }

    pub fn for_each_mut(&mut self, mut change: impl FnMut(&mut V)) {
        for key in self.0.clone().keys() {
            self.0.get_mut(key).into_iter().for_each(&mut change);
        }
    }
}

impl<K: Ord, V> Deref for SharedMap<K, V> {
    type Target = RedBlackTreeMapSync<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<K: Ord, V> DerefMut for SharedMap<K, V> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
