//! The validated stack model, with all defaults filled in and all names resolved.
//!
//! A [`Stack`] is valid by construction, so no other module validates it again.

pub mod addresses;
pub mod backup;
pub mod duration;
pub mod moves;
pub mod nearest;
pub mod quantity;
pub mod inherited;
pub mod jobs;
pub mod network;
mod object_patch;
mod tls;
pub mod pod_patch;
mod pod_options;
pub mod recorded_cluster;
pub mod schedule;
pub mod unattended;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

pub use backup::{
    BackupAt, BackupOwner, BackupRequest, BackupSpec, CopyCheck, DatabaseRestore, Repository,
    RestorePurpose, RestoreSource, Retention,
};
use db_engine::cluster::{
    ClientProtocol, DatabaseSpec, Durability, EngineKind, Role, ScaleOut, VolumeContent,
};
use db_engine::drivers::driver;
use db_engine::engine::{Collector, Exporter, Unsupported};
use db_engine::secret::{SecretKey, looks_secret};
use db_engine::users::UserSpec;
pub use jobs::{JobNode, JobOptions};
pub use moves::ResourceMove;
pub use network::{AllowedSources, Discovery, Metrics, TrafficSource};
pub use object_patch::{ObjectPatch, SecretPatches};
pub use pod_options::{PodIdentity, PodOptions, RunAsUser, Toleration};
pub use pod_patch::PodPatch;
pub use schedule::{CronSchedule, MaintenanceWindow, local_time};
use serde::{Deserialize, Serialize};
pub use tls::TlsSource;
pub use unattended::{Repair, Unattended};

use crate::k8s::object::{Kind, ObjectKey};
use crate::names::{self, NameIndex, ResourceNames};
use crate::stack::addresses::RenameMap;
use crate::stack::moves::ModuleMove;
use crate::stack::quantity::Quantity;

/// The clusters and storage tiers of one TOML file, managed as a unit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Stack {
    /// The stack's name, which marks every object that the stack owns.
    pub name: String,
    pub namespace: String,
    /// The DNS domain of the Kubernetes cluster, `cluster.local` by default.
    pub cluster_domain: String,
    /// The host that `${cluster.NAME.address}` evaluated to, for each cluster that a module output
    /// refers to.
    pub output_hosts: BTreeMap<String, String>,
    /// The node directories that may contain local volumes. Empty allows any directory.
    pub paths: Vec<String>,
    /// The image, with its tag, of the Jobs that prepare and wipe local volume directories.
    /// Defaults to [`HELPER_IMAGE`].
    pub helper_image: String,
    pub helper_pod: PodIdentity,
    #[serde(default, skip_serializing_if = "JobOptions::is_empty")]
    pub jobs: JobOptions,
    /// The mirror that replaces the registry of every image: a host, with an optional port and
    /// path.
    pub registry: Option<String>,
    #[serde(skip)]
    pub target: Target,
    pub storage: BTreeMap<String, Tier>,
    pub clusters: BTreeMap<String, Cluster>,
    pub backups: BTreeMap<String, backup::BackupSpec>,
    pub unattended: Option<unattended::Unattended>,
    pub moved: Vec<ResourceMove>,
    pub moved_modules: Vec<ModuleMove>,
    pub inputs: InputNames,
    /// The names of all module instances, such as `site-b`. Nested instances are prefixed with
    /// their parents' names.
    pub modules: BTreeSet<String>,
    /// The current names of renamed resources. Empty after parsing, and set by
    /// [`Stack::with_original_names`].
    pub renames: RenameMap,
    /// The Kubernetes object names of each pool. Parsing sets the default names, and any custom
    /// names are later read from the state.
    pub names: NameIndex,
}

/// The names of the inputs that a stack declares.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputNames {
    /// The inputs that a flag, a file or an environment variable sets.
    pub set: BTreeSet<String>,
    pub defaulted: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The sandbox: a Kubernetes simulation that is built into tsinfra.
    Sandbox,
    /// A real cluster, selected by a kubeconfig.
    Kubernetes {
        /// The kubeconfig file, or `None` for the default locations.
        kubeconfig: Option<String>,
        /// The kubeconfig context, or `None` for the current context.
        context: Option<String>,
    },
}

