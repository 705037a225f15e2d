//! Label-only changes, which make a stack start or stop managing an object. Callers send the merge
//! patch with the `resourceVersion` that they checked.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{ObjectChanged, check_uid};
use crate::k8s::object::{
    FIELD_MANAGER, LABEL_CLUSTER, LABEL_MANAGED_BY, LABEL_PART_OF, LABEL_POOL, LABEL_STACK,
    LABEL_TIER, ObjectKey,
};
use crate::k8s::views::ObjectView;

/// Labels to set, or to remove if the value is `None`.
pub type Relabeling = BTreeMap<String, Option<String>>;

const OWNER_LABELS: [&str; 2] = [LABEL_STACK, LABEL_PART_OF];

/// Returns a partial manifest with only `labels`. A plan uses it to detect whether those labels
/// changed after planning.
pub fn manifest(labels: &Relabeling) -> Value {
    json!({ "metadata": { "labels": labels } })
}

/// Returns the merge patch for the labels that still differ, or `None` if none do. Fails if the
/// object was replaced or another stack has adopted it.
pub fn relabel_patch(
    key: &ObjectKey,
    live: &Value,
    uid: &str,
    labels: &Relabeling,
) -> Result<Option<Value>, ObjectChanged> {
    check_uid(key, live, uid)?;
    let live_label = |name: &str| ObjectView(live).label(name);
    let taken = OWNER_LABELS.iter().find(|name| {
        let wanted = labels.get(**name).and_then(Option::as_deref);
        wanted.is_some() && live_label(name).is_some() && live_label(name) != wanted
    });
    if taken.is_some() {
        return Err(ObjectChanged::new(key, "was adopted by another stack"));
    }
    let pending: Relabeling = labels
        .iter()
        .filter(|(name, value)| live_label(name) != value.as_deref())
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    Ok((!pending.is_empty()).then(|| manifest(&pending)))
}

/// The ownership labels that `forget` removes. Labels that describe an object's role stay, for a
/// later adoption.
pub const OWNERSHIP_LABELS: [&str; 3] = [LABEL_STACK, LABEL_PART_OF, LABEL_MANAGED_BY];

/// True if `eject` removes a label. The labels that record an unfinished operation stay.
pub fn is_tsinfra_label(name: &str, value: &str) -> bool {
    match name {
        LABEL_MANAGED_BY => value == FIELD_MANAGER,
        _ => {
            OWNERSHIP_LABELS.contains(&name)
                || [LABEL_CLUSTER, LABEL_POOL, LABEL_TIER].contains(&name)
        }
    }
}
