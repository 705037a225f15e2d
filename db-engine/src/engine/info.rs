//! The constants that describe a database engine, collected in one struct.

use std::time::Duration;

use crate::backup::Backups;
use crate::cluster::Durability;
use crate::cluster::{KaiwudbVariant, Role};
use crate::engine::{
    BootstrapMethod, CountKind, DatabaseKeys, EngineCount, FixedSetting, Monitoring, Rebalancing,
    Replication, SettingSpelling,
};
use crate::placement::separation::Separation;
use crate::statement::Statement;
use crate::users::UserManagement;

pub trait HasEngineInfo {
    fn info(&self) -> &EngineInfo;
}

/// Everything about an engine that does not depend on a cluster. No field has a default, so a new
/// engine must decide each one.
#[derive(Clone)]
pub struct EngineInfo {
    pub terms: &'static EngineTerms,
    /// The supported roles, with the engine's name for their members.
    pub roles: &'static [RoleTitle],
    pub max_members: Option<u64>,
    pub max_address_length: usize,
    /// The ports on which members connect to each other.
    pub member_ports: &'static [u16],
    pub monitoring: &'static Monitoring,
    /// A sentence on how a member uses its memory, for the error about a limit that is too low.
    pub memory_use: &'static str,

    /// The numeric keys in `[cluster.NAME.ENGINE]`.
    pub engine_counts: &'static [EngineCount],
    /// The keys that `[cluster.NAME.database.NAME]` accepts.
    pub database_keys: &'static DatabaseKeys,
    /// The values of the stack's `durability` that the engine can keep.
    pub durabilities: &'static [Durability],
    /// The engine's dialects, if it has several. A cluster's dialect cannot change.
    pub dialects: &'static [KaiwudbVariant],
    /// The key in `[cluster.NAME.ENGINE]` that allows members to run without TLS certificates.
    pub insecure_key: Option<&'static str>,
    /// Whether members can use certificates. If not, the stack must set [`Self::insecure_key`].
    pub supports_certificates: bool,

    /// The first release whose image accepts tsinfra's environment variables.
    pub oldest_release: &'static str,
    /// The newest release that tsinfra knows. Plans warn about later ones.
    pub newest_release: &'static str,
    /// The release that `tsinfra init` puts in new stacks.
    pub default_release: &'static str,
    pub image_needs_root: bool,
    /// The words by which the engine's images are recognized in objects that tsinfra did not
    /// create.
    pub image_words: &'static [&'static str],

    /// The known setting names, one per line. The list comes from a single release, so other
    /// releases may have more.
    pub known_settings: &'static str,
    pub setting_spelling: SettingSpelling,
    /// The settings that are fixed at a cluster's first start.
    pub fixed_settings: &'static [FixedSetting],
    /// The settings that tsinfra manages and a stack may not set, each with advice for a user who
    /// tries.
    pub reserved_settings: &'static [(&'static str, &'static str)],
    /// Whether settings are cluster-wide, so that pools cannot override them.
    pub has_only_global_settings: bool,
    /// The setting that limits a member's region replicas, if any.
    pub region_limit_setting: Option<&'static str>,

    /// The user and password of a new cluster, used if the stack names no Secret. For an engine
    /// without authentication, use any user and an empty password. Plans for protected clusters
    /// then advise setting a password, and `credentials` has no effect.
    pub default_login: (&'static str, &'static str),
    pub responds_before_ready: bool,
    /// Whether some statements run as commands in a member's pod.
    pub runs_commands: bool,
    /// The queries that read the cluster's members and their state. Any member that serves requests
    /// can run them.
    pub topology_statements: Vec<Statement>,
    /// A harmless query that returns rows only while the cluster has a quorum. It is sent before
    /// each change, because a cluster without a quorum may accept a change and apply it much later.
    pub majority_probe: Statement,
    /// A harmless query that tests a login. Where possible, an engine should choose a query that
    /// works without a quorum.
    pub liveness_probe: Statement,

    pub bootstrap: BootstrapMethod,
    /// The start of the command-line argument that passes a member's zone or node as `KEY=VALUE`,
    /// if the database spreads its replicas over these values.
    pub locality_argument: Option<&'static str>,
    /// True if a pool of control members (metadata voters) can be scaled in.
    pub can_remove_voters: bool,

    /// The command that restarts the database process inside its pod, so that the pod's DNS name
    /// survives a leader election. `None` if elections do not depend on the old leader's DNS name.
    pub restart_command: Option<Vec<String>>,
    /// True if a leader hangs when it is elected while any member's DNS name does not resolve. The
    /// pools of an existing cluster then start together.
    pub leader_needs_all_names: bool,
    /// True if the leader keeps using a member's old address after a power failure, until the TCP
    /// connection times out. Electing a new leader clears the stale address.
    pub leader_caches_addresses: bool,

    pub rebalancing: Rebalancing,
    /// The replica count that the system data gets when storage members join. No scale-in can go
    /// below it, so a smaller cluster cannot return to its size.
    pub system_replicas: Option<u32>,
    /// True if a member cannot shut down without a quorum. When all members stop, the last ones
    /// then run until Kubernetes kills them.
    pub needs_quorum_to_stop: bool,
    /// How many region groups a member can send or receive at once. `None` means one move at a time
    /// in the whole cluster.
    pub max_concurrent_moves: Option<u32>,
    /// A clause for the user that describes what moving a replica to another member does.
    pub move_description: &'static str,
    /// The failure domain across which the database spreads a group's replicas when it drains a
    /// member on its own. Moves that tsinfra plans ignore this value. An engine that moves no
    /// replicas uses [`Separation::Members`].
    pub replica_separation: Separation,
    /// The minimum and maximum time to move an almost empty replica. Only plans that move region
    /// groups use these times, so an engine that reports no regions may set both to zero.
    pub empty_move_duration: (Duration, Duration),

    /// The backup procedure. `None` if tsinfra cannot back up the engine.
    pub backups: Option<&'static dyn Backups>,
    /// The statements for application users. `None` if a stack cannot declare users.
    pub users: Option<&'static dyn UserManagement>,
    /// Support for asynchronous replication. `None` if every replicated write reaches a majority
    /// before it is acknowledged.
    pub replication: Option<&'static dyn Replication>,
    /// The database setting that the stack's `durability` key controls. Required if the engine has
    /// [`Self::replication`].
    pub durability_setting: Option<&'static str>,
}

