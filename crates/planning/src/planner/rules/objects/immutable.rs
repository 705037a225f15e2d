//! Immutable fields, and the messages for refusing to change them.

use std::collections::BTreeMap;

use tsinfra_model::k8s::fields::path::covers;
use tsinfra_model::k8s::object::Kind;
use tsinfra_model::plan::FieldChange;

/// The mutable fields of a StatefulSet's spec (verified on kube-apiserver 1.36).
const STATEFUL_SET_MUTABLE: [&str; 7] = [
    ".spec.replicas",
    ".spec.ordinals",
    ".spec.template",
    ".spec.updateStrategy",
    ".spec.revisionHistoryLimit",
    ".spec.persistentVolumeClaimRetentionPolicy",
    ".spec.minReadySeconds",
];

/// Returns the immutable fields among `fields`, grouped by the reason to report.
pub fn reasons(kind: Kind, fields: &[FieldChange]) -> BTreeMap<&'static str, ImmutableFields<'_>> {
    let mut found: BTreeMap<&str, ImmutableFields<'_>> = BTreeMap::new();
    for field in fields {
        if let Some((reason, help)) = why_immutable(kind, &field.path) {
            let group = found.entry(reason).or_insert(ImmutableFields { help, paths: Vec::new() });
            group.paths.push(&field.path);
        }
    }
    found
}

/// Fields that are immutable for the same reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImmutableFields<'a> {
    pub help: &'static str,
    pub paths: Vec<&'a str>,
}

pub fn is_claim_template_field(kind: Kind, path: &str) -> bool {
    kind == Kind::StatefulSet && covers(".spec.volumeClaimTemplates", path)
}

pub fn is_immutable(kind: Kind, path: &str) -> bool {
    why_immutable(kind, path).is_some()
}

/// Returns the reason and the fix if a field is immutable.
fn why_immutable(kind: Kind, path: &str) -> Option<(&'static str, &'static str)> {
    let within = |field: &str| covers(field, path);
    match kind {
        Kind::StatefulSet if is_claim_template_field(kind, path) => Some((
            "the PVC templates of a StatefulSet are immutable",
            "revert `storage`, or replace this pool with a new pool that has the desired storage, \
             which migrates the data and decommissions the old members",
        )),
        Kind::StatefulSet
            if within(".spec") && !STATEFUL_SET_MUTABLE.iter().any(|field| within(field)) =>
        {
            Some((
                "this StatefulSet field is immutable",
                "revert the change, or replace this pool with a new pool",
            ))
        }
        Kind::StorageClass
            if [".provisioner", ".parameters", ".volumeBindingMode"]
                .iter()
                .any(|field| within(field)) =>
        {
            Some((
                "this StorageClass field is immutable",
                "revert the change to the tier. To use different storage, add a new tier",
            ))
        }
        Kind::PersistentVolume
            if [".spec.local", ".spec.nodeAffinity"].iter().any(|field| within(field)) =>
        {
            Some((
                "the node and path of a PersistentVolume are immutable",
                "revert the change to the volume. To use a different node or path, add a new \
                 volume",
            ))
        }
        Kind::Service if path == ".spec.clusterIP" => Some((
            "a Service cannot be converted to or from a headless Service",
            "check which clients use the Service, delete it manually, then plan again",
        )),
        Kind::PersistentVolumeClaim if within(".spec") => {
            Some(("this PVC field is immutable", "revert the change"))
        }
        _ => None,
    }
}
