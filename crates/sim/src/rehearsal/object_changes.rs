//! The changes that a killed run left behind.

use std::collections::BTreeSet;

use tsinfra_model::k8s::object::{Kind, LABEL_STACK, ObjectKey};
use tsinfra_model::stack::Stack;

use crate::sandbox::SimCluster;
use crate::sandbox::values::{is_terminating, label};

/// The stack's objects that differ between two snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectChanges {
    pub created: BTreeSet<ObjectKey>,
    /// Objects whose `spec` changed.
    pub changed: BTreeSet<ObjectKey>,
    /// Objects that are deleted or terminating.
    pub deleted: BTreeSet<ObjectKey>,
}

impl ObjectChanges {
    /// Compares a stack's objects in two snapshots. Ignores pods, nodes and tsinfra's own Jobs,
    /// Leases and ConfigMaps.
    pub fn between(before: &SimCluster, after: &SimCluster, stack: &Stack) -> Self {
        let ours = |cluster: &SimCluster| -> BTreeSet<ObjectKey> {
            let all = cluster.objects.iter().filter(|(key, object)| {
                is_relevant(key, stack)
                    && (key.kind == Kind::Namespace
                        || label(&object.value, LABEL_STACK) == stack.name)
            });
            all.map(|(key, _)| key.clone()).collect()
        };
        let (old, new) = (ours(before), ours(after));
        let is_deleted = |key: &&ObjectKey| {
            after.get(key).is_none_or(is_terminating)
                && !before.get(key).is_some_and(is_terminating)
        };
        let differs = |key: &&ObjectKey| {
            before.get(key).map(|value| &value["spec"])
                != after.get(key).map(|value| &value["spec"])
        };
        let deleted: BTreeSet<ObjectKey> = old.iter().filter(is_deleted).cloned().collect();
        let stays = |key: &&ObjectKey| !deleted.contains(*key);
        let existed = |key: &&ObjectKey| before.get(key).is_some();
        Self {
            created: new.iter().filter(|key| !existed(key)).cloned().collect(),
            changed: old
                .union(&new)
                .filter(existed)
                .filter(stays)
                .filter(differs)
                .cloned()
                .collect(),
            deleted,
        }
    }
}

fn is_relevant(key: &ObjectKey, stack: &Stack) -> bool {
    match key.kind {
        Kind::Pod | Kind::Job | Kind::Node | Kind::Lease | Kind::ConfigMap => false,
        Kind::Namespace => key.name == stack.namespace,
        _ => true,
    }
}