impl EngineInfo {
    /// The stack key for the number of metadata voters, if tsinfra appoints them from the seed pool
    /// by SQL. With `None`, members vote as soon as they join: all members of the control pool, or
    /// every member if the engine has no control role.
    pub fn voters_count(&self) -> Option<&'static EngineCount> {
        self.engine_count(CountKind::Voters)
    }

    /// True if tsinfra logs in with a client certificate, whatever the password is.
    pub fn logs_in_with_certificate(&self) -> bool {
        self.insecure_key.is_some()
    }

    /// Returns the fixed setting that a key of a `settings` table sets.
    pub fn fixed_setting(&self, key: &str) -> Option<&'static FixedSetting> {
        self.fixed_settings.iter().find(|setting| setting.name.matches(key))
    }

    pub fn engine_count(&self, kind: CountKind) -> Option<&'static EngineCount> {
        self.engine_counts.iter().find(|count| count.kind == kind)
    }
}

/// An engine's words for its shards and members, in the singular. An engine that reports no shards
/// uses its users' word for a unit of data. `status` prints the `shard` field, a drain prints
/// `replica`, and `load` prints `group`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EngineTerms {
    /// The word for the unit of data that a member holds: `region`, `vnode`.
    pub shard: &'static str,
    /// The word for one copy of a shard: `region replica`, `vnode`.
    pub replica: &'static str,
    /// All replicas of one shard: `region group`, `vgroup`.
    pub group: &'static str,
    /// The word that messages put before a shard's ID, as in `region 7` or `vgroup 7`.
    pub id_prefix: &'static str,
    /// A metadata voter: `ConfigNode`, `mnode`.
    pub voter: &'static str,
    /// A compute-only member: `ReadOnly DataNode`, `qnode`.
    pub compute_member: Option<&'static str>,
    /// The span of a time partition, if data is partitioned by time: `week`.
    pub time_partition: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleTitle {
    pub role: Role,
    /// The engine's name for a member with this role, such as `DataNode` or `dnode`.
    pub title: &'static str,
    /// A suffix that distinguishes roles with the same title. May be empty.
    pub qualifier: &'static str,
}

impl RoleTitle {
    pub const fn new(role: Role, title: &'static str, qualifier: &'static str) -> Self {
        Self { role, title, qualifier }
    }

    pub fn describe(&self) -> String {
        format!("{} {}", self.title, self.qualifier).trim_end().to_owned()
    }
}

impl EngineInfo {
    /// Returns the first word of each line of [`Self::known_settings`].
    pub fn setting_names<'a>(&self) -> impl Iterator<Item = &'a str> + Clone + use<'a> {
        self.known_settings.lines().filter_map(|line| line.split(' ').next())
    }
}
