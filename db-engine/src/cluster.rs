//! Engines, roles, pools and members: the concepts that all supported databases share.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(into = "String", try_from = "String")]
pub enum EngineKind {
    /// Apache IoTDB, the default for saved data that names no engine.
    #[default]
    Iotdb,
    Tdengine,
    /// KaiwuDB or a related database.
    Kaiwudb(KaiwudbVariant),
}

/// The database products of the KaiwuDB family. One tsinfra engine manages them all, with a dialect
/// for each product.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum KaiwudbVariant {
    /// KWDB, the name of KaiwuDB since release 2.
    #[default]
    Kwdb,
    Znbase,
    /// CockroachDB, from which KaiwuDB and ZNBase derive.
    Cockroach,
    /// KaiwuDB 1, whose binary is `bini`.
    Bini,
}

// A new engine or dialect compiles only once it has an entry in its `ALL` list.
const _: fn(EngineKind) -> EngineKind = |engine| match engine {
    EngineKind::Iotdb => EngineKind::ALL[0],
    EngineKind::Tdengine => EngineKind::ALL[1],
    EngineKind::Kaiwudb(_) => EngineKind::ALL[2],
};
const _: fn(KaiwudbVariant) -> KaiwudbVariant = |variant| match variant {
    KaiwudbVariant::Kwdb => KaiwudbVariant::ALL[0],
    KaiwudbVariant::Znbase => KaiwudbVariant::ALL[1],
    KaiwudbVariant::Cockroach => KaiwudbVariant::ALL[2],
    KaiwudbVariant::Bini => KaiwudbVariant::ALL[3],
};

impl KaiwudbVariant {
    /// All products of the KaiwuDB family, in the order that messages list them.
    pub const ALL: [Self; 4] = [Self::Kwdb, Self::Znbase, Self::Cockroach, Self::Bini];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Kwdb => "kwdb",
            Self::Znbase => "znbase",
            Self::Cockroach => "cockroach",
            Self::Bini => "bini",
        }
    }

    /// The product name for messages.
    pub fn title(self) -> &'static str {
        match self {
            Self::Kwdb => "KaiwuDB",
            Self::Znbase => "ZNBase",
            Self::Cockroach => "CockroachDB",
            Self::Bini => "KaiwuDB 1",
        }
    }

    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl EngineKind {
    /// All database engines, in the order that messages list them.
    pub const ALL: [Self; 3] = [Self::Iotdb, Self::Tdengine, Self::Kaiwudb(KaiwudbVariant::Kwdb)];

    /// All engines, followed by the dialects that are not the default.
    pub fn with_dialects() -> impl Iterator<Item = Self> {
        let dialects = KaiwudbVariant::ALL.into_iter().filter(|variant| !variant.is_default());
        Self::ALL.into_iter().chain(dialects.map(Self::Kaiwudb))
    }

    pub fn known_or_all(known: Option<Self>) -> Vec<Self> {
        known.map_or_else(|| Self::ALL.to_vec(), |known| vec![known])
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Iotdb => "iotdb",
            Self::Tdengine => "tdengine",
            Self::Kaiwudb(_) => "kaiwudb",
        }
    }

    /// The product name for messages.
    pub fn title(self) -> &'static str {
        match self {
            Self::Iotdb => "IoTDB",
            Self::Tdengine => "TDengine",
            Self::Kaiwudb(variant) => variant.title(),
        }
    }

    /// The KaiwuDB dialect. `None` for the default dialect and for other engines.
    pub fn dialect(self) -> Option<KaiwudbVariant> {
        match self {
            Self::Kaiwudb(variant) if !variant.is_default() => Some(variant),
            _ => None,
        }
    }

    /// The product name that state and plan files store: the dialect's name for a non-default
    /// dialect, otherwise the engine's.
    pub fn product(self) -> &'static str {
        self.dialect().map_or(self.as_str(), KaiwudbVariant::as_str)
    }

    /// The engine and any non-default dialect, quoted for messages.
    pub fn describe(self) -> String {
        match self.dialect() {
            None => format!("`{self}`"),
            Some(variant) => format!("`{self}` with dialect `{}`", variant.as_str()),
        }
    }

    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl From<EngineKind> for String {
    fn from(engine: EngineKind) -> Self {
        engine.product().to_owned()
    }
}

/// A stored name that this release does not support. The message is serde's.
#[derive(Debug, thiserror::Error)]
#[error("unknown variant `{0}`")]
pub struct UnknownVariant(String);

impl TryFrom<String> for EngineKind {
    type Error = UnknownVariant;

    fn try_from(name: String) -> Result<Self, UnknownVariant> {
        let found = Self::with_dialects().find(|engine| engine.product() == name);
        found.ok_or(UnknownVariant(name))
    }
}

