//! A copy of the catalogs in a ConfigMap. Reading a repository needs a Job, and `plan` and `status`
//! create nothing.
//!
//! Every command that opens a repository refreshes the copy. Nothing is deleted on the evidence of
//! the copy alone.

use serde_json::{Map, Value, json};

use super::catalog::{BackupSeries, BackupSummary};
use crate::inventory::Inventory;
use crate::inventory::record::owner_reference;
use crate::k8s::object::{Kind, ObjectKey};
use crate::observed::{LiveObject, Observed};
use crate::stack::{BackupSpec, Repository, Stack};

/// The most backups that the copy lists for each `[backup.NAME]`. One entry takes about 250 of the
/// ConfigMap's 1,048,576 bytes.
const ENTRIES_MAX: usize = 3000;

const ENTRIES: &str = "backups.json";
const REPOSITORY: &str = "repository";

pub fn key(namespace: &str, stack: &str, backup: &str) -> ObjectKey {
    let state = Inventory::key(namespace, stack).name;
    ObjectKey::namespaced(Kind::ConfigMap, namespace, format!("{state}.backup.{backup}"))
}

/// Returns the backups of `[backup.NAME]`, oldest first, including those of earlier clusters.
pub fn read(stack: &Stack, observed: &Observed, backup: &BackupSpec) -> Vec<BackupSummary> {
    let data = observed
        .objects
        .get(&key(&stack.namespace, &stack.name, &backup.name))
        .map(|config_map| &config_map.value["data"]);
    let data = data.filter(|data| data[REPOSITORY] == *backup.repository.title());
    data.and_then(|data| serde_json::from_str(data[ENTRIES].as_str()?).ok()).unwrap_or_default()
}

/// Like [`read`], but only the backups of the cluster that exists now.
pub fn read_current(stack: &Stack, observed: &Observed, backup: &BackupSpec) -> Vec<BackupSummary> {
    let series = BackupSeries::new(
        &stack.name,
        &backup.name,
        observed.stored_cluster_id(&backup.cluster).unwrap_or_default(),
    );
    read(stack, observed, backup).into_iter().filter(|summary| summary.series == series).collect()
}

/// Returns the ConfigMap for these backups. The stack's `state` owns it, so Kubernetes deletes the
/// two together.
pub fn manifest(
    key: &ObjectKey,
    repository: &Repository,
    backups: &[BackupSummary],
    state: Option<&LiveObject>,
) -> Value {
    let newest = &backups[backups.len().saturating_sub(ENTRIES_MAX)..];
    let mut metadata = Map::from_iter([
        ("name".to_owned(), json!(key.name)),
        ("namespace".to_owned(), json!(key.namespace)),
    ]);
    if let Some(state) = state {
        metadata.insert("ownerReferences".to_owned(), json!([owner_reference(&state.value)]));
    }
    json!({
        "apiVersion": Kind::ConfigMap.api_version(),
        "kind": Kind::ConfigMap.as_str(),
        "metadata": metadata,
        "data": { REPOSITORY: repository.title(), ENTRIES: json!(newest).to_string() },
    })
}
