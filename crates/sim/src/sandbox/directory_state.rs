//! The contents of the directories on simulated nodes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

const LOST_AND_FOUND: &str = "lost+found";

/// The state of directories, keyed by `node:path`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directories {
    pub(super) missing: BTreeSet<String>,
    /// The entries of non-empty directories.
    #[serde(rename = "filled")]
    pub(super) entries: BTreeMap<String, BTreeSet<String>>,
    /// The UID of the PVC that first wrote to each directory or volume. The UID still identifies the data after a different PVC
    /// is bound to the volume.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) first_claims: BTreeMap<String, String>,
}

impl Directories {
    pub fn exists(&self, node: &str, path: &str) -> bool {
        !self.missing.contains(&location(node, path))
    }

    /// Returns a directory's first entry other than `lost+found`.
    pub fn first_entry(&self, node: &str, path: &str) -> Option<&str> {
        let mut names = self.entries.get(&location(node, path))?.iter().map(String::as_str);
        names.find(|name| *name != LOST_AND_FOUND)
    }

    pub(super) fn clear(&mut self, location: &str) {
        self.entries.remove(location);
        self.first_claims.remove(location);
    }
}

pub(super) fn location(node: &str, path: &str) -> String {
    format!("{node}:{path}")
}
