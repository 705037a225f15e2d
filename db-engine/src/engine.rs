//! The interface that every database implements: its constants in [`EngineInfo`], and one trait per
//! topic for its behaviour.

pub mod database_option;
mod stack_keys;
mod replication;
mod monitoring;
mod methods;
mod fixed_settings;
mod info;
mod workloads;
mod releases;
mod settings;
mod protocol;
mod topology_queries;
mod bootstrap;
mod membership;
mod movement;
mod access;
mod import;

pub(crate) use self::releases::is_same_series;
pub use access::{ClientAccess, ClientEndpoint};
pub use bootstrap::Bootstrap;
pub use fixed_settings::{FixedSetting, SettingName, SettingScope, SettingSpelling};
pub(crate) use import::check_fixed_port;
pub use import::{COPY_THE_DATA, EffectiveSetting, ForeignConfig, ForeignContainer, Import};
pub use info::{EngineInfo, EngineTerms, HasEngineInfo, RoleTitle};
pub use membership::{DiagnosisStep, MembershipChanges};
pub use methods::{BootstrapMethod, Rebalancing};
pub use monitoring::{Alert, Collector, Exporter, MEMBERS, MEMORY_LIMIT, Monitoring, Panel};
pub use movement::{GroupMove, GroupPolicy, Movement};
pub(crate) use protocol::check_no_colon;
pub use protocol::{
    CommandOutput, GrpcCall, HttpRequest, LoginCacheSetting, MalformedOutput, PodCommand, Protocol,
    Request,
};
pub use releases::{DowngradeSupport, Releases, UpgradeError};
pub use replication::{LagSource, Replication, Setting, UNCLEAN_STOP};
pub use settings::{DiskReserve, EngineSettings, InvalidSetting, ReserveSize, SettingProblem};
pub use stack_keys::{CountKey, CountKind, DatabaseKeys, EngineCount, OptionConflict};
pub use topology_queries::{Outage, OutageCause, ResponseError, TopologyQueries};
pub use workloads::{DataMarks, DataOwner, RegionBuffers, StopDelay, Workloads};

pub use crate::topology::{
    Login, MemberState, ObservedDatabase, Topology, TopologyMember, TopologyPart, Voter, host,
};
pub use crate::unsupported::Unsupported;

/// A database driver without I/O: it builds requests and parses responses.
pub trait Engine:
    Sync
    + HasEngineInfo
    + Workloads
    + Releases
    + EngineSettings
    + Protocol
    + TopologyQueries
    + Bootstrap
    + MembershipChanges
    + Movement
    + ClientAccess
    + Import
{
}
