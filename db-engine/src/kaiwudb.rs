//! The engine for KaiwuDB and related databases: workloads, protocol and simulator.
//!
//! All derive from CockroachDB. Nodes are identical, and data is stored in ranges with three
//! replicas, which the database rebalances automatically. A [`KaiwudbDialect`] describes the
//! differences between the products.

mod backup;
pub mod commands;
pub mod compute;
pub mod csv;
pub mod databases;
pub mod dialect;
pub mod decommission;
mod info;
mod nodes;
mod pools;
mod ranges;
mod followers;
pub mod releases;
pub mod replicas;
pub mod rpc;
pub mod settings;
pub mod sim;
pub mod split;
pub mod start_flags;
pub mod queries;
mod users;
pub mod workload;
pub mod zones;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::cluster::{ClusterSpec, KaiwudbVariant, PoolSpec, Role, ScaleOut, VolumeContent};
use crate::database_change::DatabaseChange;
use crate::engine::{
    Bootstrap, DataMarks, DataOwner, DiagnosisStep, Engine, EngineInfo, HasEngineInfo,
    MembershipChanges, Movement, Protocol, Request, ResponseError, Topology, TopologyQueries,
    Unsupported, Workloads,
};
use crate::kaiwudb::dialect::KaiwudbDialect;
use crate::placement::layout::InvalidGroup;
use crate::placement::replica_map::ReplicaMap;
use crate::statement::{Answer, Statement, sqlstate};
use crate::topology::FollowerReading;
use crate::workload::Workload;

/// The engine that manages replicated clusters of one product of the KaiwuDB family, such as KWDB
/// or CockroachDB.
pub struct Kaiwudb {
    dialect: &'static KaiwudbDialect,
    info: EngineInfo,
}

impl Kaiwudb {
    fn new(dialect: &'static KaiwudbDialect) -> Self {
        Self { dialect, info: info::for_dialect(dialect) }
    }

    pub fn for_variant(variant: KaiwudbVariant) -> &'static Self {
        static KWDB: LazyLock<Kaiwudb> = LazyLock::new(|| Kaiwudb::new(&dialect::kwdb::KWDB));
        static ZNBASE: LazyLock<Kaiwudb> = LazyLock::new(|| Kaiwudb::new(&dialect::znbase::ZNBASE));
        static COCKROACH: LazyLock<Kaiwudb> =
            LazyLock::new(|| Kaiwudb::new(&dialect::cockroach::COCKROACH));
        static BINI: LazyLock<Kaiwudb> = LazyLock::new(|| Kaiwudb::new(&dialect::bini::BINI));
        match variant {
            KaiwudbVariant::Kwdb => &KWDB,
            KaiwudbVariant::Znbase => &ZNBASE,
            KaiwudbVariant::Cockroach => &COCKROACH,
            KaiwudbVariant::Bini => &BINI,
        }
    }
}

/// The memory of the time-series engine, which does not depend on the container's limit: a pool of
/// 256 MiB, a block cache of up to 1 GiB, and four write buffers of up to 512 MiB
/// (`kwdbts2/exec/src/ee_mempool.cpp` and `kwdbts2/ts_engine/ts_engine.cpp` in KWDB/KWDB at
/// V3.2.1).
const TIME_SERIES_BYTES: u64 = (256 + 1024 + 4 * 512) << 20;

impl Engine for Kaiwudb {}

impl HasEngineInfo for Kaiwudb {
    fn info(&self) -> &EngineInfo {
        &self.info
    }
}

impl Workloads for Kaiwudb {
    fn check_separate_volume(
        &self,
        _: Role,
        content: VolumeContent,
        _: &BTreeMap<String, String>,
    ) -> Result<(), Unsupported> {
        match content {
            VolumeContent::Data | VolumeContent::Logs => Ok(()),
            VolumeContent::ExtraData(_) => Err(Unsupported::new(
                format!(
                    "tsinfra supports only one data volume for a {} member",
                    self.dialect.variant.title()
                ),
                "remove `data_volumes`. To use more disks, run more members",
            )),
            VolumeContent::Wal => Err(Unsupported::new(
                format!(
                    "{} does not support a separate volume for the write-ahead log",
                    self.dialect.variant.title()
                ),
                "remove `wal`. Each store keeps its write-ahead log on the data volume",
            )),
        }
    }

