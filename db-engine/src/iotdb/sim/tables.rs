//! The query results of a simulated cluster, with the recorded columns, order and JSON types.

use serde_json::{Value, json};

use super::member::{IotdbNode, MemberKind, RUNNING, status};
use super::{IotdbSim, regions};
use crate::iotdb::queries;
use crate::statement::{QuerySpec, ResultTable, SqlDialect};

/// Returns whether a statement, normalized to upper case and single spaces, is a simulated query.
pub(super) fn is_query(dialect: SqlDialect, upper: &str) -> bool {
    match dialect {
        SqlDialect::Standard => {
            upper == queries::VERSION.text
                || find(upper).is_some()
                || parse_node_filter(upper).is_some()
        }
        SqlDialect::TableModel
            if [queries::TABLE_DATABASES, queries::DATABASES_DETAILS, queries::VERSION]
                .iter()
                .any(|query| query.text == upper) =>
        {
            true
        }
        // The other database queries have different columns in this dialect, and tsinfra does not
        // use them.
        SqlDialect::TableModel => find(upper).is_some_and(|(show, _)| !lists_databases(&show)),
    }
}

fn lists_databases(show: &QuerySpec) -> bool {
    [queries::DATABASES, queries::DATABASES_DETAILS, queries::ALL_TTL].contains(show)
}

/// Returns whether a database belongs to the data model of `dialect`.
fn is_shown(dialect: SqlDialect, database: &str) -> bool {
    let is_tree_model = database == "root" || database.starts_with("root.");
    is_tree_model == dialect.is_default()
}

/// Returns the result of a query, or `None` if the query is not simulated.
pub(super) fn table(
    sim: &IotdbSim,
    dialect: SqlDialect,
    upper: &str,
    now_ms: u64,
) -> Option<ResultTable> {
    if !is_query(dialect, upper) {
        return None;
    }
    if !dialect.is_default() && upper == queries::TABLE_DATABASES.text {
        return Some(queries::TABLE_DATABASES.table(super::databases::table_databases(sim)));
    }
    if !dialect.is_default() && upper == queries::DATABASES_DETAILS.text {
        return Some(table_details(sim));
    }
    let (show, mut rows) = match parse_node_filter(upper) {
        Some(nodes) => (queries::REGIONS, regions::rows(sim, now_ms, &[true, false], Some(&nodes))),
        None => find(upper).map(|(show, rows)| (show, rows(sim, now_ms)))?,
    };
    if let Some(at) = show.columns.iter().position(|column| *column == "Database") {
        rows.retain(|row| row[at].as_str().is_some_and(|database| is_shown(dialect, database)));
    }
    Some(show.table(rows))
}

/// Returns the columns of the table dialect's `SHOW DATABASES DETAILS` that tsinfra reads.
fn table_details(sim: &IotdbSim) -> ResultTable {
    let mut table = queries::TABLE_DATABASES.table(super::databases::table_databases(sim));
    table.columns.push("MaxDataRegionGroupNum".to_owned());
    for row in &mut table.rows {
        let index = sim.databases.iter().position(|name| row[0] == name.as_str());
        row.push(json!(index.map(|index| sim.group_count(index))));
    }
    table
}

fn parse_node_filter(upper: &str) -> Option<Vec<i64>> {
    let ids = upper.strip_prefix("SHOW REGIONS ON NODEID ")?;
    ids.split(',').map(|id| id.trim().parse().ok()).collect()
}

type IotdbRow = Vec<Value>;
type IotdbRowsFn = fn(&IotdbSim, u64) -> Vec<IotdbRow>;

