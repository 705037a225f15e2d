//! The names that Kubernetes, Helm charts and other databases use for the keys of a stack.

use super::lookup::{KeyEntry, find_by_path, normalize_name};

/// Pairs the end of a stack key's path with other tools' names for that key. Aliases are lowercase
/// and have no separators.
pub const ALIASES: [(&str, &[&str]); 26] = [
    ("cluster.pool.nodes", &["replicas", "replicacount", "members", "scaleout", "scalein"]),
    ("cluster.image.repository", &["registry"]),
    ("cluster.image.pull_secrets", &["imagepullsecrets"]),
    ("pool.storage.size", &["disksize", "volumesize", "pvc", "volumeexpansion"]),
    ("pool.storage.data_volumes", &["disks", "jbod"]),
    ("pool.storage.patch", &["volumeattributesclass", "volumeattributesclassname", "iops"]),
    ("storage.tier.patch", &["mountoptions", "allowedtopologies"]),
    ("storage.tier.class", &["storageclassname", "storageclass"]),
    ("storage.tier.kind", &["hostpath", "localpath"]),
    (
        "storage.tier.reclaim",
        &["deletionprotection", "reclaimpolicy", "persistentvolumereclaimpolicy"],
    ),
    ("cluster.protect", &["deletionprotection", "deletion"]),
    ("iotdb.data_replication", &["replicationfactor", "copies"]),
    ("iotdb.schema_replication", &["replicationfactor"]),
    ("database.replica", &["replicationfactor", "copies"]),
    ("database.replicas", &["replicationfactor", "copies"]),
    ("database.keep", &["retention", "retentions", "ttl"]),
    ("database.retentions", &["retention", "ttl"]),
    ("cluster.expose.kind", &["loadbalancer", "nodeport", "clusterip", "service", "network"]),
    ("pool.grace", &["terminationgraceperiodseconds", "terminationgraceperiod", "shutdown"]),
    ("pool.ready_within", &["startup", "startupprobe", "livenessprobe", "readinessprobe", "probe"]),
    ("iotdb.settings", &["config", "extraconfig", "configuration"]),
    ("cluster.timezone", &["tz"]),
    ("stack.registry", &["mirror", "imageregistry", "airgap", "airgapped"]),
    (
        "pod.patch",
        &["podtemplate", "podspec", "sidecar", "sidecars", "initcontainers", "extravolumes"],
    ),
    ("pod.node_selector", &["affinity", "nodeaffinity"]),
    ("cluster.tls", &["ssl", "https", "certificate", "certmanager"]),
];

pub fn find_by_alias(entries: &[KeyEntry], word: &str) -> Vec<KeyEntry> {
    let word = normalize_name(word);
    let named = ALIASES.iter().filter(|(_, names)| names.contains(&word.as_str()));
    named.flat_map(|(path, _)| find_by_path(entries, path)).collect()
}

/// Returns the first of `keys` for which `word` is an alias.
pub(crate) fn key_for_alias<'k>(
    word: &str,
    mut keys: impl Iterator<Item = &'k str>,
) -> Option<&'k str> {
    let word = normalize_name(word);
    let paths = || ALIASES.iter().filter(|(_, names)| names.contains(&word.as_str()));
    keys.find(|key| paths().any(|(path, _)| path.rsplit('.').next() == Some(key)))
}
