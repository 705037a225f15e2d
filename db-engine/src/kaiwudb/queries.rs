//! The queries that read KaiwuDB's topology, and the parsing of their results.
//!
//! Observed on 3.2.1:
//! - Before bootstrap, SQL hangs but gRPC responds immediately, so the gRPC call goes first.
//! - Every node reports the liveness and address of all nodes.
//! - Replica counts must come from the range index. Gossip reported 0 for a killed node that still
//!   had 26.
//! - A node that starts on an empty store is a new node at the same address.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use serde_json::Value;

use crate::engine::{MemberState, ResponseError, Topology, TopologyMember, host};
use crate::kaiwudb::dialect::{KaiwudbDialect, StatusQueries, UpgradeMarks};
use crate::kaiwudb::rpc::COLUMNS;
use crate::kaiwudb::zones::Zone;
use crate::kaiwudb::{commands, compute, databases, nodes, pools, replicas, split};
use crate::rows::Rows;
use crate::statement::{Answer, QuerySpec, Statement};
use crate::topology::Predecessor;

/// KaiwuDB's term for a member. KaiwuDB has only one kind of member.
pub const NODE: &str = "node";

/// The error that a node returns before bootstrap.
pub const WAITS_FOR_INIT: &str = "node waiting for init";

/// The command that lists all nodes, each with its replica count.
pub const STATUS: QuerySpec = QuerySpec { text: "node status", columns: &COLUMNS };

/// The topology queries, which any node can answer.
pub fn topology_statements(dialect: &KaiwudbDialect) -> Vec<Statement> {
    let read = |show: QuerySpec| Statement::read(show.text);
    match &dialect.direct {
        Some(direct) => iter::once(STATUS).chain(direct.tables.all()).map(read).collect(),
        None => commands::TOPOLOGY_QUERIES.map(read).into(),
    }
}

/// The parsed query results, in a form that is common to all dialects.
pub(super) struct KaiwudbStatus<'a> {
    pub(super) cluster_id: String,
    pub(super) members: BTreeMap<String, TopologyMember>,
    /// Decommissioned nodes that are running.
    pub(super) decommissioned: BTreeMap<String, i64>,
    pub(super) predecessors: BTreeMap<String, Predecessor>,
    pub(super) version: String,
    pub(super) out_of_sync: Vec<String>,
    pub(super) localities: BTreeMap<String, String>,
    pub(super) health: RangeHealth,
    /// The number of ranges for each replica count, including replicas that are not live.
    pub(super) replica_histogram: Vec<(u64, u64)>,
    pub(super) zones: Vec<Zone<'a>>,
    pub(super) settings: Rows<'a>,
    pub(super) databases: Rows<'a>,
}

pub(super) struct RangeHealth {
    pub(super) unavailable: u64,
    pub(super) underreplicated: u64,
    /// Whether some metrics predate the latest node start.
    pub(super) is_outdated: bool,
    /// The bytes of all replicas on live nodes, or 0 if the nodes do not report them.
    pub(super) stored: u64,
    /// The same bytes for each live node, by ID. Empty if the nodes do not report them.
    pub(super) stored_by_node: BTreeMap<i64, u64>,
}

/// Parses the responses to [`topology_statements`], which must be in the same order.
///
/// # Errors
/// [`ResponseError`] if a response is an error, missing or malformed.
pub fn read(dialect: &KaiwudbDialect, answers: &[Answer]) -> Result<Topology, ResponseError> {
    if let Some(Answer::Refused { code, message }) = answers.last()
        && message.contains(WAITS_FOR_INIT)
    {
        // The later queries were not sent. This error is more useful than their missing responses.
        let query = topology_statements(dialect).into_iter().nth(answers.len() - 1);
        let statement = query.map_or_else(String::new, |query| query.text);
        return Err(ResponseError::Refused { statement, code: *code, message: message.clone() });
    }
    let status = match &dialect.direct {
        Some(direct) => read_direct(&direct.tables, answers)?,
        None => commands::read(answers)?,
    };
    let KaiwudbStatus { members, localities, health, .. } = status;
    let wanted = replicas::from_zones(&status.zones);
    let open_zones = compute::unconstrained_zones(dialect, &status.version, &status.zones);
    let excluded = localities
        .iter()
        .filter(|(_, locality)| *locality == compute::LOCALITY && open_zones.is_empty());
    let compute_members: BTreeSet<String> = excluded.map(|(address, _)| address.clone()).collect();
    let accepts_replicas = |(address, member): &(&String, &TopologyMember)| {
        member.state != MemberState::Leaving && !compute_members.contains(*address)
    };
    let storage_nodes = members.iter().filter(accepts_replicas).count();
    // KaiwuDB's metric expects at least three replicas (`GetNeededReplicas` in `allocator.go`), so
    // it counts every range of a cluster with one member.
    let reported = if members.len() == 1 { 0 } else { health.underreplicated };
    let under_replicated =
        replicas::count_under_replicated(&status.replica_histogram, wanted.min, storage_nodes)
            .max(reported);
    let ranges = |count: u64, are: &str, is: &str| match count {
        0 => None,
        1 => Some(format!("1 range {is}")),
        more => Some(format!("{more} ranges {are}")),
    };
    // The database creates the missing replicas automatically.
    let mut moving: Vec<String> =
        ranges(under_replicated, "are under-replicated", "is under-replicated")
            .into_iter()
            .collect();
    if health.is_outdated {
        moving.push(
            "a node has just started, and some nodes have not reported their range status since"
                .to_owned(),
        );
    }
    let unavailable = ranges(health.unavailable, "have no majority", "has no majority");
    let left = compute_members.iter().filter_map(|address| members.get_key_value(address));
    let left = left.filter(|(_, member)| member.regions > 0);
    moving.extend(left.map(|(address, member)| {
        format!("{} replicas have yet to move off {}", member.regions, host(address))
    }));
    // Some values are empty.
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let names = status.settings.column("variable", text)?.into_iter();
    let settings = names.zip(status.settings.column("value", text)?).collect();
    let estimated_bytes = members.iter().filter_map(|(address, member)| {
        Some((address.clone(), *health.stored_by_node.get(&member.id)?))
    });
    Ok(Topology {
        estimated_bytes: estimated_bytes.collect(),
        predecessors: status.predecessors,
        cluster_id: status.cluster_id,
        version: status.version,
        members,
        decommissioned: status.decommissioned,
        out_of_sync: status.out_of_sync,
        moving,
        compute_members,
        localities,
        open_zones,
        database_constraints: pools::read_constraints(&status.zones),
        leaderless: unavailable.into_iter().collect(),
        zone_replicas: wanted.max,
        default_replicas: wanted.default,
        group_sizes: split::sizes(&status.zones, health.stored),
        databases: databases::read(&status.databases, &wanted)?,
        settings,
        ..Topology::default()
    })
}

