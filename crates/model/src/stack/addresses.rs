//! Addresses of a stack's resources (clusters, pools and tiers), and the mapping between their
//! original and current names. Kubernetes cannot rename objects, so a renamed resource keeps its
//! original object names.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::OnceLock;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::stack::Stack;

/// The address of a cluster, pool or tier, as users write it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceAddress {
    /// A cluster, written `cluster.NAME`. Inside module `M`, the address is `module.M.cluster.NAME`
    /// and the stored name is `M.NAME`. Pools and tiers in modules get the same prefixes.
    Cluster(String),
    /// `cluster.NAME.pool.POOL`.
    Pool(String, String),
    /// `storage.TIER`.
    Tier(String),
}

impl ResourceAddress {
    pub fn cluster(name: &str) -> Self {
        Self::Cluster(name.to_owned())
    }

    /// Reads a cluster as users name it in an argument: `cluster.NAME`, or only `NAME`.
    pub fn from_cluster_argument(text: &str) -> Self {
        let address = text.parse().ok().filter(|address| matches!(address, Self::Cluster(_)));
        address.unwrap_or_else(|| Self::cluster(text))
    }

    pub fn pool(cluster: &str, pool: &str) -> Self {
        Self::Pool(cluster.to_owned(), pool.to_owned())
    }

    pub fn tier(name: &str) -> Self {
        Self::Tier(name.to_owned())
    }

    /// Returns the resource's name. For a pool, this excludes the cluster's name.
    pub fn name(&self) -> &str {
        match self {
            Self::Cluster(name) | Self::Pool(_, name) | Self::Tier(name) => name,
        }
    }

    /// Returns this address inside a module. `prefix` is the module's name followed by a dot.
    #[must_use]
    pub fn in_module(&self, prefix: &str) -> Self {
        match self {
            Self::Cluster(name) => Self::Cluster(format!("{prefix}{name}")),
            Self::Pool(cluster, pool) => Self::Pool(format!("{prefix}{cluster}"), pool.clone()),
            Self::Tier(name) => Self::Tier(format!("{prefix}{name}")),
        }
    }

    /// Returns the resource type with an article, such as `a pool`.
    pub fn describe_type(&self) -> &'static str {
        match self {
            Self::Cluster(_) => "a cluster",
            Self::Pool(..) => "a pool",
            Self::Tier(_) => "a storage tier",
        }
    }
}

impl ResourceAddress {
    pub fn is_in_module(&self) -> bool {
        let (Self::Cluster(name) | Self::Pool(name, _) | Self::Tier(name)) = self;
        name.contains('.')
    }
}

impl fmt::Display for ResourceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Cluster(name) | Self::Pool(name, _) | Self::Tier(name)) = self;
        // Everything before the last dot is the module path.
        let (module, name) = name.rsplit_once('.').unwrap_or(("", name));
        if !module.is_empty() {
            write!(f, "{}.", module_address(module))?;
        }
        match self {
            Self::Cluster(_) => write!(f, "cluster.{name}"),
            Self::Pool(_, pool) => write!(f, "cluster.{name}.pool.{pool}"),
            Self::Tier(_) => write!(f, "storage.{name}"),
        }
    }
}

/// Converts a module's qualified name to its address: `a.b` becomes `module.a.module.b`.
pub fn module_address(name: &str) -> String {
    format!("module.{}", name.replace('.', ".module."))
}

/// Converts a module's address to its qualified name: `module.a.module.b` becomes `a.b`.
pub fn parse_module_address(text: &str) -> Option<String> {
    let words: Vec<&str> = text.split('.').collect();
    let names = words.chunks(2).map(|pair| match pair {
        ["module", name] if !name.is_empty() => Some(*name),
        _ => None,
    });
    Some(names.collect::<Option<Vec<&str>>>()?.join("."))
}

/// Converts a resource's qualified name to the form used in object names: `site-b.main` becomes
/// `site-b-main`.
pub fn object_name_for(name: &str) -> String {
    name.replace('.', "-")
}

/// The error for a string that is not a valid resource address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected the address of a cluster, a pool or a storage tier")]
pub struct InvalidResourceAddress;

impl FromStr for ResourceAddress {
    type Err = InvalidResourceAddress;

    fn from_str(text: &str) -> Result<Self, InvalidResourceAddress> {
        if let Some(rest) = text.strip_prefix("module.") {
            let (module, rest) = rest.split_once('.').ok_or(InvalidResourceAddress)?;
            let resource: Self = rest.parse()?;
            return if module.is_empty() {
                Err(InvalidResourceAddress)
            } else {
                Ok(resource.in_module(&format!("{module}.")))
            };
        }
        match text.split('.').collect::<Vec<&str>>().as_slice() {
            ["cluster", name] if !name.is_empty() => Ok(Self::cluster(name)),
            ["cluster", name, "pool", pool] if !name.is_empty() && !pool.is_empty() => {
                Ok(Self::pool(name, pool))
            }
            ["storage", tier] if !tier.is_empty() => Ok(Self::tier(tier)),
            _ => Err(InvalidResourceAddress),
        }
    }
}

