//! The dialect of ZNBase, which derives from CockroachDB 19.1. It is based on the source of
//! Yangjxxxxx/ZNBase at dcf993b7 and has not been run with tsinfra.

use std::sync::LazyLock;

use super::{
    BuiltInZones, DefaultSettings, DirectAccess, KaiwudbDialect, ServerBinary, StatusQueries, names,
};
use crate::cluster::KaiwudbVariant;
use crate::statement::QuerySpec;

pub static ZNBASE: KaiwudbDialect = KaiwudbDialect {
    variant: KaiwudbVariant::Znbase,
    // From `build/deploy/Dockerfile` and `cloud/kubernetes/inspurclouddb-statefulset-secure.yaml`,
    // which also has the tag.
    program: ServerBinary {
        container: "znbase",
        repository: "docker.io/znbasedb/znbase",
        tag_prefix: "v",
        path: "/znbase/znbase",
        store: "/znbase/znbase-data",
        certificates: "/znbase/znbase-certs",
        locality_variable: "POD_LOCALITY",
        skip_key_check_variable: "ZNBASE_SKIP_KEY_PERMISSION_CHECK",
        brpc_port: None,
    },
    direct: Some(DirectAccess { calls: calls!("znbase.server.serverpb"), tables: TABLES }),
    zones: ZONES,
    // From `docs/generated/settings/settings.html`, without the enum settings that it shows as
    // numbers.
    settings: DefaultSettings { defaults: SETTINGS, names: LazyLock::new(|| names(SETTINGS)) },
    has_time_series: false,
};

/// ZNBase's status queries (`pkg/sql/znbasedb_internal.go`). Localities are JSON, and zones are
/// `ALTER` statements.
const TABLES: StatusQueries = StatusQueries {
    nodes: QuerySpec {
        text: "SELECT node_id, advertise_address, build_tag, started_at, coalesce('role=' || \
               (locality->>'role'), '') AS locality FROM zbdb_internal.gossip_nodes ORDER BY \
               node_id",
        columns: &["node_id", "advertise_address", "build_tag", "started_at", "locality"],
    },
    zones: QuerySpec {
        text: "SELECT config_sql FROM zbdb_internal.zones WHERE config_sql IS NOT NULL ORDER BY \
               config_sql",
        columns: &["config_sql"],
    },
    ..tables!("zbdb_internal", " AND variable NOT LIKE '%.password'")
};

/// ZNBase's built-in zones, from `addSystemDatabaseToSchema` in `pkg/sql/sqlbase/system.go` and
/// `pkg/sql/set_zone_config.go`.
pub(super) const ZONES: BuiltInZones = BuiltInZones {
    names: &[
        "RANGE default",
        "RANGE meta",
        "RANGE liveness",
        "RANGE system",
        "DATABASE system",
        "TABLE system.public.jobs",
    ],
    with_five_replicas: &[
        "RANGE meta",
        "RANGE liveness",
        "RANGE system",
        "DATABASE system",
        "TABLE system.public.jobs",
    ],
    exclude_compute: Some("CONFIGURE ZONE USING constraints = '[-role=compute]'"),
};

const SETTINGS: &str = include_str!("znbase.txt");
