//! The simulated API server: create, server-side apply, edits by other tools, and delete.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use serde_json::{Map, Value, json};
use tsinfra_model::k8s::fields::path::{covered_by, is_covered, touches};
use tsinfra_model::k8s::fields::{merge, mismatched_fields, names};
use tsinfra_model::k8s::object::{FIELD_MANAGER, Kind, ObjectKey};
use tsinfra_model::observed::{LiveObject, ObjectVersion};
use tsinfra_model::plan::actions::expansion;
use tsinfra_model::plan::actions::update::PlannedUpdate;

use crate::sandbox::api_server::{SimApiError, defaults, services, validation};
use crate::sandbox::cluster::{SimCluster, fields_set_by, tracks_managers, transfer_ownership};
use crate::sandbox::values::{
    at, ensure_object, is_terminating, list, put, remove_field, text, uid,
};

/// The metadata fields that only the server writes. They are dropped from requests.
const SERVER_METADATA: [&str; 7] = [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "managedFields",
];

/// Creates an object. Fails if it already exists.
pub(crate) fn create(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    manifest: &Value,
    manager: &str,
) -> Result<(), SimApiError> {
    if let Some(name) = &key.namespace {
        let namespace = cluster.get(&ObjectKey::cluster_scoped(Kind::Namespace, name.as_str()));
        let namespace = namespace.ok_or_else(|| SimApiError::NoNamespace(name.clone()))?;
        if is_terminating(namespace) {
            return Err(SimApiError::Invalid(format!(
                "{} \"{}\" is forbidden: unable to create new content in namespace {name} because \
                 it is being terminated",
                key.kind.plural(),
                key.name
            )));
        }
    }
    if cluster.objects.contains_key(key) {
        let (plural, name) = (key.kind.plural(), &key.name);
        return Err(SimApiError::Stale(format!("{plural} \"{name}\" already exists")));
    }
    let mut value = sanitize(key, manifest)?;
    let owned = if tracks_managers(key) { fields_set_by(&value) } else { BTreeSet::new() };
    defaults::apply_defaults(key, &mut value);
    validation::validate(key, &value)?;
    services::allocate(cluster, key, &mut value)?;
    let managers = (!owned.is_empty()).then(|| (manager.to_owned(), owned));
    cluster.insert_owned(key, value, managers.into_iter().collect());
    Ok(())
}

/// Compare-and-swap: creates the object if `version` is `None`. Otherwise replaces its metadata and
/// content, if it still has that version.
pub(crate) fn compare_and_swap(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    manifest: &Value,
    version: Option<&ObjectVersion>,
) -> Result<(), SimApiError> {
    let Some(version) = version else { return create(cluster, key, manifest, FIELD_MANAGER) };
    if cluster.get(key).map(ObjectVersion::from_object).as_ref() != Some(version) {
        return Err(SimApiError::Stale(format!("{key} has been modified")));
    }
    cluster.modify(FIELD_MANAGER, key, |live| {
        for section in ["labels", "annotations"] {
            live["metadata"][section] = manifest["metadata"][section].clone();
        }
        let content = if key.kind == Kind::ConfigMap { "data" } else { "spec" };
        live[content] = manifest[content].clone();
        if let Some(owners) = manifest["metadata"].get("ownerReferences") {
            live["metadata"]["ownerReferences"] = owners.clone();
        }
    });
    Ok(())
}

/// Applies a planned change if the object is still as the plan observed it. Succeeds if the change
/// was already applied.
pub(crate) fn update(
    cluster: &mut SimCluster,
    change: &PlannedUpdate<'_>,
    force: bool,
) -> Result<(), SimApiError> {
    let key = change.object;
    let live = cluster.objects.get(key).ok_or_else(|| not_found(key))?;
    let owned = live.own_fields(change.manifest);
    if change.is_needed(&live.value, &owned).map_err(SimApiError::stale)? {
        // The Kubernetes client takes back the fields of a restored object in the same way.
        if let Some(restorers) = live.restorers() {
            let mut own = LiveObject::clone(live);
            let managers = Arc::make_mut(&mut own.managers);
            managers.retain(|manager, _| !restorers.contains(manager.as_str()));
            managers.insert(FIELD_MANAGER.to_owned(), owned.into_owned());
            cluster.replace(key, own);
        }
        return apply(cluster, key, change.uid, change.manifest, force);
    }
    Ok(())
}