impl Default for Target {
    fn default() -> Self {
        Self::Kubernetes { kubeconfig: None, context: None }
    }
}

/// A storage tier: a source of volumes for the PVCs of pools.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Tier {
    pub name: String,
    pub reclaim: Reclaim,
    pub kind: TierKind,
    /// Whether a Job creates or only checks each volume's directory beforehand. `None` means no
    /// Job, as for all CSI tiers.
    pub prepare: Option<PrepareMode>,
    /// The policy for reusing released volumes.
    pub recycle: Recycle,
    /// The patch of the StorageClass that tsinfra creates.
    #[serde(default, skip_serializing_if = "ObjectPatch::is_empty")]
    pub patch: ObjectPatch,
}

/// The policy for reusing a released local volume when a member needs a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recycle {
    /// An operator must wipe the directory and delete the volume.
    Manual,
    /// A Job wipes the directory, and the volume is created again. Each volume requires
    /// `--consent`.
    Scrub,
}

/// The task of the Job that prepares a node's directory before its volume is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PrepareMode {
    /// Creates the directory if it is missing, and requires it to be empty.
    Create,
    /// Requires an existing, empty directory.
    Expect,
}

/// The default image of the Jobs that prepare and wipe local volume directories. It is small and
/// provides `sh`, `ls`, `grep` and `find`. The tag is pinned, so the code that runs on the nodes
/// changes only when tsinfra or the stack changes.
pub const HELPER_IMAGE: &str = "docker.io/library/busybox:1.37.0";

/// Returns whether the directory `inner` is `outer` or is inside it. Neither may end with `/`.
pub fn is_within(outer: &str, inner: &str) -> bool {
    inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Tier {
    /// Returns whether the tier's volumes are directories on nodes.
    pub fn is_local(&self) -> bool {
        matches!(self.kind, TierKind::Local(_) | TierKind::LocalOnNodes { .. })
    }
}

/// The reclaim policy: the fate of a volume after its PVC is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reclaim {
    Retain,
    Delete,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TierKind {
    /// Static local PersistentVolumes, one per declared directory.
    Local(Vec<LocalVolume>),
    /// Static local PersistentVolumes on every node that matches the labels.
    LocalOnNodes {
        labels: BTreeMap<String, String>,
        /// The directory on the node. `{index}` expands to each of `0..per_node`.
        path: String,
        per_node: u32,
        capacity: Quantity,
    },
    /// A StorageClass that tsinfra creates for a CSI driver.
    Csi {
        /// The CSI driver's name, such as `ebs.csi.aws.com`.
        provisioner: String,
        parameters: BTreeMap<String, String>,
        expandable: bool,
        binding: VolumeBindingMode,
    },
    /// An existing StorageClass, which tsinfra does not modify.
    CsiClass { class: String },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeBindingMode {
    /// Provisions the volume after its pod is scheduled, in that pod's location.
    WaitForFirstConsumer,
    /// Provisions the volume immediately, in a location that the driver chooses. The pod must then
    /// run where it can reach the volume.
    Immediate,
}

/// A local volume: one directory on one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LocalVolume {
    /// The node's `kubernetes.io/hostname`.
    pub node: String,
    /// Absolute path on the node.
    pub path: String,
    pub capacity: Quantity,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    pub name: String,
    pub engine: EngineKind,
    /// The engine's version, e.g. `2.0.5`.
    pub version: String,
    /// Whether the Kubernetes objects that hold the cluster's data are protected from deletion.
    /// `None` keeps an existing cluster's protection. A `false` that is only an input's default is
    /// stored as `None`, so it cannot remove protection.
    pub protect: Option<bool>,
    pub image: Image,
    /// The Secret with the `user` and `password` that tsinfra logs in with, or `None` for the
    /// engine's default credentials.
    pub credentials: Option<String>,
    /// Whether tsinfra creates the `credentials` Secret with a random password if the Secret does
    /// not exist.
    pub generates_password: bool,
    /// The patches of the generated Secrets.
    #[serde(default, skip_serializing_if = "SecretPatches::is_empty")]
    pub secret_patches: SecretPatches,
    /// The URL of the database's REST service, or `None` to port-forward to a pod.
    pub url: Option<String>,
    /// The send rate limit of each member, in bytes per second, while tsinfra migrates region
    /// groups. If `None`, the database's settings apply.
    pub migration_speed: Option<Quantity>,
    /// True if the stack turns off TLS certificates for a database engine that normally uses them.
    pub is_insecure: bool,
    /// The stack's `tls`, or `None` for the engine's default.
    pub tls: Option<TlsSource>,
    /// The point at which the database acknowledges a write. If `None`, a new cluster is
    /// synchronous and an existing cluster keeps its mode.
    pub durability: Option<Durability>,
    /// The failure domains across which the members of each pool must be spread. If `None`,
    /// spreading is only preferred.
    pub spread: Option<Spread>,
    /// The schema replication factor. 1 if the engine sets replication per database.
    pub schema_replication: u32,
    /// The data replication factor. 1 if the engine sets replication per database.
    pub data_replication: u32,
    /// The size of the metadata quorum for engines that pick its members through SQL (TDengine's
    /// mnodes). 0 for other engines.
    pub voters: u32,
    /// The databases that the stack declares in the cluster, by name. Empty if the engine does not
    /// support declaring them.
    pub databases: BTreeMap<String, DatabaseSpec>,
    /// The application users, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub users: BTreeMap<String, UserSpec>,
    /// Settings that are passed through to the engine, with its own names and units.
    pub settings: BTreeMap<String, String>,
    /// Settings whose values come from Secrets.
    pub secret_settings: BTreeMap<String, SecretKey>,
    /// Additional flags of the database's start command.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub start_flags: Vec<String>,
    /// The IANA time zone of the database containers, or `None` for the engine's default.
    pub timezone: Option<String>,
    pub pools: BTreeMap<String, Pool>,
    pub expose: Expose,
    pub metrics: Option<network::Metrics>,
    pub network_policy: Option<network::AllowedSources>,
    /// The backup from which the cluster starts, if it is new.
    pub restore: Option<backup::RestoreSource>,
    pub inherited: inherited::InheritedCluster,
}

/// A kind of failure domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Spread {
    Node,
    Zone,
}

