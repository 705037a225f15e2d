//! Every manifest survives the API's own types: a field that is misspelt or misplaced would be lost in them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, PersistentVolume, Pod, Secret, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::storage::v1::StorageClass;
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tsinfra::desired::Desired;
use tsinfra::desired::labels::tier_of;
use tsinfra::desired::preparation::{preparation, scrub};
use tsinfra::inventory::{Inventory, Item};
use tsinfra::lock::{self, Lock};
use tsinfra::observed::LiveObject;
use tsinfra::planner::rules::admission;
use tsinfra::stack::Prepare;
use tsinfra::survey::Survey;

use super::sketch::sketches;
use super::*;

/// Through a type and back.
fn through<T: DeserializeOwned + Serialize>(manifest: &Value) -> serde_json::Result<Value> {
    serde_json::to_value(serde_json::from_value::<T>(manifest.clone())?)
}

/// What is left of a manifest in the type of its kind.
fn typed(kind: Kind, manifest: &Value) -> serde_json::Result<Value> {
    match kind {
        Kind::Namespace => through::<Namespace>(manifest),
        Kind::StorageClass => through::<StorageClass>(manifest),
        Kind::Job => through::<Job>(manifest),
        Kind::PersistentVolume => through::<PersistentVolume>(manifest),
        Kind::ConfigMap => through::<ConfigMap>(manifest),
        Kind::Lease => through::<Lease>(manifest),
        Kind::Secret => through::<Secret>(manifest),
        Kind::Service => through::<Service>(manifest),
        Kind::PodDisruptionBudget => through::<PodDisruptionBudget>(manifest),
        Kind::StatefulSet => through::<StatefulSet>(manifest),
        Kind::Pod => through::<Pod>(manifest),
        Kind::Node | Kind::PersistentVolumeClaim => panic!("tsinfra makes no {kind}"),
    }
}

/// The places where what came back is not what was sent.
///
/// A field that is null counts as one that is not there: the API knows no difference, and types leave it out. Types also say
/// what they are, where a manifest leaves that to the client (pods) or to the place (templates of claims).
fn differences(place: &str, sent: &Value, back: &Value) -> Vec<String> {
    match (sent, back) {
        (Value::Object(a), Value::Object(b)) => {
            let says_what = |name: &str| matches!(name, "apiVersion" | "kind");
            let added = b.keys().filter(|name| !a.contains_key(*name) && !says_what(name));
            let of = |name| differences(&format!("{place}/{name}"), &sent[name], &back[name]);
            a.keys().chain(added).flat_map(of).collect()
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            let pairs = a.iter().zip(b).enumerate();
            pairs.flat_map(|(n, (a, b))| differences(&format!("{place}/{n}"), a, b)).collect()
        }
        _ if sent == back => Vec::new(),
        _ => vec![format!("{place}: {sent} became {back}")],
    }
}

fn assert_typed(key: &ObjectKey, manifest: &Value) {
    let back = typed(key.kind, manifest).unwrap_or_else(|why| panic!("{key}: {why}\n{manifest:#}"));
    assert_eq!(differences("", manifest, &back), Vec::<String>::new(), "{key}");
}

/// Holds all that tsinfra sends for a stack against the types, and says which kinds there were.
fn hold(stack: &Stack) -> BTreeSet<Kind> {
    let world = sandbox();
    world.furnish(&Prerequisites::of(stack));
    let survey = block_on(survey::sight(&world, stack, |_| ())).unwrap();
    let mut all = pods_tried(&survey);
    all.extend(helpers(&survey.stack, &survey.desired));
    all.extend(record_and_lock(stack, &survey.desired));
    all.extend(survey.desired.objects.into_iter().map(|(key, object)| (key, object.manifest)));
    all.iter().for_each(|(key, manifest)| assert_typed(key, manifest));
    all.into_iter().map(|(key, _)| key.kind).collect()
}

/// The pods that are tried out, one a pool, once their namespace is there.
fn pods_tried(survey: &Survey) -> Vec<(ObjectKey, Value)> {
    let Survey { stack, desired, observed, .. } = survey;
    let namespace = ObjectKey::global(Kind::Namespace, &stack.namespace);
    let there = LiveObject::of(desired.objects[&namespace].manifest.clone());
    let mut observed = observed.clone();
    observed.objects.insert(namespace, there);
    let drafts = admission::drafts(stack, desired, &observed).into_iter();
    drafts.map(|draft| (draft.object, draft.manifest)).collect()
}

/// The Jobs that prepare and clear the directories of all local volumes, as if each tier asked for them.
fn helpers(stack: &Stack, desired: &Desired) -> Vec<(ObjectKey, Value)> {
    let mut stack = stack.clone();
    stack.storage.values_mut().for_each(|tier| tier.prepare = Some(Prepare::Create));
    let mut jobs = Vec::new();
    for (key, volume) in &desired.objects {
        if key.kind != Kind::PersistentVolume {
            continue;
        }
        let prepared = preparation(&stack, &volume.manifest).unwrap();
        let mut released = volume.manifest.clone();
        released["spec"]["claimRef"] = json!({ "uid": "u" });
        let tier = &stack.storage[tier_of(&volume.manifest).unwrap()];
        jobs.push((prepared.job, prepared.manifest));
        jobs.push(scrub(&stack, tier, &LiveObject::of(released)).unwrap());
    }
    jobs
}

/// A time as the live world tells it, with the microseconds that Leases have.
const NOW: &str = "2026-01-01T00:00:00.000000Z";

/// What tsinfra keeps for itself: the record, and the lock while it is held and while it is not.
fn record_and_lock(stack: &Stack, desired: &Desired) -> Vec<(ObjectKey, Value)> {
    let Stack { namespace, name, .. } = stack;
    let mut record = Inventory::new(name, namespace);
    record.items = desired.objects.keys().map(|key| (key.clone(), Item::default())).collect();
    let held = Lock {
        holder: "ada@desk".to_owned(),
        purpose: "apply".to_owned(),
        acquired: NOW.to_owned(),
        renewed: NOW.to_owned(),
        epoch: 2,
        more_begun: 0,
        begun: ["create/Service/x".to_owned()].into(),
    };
    let lease = Lock::key(namespace, name);
    vec![
        (Inventory::key(namespace, name), record.to_config_map()),
        (lease.clone(), held.to_lease(namespace, name)),
        (lease, lock::free(namespace, name, 2)),
    ]
}

/// Every stack that is shipped, and those of the told cases, which use more of what a stack can say.
#[test]
fn no_manifest_of_a_written_stack_loses_a_field_in_its_type() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files =
        |folder: &str| fs::read_dir(root.join(folder)).unwrap().map(|it| it.unwrap().path());
    let cases = files("tests/pure/planner/cases").map(|case| case.join("stack.toml"));
    let mut kinds = BTreeSet::new();
    for path in files("stacks").chain(cases) {
        kinds.extend(hold(&stack(&fs::read_to_string(path).unwrap())));
    }
    let made_by_others = [Kind::Node, Kind::PersistentVolumeClaim];
    let ours = Kind::ALL.into_iter().filter(|kind| !made_by_others.contains(kind));
    assert_eq!(kinds, ours.collect());
}

proptest! {
    #![proptest_config(config(24))]

    #[test]
    fn no_manifest_of_any_stack_loses_a_field_in_its_type(sketch in sketches()) {
        hold(&sketch.stack());
    }
}
