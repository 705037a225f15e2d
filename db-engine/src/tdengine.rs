//! The TDengine engine: workloads, the REST protocol, cluster operations and a simulator.

mod info;
mod backup;
mod checkpoint;
mod downgrade;
mod durability;
pub mod globals;
pub mod decommission;
mod keeper;
pub mod lifecycle;
mod memory;
pub mod force_remove;
pub mod moves;
pub mod options;
mod password;
pub mod pending_changes;
pub mod releases;
pub mod rest;
pub mod settings;
pub mod shows;
pub mod sim;
pub mod queries;
mod streams;
mod vgroup_counts;
pub mod vgroups;
mod vnode_capacity;
mod users;
pub mod workload;

use std::collections::BTreeMap;

use crate::cluster::{ClusterSpec, PoolSpec, Role, VolumeContent};
use crate::database_change::DatabaseChange;
use crate::engine::{
    Bootstrap, DataMarks, DataOwner, Engine, EngineInfo, HasEngineInfo, HttpRequest, MemberState,
    MembershipChanges, OutageCause, Protocol, Request, ResponseError, StopDelay, Topology,
    TopologyQueries, Unsupported, Voter, Workloads, check_no_colon,
};
use crate::placement::replica_map::ReplicaMap;
use crate::statement::{Answer, Statement};
use crate::topology::{StreamObjects, TopologyPart};
use crate::workload::Workload;

/// The engine for TDengine 3.3 (TSDB-OSS). Each submodule notes the release in which a behaviour
/// was observed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tdengine;

impl Engine for Tdengine {}

impl HasEngineInfo for Tdengine {
    fn info(&self) -> &EngineInfo {
        &info::INFO
    }
}

impl Workloads for Tdengine {
    fn check_separate_volume(
        &self,
        _: Role,
        content: VolumeContent,
        _: &BTreeMap<String, String>,
    ) -> Result<(), Unsupported> {
        match content {
            VolumeContent::Data | VolumeContent::Logs => Ok(()),
            VolumeContent::ExtraData(_) => Err(Unsupported::new(
                "tsinfra supports only one data volume for a TDengine member",
                "remove `data_volumes`. To use more disks, run more members",
            )),
            VolumeContent::Wal => Err(Unsupported::new(
                "TDengine does not support a separate volume for the write-ahead log",
                "remove `wal`. Each vnode keeps its write-ahead log on the data volume",
            )),
        }
    }

    fn workload(&self, cluster: &ClusterSpec, pool: &PoolSpec) -> Workload {
        workload::workload(cluster, pool)
    }

    fn data_marks(&self, member: &DataOwner<'_>) -> DataMarks {
        let mut words = vec![format!("\"dnodeId\":{}", member.id)];
        words.extend(member.cluster_id.map(|id| format!("\"clusterId\":\"{id}\"")));
        DataMarks { files: vec!["dnode/dnode.json".to_owned()], words }
    }

    fn buffer_bytes(&self, cluster: &ClusterSpec, topology: Option<&Topology>) -> u64 {
        memory::buffer_bytes(cluster, topology)
    }

    fn is_revised_variable(&self, name: &str) -> bool {
        workload::is_revised_variable(name)
    }

    fn was_overridden_variable(&self, name: &str) -> bool {
        name == settings::env_name(workload::QUERY_POLICY)
    }

    fn min_memory_bytes(&self, role: Role) -> u64 {
        workload::min_memory_bytes(role)
    }

    fn stop_delay(&self, script: &str) -> StopDelay {
        lifecycle::stop_delay(script)
    }
}

impl Protocol for Tdengine {
    fn request(&self, statement: &Statement) -> Request {
        let (path, body) = rest::request(statement);
        let parse_response = rest::parse;
        Request::Http(HttpRequest { path, content_type: "text/plain", body, parse_response })
    }

    fn is_transient_error(&self, code: i64, _: &str) -> bool {
        code == rest::TRANSACTION_ROLLED_BACK
    }

    /// "Vnode is closed or removed" and "Sync leader is unreachable".
    fn is_leader_change(&self, code: i64) -> bool {
        matches!(code, 0x0503 | 0x090C)
    }

    fn is_login_denied(&self, code: i64) -> bool {
        rest::LOGIN_DENIED.contains(&code)
    }