/// Performs a server-side apply as tsinfra, with a UID precondition.
pub(crate) fn apply(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    expected_uid: &str,
    manifest: &Value,
    force: bool,
) -> Result<(), SimApiError> {
    let live = cluster.get_shared(key).ok_or_else(|| not_found(key))?;
    check_uid(key, &live.value, expected_uid)?;
    let manifest = sanitize(key, manifest)?;
    let conflicts = conflicts(&live, &manifest);
    if !conflicts.is_empty() && !force {
        return Err(SimApiError::Conflict(key.clone(), conflicts));
    }
    let mut new = LiveObject::clone(&live);
    let managers = Arc::make_mut(&mut new.managers);
    for (manager, path) in &conflicts {
        if let Some(paths) = managers.get_mut(manager) {
            paths.remove(path);
        }
    }
    let others = || managers.iter().filter(|(manager, _)| *manager != FIELD_MANAGER);
    let has_other_owner = |path: &String| others().any(|(_, paths)| is_covered(paths, path));
    // The owner of an empty map does not own the entries that other managers add.
    let names = LazyCell::new(|| names(&live.value));
    let has_entries = |path: &&String| covered_by(&names, path).any(|name| name != *path);
    let applied_fields = fields_set_by(&manifest);
    let dropped = live.owned_by(FIELD_MANAGER).difference(&applied_fields);
    let dropped = dropped.filter(|path| !has_other_owner(path) && !has_entries(path));
    // An object in a pod template that no manager sets any more is removed whole, with the defaults
    // inside it.
    let is_abandoned = |outer: &&str| {
        outer.starts_with(".spec.template.spec.")
            && !touches(&applied_fields, outer)
            && !others().any(|(_, paths)| touches(paths, outer))
    };
    let outermost = |path: &String| {
        let mut outer = path.match_indices('.').map(|(end, _)| &path[..end]);
        outer.find(is_abandoned).unwrap_or(path).to_owned()
    };
    let dropped: BTreeSet<String> = dropped.map(outermost).collect();
    new.value = Arc::new(merge::apply(&live.value, &manifest, &dropped));
    managers.insert(FIELD_MANAGER.to_owned(), applied_fields);
    managers.retain(|_, paths| !paths.is_empty());
    commit(cluster, key, &live, new)
}

/// Applies a JSON merge patch. `manager` takes ownership of the changed fields.
pub(crate) fn edit(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    manager: &str,
    patch: &Value,
) -> Result<(), SimApiError> {
    let live = cluster.get_shared(key).ok_or_else(|| not_found(key))?;
    let mut new = LiveObject::clone(&live);
    let value = new.value_mut();
    merge_patch(value, patch);
    // The API server omits an empty map.
    if let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.retain(|name, field| {
            name != "annotations" || field.as_object().is_none_or(|map| !map.is_empty())
        });
    }
    restore_server_fields(&live.value, value);
    defaults::apply_defaults(key, value);
    transfer_ownership(manager, &live.value, &mut new);
    commit(cluster, key, &live, new)
}

/// Patches an object as tsinfra. `patch` computes the merge patch from the live object, or returns
/// `None` for no change.
pub(crate) fn patch_with<E: Display>(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    patch: impl FnOnce(&Value) -> Result<Option<Value>, E>,
) -> Result<(), SimApiError> {
    let live = cluster.get(key).ok_or_else(|| not_found(key))?;
    match patch(live).map_err(SimApiError::stale)? {
        Some(patch) => edit(cluster, key, FIELD_MANAGER, &patch),
        None => Ok(()),
    }
}

