//! The container images of a stack, and their names in a registry mirror.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tsinfra_model::k8s::pod_patch::{CONTAINER_LISTS, all_containers, items};
use tsinfra_model::k8s::views::StatefulSetView;
use tsinfra_model::observed::Observed;
use tsinfra_model::stack::{Recycle, Stack, Tier};

/// An image that the pods of a stack run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackImage {
    /// The names of the image without the stack's `registry`.
    pub sources: BTreeSet<String>,
    /// The addresses of the pools and storage tiers that use the image.
    pub users: BTreeSet<String>,
}

/// Returns the name of an image in the stack's `registry`, which replaces the image's own registry and keeps its path.
pub fn resolve(stack: &Stack, image: &str) -> String {
    let Some(mirror) = &stack.registry else { return image.to_owned() };
    if image.strip_prefix(mirror).is_some_and(|path| path.starts_with('/')) {
        return image.to_owned();
    }
    // As in Docker, a first component without a dot or a port is a namespace on Docker Hub.
    let parts =
        image.split_once('/').filter(|(host, _)| host.contains(['.', ':']) || *host == "localhost");
    let (host, path) = parts.unwrap_or(("docker.io", image));
    let is_official = ["docker.io", "index.docker.io"].contains(&host) && !path.contains('/');
    format!("{mirror}/{}{path}", if is_official { "library/" } else { "" })
}

/// Points every image of a pod template at the stack's `registry`.
pub(in crate::desired) fn redirect(stack: &Stack, template: &mut Value) {
    let lists = template["spec"].as_object_mut().into_iter().flatten();
    for (name, list) in lists.filter(|_| stack.registry.is_some()) {
        for item in list.as_array_mut().into_iter().flatten() {
            let image = if CONTAINER_LISTS.contains(&name.as_str()) {
                item.get_mut("image")
            } else {
                item.get_mut("image").and_then(|volume| volume.get_mut("reference"))
            };
            if let Some(Value::String(image)) = image {
                *image = resolve(stack, image);
            }
        }
    }
}

/// Returns the images of a pod template's containers and image volumes.
pub fn of_template(template: &Value) -> BTreeSet<&str> {
    let containers = all_containers(&template["spec"]).map(|it| &it["image"]);
    let volumes = items(&template["spec"], "volumes").iter().map(|it| &it["image"]["reference"]);
    containers.chain(volumes).filter_map(Value::as_str).collect()
}

/// Returns every image that an apply of the stack can pull, by the name that the pods use.
pub fn of_stack(stack: &Stack) -> BTreeMap<String, StackImage> {
    let mut all: BTreeMap<String, StackImage> = BTreeMap::new();
    let mut add = |source: &str, user: String| {
        let image = all.entry(resolve(stack, source)).or_default();
        image.sources.insert(source.to_owned());
        image.users.insert(user);
    };
    let desired =
        crate::desired::build(&Stack { registry: None, ..stack.clone() }, &Observed::default());
    for (name, cluster) in &desired.clusters {
        for pool in &cluster.pools {
            let set = desired.objects.get(&pool.stateful_set).into_iter();
            for source in set.flat_map(|it| of_template(StatefulSetView(&it.manifest).template().0))
            {
                add(source, stack.pool_address(name, &pool.name).to_string());
            }
        }
    }
    for backup in stack.backups.values() {
        add(&backup.repository.image, backup.address());
    }
    for cluster in stack.clusters.values() {
        cluster.restore.iter().for_each(|it| {
            add(&it.repository.image, stack.cluster_address(&cluster.name).to_string())
        });
    }
    stack.unattended.iter().for_each(|it| add(&it.image, "unattended".to_owned()));
    let has_jobs = |tier: &&Tier| tier.prepare.is_some() || tier.recycle == Recycle::Scrub;
    for tier in stack.storage.values().filter(has_jobs) {
        add(&stack.helper_image, stack.tier_address(&tier.name).to_string());
    }
    all
}
