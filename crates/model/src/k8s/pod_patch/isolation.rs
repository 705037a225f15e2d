//! Removes from a pod patch whatever would connect a copy of the pod to the original or to its
//! node.

use std::collections::BTreeMap;

use db_engine::workload::MEMBER_CONTAINERS;
use serde_json::{Value, json};

use super::{CONTAINER_LISTS, name_of};

/// The sources of volumes that a pod cannot write to, or does not share with other pods.
const PRIVATE_SOURCES: [&str; 7] =
    ["configMap", "secret", "projected", "downwardAPI", "image", "emptyDir", "ephemeral"];

const SHARED_FIELDS: [&str; 6] = [
    "topologySpreadConstraints",
    "hostNetwork",
    "hostPID",
    "hostIPC",
    "priority",
    "preemptionPolicy",
];

fn list<'a>(object: &'a mut Value, field: &str) -> Option<&'a mut Vec<Value>> {
    object.get_mut(field)?.as_array_mut()
}

fn remove(object: Option<&mut Value>, fields: &[&str]) {
    if let Some(object) = object.and_then(Value::as_object_mut) {
        object.retain(|name, _| !fields.contains(&name.as_str()));
    }
}

/// Removes the sidecars, the rules that refer to other pods, and all access to the node. An empty
/// directory replaces each shared volume.
pub fn isolate(spec: &mut Value) {
    remove(Some(spec), &SHARED_FIELDS);
    remove(spec.get_mut("affinity"), &["podAffinity", "podAntiAffinity"]);
    // The value is true if the volume is a directory.
    let mut replaced = BTreeMap::new();
    for volume in list(spec, "volumes").into_iter().flatten() {
        if PRIVATE_SOURCES.iter().all(|source| volume.get(source).is_none()) {
            let kind = volume["hostPath"]["type"].as_str().unwrap_or("Directory");
            let is_directory =
                kind.starts_with("Directory") && volume["hostPath"]["path"] != "/etc/localtime";
            replaced.insert(name_of(volume).to_owned(), is_directory);
            *volume = json!({ "name": name_of(volume), "emptyDir": {} });
        }
    }
    for field in CONTAINER_LISTS {
        let Some(containers) = list(spec, field) else { continue };
        containers.retain(|container| {
            let is_sidecar = field == "containers" || container["restartPolicy"] == "Always";
            !is_sidecar || MEMBER_CONTAINERS.contains(&name_of(container))
        });
        for container in containers {
            list(container, "ports")
                .into_iter()
                .flatten()
                .for_each(|port| remove(Some(port), &["hostPort", "hostIP"]));
            if let Some(mounts) = list(container, "volumeMounts") {
                mounts.retain(|mount| {
                    replaced
                        .get(name_of(mount))
                        .is_none_or(|is_directory| *is_directory && mount["readOnly"] != true)
                });
            }
        }
    }
}