impl Spread {
    pub const ALL: [Self; 2] = [Self::Node, Self::Zone];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Zone => "zone",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// The repository without a tag, or `None` for the vendor's repository.
    pub repository: Option<String>,
    /// The tag, or `None` for the vendor's tag for the version.
    pub tag: Option<String>,
    /// `Always`, `IfNotPresent` or `Never`, or `None` for the Kubernetes default.
    pub pull_policy: Option<String>,
    pub pull_secrets: Vec<String>,
}

/// A group of identical members, deployed as one StatefulSet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pool {
    pub name: String,
    pub role: Role,
    /// The number of members.
    pub nodes: u32,
    pub data: Storage,
    /// The volumes that each pod has in addition to its first data volume, such as the WAL volume.
    /// Further data volumes are copies of `data`.
    pub separate_volumes: BTreeMap<VolumeContent, Storage>,
    /// The CPU limit of one member, or its request if it has no limit.
    pub cpu: Quantity,
    /// The memory limit of one member.
    pub memory: Quantity,
    /// Ephemeral storage that one member requests, for its logs and temporary files.
    pub ephemeral_storage: Option<Quantity>,
    pub bounds: ResourceBounds,
    /// The policy for redistributing existing data to new members.
    pub scale_out: ScaleOut,
    /// True if a Kubernetes node may run several members, whatever the cluster's `spread`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub share_nodes: bool,
    pub settings: BTreeMap<String, String>,
    pub secret_settings: BTreeMap<String, SecretKey>,
    /// The pod options, merged with the cluster's.
    pub pod: PodOptions,
    /// The patch of the pool's headless Service.
    #[serde(default, skip_serializing_if = "ObjectPatch::is_empty")]
    pub service_patch: ObjectPatch,
    /// Which of `nodes`, `cpu` and `memory` the user did not set, so that a built-in default or an
    /// input's default applies.
    pub defaulted: BTreeSet<String>,
    pub grace_seconds: i64,
    /// The timeout for one member to become ready, in seconds.
    pub ready_within_seconds: u64,
    pub inherited: Option<inherited::InheritedPool>,
}