    fn workload(&self, cluster: &ClusterSpec, pool: &PoolSpec) -> Workload {
        workload::workload(self.dialect, cluster, pool)
    }

    /// A store has its IDs inside the key-value engine. Only its address is in a plain file
    /// (`listenerInfo` in `kwbase/pkg/server/server.go`, KWDB/KWDB at bf72e1aab).
    fn data_marks(&self, member: &DataOwner<'_>) -> DataMarks {
        DataMarks {
            files: vec!["*.advertise-addr".to_owned()],
            words: vec![format!("{}:{}", member.address, workload::PORT)],
        }
    }

    fn min_memory_bytes(&self, _: Role) -> u64 {
        1 << 30
    }

    fn low_memory_warning(&self, role: Role, bytes: u64) -> Option<&'static str> {
        let runs_engine = self.dialect.has_time_series && role.stores_data();
        // The cache and the queries get half of the limit.
        (runs_engine && bytes / 2 < TIME_SERIES_BYTES).then_some(
            "Pods can be OOM-killed under load. The cache and queries get 50% of the memory \
             limit, and KaiwuDB's time-series engine uses up to 3.25 GiB more. Set \
             `resources.memory` to 8Gi or more.",
        )
    }
}

impl Protocol for Kaiwudb {
    fn request(&self, statement: &Statement) -> Request {
        let KaiwudbDialect { direct, program, .. } = self.dialect;
        let text = &statement.text;
        let request = match direct {
            Some(direct) => direct.calls.call(text).map(Request::Grpc),
            None => commands::command(program, text).map(Request::Exec),
        };
        request.unwrap_or_else(|| Request::Sql(text.clone()))
    }

    fn needs_majority(&self, statement: &Statement) -> bool {
        statement.text != info::INIT
    }

    /// A schema change can outlast the timeout just after a node has restarted. KWDB 3.2.1 then
    /// reports the canceled request under the code for internal errors.
    fn is_canceled(&self, code: i64, message: &str) -> bool {
        code == sqlstate("57014")
            || code == sqlstate("XXUUU") && message.ends_with("context canceled")
    }

    fn is_uninitialized_error(&self, message: &str) -> bool {
        message.contains(queries::WAITS_FOR_INIT)
    }

    fn is_login_denied(&self, code: i64) -> bool {
        ["28000", "28P01"].map(sqlstate).contains(&code)
    }

    fn set_password(&self, password: &str) -> Option<Statement> {
        let text = format!("ALTER USER root WITH PASSWORD '{}'", password.replace('\'', "''"));
        self.dialect.variant.is_default().then(|| Statement::change(text))
    }

    fn check_password(&self, password: &str) -> Result<(), Unsupported> {
        if password.is_empty() {
            return Err(Unsupported::new("is empty", "set a password in the Secret"));
        }
        Ok(())
    }
}

impl TopologyQueries for Kaiwudb {
    fn read_topology(&self, responses: &[Answer]) -> Result<Topology, ResponseError> {
        queries::read(self.dialect, responses)
    }

    fn detail_statements(&self, topology: &Topology) -> Vec<Statement> {
        match self.dialect.direct {
            Some(_) if topology.has_excluded_pools() => self.replica_map_statements(topology),
            Some(_) => Vec::new(),
            None => commands::details(topology).into_iter().collect(),
        }
    }

    fn read_details(
        &self,
        responses: &[Answer],
        mut topology: Topology,
    ) -> Result<Topology, ResponseError> {
        match self.dialect.direct {
            Some(_) if topology.has_excluded_pools() => {
                let map = self.read_replica_map(responses, &topology)?;
                pools::add_holders(&mut topology, &map);
                Ok(topology)
            }
            Some(_) => Ok(topology),
            None => commands::read_details(responses, topology),
        }
    }

    fn follower_statements(&self, topology: &Topology) -> Vec<Statement> {
        let is_supported =
            self.dialect.direct.as_ref().is_some_and(|direct| direct.calls.ranges.is_some());
        if is_supported { followers::statements(topology) } else { Vec::new() }
    }

    fn read_followers(&self, responses: &[Answer], topology: &Topology) -> FollowerReading {
        followers::read(responses, topology)
    }