/// Deletes an object if it meets a precondition. Succeeds if it is already deleted.
pub(crate) fn delete<T, E: Display>(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    precondition: impl FnOnce(&Value) -> Result<T, E>,
) -> Result<(), SimApiError> {
    let Some(live) = cluster.get(key) else { return Ok(()) };
    precondition(live).map_err(SimApiError::stale)?;
    begin_deletion(cluster, key);
    Ok(())
}

/// Deletes a StatefulSet and orphans its pods. The StatefulSet is removed once no pod refers to it.
/// Succeeds if the StatefulSet is already deleted or terminating.
pub(crate) fn orphan(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    expected_uid: &str,
    generation: i64,
) -> Result<(), SimApiError> {
    let Some(live) = cluster.get(key) else { return Ok(()) };
    if uid(live) == expected_uid && is_terminating(live) {
        return Ok(());
    }
    expansion::check_orphan(key, live, expected_uid, generation).map_err(SimApiError::stale)?;
    begin_orphan_deletion(cluster, key);
    Ok(())
}

/// Marks a StatefulSet for deletion with the `orphan` finalizer.
pub(crate) fn begin_orphan_deletion(cluster: &mut SimCluster, key: &ObjectKey) {
    let now = json!(cluster.timestamp());
    cluster.modify("kube-apiserver", key, |value| {
        put(value, &["metadata", "deletionTimestamp"], now);
        put(value, &["metadata", "finalizers"], json!(["orphan"]));
    });
}

/// Removes an object, or marks it as terminating if its kind needs cleanup first.
pub(crate) fn begin_deletion(cluster: &mut SimCluster, key: &ObjectKey) {
    let needs_cleanup = matches!(
        key.kind,
        Kind::Namespace | Kind::Pod | Kind::PersistentVolumeClaim | Kind::PersistentVolume
    );
    if matches!(key.kind, Kind::ConfigMap | Kind::CronJob) {
        // The garbage collector deletes a record together with its last owner.
        let owner = cluster.get(key).map(uid);
        let remains = |reference: &Value| {
            let mut kinds = [Kind::CronJob, Kind::StatefulSet].into_iter();
            let kind =
                kinds.find(|kind| reference["kind"] == kind.as_str()).unwrap_or(Kind::ConfigMap);
            let other =
                ObjectKey { kind, name: text(reference, "/name").to_owned(), ..key.clone() };
            other != *key
                && cluster.get(&other).is_some_and(|live| uid(live) == text(reference, "/uid"))
        };
        let is_owned = |_: &ObjectKey, config_map: &Value| {
            let references = list(config_map, "/metadata/ownerReferences");
            references.iter().any(|reference| Some(text(reference, "/uid")) == owner)
                && !references.iter().any(remains)
        };
        cluster
            .keys_where(Kind::ConfigMap, is_owned)
            .iter()
            .for_each(|owned| cluster.remove(owned));
    }
    if !needs_cleanup {
        cluster.remove(key);
        return;
    }
    if cluster.is_terminating(key) {
        return;
    }
    let now = json!(cluster.timestamp());
    cluster.modify("kube-apiserver", key, |value| {
        put(value, &["metadata", "deletionTimestamp"], now);
        if key.kind == Kind::Pod {
            let grace = at(value, "/spec/terminationGracePeriodSeconds").clone();
            put(value, &["metadata", "deletionGracePeriodSeconds"], grace);
        }
    });
}