fn find(upper: &str) -> Option<(QuerySpec, IotdbRowsFn)> {
    const ALL: [(QuerySpec, IotdbRowsFn); 10] = [
        (queries::CLUSTER_ID, cluster_id),
        (queries::CLUSTER, cluster),
        (queries::CLUSTER_DETAILS, cluster_details),
        (queries::DATA_NODES, data_nodes),
        (queries::CONFIG_NODES, config_nodes),
        (queries::REGIONS, all_regions),
        (queries::DATABASES, databases),
        (queries::DATABASES_DETAILS, databases_details),
        (queries::VARIABLES, variables),
        (queries::ALL_TTL, super::databases::rules),
    ];
    match upper {
        "SHOW DATA REGIONS" => Some((queries::REGIONS, data_regions)),
        "SHOW SCHEMA REGIONS" => Some((queries::REGIONS, schema_regions)),
        _ => ALL.into_iter().find(|(show, _)| show.text == upper),
    }
}

fn cluster_id(sim: &IotdbSim, _: u64) -> Vec<IotdbRow> {
    vec![vec![json!(sim.bootstrap.cluster_id)]]
}

/// Returns the result of `SHOW VERSION`, which a DataNode answers locally.
pub(super) fn version(sim: &IotdbSim, version: &str) -> ResultTable {
    queries::VERSION.table(vec![version_columns(sim, version)])
}

fn version_columns(sim: &IotdbSim, version: &str) -> IotdbRow {
    vec![json!(version), json!(sim.bootstrap.build_info)]
}

fn cluster(sim: &IotdbSim, now_ms: u64) -> Vec<IotdbRow> {
    let row = |(&id, node): (&i64, &IotdbNode)| {
        let mut row = node_columns(sim, id, node, now_ms);
        row.extend(version_columns(sim, sim.version_of(Some(node))));
        row
    };
    sim.nodes.iter().map(row).collect()
}

fn cluster_details(sim: &IotdbSim, now_ms: u64) -> Vec<IotdbRow> {
    let row = |(&id, node): (&i64, &IotdbNode)| {
        let ports = node.ports;
        // The additional ports are strings, which are empty if the node type lacks the port.
        let extra_ports = match node.kind {
            MemberKind::ConfigNode => {
                let empty = String::new;
                [ports.consensus.to_string(), empty(), empty(), empty(), empty(), empty()]
            }
            MemberKind::DataNode => [
                String::new(),
                node.address.clone(),
                ports.rpc.to_string(),
                ports.exchange.to_string(),
                ports.schema.to_string(),
                ports.data.to_string(),
            ],
        };
        let mut row = node_columns(sim, id, node, now_ms);
        row.extend(extra_ports.map(Value::String));
        row.extend(version_columns(sim, sim.version_of(Some(node))));
        row
    };
    sim.nodes.iter().map(row).collect()
}

/// Heartbeats check only the address, so the seed node of a second cluster responds to them in
/// place of the lost ConfigNode (observed with 2.0.12).
fn listed_status(sim: &IotdbSim, id: i64, node: &IotdbNode, now_ms: u64) -> &'static str {
    let second = sim.second_cluster.as_ref().filter(|_| node.kind == MemberKind::ConfigNode);
    match second.and_then(|second| second.nodes.find_by_address(&node.address)) {
        Some((_, successor)) if successor.up => RUNNING,
        _ => status(id, node, now_ms),
    }
}

/// Returns the first five columns of `SHOW CLUSTER` and `SHOW CLUSTER DETAILS`.
fn node_columns(sim: &IotdbSim, id: i64, node: &IotdbNode, now_ms: u64) -> IotdbRow {
    vec![
        json!(id),
        json!(node.kind.name()),
        json!(listed_status(sim, id, node, now_ms)),
        json!(node.address),
        json!(node.ports.internal),
    ]
}

fn data_nodes(sim: &IotdbSim, now_ms: u64) -> Vec<IotdbRow> {
    let row = |((&id, node), (schema, data)): ((&i64, &IotdbNode), (u64, u64))| {
        vec![
            json!(id),
            json!(listed_status(sim, id, node, now_ms)),
            json!(node.address),
            json!(node.ports.rpc),
            json!(data),
            json!(schema),
        ]
    };
    let data_nodes = || sim.nodes.iter().filter(|(_, node)| node.kind == MemberKind::DataNode);
    let ids: Vec<i64> = data_nodes().map(|(id, _)| *id).collect();
    data_nodes().zip(sim.regions.counts(&ids)).map(row).collect()
}

