//! The names of a backup's databases. They are tags of the manifest's snapshot, so that a listing
//! reads no manifest.

use std::collections::{BTreeMap, BTreeSet};

use super::catalog::{Catalog, SHRUNK_PREFIX, SnapshotKind};

/// The limit for the tags of all names, in bytes. Tags are part of the URL of an exec request.
const TAG_BYTES_MAX: usize = 400;

const NAME_PREFIX: &str = "database=";
const TOTAL: &str = "databases";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseNames {
    pub listed: Vec<String>,
    /// The number of databases, including those whose names are only in the manifest.
    pub total: usize,
}

/// Returns the tags for a backup's databases. A name with special characters is only counted,
/// because restic splits tags at commas and trims their spaces.
pub fn tags(names: &[&str]) -> Vec<String> {
    [vec![format!("{TOTAL}={}", names.len())], name_tags(NAME_PREFIX, names)].concat()
}

/// Returns the tags for a backup's shrunk databases: all of them, or else none. A partial list would
/// let a restore take an unlisted database for intact.
pub fn shrunk_tags(names: &BTreeSet<String>) -> Vec<String> {
    let tags = name_tags(SHRUNK_PREFIX, &Vec::from_iter(names.iter().map(String::as_str)));
    if tags.len() == names.len() { tags } else { Vec::new() }
}

fn name_tags(prefix: &str, names: &[&str]) -> Vec<String> {
    let is_plain = |character: char| character.is_alphanumeric() || "._-".contains(character);
    let mut tags = Vec::new();
    let mut bytes = 0;
    for name in names {
        let tag = format!("{prefix}{name}");
        if name.chars().all(is_plain) && bytes + tag.len() <= TAG_BYTES_MAX {
            bytes += tag.len();
            tags.push(tag);
        }
    }
    tags
}

impl Catalog {
    /// Returns the databases of each backup by its ID. Backups of earlier releases have no entry.
    pub fn database_names(&self) -> BTreeMap<String, DatabaseNames> {
        let mut backups = BTreeMap::new();
        for manifest in self.of_kind(SnapshotKind::Manifest) {
            let Some(id) = manifest.tag("backup") else { continue };
            let Some(total) = manifest.number(TOTAL) else { continue };
            let names = manifest.tags.iter().filter_map(|tag| tag.strip_prefix(NAME_PREFIX));
            let mut listed: Vec<String> = names.map(str::to_owned).collect();
            listed.sort();
            backups.insert(id.to_owned(), DatabaseNames { listed, total });
        }
        backups
    }
}
