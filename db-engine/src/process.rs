//! Identifies a container's database process from its environment, and defines the interface of the
//! engine simulators.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::census::Census;
use crate::cluster::{EngineKind, KaiwudbVariant};
use crate::engine::StopDelay;
use crate::placement::replica_map::{Load, LoadError, ReplicaMap};
use crate::statement::{Answer, HIDDEN, Statement};
use crate::topology::Topology;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessKind {
    /// IoTDB's metadata node.
    ConfigNode,
    /// IoTDB's storage and query node.
    DataNode,
    /// TDengine's only process.
    Dnode,
    /// The only process of KaiwuDB and related databases.
    Node(KaiwudbVariant),
}

impl ProcessKind {
    pub fn all() -> impl Iterator<Item = Self> {
        let processes = EngineKind::with_dialects().flat_map(|engine| match engine {
            EngineKind::Iotdb => [Some(Self::ConfigNode), Some(Self::DataNode)],
            EngineKind::Tdengine => [Some(Self::Dnode), None],
            EngineKind::Kaiwudb(variant) => [Some(Self::Node(variant)), None],
        });
        processes.flatten()
    }

    /// Detects the process kind. `has` reports whether the container sets an environment variable.
    pub fn detect(has: impl Fn(&str) -> bool) -> Option<Self> {
        Self::all().find(|kind| has(kind.address_variable()))
    }

