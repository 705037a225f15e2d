//! What has to be looked at before a stack can be planned.

use std::collections::BTreeSet;

use super::{Desired, certificates, members, storage};
use crate::object::{Kind, LABEL_CLUSTER, LABEL_STACK, Labels, ObjectKey};
use crate::observed::{List, LiveObject, Observed, Scope};
use crate::stack::{Stack, Tier};

/// Kinds looked at in the stack's namespace: all of each, because a stranger's object of a name
/// the stack wants matters as much as its own.
const NAMESPACED: [Kind; 5] = [
    Kind::Service,
    Kind::PodDisruptionBudget,
    Kind::StatefulSet,
    Kind::PersistentVolumeClaim,
    Kind::Pod,
];

/// The whole look a plan is made from: one LIST a kind.
pub fn scope(stack: &Stack) -> Scope {
    let mut lists: Vec<List> = NAMESPACED
        .into_iter()
        .map(|kind| List { kind, namespace: Some(stack.namespace.clone()), labels: Labels::new() })
        .collect();
    let ours: Labels = [(LABEL_STACK.to_owned(), stack.name.clone())].into();
    let mut gets = vec![ObjectKey::global(Kind::Namespace, &stack.namespace)];
    for tier in stack.storage.values() {
        gets.push(ObjectKey::global(Kind::StorageClass, stack.storage_class(tier)));
    }
    gets.extend(stack.clusters.values().filter_map(|cluster| certificates::key(stack, cluster)));
    lists.push(List { kind: Kind::StorageClass, namespace: None, labels: ours.clone() });
    if stack.storage.values().any(Tier::is_local) {
        lists.push(List { kind: Kind::Node, namespace: None, labels: Labels::new() });
        // Helpers that an earlier run has left.
        let namespace = Some(stack.namespace.clone());
        lists.push(List { kind: Kind::Job, namespace, labels: ours });
    }
    // All of them: a volume that a driver or an administrator made bears no label of ours, and whoever offers a
    // directory of a node must be known.
    lists.push(List { kind: Kind::PersistentVolume, namespace: None, labels: Labels::new() });
    Scope {
        lists,
        gets,
        databases: members::databases(stack),
        inventory: Some((stack.namespace.clone(), stack.name.clone())),
        ..Scope::default()
    }
}

/// Whether the machines have to be looked at which volumes are bound to that the stack did not make.
pub fn asks_for_machines(stack: &Stack, observed: &Observed) -> bool {
    let is_ours = |claim: &LiveObject| claim.label(LABEL_STACK) == Some(&stack.name);
    let claims = observed.of_kind(Kind::PersistentVolumeClaim).filter(|(_, claim)| is_ours(claim));
    let mut machines = claims.filter_map(|(key, _)| storage::machine_of_claim(observed, key));
    !stack.storage.values().any(Tier::is_local) && machines.next().is_some()
}

/// What has to be looked at besides, for a plan that ends clusters or takes members from them: the
/// volumes of the claims that go, and their classes. A provisioner made them, or an administrator, so that
/// no label of ours leads to them, and a tier that is declared no more does not either. To the certificates of a cluster
/// that is declared no more only the record leads: Secrets are not listed.
pub fn volumes(
    stack: &Stack,
    desired: &Desired,
    observed: &Observed,
    ends: impl Fn(&str) -> bool,
) -> Scope {
    let claims = observed.of_kind(Kind::PersistentVolumeClaim).filter(|(key, claim)| {
        let goes = |cluster: &str| ends(cluster) || desired.is_beyond_members(key, cluster);
        claim.label(LABEL_STACK) == Some(&stack.name)
            && claim.label(LABEL_CLUSTER).is_some_and(goes)
    });
    let named = |kind: Kind, name: Option<&str>| name.map(|name| ObjectKey::global(kind, name));
    let of_them = claims.flat_map(|(_, claim)| {
        let volume = named(Kind::PersistentVolume, claim.text("/spec/volumeName"));
        let class = named(Kind::StorageClass, claim.text("/spec/storageClassName"));
        volume.into_iter().chain(class)
    });
    let record = observed.inventory.iter().flat_map(|record| &record.items);
    let secrets = record.filter(|(key, item)| key.kind == Kind::Secret && !item.released);
    let unseen: BTreeSet<ObjectKey> = of_them
        .chain(secrets.map(|(key, _)| key.clone()))
        .filter(|key| !observed.objects.contains_key(key))
        .collect();
    Scope { gets: unseen.into_iter().collect(), ..Scope::default() }
}
