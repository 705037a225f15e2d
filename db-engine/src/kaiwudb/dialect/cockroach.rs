//! The dialect of CockroachDB 20.1 to 21.2. It is based on the source of cockroachdb/cockroach and
//! has not been run with tsinfra.

use std::sync::LazyLock;

use super::{BuiltInZones, DefaultSettings, DirectAccess, KaiwudbDialect, ServerBinary, names};
use crate::cluster::KaiwudbVariant;
use crate::kaiwudb::replicas::SYSTEM_ZONES;
use crate::statement::QuerySpec;

pub static COCKROACH: KaiwudbDialect = KaiwudbDialect {
    variant: KaiwudbVariant::Cockroach,
    // `cloud/kubernetes/bring-your-own-certs/cockroachdb-statefulset.yaml` at ded16373.
    program: ServerBinary {
        container: "cockroach",
        repository: "docker.io/cockroachdb/cockroach",
        tag_prefix: "v",
        path: "/cockroach/cockroach",
        store: "/cockroach/cockroach-data",
        certificates: "/cockroach/cockroach-certs",
        locality_variable: "POD_LOCALITY",
        skip_key_check_variable: "COCKROACH_SKIP_KEY_PERMISSION_CHECK",
        brpc_port: None,
    },
    // `pkg/server/serverpb/admin.proto` at 000e3782: `DECOMMISSIONING` (20.2 and later) has the
    // same encoding as the older `decommissioning` flag. tsinfra never sends `DECOMMISSIONED`,
    // which is irreversible. The tables are from `pkg/sql/crdb_internal.go` at 25cf8e04.
    direct: Some(DirectAccess {
        calls: calls!("cockroach.server.serverpb"),
        tables: tables!(
            "crdb_internal",
            " AND variable NOT LIKE '%secret' AND variable != 'enterprise.license'"
        ),
    }),
    // `pkg/sql/catalog/bootstrap/metadata.go` at 008a5f49.
    zones: BuiltInZones {
        names: &[
            "RANGE default",
            "RANGE meta",
            "RANGE liveness",
            "RANGE system",
            "DATABASE system",
            "TABLE system.public.replication_stats",
            "TABLE system.public.replication_constraint_stats",
        ],
        with_five_replicas: &SYSTEM_ZONES,
        exclude_compute: Some("CONFIGURE ZONE USING constraints = '[-role=compute]'"),
    },
    // Some of the settings that have the same default in `docs/generated/settings/settings.html` at
    // 0017b1c2 (before 20.1) and at 02a40378 (after 21.2).
    settings: DefaultSettings { defaults: SETTINGS, names: LazyLock::new(|| names(SETTINGS)) },
    has_time_series: false,
};

const SETTINGS: &str = include_str!("cockroach.txt");
