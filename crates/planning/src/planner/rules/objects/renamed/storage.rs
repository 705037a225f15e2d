//! Detects storage that another stack owns, most likely this stack under a previous name or namespace.

use std::collections::{BTreeMap, BTreeSet};

use tsinfra_model::k8s::object::{Kind, LABEL_STACK, ObjectKey};
use tsinfra_model::observed::LiveObject;
use tsinfra_model::plan::Refusal;
use tsinfra_model::plan::rule::Rule;
use tsinfra_model::wording::count;

use crate::desired::labels::tier_of;
use crate::planner::facts::objects::ownership;
use crate::planner::facts::storage::directories::VolumeDirectory;
use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;

/// Merges refusals for another stack's volumes into one, because each would advise deleting a running database's volume.
pub fn consolidate(input: &PlanInput<'_>, mut found: Findings) -> Findings {
    check_other_namespace(input, &mut found);
    for (owner, volumes) in overlapping_volumes(input) {
        // A single directory may be a typo.
        if volumes.len() < 2 {
            continue;
        }
        found
            .refusals
            .retain(|refusal| !(refusal.rule == Rule::Directory && is_one_of(refusal, &volumes)));
        if found.refusals.iter().any(|refusal| refusal.rule == Rule::Renamed) {
            continue;
        }
        found.block(
            format!("stack `{}`", input.stack.name),
            Rule::Renamed,
            format!(
                "stack `{owner}` already has {} in the directories of this stack's tiers",
                count(volumes.len(), "volume")
            ),
            format!(
                "a stack cannot be renamed. If this is the same stack, revert to `name = \"{owner}\"` and its original \
                 `namespace`. Otherwise, choose directories that no other volume uses"
            ));
    }
    found
}

fn is_one_of(blocked: &Refusal, volumes: &BTreeSet<&ObjectKey>) -> bool {
    blocked.address.parse::<ObjectKey>().is_ok_and(|key| volumes.contains(&key))
}

/// The new volumes whose directories overlap with another stack's volumes, grouped by that stack.
fn overlapping_volumes<'a>(input: &PlanInput<'a>) -> BTreeMap<&'a str, BTreeSet<&'a ObjectKey>> {
    let existing = input.observed.of_kind(Kind::PersistentVolume);
    let existing = existing.filter_map(|(_, live)| {
        let owner = live.label(LABEL_STACK).filter(|owner| *owner != input.stack.name)?;
        Some((owner, VolumeDirectory::from_volume(&live.value)?))
    });
    let existing: Vec<(&str, VolumeDirectory<'_>)> = existing.collect();
    let mut by_owner: BTreeMap<&str, BTreeSet<&ObjectKey>> = BTreeMap::new();
    for (key, object) in &input.desired.objects {
        if key.kind != Kind::PersistentVolume || input.observed.objects.contains_key(key) {
            continue;
        }
        let Some(directory) = VolumeDirectory::from_volume(&object.manifest) else { continue };
        if let Some((owner, _)) = existing.iter().find(|(_, other)| other.overlaps(&directory)) {
            by_owner.entry(owner).or_default().insert(key);
        }
    }
    by_owner
}

/// Detects a stack of the same name in another namespace. StorageClasses and volumes are cluster-scoped, so their names collide.
fn check_other_namespace(input: &PlanInput<'_>, found: &mut Findings) {
    let is_taken = |key: &ObjectKey, live: &LiveObject| {
        !key.kind.is_namespaced()
            && live.label(LABEL_STACK) == Some(&input.stack.name)
            && !ownership::is_managed(input.stack, input.observed, key, live)
    };
    let mut tiers: BTreeSet<String> = BTreeSet::new();
    let mut namespaces: BTreeSet<String> = BTreeSet::new();
    let mut objects: BTreeSet<ObjectKey> = BTreeSet::new();
    for (key, object) in &input.desired.objects {
        let Some(live) = input.observed.objects.get(key).filter(|live| is_taken(key, live)) else {
            continue;
        };
        tiers.extend(
            tier_of(&object.manifest).map(|tier| input.stack.tier_address(tier).to_string()),
        );
        namespaces.extend(live.claim_ref().and_then(|claim| claim.namespace));
        objects.insert(key.clone());
    }
    if objects.len() < 2 {
        return;
    }
    found.refusals.retain(|refusal| {
        let is_of_tier = refusal.rule == Rule::Volumes && tiers.contains(&refusal.address);
        let is_foreign = refusal.rule == Rule::Foreign
            && refusal.address.parse::<ObjectKey>().is_ok_and(|key| objects.contains(&key));
        !(is_of_tier || is_foreign)
    });
    let location = match namespaces.first() {
        Some(namespace) => format!("in namespace `{namespace}`"),
        None => "in another namespace".to_owned(),
    };
    found.block(
        format!("stack `{}`", input.stack.name),
        Rule::Renamed,
        format!("this storage already belongs to a stack with the same name {location}"),
        "a stack cannot move to a different namespace. If this is the same stack, revert `namespace`. Otherwise, give \
         this stack a different name",
    );
}