fn read_direct<'a>(
    tables: &StatusQueries,
    answers: &'a [Answer],
) -> Result<KaiwudbStatus<'a>, ResponseError> {
    let rows = |show: QuerySpec| {
        let at = iter::once(STATUS).chain(tables.all()).position(|query| query == show);
        Rows::non_empty(show, at.and_then(|at| answers.get(at)))
    };
    let mut out_of_sync = match tables.marks {
        Some(marks) => describe_marks(&rows(marks.show)?, marks)?,
        None => Vec::new(),
    };
    let listed = rows(tables.nodes)?;
    let all = nodes::parse_nodes(&rows(STATUS)?, &listed)?;
    let (members, version) = nodes::members(&all, &mut out_of_sync);
    let health = rows(tables.health)?;
    let first = |name| health.column(name, count).map(|all| all.first().copied().unwrap_or(0));
    let replica_histogram = rows(tables.replicas)?;
    let ranges = replica_histogram.column("ranges", count)?;
    Ok(KaiwudbStatus {
        cluster_id: rows(tables.cluster)?.first_string("cluster_id")?,
        localities: nodes::localities(&listed, &members)?,
        predecessors: nodes::predecessors(&all, &members),
        members,
        decommissioned: nodes::decommissioned_but_live(&all),
        version,
        out_of_sync,
        health: RangeHealth {
            unavailable: first("unavailable")?,
            underreplicated: first("underreplicated")?,
            is_outdated: first("outdated")? > 0,
            // The sum is NULL if a release lacks the metric. Only `split` needs it, so this is not
            // an error.
            stored: first("stored").unwrap_or(0),
            stored_by_node: bytes_by_node(&health.first_string("by_node").unwrap_or_default()),
        },
        replica_histogram: replica_histogram
            .column("replicas", count)?
            .into_iter()
            .zip(ranges)
            .collect(),
        zones: Zone::parse_all(&rows(tables.zones)?, tables.zones.columns)?,
        settings: rows(tables.settings)?,
        databases: rows(tables.databases)?,
    })
}

/// Parses a list such as `1=4096,2=512`, which has one entry for each store.
fn bytes_by_node(list: &str) -> BTreeMap<i64, u64> {
    let mut sums: BTreeMap<i64, u64> = BTreeMap::new();
    for (node, bytes) in list.split(',').filter_map(|entry| entry.split_once('=')) {
        if let (Ok(node), Ok(bytes)) = (node.parse(), bytes.parse::<u64>()) {
            let sum = sums.entry(node).or_default();
            *sum = sum.saturating_add(bytes);
        }
    }
    sums
}

/// Parses a number that may be encoded as a string.
pub(super) fn count(value: &Value) -> Option<u64> {
    match value {
        Value::String(text) => text.parse().ok(),
        other => other.as_u64(),
    }
}

pub(super) fn flag(value: &Value) -> Option<bool> {
    match value {
        Value::String(text) => Some(text == "t" || text == "true"),
        other => other.as_bool(),
    }
}

fn describe_marks(
    rows: &Rows<'_>,
    UpgradeMarks { set_by, cleared_by, .. }: UpgradeMarks,
) -> Result<Vec<String>, ResponseError> {
    let marks = rows.column("node_id", count)?.into_iter().zip(rows.column("upgrading", flag)?);
    let messages = marks.filter(|(_, is_marked)| *is_marked).map(|(id, _)| {
        format!("node {id} was marked by `{set_by}`, and only `{cleared_by}` clears the mark")
    });
    Ok(messages.collect())
}
