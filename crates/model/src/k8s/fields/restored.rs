//! Field ownership of objects that were restored from a backup without their `managedFields`.
//!
//! The tool that re-created such an object owns all its fields, or no manager does. Server-side
//! apply would then keep every field that the stack removes, and report every changed field as a
//! conflict. tsinfra therefore treats those fields as its own.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::path::{self, FieldPath, PathElement};
use super::{ManifestPaths, leaves, merge};
use crate::k8s::object::{ANNOTATION_RESTARTED, FIELD_MANAGER, Kind, LABEL_STACK};
use crate::k8s::views::ObjectView;

type FieldOwners = BTreeMap<String, BTreeSet<String>>;

/// The manager that the API server invents at the first server-side apply to an object without
/// `managedFields`.
const BEFORE_FIRST_APPLY: &str = "before-first-apply";

/// The name prefixes of managers that only re-create objects, and never reconcile them.
const RESTORE_TOOLS: [&str; 3] = ["velero", "kubectl-create", BEFORE_FIRST_APPLY];

/// The manager that created an object owns this field.
const STACK_LABEL: &str = ".metadata.labels[\"tsinfra.dev/stack\"]";

/// The fields that the API server fills in with a value that varies.
const SERVER_CHOSEN: [&str; 8] = [
    "clusterIP",
    "clusterIPs",
    "healthCheckNodePort",
    "ipFamilies",
    "ipFamilyPolicy",
    "nodePort",
    "serviceAccount",
    "targetPort",
];

/// The API server's defaults, as JSON (`pkg/apis/core/v1/defaults.go` and
/// `pkg/apis/apps/v1/defaults.go`).
const SERVER_DEFAULTS: [(&str, &str); 23] = [
    ("allocateLoadBalancerNodePorts", "true"),
    ("defaultMode", "420"),
    ("dnsPolicy", "\"ClusterFirst\""),
    ("externalTrafficPolicy", "\"Cluster\""),
    ("failureThreshold", "3"),
    ("imagePullPolicy", "\"IfNotPresent\""),
    ("internalTrafficPolicy", "\"Cluster\""),
    ("path", "\"/\""),
    ("periodSeconds", "10"),
    ("protocol", "\"TCP\""),
    ("restartPolicy", "\"Always\""),
    ("revisionHistoryLimit", "10"),
    ("schedulerName", "\"default-scheduler\""),
    ("scheme", "\"HTTP\""),
    ("service", "\"\""),
    ("sessionAffinity", "\"None\""),
    ("successThreshold", "1"),
    ("terminationGracePeriodSeconds", "30"),
    ("terminationMessagePath", "\"/dev/termination-log\""),
    ("terminationMessagePolicy", "\"File\""),
    ("timeoutSeconds", "1"),
    ("type", "\"ClusterIP\""),
    ("type", "\"\""),
];

/// Returns the managers that hold tsinfra's fields because of a restore, or `None` if the object
/// was not restored.
pub fn restorers<'a>(live: &Value, managers: &'a FieldOwners) -> Option<BTreeSet<&'a str>> {
    ObjectView(live).label(LABEL_STACK)?;
    let creators = managers.iter().filter(|(_, fields)| fields.contains(STACK_LABEL));
    let mut creators: BTreeSet<&str> = creators.map(|(name, _)| name.as_str()).collect();
    if creators.remove(FIELD_MANAGER) {
        creators.retain(|name| RESTORE_TOOLS.iter().any(|tool| name.starts_with(tool)));
        creators.first()?;
    }
    creators.insert(BEFORE_FIRST_APPLY);
    Some(creators)
}

/// Returns the fields of a restored object that an earlier manifest must have set, and that
/// `manifest` no longer sets.
///
/// Other controllers add labels and annotations to objects, so only those with tsinfra's prefix
/// count.
pub fn dropped(manifest: &Value, live: &Value, managers: &FieldOwners) -> BTreeSet<String> {
    let is_volume = manifest["kind"] == Kind::PersistentVolume.as_str();
    let Some(restorers) = restorers(live, managers).filter(|_| !is_volume) else {
        return BTreeSet::new();
    };
    let desired = ManifestPaths::new(manifest);
    let others = managers.iter().filter(|(name, _)| !restorers.contains(name.as_str()));
    let others = others.filter(|(name, _)| *name != FIELD_MANAGER);
    let foreign: BTreeSet<String> = others.flat_map(|(_, fields)| fields.clone()).collect();
    let found = leaves(live).into_iter().filter_map(|(field, value)| {
        let (name, (last, parent)) = (field.to_string(), field.0.split_last()?);
        let last = if let PathElement::Field(last) = last { last.as_str() } else { "" };
        let is_ours = path::covers(".spec", &name) || last.starts_with("tsinfra.dev/");
        // A default goes only together with its parent.
        let stays = last == ANNOTATION_RESTARTED
            || is_default(last, &value) && desired.touches(&FieldPath(parent.to_vec()).to_string());
        (is_ours && !stays && !desired.touches(&name) && !path::touches(&foreign, &name))
            .then_some(name)
    });
    found.collect()
}

/// True if the API server fills in this value for a field that a manifest omits.
pub fn is_default(field: &str, value: &Value) -> bool {
    let text = value.to_string();
    ["null", "{}"].contains(&text.as_str())
        || SERVER_CHOSEN.contains(&field)
        || SERVER_DEFAULTS.contains(&(field, text.as_str()))
}

/// Returns the fields that tsinfra owns, and those that `manifest` drops from a restored object.
pub fn owned<'a>(
    manifest: &Value,
    live: &Value,
    managers: &'a FieldOwners,
) -> Cow<'a, BTreeSet<String>> {
    let mut dropped = dropped(manifest, live, managers);
    match managers.get(FIELD_MANAGER) {
        Some(own) if dropped.is_empty() => Cow::Borrowed(own),
        own => {
            dropped.extend(own.into_iter().flatten().cloned());
            Cow::Owned(dropped)
        }
    }
}

/// Returns a manifest that changes nothing in a restored object, but makes tsinfra an owner of the
/// fields that are its own.
pub fn current_manifest(manifest: &Value, live: &Value, managers: &FieldOwners) -> Value {
    let (desired, owned) = (ManifestPaths::new(manifest), owned(manifest, live, managers));
    // Only tsinfra writes the data of its Secrets and its state.
    let is_own = |name: &String| {
        desired.touches(name)
            || path::touches(&owned, name)
            || [".data", ".binaryData"].iter().any(|data| path::covers(data, name))
    };
    let others =
        leaves(live).into_keys().map(|field| field.to_string()).filter(|name| !is_own(name));
    let mut current = merge::apply(live, &json!({}), &others.collect());
    if let Some(object) = current.as_object_mut() {
        object.remove("status");
    }
    if let Some(metadata) = current["metadata"].as_object_mut() {
        metadata.retain(|name, _| {
            ["name", "namespace", "labels", "annotations"].contains(&name.as_str())
        });
    }
    current
}