/// The requests and limits of a member that differ from the short form of `resources`, in which
/// requests equal limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceBounds {
    pub cpu_request: Option<Quantity>,
    pub memory_request: Option<Quantity>,
    pub is_cpu_unlimited: bool,
    pub ephemeral_limit: Option<Quantity>,
}

/// The storage tier and size of a volume that each pod in a pool gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    pub tier: String,
    /// The size that each PVC requests.
    pub size: Quantity,
    /// The size up to which unattended runs expand a PVC that is filling up.
    pub max_size: Option<Quantity>,
    /// The patch of each PVC.
    #[serde(default, skip_serializing_if = "ObjectPatch::is_empty")]
    pub patch: ObjectPatch,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expose {
    pub kind: ExposeKind,
    /// The protocols of the client Service, in the stack's order. Empty for the engine's default
    /// ports.
    pub ports: Vec<ClientProtocol>,
    /// The annotations of the client Service, typically for configuring a load balancer.
    pub annotations: BTreeMap<String, String>,
    /// The Service's `loadBalancerClass`. Only [`ExposeKind::LoadBalancer`] has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_balancer_class: Option<String>,
    /// The patch of the client Service.
    #[serde(default, skip_serializing_if = "ObjectPatch::is_empty")]
    pub patch: ObjectPatch,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExposeKind {
    #[default]
    ClusterIp,
    /// A port on every node. If `None`, Kubernetes assigns the port.
    NodePort(Option<u16>),
    LoadBalancer,
}

/// The maximum length of a StatefulSet name. The name plus an 11-character hash must fit in a
/// 63-character pod label.
pub const POOL_NAME_MAX: usize = 52;

impl Stack {
    pub fn pool_names(&self, cluster: &Cluster, pool: &Pool) -> Cow<'_, ResourceNames> {
        self.names.for_pool(&self.name, &cluster.name, &pool.name)
    }

    /// Returns the object key of a pool's StatefulSet. Also works for a pool that the stack does
    /// not declare.
    pub fn stateful_set(&self, cluster: &str, pool: &str) -> ObjectKey {
        ObjectKey::namespaced(
            Kind::StatefulSet,
            &self.namespace,
            self.names.set_name(cluster, pool),
        )
    }

    /// True if a backup or a `restore` key uses the Secret with this name.
    pub fn opens_repository(&self, secret: &str) -> bool {
        let restored = self
            .clusters
            .values()
            .filter_map(|cluster| Some(&cluster.restore.as_ref()?.repository));
        self.backups
            .values()
            .map(|backup| &backup.repository)
            .chain(restored)
            .any(|repository| repository.secret == secret)
    }

    /// True if a password or a repository is read from the Secret with this name.
    pub fn uses_secret(&self, secret: &str) -> bool {
        self.clusters.values().any(|cluster| cluster.uses_secret(secret))
            || self.opens_repository(secret)
    }

    pub fn storage_class(&self, tier: &Tier) -> String {
        match &tier.kind {
            TierKind::CsiClass { class } => class.clone(),
            TierKind::Local(_) | TierKind::LocalOnNodes { .. } | TierKind::Csi { .. } => {
                names::class_name(&self.name, &tier.name)
            }
        }
    }
}

impl Pool {
    /// Returns the volumes that each pod in the pool has, with what each volume stores. The data
    /// volume comes first.
    pub fn storage(&self) -> impl Iterator<Item = (VolumeContent, &Storage)> {
        let separate_volumes =
            self.separate_volumes.iter().map(|(content, storage)| (*content, storage));
        std::iter::once((VolumeContent::Data, &self.data)).chain(separate_volumes)
    }

    /// Returns the volumes of [`Self::storage`] that have their own table in the stack.
    pub fn declared_storage(&self) -> impl Iterator<Item = (VolumeContent, &Storage)> {
        self.storage().filter(|(content, _)| !content.is_extra_data())
    }

    /// Returns the volumes of [`Self::storage`] that hold the database's data files.
    pub fn data_volumes(&self) -> impl Iterator<Item = VolumeContent> {
        self.storage().map(|(content, _)| content).filter(|content| content.is_data())
    }

    /// Returns the words that follow the size of one data volume, such as ` x 2`.
    pub fn data_volumes_suffix(&self) -> String {
        match self.data_volumes().count() {
            1 => String::new(),
            count => format!(" x {count}"),
        }
    }

