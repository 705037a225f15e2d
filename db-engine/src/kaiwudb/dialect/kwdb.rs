//! The dialect of KWDB 3, the community edition of KaiwuDB, which derives from CockroachDB 20.1.

use std::sync::LazyLock;

use super::{
    BuiltInZones, DefaultSettings, DirectAccess, KaiwudbDialect, ServerBinary, StatusQueries,
    UpgradeMarks, names,
};
use crate::cluster::KaiwudbVariant;
use crate::kaiwudb::replicas::SYSTEM_ZONES;
use crate::kaiwudb::rpc::GrpcPaths;
use crate::statement::QuerySpec;

pub static KWDB: KaiwudbDialect = KaiwudbDialect {
    variant: KaiwudbVariant::Kwdb,
    // The directories are from `en/deployment/cluster-deployment/docker-deployment.md` of KWDB/docs
    // at 0a39416a.
    program: ServerBinary {
        container: "kwbase",
        repository: "docker.io/kwdb/kwdb",
        tag_prefix: "",
        path: "/kaiwudb/bin/kwbase",
        store: "/kaiwudb/deploy/kwdb-container",
        certificates: "/kaiwudb/certs",
        locality_variable: "KWBASE_LOCALITY",
        skip_key_check_variable: "KWBASE_SKIP_KEY_PERMISSION_CHECK",
        brpc_port: Some(27257),
    },
    direct: Some(DirectAccess { calls: CALLS, tables: TABLES }),
    // Observed on 3.2.1. `RANGE timeseries` exists only once it is configured. KWDB rejects the
    // `USING` form of `exclude_compute`.
    zones: BuiltInZones {
        names: &[
            "RANGE default",
            "RANGE meta",
            "RANGE liveness",
            "RANGE system",
            "RANGE timeseries",
            "DATABASE system",
            "TABLE system.public.replication_stats",
            "TABLE system.public.replication_constraint_stats",
        ],
        with_five_replicas: &SYSTEM_ZONES,
        exclude_compute: Some("CONFIGURE ZONE = 'constraints: [-role=compute]'"),
    },
    // The defaults of 3.2.1.
    settings: DefaultSettings { defaults: SETTINGS, names: LazyLock::new(|| names(SETTINGS)) },
    has_time_series: true,
};

const SETTINGS: &str = include_str!("kwdb.txt");

/// KWDB's gRPC method paths. The messages are defined in `kwbase/pkg/server/serverpb/admin.proto`
/// of KWDB/KWDB at 2cdb3881.
pub const CALLS: GrpcPaths = GrpcPaths {
    ranges: Some("/kwbase.server.serverpb.Status/Ranges"),
    ..calls!("kwbase.server.serverpb")
};

/// The SQL queries that read a KWDB cluster's status, as observed on 3.2.1.
pub const TABLES: StatusQueries = StatusQueries {
    marks: Some(UpgradeMarks {
        show: QuerySpec {
            text: "SELECT node_id, upgrading FROM kwdb_internal.gossip_liveness ORDER BY node_id",
            columns: &["node_id", "upgrading"],
        },
        set_by: "node upgrade",
        cleared_by: "kwbase start --upgrade-complete",
    }),
    databases: QuerySpec {
        text: "SELECT object_name, statement FROM kwdb_internal.kwdb_object_create_statement \
               ORDER BY object_name",
        columns: &["object_name", "statement"],
    },
    placement: [
        SHARED_TABLES.placement[0],
        QuerySpec {
            text: "SELECT range_id, replicas, database_name FROM kwdb_internal.ranges_no_leases \
                   ORDER BY range_id",
            columns: &["range_id", "replicas", "database_name"],
        },
    ],
    ..SHARED_TABLES
};

const SHARED_TABLES: StatusQueries = tables!("kwdb_internal", "");
