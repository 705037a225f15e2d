//! The constants of the IoTDB engine.

mod monitoring;

use std::sync::LazyLock;
use std::time::Duration;

use crate::cluster::Durability;
use crate::cluster::Role;
use crate::engine::{BootstrapMethod, Rebalancing};
use crate::engine::{CountKey, CountKind, EngineCount, EngineInfo, EngineTerms, RoleTitle};
use crate::iotdb::{Iotdb, databases, queries, releases, replication, settings};
use crate::placement::separation::Separation;
use crate::statement::Statement;

const REPLICAS_HELP: &str = "set the number of replicas of each region, typically 1 to 3";

/// The stack keys for the schema and data replication factors. The factors are fixed at bootstrap,
/// so their defaults must not depend on the number of members, which a scale-out changes.
const COUNTS: [EngineCount; 2] = [
    EngineCount {
        kind: CountKind::SchemaReplicas,
        key: CountKey {
            name: "schema_replication",
            min: 1,
            max: None,
            range: REPLICAS_HELP,
            odd: None,
        },
        // Three replicas tolerate the loss of one.
        default: |_| 3,
    },
    EngineCount {
        kind: CountKind::DataReplicas,
        key: CountKey {
            name: "data_replication",
            min: 1,
            max: None,
            range: REPLICAS_HELP,
            odd: None,
        },
        // Each replica costs a full copy on disk.
        default: |_| 2,
    },
];

/// IoTDB's name for each member role. IoTDB has no role, tag or weight for DataNodes, so tsinfra
/// emulates the compute and storage roles. A compute node is a ReadOnly DataNode, which is assigned
/// no regions but still accepts reads and writes.
const ROLES: [RoleTitle; 4] = [
    RoleTitle::new(Role::Control, "ConfigNode", ""),
    RoleTitle::new(Role::Mixed, "DataNode", ""),
    RoleTitle::new(Role::Compute, "DataNode", "without regions, ReadOnly"),
    RoleTitle::new(Role::Storage, "DataNode", "outside the client Service"),
];

pub(super) static INFO: LazyLock<EngineInfo> = LazyLock::new(|| EngineInfo {
    terms: &EngineTerms {
        shard: "region",
        replica: "region replica",
        group: "region group",
        id_prefix: "region",
        voter: "ConfigNode",
        compute_member: Some("ReadOnly DataNode"),
        time_partition: Some("week"),
    },
    roles: &ROLES,
    // The REST service returns at most this many rows of `SHOW CLUSTER`
    // (`rest_query_default_row_size_limit`).
    max_members: Some(10_000),
    max_address_length: 253,
    member_ports: &[10710, 10720, 10730, 10740, 10750, 10760],
    monitoring: &monitoring::MONITORING,
    memory_use: "increase the memory in `resources`: it must cover the Java heap, direct memory and JVM \
                 overhead",
    engine_counts: &COUNTS,
    database_keys: &databases::KEYS,
    durabilities: &Durability::ALL,
    dialects: &[],
    insecure_key: None,
    supports_certificates: true,
    oldest_release: releases::V1_3_0.since,
    newest_release: releases::NEWEST,
    default_release: releases::NEWEST,
    image_needs_root: false,
    image_words: &["iotdb"],
    known_settings: settings::KNOWN,
    setting_spelling: settings::SPELLING,
    fixed_settings: settings::FIXED,
    reserved_settings: settings::RESERVED,
    has_only_global_settings: false,
    region_limit_setting: None,
    default_login: ("root", "root"),
    responds_before_ready: false,
    runs_commands: false,
    topology_statements: queries::topology_statements(),
    majority_probe: Statement::read(queries::CLUSTER.text),
    liveness_probe: Statement::read(queries::CLUSTER.text),
    bootstrap: BootstrapMethod::MovableSeed { seed_variable: "cn_seed_config_node" },
    locality_argument: None,
    can_remove_voters: true,
    restart_command: None,
    leader_needs_all_names: false,
    leader_caches_addresses: true,
    rebalancing: Rebalancing::Planned,
    system_replicas: None,
    needs_quorum_to_stop: false,
    // Recorded with 2.0.7: a DataNode removal migrated five regions concurrently, in 26 s.
    max_concurrent_moves: Some(4),
    move_description: "migrates the replica's data to the target member",
    // `GreedyCopySetRegionGroupAllocator` (apache/iotdb at 539c8dc8) balances region counts over
    // the DataNodes that hold no replica of the group. It ignores hosts, zones and the free disk
    // space that is passed to it.
    replica_separation: Separation::Members,
    // Recorded with 2.0.1-beta: 4 to 9 s for a schema region, 20 to 31 s for a data region.
    empty_move_duration: (Duration::from_secs(4), Duration::from_secs(30)),
    users: Some(&super::users::IotdbUsers),
    backups: Some(&Iotdb),
    replication: Some(&Iotdb),
    durability_setting: Some(replication::WAL_MODE),
});