impl fmt::Display for EngineKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// A member that holds the cluster's metadata and votes on changes (IoTDB: ConfigNode;
    /// TDengine: a dnode with only an mnode).
    Control,
    /// A member that stores data and serves clients (IoTDB: DataNode).
    #[default]
    Mixed,
    /// A member that serves clients but stores no data.
    Compute,
    /// A member that stores data but is excluded from the client Service.
    Storage,
}

impl Role {
    /// All member roles, in the order that messages list them.
    pub const ALL: [Self; 4] = [Self::Control, Self::Mixed, Self::Compute, Self::Storage];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Control => "control",
            Self::Mixed => "mixed",
            Self::Compute => "compute",
            Self::Storage => "storage",
        }
    }

    pub fn stores_data(self) -> bool {
        matches!(self, Self::Mixed | Self::Storage)
    }

    pub fn serves_clients(self) -> bool {
        matches!(self, Self::Mixed | Self::Compute)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "&'static str", try_from = "String")]
pub enum VolumeContent {
    /// The database's data files, and all other files that have no separate volume.
    Data,
    /// A further volume for data files, with its number from 2 to [`Self::DATA_VOLUMES_MAX`].
    ExtraData(u8),
    Wal,
    /// The log files for operators. A member that loses them loses no data.
    Logs,
}

impl VolumeContent {
    /// The most data volumes of a member. Every plan derives the name of each possible PVC.
    pub const DATA_VOLUMES_MAX: u8 = 8;

    /// All kinds of content that a volume can hold, with data first.
    pub const ALL: [Self; 10] = [
        Self::Data,
        Self::ExtraData(2),
        Self::ExtraData(3),
        Self::ExtraData(4),
        Self::ExtraData(5),
        Self::ExtraData(6),
        Self::ExtraData(7),
        Self::ExtraData(8),
        Self::Wal,
        Self::Logs,
    ];

    /// The kinds of content without which a member's data is incomplete, with data first.
    pub const ESSENTIAL: [Self; 9] = {
        let [essential @ .., Self::Logs] = Self::ALL else { panic!("the logs come last") };
        essential
    };

    /// The kinds of content that can be stored on their own volume instead of the data volume.
    pub const SEPARABLE: [Self; 2] = [Self::Wal, Self::Logs];

    /// The name of the volume in a pod. It has no hyphen, because it starts the names of PVCs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Data => "data",
            Self::ExtraData(number) => {
                ["data2", "data3", "data4", "data5", "data6", "data7", "data8"][number as usize - 2]
            }
            Self::Wal => "wal",
            Self::Logs => "logs",
        }
    }

    /// Returns all volumes that can hold the database's data files.
    pub fn data() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|content| content.is_data())
    }

    /// True for a volume with the database's data files.
    pub fn is_data(self) -> bool {
        matches!(self, Self::Data | Self::ExtraData(_))
    }

    pub fn is_extra_data(self) -> bool {
        matches!(self, Self::ExtraData(_))
    }

    /// The key of the table in a pool's `storage` that declares the volume. `None` if `storage`
    /// itself declares it.
    pub fn table_key(self) -> Option<&'static str> {
        (!self.is_data()).then(|| self.as_str())
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|content| content.as_str() == name)
    }

    /// The name of the volume's content, as messages print it.
    pub fn title(self) -> &'static str {
        match self {
            Self::Data | Self::ExtraData(_) => self.as_str(),
            Self::Wal => "write-ahead log",
            Self::Logs => "logs",
        }
    }
}

impl From<VolumeContent> for &'static str {
    fn from(content: VolumeContent) -> Self {
        content.as_str()
    }
}

impl TryFrom<String> for VolumeContent {
    type Error = UnknownVariant;

    fn try_from(name: String) -> Result<Self, UnknownVariant> {
        Self::from_name(&name).ok_or(UnknownVariant(name))
    }
}

/// How existing data is distributed to a pool's new members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ScaleOut {
    /// Existing data stays; new members receive only new data.
    #[default]
    None,
    /// Region groups are split, and the new members receive a share.
    Split,
    /// Existing and new data move until the load is balanced.
    Migrate,
}

impl ScaleOut {
    /// All `scale_out` modes, in the order that messages list them.
    pub const ALL: [Self; 3] = [Self::None, Self::Split, Self::Migrate];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Split => "split",
            Self::Migrate => "migrate",
        }
    }
}

/// When a database acknowledges a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// Writes are acknowledged after the write-ahead log is on disk. An unclean stop loses no
    /// acknowledged row.
    Sync,
    /// Writes are acknowledged before the write-ahead log is on disk. An unclean stop can lose
    /// acknowledged rows.
    Async,
}

impl Durability {
    /// All durability modes, in the order that messages list them.
    pub const ALL: [Self; 2] = [Self::Sync, Self::Async];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Sync => "sync",
            Self::Async => "async",
        }
    }
}

