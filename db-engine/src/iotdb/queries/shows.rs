//! The `SHOW` statements that tsinfra uses, with their result columns.
//!
//! The columns were recorded from 2.0.1-beta. The documentation of later releases
//! (apache/iotdb-docs at ec936229, Maintenance-commands) lists the same columns, unless noted.

use crate::statement::QuerySpec;

/// The query for the ID that the cluster got at bootstrap.
pub const CLUSTER_ID: QuerySpec = QuerySpec { text: "SHOW CLUSTERID", columns: &["ClusterId"] };

pub const VERSION: QuerySpec =
    QuerySpec { text: "SHOW VERSION", columns: &["Version", "BuildInfo"] };

/// The query for all registered nodes, ordered by NodeID.
pub const CLUSTER: QuerySpec = QuerySpec {
    text: "SHOW CLUSTER",
    columns: &[
        "NodeID",
        "NodeType",
        "Status",
        "InternalAddress",
        "InternalPort",
        "Version",
        "BuildInfo",
    ],
};

/// [`CLUSTER`] with all ports. The additional ports are strings, which are empty if a node lacks
/// the port.
pub const CLUSTER_DETAILS: QuerySpec = QuerySpec {
    text: "SHOW CLUSTER DETAILS",
    columns: &[
        "NodeID",
        "NodeType",
        "Status",
        "InternalAddress",
        "InternalPort",
        "ConfigConsensusPort",
        "RpcAddress",
        "RpcPort",
        "MppPort",
        "SchemaConsensusPort",
        "DataConsensusPort",
        "Version",
        "BuildInfo",
    ],
};

/// The query for all DataNodes and their replica counts, which include replicas that are being
/// added.
pub const DATA_NODES: QuerySpec = QuerySpec {
    text: "SHOW DATANODES",
    columns: &["NodeID", "Status", "RpcAddress", "RpcPort", "DataRegionNum", "SchemaRegionNum"],
};

pub const CONFIG_NODES: QuerySpec = QuerySpec {
    text: "SHOW CONFIGNODES",
    columns: &["NodeID", "Status", "InternalAddress", "InternalPort", "Role"],
};

/// The query for all region replicas, one per row. According to its documentation, 2.0.10 adds
/// `CompressionRatio`.
pub const REGIONS: QuerySpec = QuerySpec {
    text: "SHOW REGIONS",
    columns: &[
        "RegionId",
        "Type",
        "Status",
        "Database",
        "SeriesSlotNum",
        "TimeSlotNum",
        "DataNodeId",
        "RpcAddress",
        "RpcPort",
        "InternalAddress",
        "Role",
        "CreateTime",
        "TsFileSize",
    ],
};

pub const DATABASES: QuerySpec = QuerySpec {
    text: "SHOW DATABASES",
    columns: &[
        "Database",
        "SchemaReplicationFactor",
        "DataReplicationFactor",
        "TimePartitionOrigin",
        "TimePartitionInterval",
    ],
};

/// [`DATABASES`] in the table dialect. The TTL is a string: milliseconds, or `INF`.
pub const TABLE_DATABASES: QuerySpec = QuerySpec {
    text: "SHOW DATABASES",
    columns: &[
        "Database",
        "TTL(ms)",
        "SchemaReplicationFactor",
        "DataReplicationFactor",
        "TimePartitionInterval",
    ],
};

/// [`DATABASES`] with the current, minimum and maximum numbers of region groups.
pub const DATABASES_DETAILS: QuerySpec = QuerySpec {
    text: "SHOW DATABASES DETAILS",
    columns: &[
        "Database",
        "SchemaReplicationFactor",
        "DataReplicationFactor",
        "TimePartitionOrigin",
        "TimePartitionInterval",
        "SchemaRegionGroupNum",
        "MinSchemaRegionGroupNum",
        "MaxSchemaRegionGroupNum",
        "DataRegionGroupNum",
        "MinDataRegionGroupNum",
        "MaxDataRegionGroupNum",
    ],
};

/// The query for the cluster-wide settings. The values are strings.
pub const VARIABLES: QuerySpec =
    QuerySpec { text: "SHOW VARIABLES", columns: &["Variable", "Value"] };

/// The query for each path's TTL, in milliseconds or `INF`. The longest matching path applies.
pub const ALL_TTL: QuerySpec = QuerySpec { text: "SHOW ALL TTL", columns: &["Device", "TTL(ms)"] };