/// Validates a manifest's name, sets its API version, kind, name and namespace, and strips
/// server-written fields.
fn sanitize(key: &ObjectKey, manifest: &Value) -> Result<Value, SimApiError> {
    let mut value = manifest.clone();
    let named = |pointer| value.pointer(pointer).and_then(Value::as_str);
    let other_name = named("/metadata/name").is_some_and(|name| name != key.name);
    let other_namespace =
        named("/metadata/namespace").is_some_and(|name| key.namespace.as_deref() != Some(name));
    if other_name || other_namespace {
        return Err(SimApiError::Invalid(format!(
            "the name of the object ({}) does not match the name on the URL ({})",
            text(&value, "/metadata/name"),
            key.name
        )));
    }
    remove_field(&mut value, &["status"]);
    for field in SERVER_METADATA {
        remove_field(&mut value, &["metadata", field]);
    }
    put(&mut value, &["apiVersion"], json!(key.kind.api_version()));
    put(&mut value, &["kind"], json!(key.kind.as_str()));
    put(&mut value, &["metadata", "name"], json!(key.name));
    if let Some(namespace) = &key.namespace {
        put(&mut value, &["metadata", "namespace"], json!(namespace));
    }
    Ok(value)
}

/// Returns the manager and path of each field that a manifest would change and another manager
/// owns.
fn conflicts(live: &LiveObject, manifest: &Value) -> Vec<(String, String)> {
    let changes = LazyCell::new(|| mismatched_fields(manifest, &live.value));
    let touched = |path: &String| touches(&changes, path);
    let others = live.managers.iter().filter(|(manager, _)| *manager != FIELD_MANAGER);
    others
        .flat_map(|(manager, paths)| {
            let hit = paths.iter().filter(|path| touched(path));
            hit.map(|path| (manager.clone(), path.clone()))
        })
        .collect()
}

/// Validates and stores a changed object. Stores nothing if the object is unchanged.
fn commit(
    cluster: &mut SimCluster,
    key: &ObjectKey,
    old: &LiveObject,
    mut new: LiveObject,
) -> Result<(), SimApiError> {
    let value = new.value_mut();
    defaults::apply_defaults(key, value);
    services::drop_unsupported_fields(key, value);
    validation::validate(key, value)?;
    validation::validate_update(cluster, key, &old.value, value)?;
    services::allocate(cluster, key, value)?;
    if new == *old {
        return Ok(());
    }
    if let Some(generation) = old.value.pointer("/metadata/generation").and_then(Value::as_i64)
        && old.value.get("spec") != new.value.get("spec")
    {
        put(new.value_mut(), &["metadata", "generation"], json!(generation + 1));
    }
    cluster.replace(key, new);
    Ok(())
}

/// Copies the API version, kind, name, namespace and server-written fields from `old` to `new`.
fn restore_server_fields(old: &Value, new: &mut Value) {
    let metadata = SERVER_METADATA.iter().chain(&["name", "namespace"]);
    let metadata = metadata.map(|field| vec!["metadata", *field]);
    for field_path in metadata.chain([vec!["apiVersion"], vec!["kind"], vec!["status"]]) {
        match field_path.iter().try_fold(old, |value, field| value.get(*field)) {
            Some(value) => put(new, &field_path, value.clone()),
            None => remove_field(new, &field_path),
        }
    }
}

/// Applies a JSON merge patch (RFC 7386).
fn merge_patch(value: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *value = patch.clone();
        return;
    };
    let map: &mut Map<String, Value> = ensure_object(value);
    for (name, patch) in patch {
        if patch.is_null() {
            map.remove(name);
        } else {
            merge_patch(map.entry(name.as_str()).or_insert(Value::Null), patch);
        }
    }
}

fn not_found(key: &ObjectKey) -> SimApiError {
    SimApiError::Stale(format!("{} \"{}\" not found", key.kind.plural(), key.name))
}

pub(crate) fn check_uid(key: &ObjectKey, live: &Value, expected: &str) -> Result<(), SimApiError> {
    if uid(live) == expected {
        return Ok(());
    }
    Err(SimApiError::Stale(format!(
        "Operation cannot be fulfilled on {} \"{}\": the UID in the precondition ({expected}) \
         does not match the UID in record ({}). The object might have been deleted and then \
         recreated",
        key.kind.plural(),
        key.name,
        uid(live)
    )))
}