/// The cluster configuration from which an engine derives each member's workload.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterSpec {
    pub name: String,
    /// The engine's version, e.g. `2.0.5`.
    pub version: String,
    /// Replicas of schema (IoTDB: `schema_replication_factor`).
    pub schema_replication: u32,
    /// Replicas of data (IoTDB: `data_replication_factor`).
    pub data_replication: u32,
    /// Settings, in the engine's own names and units.
    pub settings: BTreeMap<String, String>,
    /// The number of members that vote on metadata, for engines in which tsinfra appoints voters by
    /// SQL (TDengine: mnodes).
    pub voters: u32,
    /// The addresses of the compute-only members.
    pub compute_members: Vec<String>,
    /// The addresses of the members of each storage or mixed pool, by the pool's name.
    pub storage_pools: BTreeMap<String, Vec<String>>,
    /// The declared databases, by name.
    pub databases: BTreeMap<String, DatabaseSpec>,
    /// The addresses of the storage members whose pool sets `scale_out = "split"`.
    pub split_for: Vec<String>,
    /// The stable address of the seed member, which bootstraps the cluster and which new members
    /// contact to join. It is member 0 of the seed pool; `kaiwudb/workload.rs` derives a seed list
    /// from it with other ordinals.
    pub seed_host: String,
    pub clients: ClientSpec,
    /// True if the stack explicitly lets members run without TLS certificates. Only some engines
    /// require this opt-in.
    pub is_insecure: bool,
    /// True if the stack sets `tls`. Engines whose members always use certificates ignore this
    /// value.
    pub serves_tls: bool,
    /// The stack's `durability`. `None` if the stack omits the key.
    pub durability: Option<Durability>,
    /// True if the members run the engine's collector of metrics.
    pub runs_collector: bool,
    /// Additional flags of the start command (KWDB).
    pub start_flags: Vec<String>,
}

impl ClusterSpec {
    /// Returns a copy of the cluster configuration with `host` as the seed. An IoTDB seed member
    /// that lost its data must join through another member, or it would bootstrap a new cluster.
    #[must_use]
    pub fn with_seed(&self, host: impl Into<String>) -> Self {
        Self { seed_host: host.into(), ..self.clone() }
    }
}

/// One database inside a cluster, as a stack declares it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseSpec {
    pub replicas: u32,
    /// The number of region groups at creation. `None` uses the engine's default.
    pub groups: Option<u32>,
    /// The retention period. `None` uses the engine's default.
    pub retention_days: Option<u32>,
    /// Whether the database is relational rather than time-series (KaiwuDB).
    pub is_relational: bool,
    /// The canonical values of the declared options from the engine's option table. Omitted options
    /// are left unchanged.
    pub options: BTreeMap<String, String>,
    /// The names of the pools that may hold the database's data. Empty if every pool may.
    pub pools: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct PoolSpec {
    /// The name with which the pool was created.
    pub name: String,
    pub role: Role,
    /// The DNS suffix of a member: `<service>.<namespace>.svc.<cluster domain>`.
    pub domain: String,
    /// A member's memory limit, from which heap and direct memory are sized.
    pub memory_bytes: u64,
    /// A member's CPU, in millicores.
    pub cpu_milli: u64,
    /// Pool settings, which override the cluster's.
    pub settings: BTreeMap<String, String>,
    /// The kinds of content, such as the write-ahead log, that have their own volume in addition to
    /// the data volume.
    pub separate_volumes: BTreeSet<VolumeContent>,
}

impl PoolSpec {
    /// The value of a setting for this pool's members: the pool's own, or else the cluster's.
    pub(crate) fn setting<'a>(&'a self, cluster: &'a ClusterSpec, name: &str) -> Option<&'a str> {
        self.settings.get(name).or_else(|| cluster.settings.get(name)).map(String::as_str)
    }
}

/// A version's numeric components, for comparison: `2.0.5` and `2.0.5-beta` are both `[2, 0, 5]`.
pub fn version_numbers(version: &str) -> Vec<u64> {
    let plain = version.split('-').next().unwrap_or(version);
    plain.split('.').map_while(|part| part.parse().ok()).collect()
}

/// A protocol that `expose.ports` can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientProtocol {
    /// The protocol of the database's own drivers and shell.
    Native,
    Rest,
    Mqtt,
    /// The web console.
    Ui,
}

impl ClientProtocol {
    pub const ALL: [Self; 4] = [Self::Native, Self::Rest, Self::Mqtt, Self::Ui];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Native => "native",
            Self::Rest => "rest",
            Self::Mqtt => "mqtt",
            Self::Ui => "ui",
        }
    }
}

/// The client access that members must be configured for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientSpec {
    /// The protocols that the stack selects. Empty if the stack uses the engine's default ports.
    pub protocols: Vec<ClientProtocol>,
    /// Whether the stack replaces the vendor's default password.
    pub has_credentials: bool,
}
