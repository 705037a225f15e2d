//! Derives the temporary stack of a drill: a copy of one cluster that shares no object and no
//! volume with the original.
//!
//! The stack is in the original's namespace, because a pod can use only the Secrets and PVCs of its
//! own namespace.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest as _, Sha256};

use crate::k8s::fields::hex;
use crate::k8s::object::{Kind, LABEL_STACK};
use crate::observed::{LiveObject, Observed};
use crate::stack::addresses::ResourceAddress;
use crate::stack::{
    AllowedSources, BackupAt, BackupSpec, Cluster, Expose, JobOptions, LocalVolume, PodOptions,
    Pool, PrepareMode, SecretPatches, Stack, Tier, TierKind, TlsSource, TrafficSource,
};

/// Holds the name of a local tier that the cluster uses.
#[derive(Debug, thiserror::Error)]
#[error("a drill needs directories for its copy of the local tier `{0}`")]
pub struct NoDrillPath(pub String);

/// Returns the name of the temporary stack of `[backup.NAME]`, and of its cluster.
pub fn name(original: &Stack, backup: &str) -> String {
    let hash = hex(&Sha256::digest(format!("{}/{}/{backup}", original.namespace, original.name)));
    format!("drill-{}", &hash[..6])
}

/// Returns the observed objects of the temporary stack of `[backup.NAME]`.
pub fn leftovers<'a>(
    original: &Stack,
    observed: &'a Observed,
    backup: &str,
) -> impl Iterator<Item = &'a LiveObject> + use<'a> {
    let name = name(original, backup);
    let kinds =
        [Kind::Service, Kind::StatefulSet, Kind::PersistentVolumeClaim, Kind::PersistentVolume];
    let all = kinds.into_iter().flat_map(|kind| observed.of_kind(kind)).map(|(_, live)| live);
    all.filter(move |live| live.label(LABEL_STACK) == Some(&name) && !live.is_terminating())
}

/// Returns the stack that restores the backup `at` into a copy of `cluster`.
///
/// # Errors
/// The cluster uses a local tier, and the backup has no `drill_path`.
pub fn stack(
    original: &Stack,
    backup: &BackupSpec,
    cluster: &Cluster,
    at: BackupAt,
) -> Result<Stack, NoDrillPath> {
    let name = name(original, &backup.name);
    let used: BTreeSet<String> = cluster.pools.values().flat_map(|pool| pool.tiers()).collect();
    let mut storage = BTreeMap::new();
    for tier in original.storage.values().filter(|tier| used.contains(&tier.name)) {
        let directory =
            backup.drill_path.as_ref().map(|path| format!("{path}/{name}-{}", tier.name));
        let declared = original.clusters.get(&cluster.name).unwrap_or(cluster);
        let demand =
            VolumeDemand { copy: volumes_on(cluster, tier), declared: volumes_on(declared, tier) };
        let relocated =
            relocate(tier, directory, demand).ok_or_else(|| NoDrillPath(tier.name.clone()))?;
        storage.insert(tier.name.clone(), relocated);
    }
    let copy = Cluster {
        name: name.clone(),
        protect: Some(false),
        credentials: cluster.credentials.as_ref().map(|_| format!("{name}-root")),
        generates_password: cluster.credentials.is_some(),
        tls: cluster.tls.as_ref().map(|_| TlsSource::Generated(BTreeSet::new())),
        secret_patches: SecretPatches {
            credentials: cluster.secret_patches.credentials.only_labels(),
            certificates: cluster.secret_patches.certificates.only_labels(),
            users: BTreeMap::new(),
        },
        expose: Expose { patch: cluster.expose.patch.only_labels(), ..Expose::default() },
        metrics: None,
        users: BTreeMap::new(),
        network_policy: cluster.network_policy.as_ref().map(|_| AllowedSources::default()),
        restore: Some(backup.source(&original.name, at)),
        inherited: Default::default(),
        pools: cluster
            .pools
            .iter()
            .map(|(name, pool)| (name.clone(), isolate(pool, &original.jobs)))
            .collect(),
        ..cluster.clone()
    };
    Ok(Stack {
        name: name.clone(),
        storage,
        clusters: [(name, copy)].into(),
        backups: BTreeMap::new(),
        unattended: None,
        output_hosts: Default::default(),
        moved: Vec::new(),
        moved_modules: Vec::new(),
        inputs: Default::default(),
        modules: Default::default(),
        renames: Default::default(),
        names: Default::default(),
        ..original.clone()
    })
}