    fn set_password(&self, password: &str) -> Option<Statement> {
        let (user, _) = self.info().default_login;
        let quoted = password.replace('\\', r"\\").replace('\'', r"\'");
        Some(Statement::long_running(format!("ALTER USER {user} PASS '{quoted}'")))
    }

    fn members_receive_password(&self) -> bool {
        true
    }

    fn check_password(&self, password: &str) -> Result<(), Unsupported> {
        check_no_colon(password)?;
        password::check(password)
    }
}

impl TopologyQueries for Tdengine {
    fn read_topology(&self, responses: &[Answer]) -> Result<Topology, ResponseError> {
        queries::read(responses)
    }

    fn detail_statements(&self, topology: &Topology) -> Vec<Statement> {
        let has_globals = releases::for_version(&topology.version).stores_global_settings;
        let queries = streams::queries(&topology.version).iter().copied();
        let queries = queries.chain(has_globals.then_some(shows::VARIABLES));
        queries.map(|query| Statement::read(query.text)).collect()
    }

    fn read_details(
        &self,
        responses: &[Answer],
        mut topology: Topology,
    ) -> Result<Topology, ResponseError> {
        let streams = streams::read(&topology.version, responses).map(Some);
        topology.streams = topology.or_unknown(TopologyPart::Streams, streams);
        if releases::for_version(&topology.version).stores_global_settings {
            let settings = globals::read(responses.get(streams::queries(&topology.version).len()));
            topology.settings = topology.or_unknown(TopologyPart::Settings, settings);
        }
        Ok(topology)
    }

    fn may_lack_leader(&self, cause: OutageCause) -> bool {
        matches!(cause, OutageCause::Timeout | OutageCause::Refused(rest::LEADER_IS_RESTORING))
    }

    fn replica_map_statements(&self, _: &Topology) -> Vec<Statement> {
        vgroups::replica_map_statements()
    }

    fn read_replica_map(
        &self,
        responses: &[Answer],
        topology: &Topology,
    ) -> Result<ReplicaMap, ResponseError> {
        vgroups::read(responses, topology)
    }
}

impl Bootstrap for Tdengine {
    fn initial_topology(&self, seed: &str) -> Topology {
        let status = "leader, ready".to_owned();
        let seed =
            (seed.to_owned(), Voter { is_leader: true, state: MemberState::Running, status });
        Topology {
            voters: [seed].into(),
            settings: globals::defaults(),
            streams: Some(StreamObjects::default()),
            ..Topology::default()
        }
    }

    fn pending_changes(
        &self,
        cluster: &ClusterSpec,
        voter_candidates: &[String],
        topology: &Topology,
    ) -> Result<Vec<DatabaseChange>, Vec<Unsupported>> {
        pending_changes::pending_changes(cluster, voter_candidates, topology)
    }

    fn warnings(&self, cluster: &ClusterSpec, topology: &Topology) -> Vec<String> {
        let unread =
            topology.unknown.get(&TopologyPart::Settings).filter(|_| !cluster.settings.is_empty());
        let unread = unread
            .map(|why| format!("this plan does not check the global settings, because {why}."));
        durability::warnings(cluster, topology)
            .into_iter()
            .chain(unread)
            .chain(vgroup_counts::warnings(cluster, topology))
            .chain(workload::query_policy_warning(cluster))
            .chain(streams::upgrade_warning(&cluster.version, topology))
            .chain(globals::endless_transaction_warning(topology))
            .collect()
    }
}

impl MembershipChanges for Tdengine {
    fn admit_member(&self, address: &str) -> Option<Statement> {
        let port = workload::SERVER_PORT;
        Some(Statement::long_running(format!("CREATE DNODE \"{address}:{port}\"")))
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
        checkpoint::before_removal(cluster, topology, address)
    }

    fn after_forced_removal(&self, topology: &Topology, address: &str) -> Option<DatabaseChange> {
        Some(checkpoint::after_forced_removal(topology, address))
    }

    fn remove_lost_member(
        &self,
        _: &ClusterSpec,
        topology: &Topology,
        address: &str,
    ) -> Result<Statement, Unsupported> {
        force_remove::force_remove_statement(topology, address)
    }
}