    /// Returns the declared size of all data volumes of one member.
    pub fn data_bytes(&self) -> u64 {
        self.data.size.bytes().saturating_mul(self.data_volumes().count() as u64)
    }

    pub fn storage_mut(&mut self) -> impl Iterator<Item = &mut Storage> {
        std::iter::once(&mut self.data).chain(self.separate_volumes.values_mut())
    }

    /// Returns the CPUs and the memory that the database container requests.
    pub fn requests(&self) -> (Quantity, Quantity) {
        (
            self.bounds.cpu_request.unwrap_or(self.cpu),
            self.bounds.memory_request.unwrap_or(self.memory),
        )
    }

    /// Returns the millicores and the bytes of memory that each pod requests, including its
    /// sidecars.
    pub fn pod_requests(&self) -> (u64, u64) {
        let (cpu, memory) = self.requests();
        (
            self.pod.patch.pod_request("cpu", cpu.milli(), Quantity::milli),
            self.pod.patch.pod_request("memory", memory.bytes(), Quantity::bytes),
        )
    }

    pub fn tiers(&self) -> BTreeSet<String> {
        self.storage().map(|(_, storage)| storage.tier.clone()).collect()
    }

    /// Returns the number of volumes that each member takes from `tier`.
    pub fn volumes_from(&self, tier: &str) -> u32 {
        self.storage().map(|(_, storage)| u32::from(storage.tier == tier)).sum()
    }
}

impl Cluster {
    /// True if each member of a pool needs its own Kubernetes node.
    pub fn separates_members(&self, pool: &Pool) -> bool {
        self.spread == Some(Spread::Node) && !pool.share_nodes
    }

    /// The number of copies of a database's data.
    pub fn replicas_of(&self, database: &DatabaseSpec) -> u32 {
        match driver(self.engine).info().database_keys.replicas {
            Some(_) => database.replicas,
            None => self.data_replication,
        }
    }

    /// True if any database sets `pools`.
    pub fn has_database_pools(&self) -> bool {
        self.databases.values().any(|database| !database.pools.is_empty())
    }

    /// True if the Secret holds the password of the administrator or of a user.
    pub fn uses_secret(&self, secret: &str) -> bool {
        self.credentials.as_deref() == Some(secret)
            || self.users.values().any(|user| user.secret == secret)
    }

    /// Returns the Prometheus exporter of a pool's members, or the setting that prevents a scrape.
    pub fn exporter(&self, pool: &Pool) -> Result<Exporter, Unsupported> {
        if let Some(collector) = self.collector() {
            return Ok(collector.exporter());
        }
        let setting =
            |name: &str| pool.settings.get(name).or(self.settings.get(name)).map(String::as_str);
        (driver(self.engine).info().monitoring.exporter)(pool.role, &setting)
    }

    /// Returns what is wrong with the metrics that the stack enables, unless a collector replaces
    /// them.
    pub fn metrics_limitation(&self) -> Option<&'static str> {
        if self.metrics.as_ref()?.runs_collector {
            return None;
        }
        driver(self.engine).info().monitoring.limitation
    }

    /// Returns the engine's collector of metrics, if the stack switches it on.
    pub fn collector(&self) -> Option<&'static Collector> {
        if !self.metrics.as_ref()?.runs_collector {
            return None;
        }
        driver(self.engine).info().monitoring.collector
    }

    /// Returns the name and value of each cluster or pool setting that looks like a secret but is
    /// written directly in the stack.
    pub fn literal_secrets(&self) -> impl Iterator<Item = (&String, &String)> {
        let pool_settings = self.pools.values().flat_map(|pool| &pool.settings);
        self.settings.iter().chain(pool_settings).filter(|(name, value)| looks_secret(name, value))
    }

    /// Returns the pool that bootstraps the cluster: the `control` pool, or else the first `mixed`
    /// pool. The pool's first pod is the seed node. If the engine picks its metadata quorum through
    /// SQL, the pool's lowest ordinals form the quorum.
    pub fn bootstrap_pool(&self) -> Option<&Pool> {
        let with_role = |role| self.pools.values().find(move |pool| pool.role == role);
        with_role(Role::Control).or_else(|| with_role(Role::Mixed))
    }
}
