//! The Apache IoTDB engine: workloads, the REST protocol, cluster operations and a simulator.

pub mod separate_volumes;
mod data_marks;
mod backup;
pub mod compute;
pub mod databases;
mod info;
pub mod decommission;
pub mod force_remove;
pub mod memory;
mod moves;
mod groups;
pub mod regions;
pub mod releases;
pub mod repair;
pub mod replication;
pub mod rest;
mod scripts;
pub mod settings;
pub mod stability;
pub mod sim;
pub mod queries;
pub mod unclean_stop;
mod users;
pub mod workload;

use std::collections::BTreeMap;

use crate::cluster::{ClusterSpec, PoolSpec, Role, VolumeContent};
use crate::database_change::DatabaseChange;
use crate::engine::{
    Bootstrap, DataMarks, DataOwner, Engine, EngineInfo, HasEngineInfo, HttpRequest,
    LoginCacheSetting, MembershipChanges, Protocol, RegionBuffers, Request, ResponseError,
    Topology, TopologyQueries, Unsupported, Workloads, check_no_colon,
};
use crate::placement::replica_map::ReplicaMap;
use crate::statement::{Answer, SqlDialect, Statement};
use crate::topology::TopologyPart;
use crate::workload::Workload;

/// The engine for Apache IoTDB 2.0. Each submodule notes the release in which a behaviour was
/// observed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Iotdb;

impl Engine for Iotdb {}

impl HasEngineInfo for Iotdb {
    fn info(&self) -> &EngineInfo {
        &info::INFO
    }
}

impl Workloads for Iotdb {
    fn check_separate_volume(
        &self,
        role: Role,
        content: VolumeContent,
        settings: &BTreeMap<String, String>,
    ) -> Result<(), Unsupported> {
        separate_volumes::check(role, content, settings)
    }

    fn workload(&self, cluster: &ClusterSpec, pool: &PoolSpec) -> Workload {
        let mut workload = workload::workload(cluster, pool);
        workload::add_mqtt(&mut workload, cluster, pool);
        workload
    }

    fn data_marks(&self, member: &DataOwner<'_>) -> DataMarks {
        data_marks::of(member)
    }

    fn has_release_default(&self, name: &str) -> bool {
        [settings::RPC_ADDRESS, workload::ROW_LIMIT].contains(&name)
    }

    fn is_revised_variable(&self, name: &str) -> bool {
        [
            replication::REPORTERS,
            replication::REPORTER_PORT,
            rest::password::LOGIN_CACHE.name,
            settings::RPC_ADDRESS,
            workload::BALANCES_RATIS_LEADERS,
            workload::CONFIG_NODE_OPTIONS,
            workload::DATA_NODE_OPTIONS,
            workload::ROW_LIMIT,
            workload::WAL_BUFFER_SIZE,
        ]
        .contains(&name)
    }

    fn min_memory_bytes(&self, role: Role) -> u64 {
        memory::min_bytes(role)
    }

    fn region_buffers(&self, cluster: &ClusterSpec, pool: &PoolSpec) -> Option<RegionBuffers> {
        workload::region_buffers(cluster, pool)
    }
}

impl Protocol for Iotdb {
    fn request(&self, statement: &Statement) -> Request {
        if let Some(command) =
            repair::command(statement).or_else(|| replication::counts::command(statement))
        {
            return Request::Exec(command);
        }
        let (path, body) = rest::request(statement);
        let parse_response: fn(u16, &[u8]) -> _ = match statement.dialect {
            SqlDialect::Standard => |status, body| rest::parse(SqlDialect::Standard, status, body),
            SqlDialect::TableModel => {
                |status, body| rest::parse(SqlDialect::TableModel, status, body)
            }
        };
        let (content_type, body) = ("application/json", body.to_string());
        Request::Http(HttpRequest { path, content_type, body, parse_response })
    }

    fn is_transient_error(&self, code: i64, message: &str) -> bool {
        code == repair::IN_PROGRESS || decommission::is_transient_error(code, message)
    }

    fn is_login_denied(&self, code: i64) -> bool {
        code == rest::INVALID_CREDENTIALS
    }

    fn set_password(&self, password: &str) -> Option<Statement> {
        Some(rest::password::statement(self.info().default_login.0, password))
    }

    fn login_cache(&self, version: &str) -> Option<LoginCacheSetting> {
        releases::for_version(version).caches_logins.then_some(rest::password::LOGIN_CACHE)
    }

    fn check_password(&self, password: &str) -> Result<(), Unsupported> {
        check_no_colon(password)?;
        rest::password::check(password)
    }
}

impl TopologyQueries for Iotdb {
    fn read_topology(&self, responses: &[Answer]) -> Result<Topology, ResponseError> {
        queries::read(responses)
    }

    fn detail_statements(&self, topology: &Topology) -> Vec<Statement> {
        [stability::detail_statements(topology), databases::statements(&topology.version)].concat()
    }

    fn read_details(
        &self,
        responses: &[Answer],
        mut topology: Topology,
    ) -> Result<Topology, ResponseError> {
        // The last stability query lists the tree-model databases. Only declared databases depend
        // on these responses.
        let lists = responses.get(stability::detail_statements(&topology).len() - 1..);
        let options = databases::read(lists.unwrap_or_default(), &topology.version);
        topology.database_options = topology.or_unknown(TopologyPart::Databases, options);
        topology.group_counts = databases::group_counts(lists.unwrap_or_default());
        stability::read(responses, topology)
    }

    fn replica_map_statements(&self, topology: &Topology) -> Vec<Statement> {
        regions::replica_map_statements(topology)
    }

    fn read_replica_map(
        &self,
        responses: &[Answer],
        topology: &Topology,
    ) -> Result<ReplicaMap, ResponseError> {
        regions::read(responses, topology)
    }
}

impl Bootstrap for Iotdb {
    fn pending_changes(
        &self,
        cluster: &ClusterSpec,
        _voter_candidates: &[String],
        topology: &Topology,
    ) -> Result<Vec<DatabaseChange>, Vec<Unsupported>> {
        // Compute members are ReadOnly before a new database can place regions on them.
        Ok([
            compute::pending_changes(cluster, topology),
            databases::pending_changes(cluster, topology)?,
        ]
        .concat())
    }

    fn warnings(&self, cluster: &ClusterSpec, topology: &Topology) -> Vec<String> {
        databases::warnings(cluster, topology)
    }
}

impl MembershipChanges for Iotdb {
    /// `RemoveDataNodeHandler.stopDataNodes` retries `STOP_AND_CLEAR_DATA_NODE`, and each attempt can
    /// wait a minute for its connection.
    fn shutdown_retry_seconds(&self) -> Option<u64> {
        Some(310)
    }

    fn remove_member(
        &self,
        cluster: &ClusterSpec,
        topology: &Topology,
        address: &str,
    ) -> Result<Statement, Unsupported> {
        decommission::drain_statement(cluster, topology, address)
    }

    fn before_removal(
        &self,
        cluster: &ClusterSpec,
        topology: &Topology,
        address: &str,
    ) -> Vec<DatabaseChange> {
        Vec::from_iter(compute::before_removal(cluster, topology, address))
    }

    fn remove_lost_member(
        &self,
        cluster: &ClusterSpec,
        topology: &Topology,
        address: &str,
    ) -> Result<Statement, Unsupported> {
        force_remove::force_remove_statement(cluster, topology, address)
    }
}