fn config_nodes(sim: &IotdbSim, now_ms: u64) -> Vec<IotdbRow> {
    let leader = sim.leader(now_ms);
    let row = |(id, node): (i64, &IotdbNode)| {
        vec![
            json!(id),
            json!(listed_status(sim, id, node, now_ms)),
            json!(node.address),
            json!(node.ports.internal),
            json!(if Some(id) == leader { "Leader" } else { "Follower" }),
        ]
    };
    sim.nodes.config_nodes().map(row).collect()
}

fn all_regions(sim: &IotdbSim, now_ms: u64) -> Vec<IotdbRow> {
    regions::rows(sim, now_ms, &[true, false], None)
}

fn data_regions(sim: &IotdbSim, now_ms: u64) -> Vec<IotdbRow> {
    regions::rows(sim, now_ms, &[false], None)
}

fn schema_regions(sim: &IotdbSim, now_ms: u64) -> Vec<IotdbRow> {
    regions::rows(sim, now_ms, &[true], None)
}

fn databases(sim: &IotdbSim, _: u64) -> Vec<IotdbRow> {
    let bootstrap = &sim.bootstrap;
    let (schema, data) = (bootstrap.schema_replication, bootstrap.data_replication);
    let row =
        |name: &String| vec![json!(name), json!(schema), json!(data), json!(0), json!(604_800_000)];
    sim.databases.iter().map(row).collect()
}

/// The rows of `SHOW DATABASES DETAILS`. An empty database has no region groups, and limits of 1
/// schema and 2 data groups.
fn databases_details(sim: &IotdbSim, now_ms: u64) -> Vec<IotdbRow> {
    let mut rows = databases(sim, now_ms);
    for (index, row) in rows.iter_mut().enumerate() {
        let (schema, data) = sim.regions.group_counts(index);
        let (min_groups, max_groups) =
            (sim.group_counts.get(&sim.databases[index]), sim.group_count(index));
        let min_groups = min_groups.copied().unwrap_or(2);
        row.extend(
            [schema, 1, schema.max(1), data, min_groups, max_groups].map(|number| json!(number)),
        );
    }
    rows
}

fn variables(sim: &IotdbSim, _: u64) -> Vec<IotdbRow> {
    let bootstrap = &sim.bootstrap;
    let data = bootstrap.data_replication.to_string();
    let schema = bootstrap.schema_replication.to_string();
    let ratis = "org.apache.iotdb.consensus.ratis.RatisConsensus";
    let hash = "org.apache.iotdb.commons.partition.executor.hash.BKDRHashExecutor";
    let row = |(name, value): (&str, &str)| vec![json!(name), json!(value)];
    [
        ("ClusterName", bootstrap.cluster_name.as_str()),
        ("DataReplicationFactor", &data),
        ("SchemaReplicationFactor", &schema),
        ("DataRegionConsensusProtocolClass", "org.apache.iotdb.consensus.iot.IoTConsensus"),
        ("SchemaRegionConsensusProtocolClass", ratis),
        ("ConfigNodeConsensusProtocolClass", ratis),
        ("TimePartitionOrigin", "0"),
        ("TimePartitionInterval", "604800000"),
        ("ReadConsistencyLevel", "strong"),
        ("SchemaRegionPerDataNode", "1"),
        ("DataRegionPerDataNode", "0"),
        ("SeriesSlotNum", "1000"),
        ("SeriesSlotExecutorClass", hash),
        ("DiskSpaceWarningThreshold", "0.05"),
        ("TimestampPrecision", "ms"),
    ]
    .map(row)
    .into()
}
