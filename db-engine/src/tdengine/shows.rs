//! The queries that tsinfra uses, with their result columns.
//!
//! The columns were recorded from TSDB-OSS 3.3.7.5. They vary between releases, so each is found by
//! name.

pub use crate::statement::QuerySpec;

/// The query for the ID that the cluster got at bootstrap, and for its edition (the `version`
/// column).
pub const CLUSTER: QuerySpec = QuerySpec {
    text: "SELECT * FROM information_schema.ins_cluster",
    columns: &["id", "name", "uptime", "create_time", "version", "expire_time"],
};

/// The query for the release of the responding server.
pub const VERSION: QuerySpec =
    QuerySpec { text: "SELECT server_version()", columns: &["server_version()"] };

pub const DNODES: QuerySpec = QuerySpec {
    text: "SELECT * FROM information_schema.ins_dnodes",
    columns: &[
        "id",
        "endpoint",
        "vnodes",
        "support_vnodes",
        "status",
        "create_time",
        "reboot_time",
        "note",
    ],
};

/// The query for all mnodes, each identified by its dnode's ID and endpoint.
pub const MNODES: QuerySpec = QuerySpec {
    text: "SELECT * FROM information_schema.ins_mnodes",
    columns: &["id", "endpoint", "role", "status", "create_time", "role_time"],
};

/// The query for all databases, including the two system databases.
pub const DATABASES: QuerySpec = QuerySpec {
    text: "SELECT * FROM information_schema.ins_databases",
    columns: &[
        "name",
        "create_time",
        "vgroups",
        "ntables",
        "replica",
        "strict",
        "duration",
        "keep",
        "buffer",
        "pagesize",
        "pages",
        "minrows",
        "maxrows",
        "comp",
        "precision",
        "status",
        "retentions",
        "single_stable",
        "cachemodel",
        "cachesize",
        "wal_level",
        "wal_fsync_period",
        "wal_retention_period",
        "wal_retention_size",
        "stt_trigger",
        "table_prefix",
        "table_suffix",
        "tsdb_pagesize",
        "keep_time_offset",
        "ss_chunkpages",
        "ss_keeplocal",
        "ss_compact",
        "with_arbitrator",
        "encrypt_algorithm",
        "compact_interval",
        "compact_time_range",
        "compact_time_offset",
    ],
};

/// The query for the running mnode transactions. While one is running, most other changes are
/// refused.
pub const TRANSACTIONS: QuerySpec = QuerySpec {
    text: "SELECT * FROM performance_schema.perf_trans",
    columns: &[
        "id",
        "create_time",
        "stage",
        "oper",
        "db",
        "stable",
        "killable",
        "failed_times",
        "last_exec_time",
        "last_action_info",
    ],
};

/// The query for all vgroups. Each result row has columns for four vnodes; the fourth is used only
/// during a move.
pub const VGROUPS: QuerySpec = QuerySpec {
    text: "SELECT * FROM information_schema.ins_vgroups",
    columns: &[
        "vgroup_id",
        "db_name",
        "tables",
        "v1_dnode",
        "v1_status",
        "v1_applied/committed",
        "v2_dnode",
        "v2_status",
        "v2_applied/committed",
        "v3_dnode",
        "v3_status",
        "v3_applied/committed",
        "v4_dnode",
        "v4_status",
        "v4_applied/committed",
        "cacheload",
        "cacheelements",
        "tsma",
        "mount_vgroup_id",
    ],
};

/// The query for all vnodes, each with its dnode's ID.
pub const VNODES: QuerySpec = QuerySpec {
    text: "SELECT * FROM information_schema.ins_vnodes",
    columns: &[
        "dnode_id",
        "vgroup_id",
        "db_name",
        "status",
        "role_time",
        "start_time",
        "restored",
        "apply_finish_time",
        "unapplied",
        "buffer_segment_used",
        "buffer_segment_size",
    ],
};

/// The query for each vgroup's disk usage in KiB. The value is the size of one replica, not the sum
/// of all replicas.
pub const DISK_USAGE: QuerySpec = QuerySpec {
    text: "SELECT * FROM information_schema.ins_disk_usage",
    columns: &[
        "db_name",
        "vgroup_id",
        "wal",
        "data1",
        "data2",
        "data3",
        "cache_rdb",
        "table_meta",
        "ss",
        "raw_data",
    ],
};

/// The query for all qnodes, each identified by its dnode's ID and endpoint.
pub const QNODES: QuerySpec = QuerySpec {
    text: "SELECT * FROM information_schema.ins_qnodes",
    columns: &["id", "endpoint", "create_time"],
};

/// The query for all snodes. Releases before 3.3.7.0 have only the first three columns.
pub const SNODES: QuerySpec = QuerySpec {
    text: "SELECT * FROM information_schema.ins_snodes",
    columns: &["id", "endpoint", "create_time", "replicaId", "asReplicaOf"],
};

/// The query for the streams. Recorded from 3.3.6.6.
pub const STREAMS: QuerySpec = QuerySpec {
    text: "SELECT stream_name FROM information_schema.ins_streams",
    columns: &["stream_name"],
};

/// The query for the tasks of the streams. Recorded from 3.3.6.6.
pub const STREAM_TASKS: QuerySpec = QuerySpec {
    text: "SELECT stream_name, node_type, node_id, `level`, status FROM \
           information_schema.ins_stream_tasks",
    columns: &["stream_name", "node_type", "node_id", "level", "status"],
};

/// The query for the TSMAs (precomputed aggregates). Recorded from 3.3.6.6.
pub const TSMAS: QuerySpec = QuerySpec {
    text: "SELECT tsma_name, db_name, stream_name FROM information_schema.ins_tsmas",
    columns: &["tsma_name", "db_name", "stream_name"],
};

/// The query for the global settings, as the mnodes store them.
pub const VARIABLES: QuerySpec =
    QuerySpec { text: "SHOW VARIABLES", columns: &["name", "value", "scope", "category", "info"] };