    /// A dialect without direct SQL access has no such queries, and its map is empty.
    fn replica_map_statements(&self, _: &Topology) -> Vec<Statement> {
        let queries = self.dialect.direct.iter().flat_map(|direct| direct.tables.placement);
        queries.map(|query| Statement::read(query.text)).collect()
    }

    fn read_replica_map(
        &self,
        responses: &[Answer],
        topology: &Topology,
    ) -> Result<ReplicaMap, ResponseError> {
        if let Some(direct) = &self.dialect.direct {
            return ranges::read(&direct.tables, responses, topology);
        }
        let empty = ReplicaMap::new(Vec::new(), Vec::new());
        empty.map_err(|_: InvalidGroup| ResponseError::Empty {
            statement: queries::STATUS.text.to_owned(),
        })
    }
}

impl Bootstrap for Kaiwudb {
    fn initial_topology(&self, _seed: &str) -> Topology {
        let settings = self.dialect.settings.defaults();
        Topology {
            default_replicas: 3,
            open_zones: self.dialect.zones.names.iter().map(|&name| name.to_owned()).collect(),
            settings: settings
                .map(|(name, default)| (name.to_owned(), default.to_owned()))
                .collect(),
            ..Topology::default()
        }
    }

    fn warnings(&self, cluster: &ClusterSpec, topology: &Topology) -> Vec<String> {
        let wal_level = settings::wal_level_warning(&cluster.settings);
        wal_level.into_iter().chain(split::too_small_warning(cluster, topology)).collect()
    }

    fn pending_changes(
        &self,
        cluster: &ClusterSpec,
        _: &[String],
        topology: &Topology,
    ) -> Result<Vec<DatabaseChange>, Vec<Unsupported>> {
        let replicate = replicas::replicate(cluster.data_replication, topology);
        let settings =
            settings::pending_changes(self.dialect.variant.title(), &cluster.settings, topology);
        let databases = databases::pending_changes(self.dialect, cluster, topology);
        let placement = pools::pending_changes(self.dialect, cluster, topology);

        match (replicate, settings, databases, placement) {
            (Ok(replicas), Ok(settings), Ok(databases), Ok(placement)) => {
                let mut changes = Vec::from_iter(replicas);
                changes.extend(compute::exclude_compute_nodes(
                    &self.dialect.zones,
                    cluster,
                    topology,
                ));

                changes.extend(settings);
                if self.dialect.variant.is_default() {
                    changes.extend(settings::disable_telemetry(&cluster.settings, topology));
                }

                changes.extend(databases);
                changes.extend(placement);
                changes.extend(split::pending_change(cluster, topology));
                Ok(changes)
            }
            (replicas, settings, databases, placement) => {
                let others = [settings.err(), databases.err(), placement.err()];
                Err(replicas
                    .err()
                    .into_iter()
                    .chain(others.into_iter().flatten().flatten())
                    .collect())
            }
        }
    }
}

impl MembershipChanges for Kaiwudb {
    fn remove_member(
        &self,
        cluster: &ClusterSpec,
        topology: &Topology,
        address: &str,
    ) -> Result<Statement, Unsupported> {
        decommission::drain_statement(cluster, topology, address)
    }

    fn cancel_removal(&self, id: i64) -> Option<Statement> {
        Some(Statement::change(format!("node recommission {id}")))
    }

    fn diagnose_drain(&self, id: i64, responses: &[Answer]) -> DiagnosisStep {
        match &self.dialect.direct {
            Some(direct) => decommission::diagnose_stall(&direct.tables, id, responses),
            None => DiagnosisStep::Done(None),
        }
    }

    fn remove_predecessor(&self, topology: &Topology, address: &str) -> Option<DatabaseChange> {
        decommission::remove_predecessor(topology, address)
    }

    fn remove_lost_member(
        &self,
        cluster: &ClusterSpec,
        topology: &Topology,
        address: &str,
    ) -> Result<Statement, Unsupported> {
        decommission::force_remove_statement(cluster, topology, address)
    }
}

impl Movement for Kaiwudb {
    fn remove_constraints(
        &self,
        cluster: &ClusterSpec,
        topology: &Topology,
    ) -> Option<DatabaseChange> {
        compute::revert_constraints(self.dialect, cluster, topology)
    }

    fn check_scale_out(
        &self,
        _: ScaleOut,
        _: &BTreeMap<String, String>,
        _: Option<&Topology>,
    ) -> Result<(), Unsupported> {
        Ok(())
    }
}
