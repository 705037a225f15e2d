//! The constants of the KaiwuDB engine, for each dialect.

mod monitoring;

use std::time::Duration;

use crate::cluster::Durability;
use crate::cluster::{KaiwudbVariant, Role};
use crate::engine::SettingSpelling;
use crate::engine::{BootstrapMethod, Rebalancing};
use crate::engine::{CountKind, EngineCount, EngineInfo, EngineTerms, RoleTitle};
use crate::kaiwudb::backup::KwdbBackups;
use crate::kaiwudb::dialect::KaiwudbDialect;
use crate::kaiwudb::releases::KaiwudbReleaseTable;
use crate::kaiwudb::{commands, databases, queries, replicas};
use crate::placement::separation::Separation;
use crate::statement::{Recipient, Statement};

pub(super) const INIT: &str = "init";

const COUNTS: [EngineCount; 1] =
    [EngineCount { kind: CountKind::DataReplicas, key: replicas::REPLICAS, default: |_| 3 }];

const ROLES: [RoleTitle; 3] = [
    RoleTitle::new(Role::Mixed, queries::NODE, ""),
    RoleTitle::new(Role::Compute, queries::NODE, "without data"),
    RoleTitle::new(Role::Storage, queries::NODE, "outside the client Service"),
];
const STORAGE_ROLES: [RoleTitle; 2] = [ROLES[0], ROLES[2]];

pub(super) fn for_dialect(dialect: &'static KaiwudbDialect) -> EngineInfo {
    let releases = KaiwudbReleaseTable::for_variant(dialect.variant);
    let (majority_probe, liveness_probe) = match dialect.direct {
        Some(_) => (queries::STATUS, queries::STATUS),
        None => (commands::CLUSTER_ID, commands::LIVENESS_PROBE),
    };
    EngineInfo {
        terms: &EngineTerms {
            shard: "replica",
            replica: "replica",
            group: "range",
            id_prefix: "range",
            voter: "node",
            compute_member: Some("compute node"),
            time_partition: None,
        },
        roles: if dialect.zones.exclude_compute.is_some() { &ROLES } else { &STORAGE_ROLES },
        max_members: None,
        max_address_length: 253,
        member_ports: &[26257, 27257],
        monitoring: &monitoring::MONITORING,
        memory_use: "increase the memory in `resources`: a node reserves 25% for its cache and another \
                     25% for queries",
        engine_counts: &COUNTS,
        database_keys: &databases::KEYS,
        // KWDB 3.2.1 lost acknowledged rows in power cuts, even with its sync settings.
        durabilities: if matches!(dialect.variant, KaiwudbVariant::Kwdb) {
            &[Durability::Async]
        } else {
            &[]
        },
        dialects: &KaiwudbVariant::ALL,
        insecure_key: Some("insecure"),
        supports_certificates: dialect.direct.is_some(),
        oldest_release: releases.rows.first().map_or(releases.newest, |row| row.since),
        newest_release: releases.newest,
        default_release: releases.tested.unwrap_or(releases.newest),
        image_needs_root: true,
        image_words: &["kwdb", "kaiwudb", "bini", "znbase", "cockroach"],
        known_settings: dialect.settings.names(),
        setting_spelling: SettingSpelling::Exact,
        fixed_settings: &[],
        reserved_settings: &[
            ("version", "use the cluster's `version` key instead"),
            ("cluster.secret", "the database generates this value for each cluster"),
        ],
        has_only_global_settings: true,
        region_limit_setting: None,
        // Without certificates, any password is accepted.
        default_login: ("root", ""),
        // No node is ready before bootstrap, but one must receive `init`.
        responds_before_ready: true,
        runs_commands: dialect.direct.is_none(),
        topology_statements: queries::topology_statements(dialect),
        majority_probe: Statement::read(majority_probe.text),
        liveness_probe: Statement::read(liveness_probe.text),
        bootstrap: BootstrapMethod::Statement {
            statement: Statement { recipient: Recipient::Subject, ..Statement::change(INIT) },
            join_argument: "--join=",
        },
        locality_argument: Some("--locality="),
        // Nodes join through the first members of the mixed pool.
        can_remove_voters: false,
        restart_command: None,
        leader_needs_all_names: false,
        leader_caches_addresses: false,
        rebalancing: Rebalancing::Automatic,
        system_replicas: Some(super::decommission::MIN_SYSTEM_REPLICAS),
        // A draining node retries the update of its liveness record forever (`drainNode` in
        // `pkg/server/drain.go`).
        needs_quorum_to_stop: true,
        max_concurrent_moves: None,
        move_description: "migrates the replica's data to the target member",
        replica_separation: Separation::Members,
        // Measured on 3.2.1: 40 almost empty replicas left a node within 99 s, the last ones 28 s
        // apart.
        empty_move_duration: (Duration::from_secs(1), Duration::from_secs(28)),
        users: (dialect.variant == KaiwudbVariant::Kwdb).then_some(&super::users::KwdbUsers),
        backups: (dialect.variant == KaiwudbVariant::Kwdb).then_some(&KwdbBackups),
        replication: None,
        durability_setting: None,
    }
}