/// Lets the members of `reader` log in to the copy with their own credentials, and read every row
/// of its files.
pub fn open_to(mut copy: Stack, original: &Stack, reader: &Cluster) -> Stack {
    for cluster in copy.clusters.values_mut() {
        cluster.credentials.clone_from(&reader.credentials);
        cluster.generates_password = false;
        // A declared `keep` would delete the expired rows.
        cluster.databases.clear();
        if let Some(source) = &mut cluster.restore {
            source.keeps_expired_rows = true;
        }
        if let Some(policy) = &mut cluster.network_policy {
            let labels = [(LABEL_STACK.to_owned(), original.name.clone())].into();
            policy.clients.push(TrafficSource::Pods { namespaces: None, labels });
        }
    }
    copy
}

/// Returns `consents`, with each consent for the cluster `original` also given for its copy in the
/// stack `copy`.
pub fn consents(consents: &[String], original: &str, copy: &Stack) -> Vec<String> {
    let [from, to] = [original, &copy.name].map(|name| ResourceAddress::cluster(name).to_string());
    let rest = consents.iter().filter_map(|consent| consent.strip_prefix(&from));
    let copied = rest
        .filter(|suffix| suffix.is_empty() || suffix.starts_with('.'))
        .map(|suffix| format!("{to}{suffix}"));
    copied.chain(consents.iter().cloned()).collect()
}

/// Returns the consent that lets a copy stop all of its members for an upgrade. A copy has no
/// clients.
pub fn upgrade_consent(copy: &Stack) -> String {
    ResourceAddress::cluster(&copy.name).to_string()
}

/// Returns a pool whose pods get no traffic of the original, and never take its place on a node.
fn isolate(pool: &Pool, jobs: &JobOptions) -> Pool {
    let pod = PodOptions {
        labels: jobs.labels.clone(),
        priority_class: None,
        patch: pool.pod.patch.isolated(),
        ..pool.pod.clone()
    };
    Pool { inherited: None, pod, service_patch: pool.service_patch.only_labels(), ..pool.clone() }
}

/// The number of volumes that a copy and its original need on one tier. A backup from before a
/// scale-in has more members than the stack.
#[derive(Clone, Copy)]
struct VolumeDemand {
    copy: u32,
    declared: u32,
}

fn volumes_on(cluster: &Cluster, tier: &Tier) -> u32 {
    let mut volumes = 0;
    for pool in cluster.pools.values() {
        for (_, storage) in pool.storage() {
            volumes += if storage.tier == tier.name { pool.nodes } else { 0 };
        }
    }
    volumes
}

/// Moves the volumes of a local tier to new directories, which start with `directory`. The same
/// nodes get more directories if the copy needs more volumes.
fn relocate(tier: &Tier, directory: Option<String>, demand: VolumeDemand) -> Option<Tier> {
    let kind = match tier.kind.clone() {
        TierKind::Csi { .. } | TierKind::CsiClass { .. } => return Some(tier.clone()),
        TierKind::Local(volumes) => {
            let directory = directory?;
            let needed = if demand.copy > demand.declared { demand.copy as usize } else { 0 };
            let count = volumes.len().max(needed);
            let moved =
                volumes.into_iter().cycle().take(count).enumerate().map(|(at, volume)| {
                    LocalVolume { path: format!("{directory}-{at}"), ..volume }
                });
            TierKind::Local(moved.collect())
        }
        TierKind::LocalOnNodes { labels, per_node, capacity, .. } => TierKind::LocalOnNodes {
            labels,
            path: format!("{}-{{index}}", directory?),
            per_node: per_node.saturating_mul(demand.copy.div_ceil(demand.declared.max(1)).max(1)),
            capacity,
        },
    };
    Some(Tier { kind, prepare: Some(PrepareMode::Create), ..tier.clone() })
}
