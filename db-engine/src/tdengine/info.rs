//! The constants of the TDengine engine.

use std::sync::LazyLock;
use std::time::Duration;

use crate::cluster::Durability;
use crate::cluster::Role;
use crate::engine::{
    Alert, CountKey, CountKind, DatabaseKeys, EngineCount, EngineInfo, EngineTerms, Exporter,
    Monitoring, Panel, RoleTitle,
};
use crate::engine::{BootstrapMethod, Rebalancing};
use crate::placement::separation::Separation;
use crate::statement::Statement;
use crate::tdengine::{
    backup, keeper, lifecycle, options, queries, releases, settings, shows, workload,
};

/// The number of mnodes that tolerates one failure. It is also TDengine's maximum.
const MNODES: u32 = 3;

const COUNTS: [EngineCount; 1] = [EngineCount {
    kind: CountKind::Voters,
    key: CountKey {
        name: "mnodes",
        min: 1,
        max: Some(MNODES),
        range: "TDengine supports at most 3 mnodes",
        odd: Some((
            "odd",
            "set `mnodes` to 1 or 3. Mnodes need a quorum, so two tolerate no more failures than \
             one",
        )),
    },
    default: |seed_pool_size| if seed_pool_size < MNODES { 1 } else { MNODES },
}];

const DATABASE: DatabaseKeys = DatabaseKeys {
    replicas: Some(CountKey {
        name: "replica",
        min: 1,
        max: Some(3),
        range: "TDengine supports 1 or 3 replicas per database",
        odd: Some((
            "1 or 3",
            "use 1 or 3. Two replicas require the enterprise edition and an arbitrator",
        )),
    }),
    inherits_replicas: false,
    groups: Some(CountKey {
        name: "vgroups",
        min: 1,
        // A higher value is assumed to be a typo.
        max: Some(4096),
        range: "set the number of vgroups (shards) in the database",
        odd: None,
    }),
    retention_key: Some("keep"),
    retention_days: (1, 365_000),
    retention_is_retroactive: true,
    relational: None,
    max_name_length: 64,
    reserved_names: &["information_schema", "performance_schema", "log", "audit"],
    check_path: None,
    options: &options::OPTIONS,
    unsupported_options: &options::UNSUPPORTED,
    check: options::check,
};

/// Every role runs a dnode. Roles differ in `supportVnodes`, which decides if a dnode stores data;
/// mnodes are created by SQL.
const ROLES: [RoleTitle; 4] = [
    RoleTitle::new(Role::Control, "dnode", "without vnodes, reserved for an mnode"),
    RoleTitle::new(Role::Mixed, "dnode", ""),
    RoleTitle::new(Role::Compute, "dnode", "without vnodes"),
    RoleTitle::new(Role::Storage, "dnode", "outside the client Service"),
];

pub(super) static INFO: LazyLock<EngineInfo> = LazyLock::new(|| EngineInfo {
    terms: &EngineTerms {
        shard: "vnode",
        replica: "vnode",
        group: "vgroup",
        id_prefix: "vgroup",
        voter: "mnode",
        compute_member: Some("qnode"),
        time_partition: None,
    },
    roles: &ROLES,
    max_members: None,
    // taosd 3.3.7.5 exits immediately if its address is longer: "length should be less than 128".
    max_address_length: 127,
    // A new member probes the taosAdapters of the seed nodes.
    member_ports: &[workload::SERVER_PORT, workload::REST_PORT],
    monitoring: &MONITORING,
    memory_use: "increase the memory in `resources`: it must cover taosd, taosAdapter and every vnode",
    engine_counts: &COUNTS,
    database_keys: &DATABASE,
    durabilities: &Durability::ALL,
    dialects: &[],
    insecure_key: None,
    supports_certificates: true,
    oldest_release: releases::RELEASES[0].since,
    newest_release: releases::NEWEST,
    default_release: releases::DEFAULT,
    image_needs_root: true,
    image_words: &["tdengine"],
    known_settings: settings::KNOWN,
    // `cfgGetItem` compares names case-insensitively (taosdata/TDengine,
    // `source/util/src/tconfig.c`).
    setting_spelling: settings::SPELLING,
    fixed_settings: settings::FIXED,
    reserved_settings: settings::RESERVED,
    has_only_global_settings: false,
    region_limit_setting: Some(settings::SUPPORT_VNODES),
    default_login: ("root", "taosdata"),
    responds_before_ready: false,
    runs_commands: false,
    topology_statements: queries::topology_statements(),
    majority_probe: Statement::read(shows::CLUSTER.text),
    liveness_probe: Statement::read(shows::CLUSTER.text),
    bootstrap: BootstrapMethod::FixedSeed {
        seed_variable: workload::FIRST_ENDPOINT,
        cluster_id_variable: workload::CLUSTER_ID,
    },
    locality_argument: None,
    can_remove_voters: false,
    restart_command: Some(lifecycle::restart_command()),
    leader_needs_all_names: true,
    leader_caches_addresses: false,
    rebalancing: Rebalancing::Planned,
    system_replicas: None,
    needs_quorum_to_stop: false,
    max_concurrent_moves: None,
    // The downtime and the duration of a move were observed on 3.3.6.6 to 3.3.7.5.
    move_description: "downtime: reads and writes to this vgroup fail during the move and for up \
                       to 20s afterwards",
    replica_separation: Separation::Members,
    empty_move_duration: (Duration::from_secs(19), Duration::from_secs(44)),
    users: Some(&super::users::TdengineUsers),
    backups: Some(&backup::TdengineBackups),
    replication: None,
    durability_setting: None,
});

/// taosAdapter's Prometheus endpoint, which is always on. taosd has no endpoint of its own.
static MONITORING: Monitoring = Monitoring {
    exporter: |_, _| {
        let settings = Vec::new();
        Ok(Exporter {
            port: workload::REST_PORT,
            path: "/metrics",
            uses_certificates: false,
            settings,
        })
    },
    // taosAdapter compresses the page twice: https://github.com/taosdata/TDengine/issues/31299.
    limitation: Some(
        "Prometheus cannot parse taosAdapter's metrics, and reports every member as down, unless \
         you use `annotations` and a scrape job with `enable_compression: false`. Those metrics \
         also omit dnodes, mnodes, vgroups and disks. Set `metrics.keeper = true`.",
    ),
    collector: Some(&keeper::KEEPER),
    alerts: &[Alert {
        name: "TDengineAdapterMemoryHigh",
        // `taosadapter_system_mem_percent` is relative to the node's memory (taosdata/taosadapter,
        // `tools/monitor/collect.go`).
        query: "max by (pod) (process_resident_memory_bytes{MEMBERS}) > MEMORY_LIMIT / 2",
        minutes: 10,
        is_critical: false,
        description: "taosAdapter in {{ $labels.pod }} uses more than 50% of the memory limit, \
                      and taosd needs the rest. Increase `resources.memory`.",
    }],
    panels: &[
        Panel::new(
            "taosAdapter CPU",
            "max by (pod) (taosadapter_system_cpu_percent{MEMBERS})",
            "{{pod}}",
            "percent",
        ),
        Panel::new(
            "taosAdapter memory",
            "max by (pod) (process_resident_memory_bytes{MEMBERS})",
            "{{pod}}",
            "bytes",
        ),
    ],
};