impl Serialize for ResourceAddress {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ResourceAddress {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// A map from the original address of each renamed resource to its current address.
#[derive(Clone, Debug, Default, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RenameMap {
    by_original: BTreeMap<ResourceAddress, ResourceAddress>,
    /// The map from current to original address. Built on first use, because it can hold every
    /// resource of every module.
    #[serde(skip)]
    by_current: OnceLock<BTreeMap<ResourceAddress, ResourceAddress>>,
}

impl PartialEq for RenameMap {
    fn eq(&self, other: &Self) -> bool {
        self.by_original == other.by_original
    }
}

impl RenameMap {
    /// Returns whether all resources have their original names.
    pub fn is_empty(&self) -> bool {
        self.by_original.is_empty()
    }

    /// Returns the original and current address of each renamed resource.
    pub fn iter(&self) -> impl Iterator<Item = (&ResourceAddress, &ResourceAddress)> {
        self.by_original.iter()
    }

    pub fn set_current(&mut self, original: ResourceAddress, current: ResourceAddress) {
        self.by_current.take();
        if original == current {
            self.by_original.remove(&original);
        } else {
            self.by_original.insert(original, current);
        }
    }

    /// Keeps only the entries whose original address satisfies `keep`.
    pub fn retain(&mut self, mut keep: impl FnMut(&ResourceAddress) -> bool) {
        self.by_current.take();
        self.by_original.retain(|original, _| keep(original));
    }

    pub fn current_address(&self, original: &ResourceAddress) -> ResourceAddress {
        self.by_original.get(original).unwrap_or(original).clone()
    }

    pub fn original_address(&self, current: &ResourceAddress) -> ResourceAddress {
        let reversed = || {
            self.by_original
                .iter()
                .rev()
                .map(|(original, current)| (current.clone(), original.clone()))
                .collect()
        };
        self.by_current.get_or_init(reversed).get(current).unwrap_or(current).clone()
    }
}

impl Stack {
    /// Returns the stack with every renamed resource under its original name, which all stages
    /// after parsing use. If two resources end up with the same name, the owner of the existing
    /// Kubernetes objects is kept, and `desired::naming` reports the other resource.
    #[must_use]
    pub fn with_original_names(&self, renames: &RenameMap) -> Self {
        let mut original = self.clone();
        if let Some(unattended) = &mut original.unattended {
            unattended.original = Some(self.to_stored());
        }
        original.renames = renames.clone();
        if renames.is_empty() {
            return original;
        }
        original.storage = rename_keys(&self.storage, |name, tier| {
            tier.name = original_name(renames, &ResourceAddress::tier(name));
            tier.name.clone()
        });
        original.clusters = rename_keys(&self.clusters, |name, cluster| {
            cluster.pools = rename_keys(&cluster.pools, |pool_name, pool| {
                for storage in pool.storage_mut() {
                    storage.tier = original_name(renames, &ResourceAddress::tier(&storage.tier));
                }
                pool.name = original_name(renames, &ResourceAddress::pool(name, pool_name));
                pool.name.clone()
            });
            for database in cluster.databases.values_mut() {
                let addresses = database.pools.iter().map(|pool| ResourceAddress::pool(name, pool));
                database.pools = addresses.map(|pool| original_name(renames, &pool)).collect();
            }
            cluster.name = original_name(renames, &ResourceAddress::cluster(name));
            cluster.name.clone()
        });
        for backup in original.backups.values_mut() {
            backup.cluster = original_name(renames, &ResourceAddress::cluster(&backup.cluster));
        }
        original
    }

    pub fn cluster_address(&self, original: &str) -> ResourceAddress {
        self.renames.current_address(&ResourceAddress::cluster(original))
    }

    /// Returns a pool's current address, given its original cluster and pool names.
    pub fn pool_address(&self, cluster: &str, pool: &str) -> ResourceAddress {
        self.renames.current_address(&ResourceAddress::pool(cluster, pool))
    }

    pub fn tier_address(&self, original: &str) -> ResourceAddress {
        self.renames.current_address(&ResourceAddress::tier(original))
    }
}

fn original_name(renames: &RenameMap, current: &ResourceAddress) -> String {
    renames.original_address(current).name().to_owned()
}

/// Re-keys `resources` with `rename`. If two keys collide, the renamed resource wins, because it
/// owns the Kubernetes objects.
fn rename_keys<T: Clone>(
    resources: &BTreeMap<String, T>,
    rename: impl Fn(&str, &mut T) -> String,
) -> BTreeMap<String, T> {
    let renamed = resources.iter().map(|(name, resource)| {
        let mut resource = resource.clone();
        let new = rename(name, &mut resource);
        (new == *name, new, resource)
    });
    let mut renamed: Vec<(bool, String, T)> = renamed.collect();
    renamed.sort_by_key(|(is_same, _, _)| *is_same);
    let mut by_name = BTreeMap::new();
    for (_, name, resource) in renamed {
        by_name.entry(name).or_insert(resource);
    }
    by_name
}

/// Returns the name of the Secret with a cluster's generated certificates, given the cluster's name
/// before any rename.
pub fn certificate_secret_name(cluster: &str) -> String {
    format!("{}-certificates", object_name_for(cluster))
}