    /// The environment variable that holds the address with which the process registers.
    pub fn address_variable(self) -> &'static str {
        match self {
            Self::ConfigNode => "cn_internal_address",
            Self::DataNode => "dn_internal_address",
            Self::Dnode => "TAOS_FQDN",
            Self::Node(KaiwudbVariant::Kwdb) => "KWBASE_HOST",
            // These binaries interpret variables that start with their own name, so avoid that
            // prefix.
            Self::Node(KaiwudbVariant::Znbase) => "POD_HOST_OF_ZNBASE",
            Self::Node(KaiwudbVariant::Cockroach) => "POD_HOST_OF_COCKROACH",
            Self::Node(KaiwudbVariant::Bini) => "POD_HOST_OF_BINI",
        }
    }

    pub fn engine(self) -> EngineKind {
        match self {
            Self::ConfigNode | Self::DataNode => EngineKind::Iotdb,
            Self::Dnode => EngineKind::Tdengine,
            Self::Node(variant) => EngineKind::Kaiwudb(variant),
        }
    }

    /// True if the process serves clients. The only process that does not is IoTDB's ConfigNode,
    /// which admits the DataNodes.
    pub fn serves_clients(self) -> bool {
        self != Self::ConfigNode
    }

    /// The time from start until the process responds.
    pub fn start_ms(self) -> u64 {
        match self {
            Self::ConfigNode => 4_000,
            Self::DataNode => 8_000,
            // The process itself responds in 1.3 s (recorded), but the image also starts other
            // processes.
            Self::Dnode => 5_000,
            Self::Node(_) => 1_000,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseProcess {
    pub kind: ProcessKind,
    /// The address with which the process registers.
    pub address: String,
    /// Identifies the data directory. A new directory has a different value.
    pub data: String,
    pub image: String,
    /// The environment, with references expanded.
    pub env: BTreeMap<String, String>,
    /// The container's command and arguments, with references unexpanded.
    pub arguments: Vec<String>,
}

impl DatabaseProcess {
    pub(crate) fn value(&self, name: &str) -> &str {
        self.env.get(name).map_or("", String::as_str)
    }

    /// The value of the first argument that starts with `prefix`, with references expanded.
    pub(crate) fn argument(&self, prefix: &str) -> Option<String> {
        let value = self.arguments.iter().find_map(|argument| argument.strip_prefix(prefix))?;
        Some(expand(value, &|name| self.env.get(name).cloned()))
    }

    pub(crate) fn number(&self, name: &str, default: u32) -> u32 {
        self.value(name).parse().unwrap_or(default)
    }

    /// The login password, or [`HIDDEN`] if only the name of its Secret is known.
    pub(crate) fn password(&self) -> Option<String> {
        let password = self.env.get("TAOS_ROOT_PASSWORD")?;
        Some(if password.is_empty() { HIDDEN } else { password }.to_owned())
    }

    /// Whether the image is an enterprise edition, by the vendor's naming convention.
    pub(crate) fn is_enterprise(&self) -> bool {
        let repository =
            self.image.rsplit_once(':').map_or(&*self.image, |(repository, _)| repository);
        repository.ends_with("-ee")
    }

    pub(crate) fn version(&self) -> String {
        let tag = self.image.rsplit_once(':').map_or("", |(_, tag)| tag);
        let tag = tag.split_once('-').map_or(tag, |(version, _)| version);
        tag.trim_start_matches('v').to_owned()
    }
}

/// Expands a container's variables in order, as Kubernetes does: `$(NAME)` refers to an earlier
/// variable, `$$` is a literal `$`, and unknown names stay unchanged.
pub fn environment(variables: impl Iterator<Item = (String, String)>) -> BTreeMap<String, String> {
    let mut env = BTreeMap::new();
    for (name, value) in variables {
        let value = expand(&value, &|name| env.get(name).cloned());
        env.insert(name, value);
    }
    env
}

/// Like [`environment`], but expands only one variable.
pub fn variable(all: &[(&str, &str)], name: &str) -> Option<String> {
    let index = all.iter().rposition(|(variable, _)| *variable == name)?;
    let (earlier, rest) = all.split_at(index);
    let (_, value) = rest.first()?;
    Some(expand(value, &|name| variable(earlier, name)))
}

fn expand(value: &str, known: &dyn Fn(&str) -> Option<String>) -> String {
    let mut result = String::new();
    let mut rest = value;
    while let Some((before, after)) = rest.split_once('$') {
        result.push_str(before);
        if let Some(after) = after.strip_prefix('$') {
            result.push('$');
            rest = after;
            continue;
        }
        let name = after.strip_prefix('(').and_then(|inner| inner.split_once(')'));
        match name.and_then(|(name, end)| Some((known(name)?, end))) {
            Some((known, end)) => {
                result.push_str(&known);
                rest = end;
            }
            None => {
                result.push('$');
                rest = after;
            }
        }
    }
    result.push_str(rest);
    result
}

/// The interface between an engine's simulator and the code that runs its processes.
pub(crate) trait Simulation {
    /// See [`Simulated::adopt_topology`](crate::simulated::Simulated::adopt_topology).
    fn adopt_topology(&mut self, observed: &Topology, now_ms: u64);

    /// Copies an observed cluster's regions. Does nothing by default, because a topology usually
    /// has each member's region count.
    fn adopt_replicas(&mut self, _observed: &ReplicaMap) {}

    fn member_up(&mut self, process: &DatabaseProcess, now_ms: u64);

    /// Records that the process at `address` exited, for any reason.
    fn member_down(&mut self, address: &str, now_ms: u64);

    /// The pod at this address was deleted, so its DNS name no longer resolves.
    fn dns_removed(&mut self, address: &str, now_ms: u64) {
        self.member_down(address, now_ms);
    }

    /// Records that a pod exists at `address` again. Its database process may not be running yet.
    fn dns_restored(&mut self, _address: &str, _now_ms: u64) {}

    /// True if a pod whose database process has exited keeps running, under the given stop delay,
    /// so that its DNS name resolves.
    fn needs_dns_name(&self, _address: &str, _delay: StopDelay, _now_ms: u64) -> bool {
        false
    }

    /// Whether the process at an address passes its readiness probe.
    fn is_ready(&self, address: &str, now_ms: u64) -> bool;

    /// The default user's password: `Some(None)` if it is unchanged, and `None` if the simulator
    /// does not track it.
    fn password(&self) -> Option<Option<&str>> {
        None
    }

    /// Whether the process at this address responds to statements.
    fn serves(&self, address: &str, now_ms: u64) -> bool;

    /// Whether the cluster lists a member on this host. The short host name is enough.
    fn lists_host(&self, host: &str, now_ms: u64) -> bool;

    /// The short host names of the members being removed whose processes exit or stop responding as
    /// a result.
    fn departing_hosts(&self) -> Vec<&str> {
        Vec::new()
    }

    /// Whether the process at `address` exits or stops responding because its member is removed.
    /// `None` if it does neither.
    fn removal_reaction(&self, _address: &str, _now_ms: u64) -> Option<RemovalReaction> {
        None
    }

    /// True if a member removal or a data move is running and needs only time to finish. The
    /// sandbox is not idle until then.
    fn has_pending_work(&self) -> bool;

    fn finish_due(&mut self, now_ms: u64);

    /// The response of the member at `address`, or `None` if it does not respond.
    fn answer(&mut self, address: &str, statement: &Statement, now_ms: u64) -> Option<Answer>;

    /// Writes data until the cluster has the requested regions.
    fn load(&mut self, load: Load) -> Result<(), LoadError>;

    /// The bytes of loaded data on each member, by address.
    fn census(&self) -> Census;

    fn stored_bytes(&self) -> BTreeMap<&str, u64>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalReaction {
    /// The process keeps running but stops responding.
    StopsResponding,
    Exits,
}

/// The properties of a database that a simulated restore keeps.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RestoredOptions {
    /// The number of vgroups (TDengine).
    pub groups: u32,
    /// Such as `precision` (TDengine).
    pub options: BTreeMap<String, String>,
    pub is_relational: bool,
    /// The number of replicas that the restore requests (TDengine).
    #[serde(skip)]
    pub replicas: Option<u32>,
}

impl RestoredOptions {
    pub fn of(name: &str, topology: &Topology) -> Self {
        let database = topology.databases.get(name);
        Self {
            groups: database.map_or(0, |database| database.groups),
            options: topology.database_options.get(name).cloned().unwrap_or_default(),
            is_relational: database.is_some_and(|database| database.is_relational),
            replicas: None,
        }
    }
}

/// The reason why a simulated cluster cannot take restored data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SimulatedRestoreError {
    #[error("database {0} does not exist")]
    NoDatabase(String),
    #[error("too few DataNodes for {replicas} replicas")]
    TooFewDataNodes { replicas: u32 },
    #[error("Out of dnodes")]
    OutOfDnodes,
}

/// A simulated fault of the Raft followers on one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FollowerFault {
    Stuck,
    /// The followers advance, but stay far behind (KaiwuDB).
    Slow,
    /// The query for their progress fails (KaiwuDB).
    Unreadable,
    /// In each group that the member leads, all followers are stuck (TDengine).
    Blocking,
}
