//! Manages a node through its own CLI inside its pod, for dialects whose network API is unknown.
//!
//! The behavior follows `pkg/cli/node.go`, `init.go` and `debug.go` of Yangjxxxxx/ZNBase at
//! dcf993b7. Only `node decommission`, which scans the range index, reports a node's remaining
//! replicas; the gossiped count drops to 0 for a killed node. Each observation therefore repeats
//! that command for draining nodes. A recommission in the same second may have to be repeated.

use std::iter;

use jiff::civil::DateTime;
use jiff::{SignedDuration, Unit};
use serde_json::Value;

use crate::engine::{
    CommandOutput, MalformedOutput, MemberState, PodCommand, ResponseError, Topology,
    TopologyMember,
};
use crate::kaiwudb::dialect::ServerBinary;
use crate::kaiwudb::nodes::{self, ListedNode};
use crate::kaiwudb::queries::{KaiwudbStatus, RangeHealth, count, flag};
use crate::kaiwudb::rpc::{ALREADY_INITIALIZED, COLUMNS};
use crate::kaiwudb::workload::PORT;
use crate::kaiwudb::zones::Zone;
use crate::kaiwudb::{csv, databases};
use crate::rows::Rows;
use crate::statement::{Answer, QuerySpec, Statement};
use crate::topology::strip_port;

/// A CLI command that checks if a node is up. It responds at once, whereas SQL blocks until the
/// cluster is initialized.
pub(super) const LIVENESS_PROBE: QuerySpec =
    QuerySpec { text: "debug gossip-values", columns: &[] };

/// Lists all nodes with their replica counts and range health.
pub(super) const STATUS: QuerySpec = QuerySpec {
    text: "node status --all",
    columns: &[
        "id",
        "address",
        "build",
        "started_at",
        "updated_at",
        "is_available",
        "is_live",
        "replicas_leaders",
        "replicas_leaseholders",
        "ranges",
        "ranges_unavailable",
        "ranges_underreplicated",
        "live_bytes",
        "key_bytes",
        "value_bytes",
        "intent_bytes",
        "system_bytes",
        "gossiped_replicas",
        "is_decommissioning",
        "is_draining",
    ],
};

/// The query for a cluster ID: the hash of the secret generated at bootstrap. Responds only while
/// ranges have a quorum.
pub(super) const CLUSTER_ID: QuerySpec = QuerySpec {
    text: "SELECT sha256(value) AS cluster_id FROM system.settings WHERE name = 'cluster.secret'",
    columns: &["cluster_id"],
};

pub(super) const ZONES: QuerySpec = QuerySpec {
    text: "SELECT config_sql FROM [SHOW ZONE CONFIGURATIONS]",
    columns: &["config_sql"],
};

pub(super) const SETTINGS: QuerySpec = QuerySpec {
    text: "SELECT variable, value FROM [SHOW ALL CLUSTER SETTINGS] WHERE variable != \
           'cluster.secret' AND variable NOT LIKE '%.key' AND variable NOT LIKE '%.token' AND \
           variable NOT LIKE '%.password' ORDER BY variable",
    columns: &["variable", "value"],
};

/// The topology queries, in order.
pub(super) const TOPOLOGY_QUERIES: [QuerySpec; 6] =
    [LIVENESS_PROBE, STATUS, CLUSTER_ID, ZONES, SETTINGS, databases::SHOW];

/// Makes `node decommission` print the status without waiting for completion.
pub(super) const NO_WAIT: &str = "--wait=none";

const CSV: &str = "--format=csv";

/// The connection options for [`STATUS`]. Without a quorum, the command would wait forever in the
/// pod and use 60 MB, so the options set a timeout that no client outwaits. The CLI's `--timeout`
/// is unusable, because it treats nanoseconds as milliseconds (`runStatusNodeInner`).
const STATUS_URL_OPTIONS: &str = "sslmode=disable&statement_timeout=10s";

/// The status of a draining member, whether or not it is live.
const DECOMMISSIONING: &str = "decommissioning";

/// How long after a node starts the range metrics may be stale: two 10 s reporting intervals, as
/// nodes are not synchronized.
const METRICS_WARMUP: SignedDuration = SignedDuration::from_secs(20);

type OutputParser = fn(&CommandOutput) -> Result<Answer, MalformedOutput>;

/// Returns the CLI command that runs a statement in a pod, or `None` if the statement is SQL.
pub(super) fn command(program: &ServerBinary, text: &str) -> Option<PodCommand> {
    let (flags, parse_response): (&[&str], OutputParser) = match text {
        "init" => (&[], read_done),
        _ if text == LIVENESS_PROBE.text => (&[], read_done),
        _ if text == STATUS.text || text.ends_with(NO_WAIT) => (&[CSV], read_table),
        _ if text.starts_with("node decommission ") => (&[NO_WAIT], read_done),
        _ if text.starts_with("node recommission ") => (&[], read_done),
        _ => return None,
    };
    let words = iter::once(program.path).chain(text.split(' ')).chain(flags.iter().copied());
    let endpoint = if text == STATUS.text {
        format!("--url=postgresql://localhost:{PORT}?{STATUS_URL_OPTIONS}")
    } else {
        format!("--host=localhost:{PORT}")
    };
    let argv = words.chain(["--insecure", &endpoint]).map(str::to_owned).collect();
    Some(PodCommand { container: program.container, argv, parse_response })
}

fn read_table(output: &CommandOutput) -> Result<Answer, MalformedOutput> {
    match output.exit_code {
        0 => csv::parse_table(&output.stdout).map(Answer::ResultTable),
        _ => Ok(error_response(output)),
    }
}

fn read_done(output: &CommandOutput) -> Result<Answer, MalformedOutput> {
    let was_initialized = ALREADY_INITIALIZED.iter().any(|words| output.stderr.contains(words));
    Ok(if output.exit_code == 0 || was_initialized {
        Answer::Accepted
    } else {
        error_response(output)
    })
}

/// Converts stderr to a one-line error without the `Error: ` prefix.
fn error_response(output: &CommandOutput) -> Answer {
    let words: Vec<&str> = output.stderr.split_whitespace().collect();
    let message = words.join(" ");
    let message = message.strip_prefix("Error: ").map_or(message.clone(), str::to_owned);
    Answer::Refused { code: output.exit_code, message }
}

/// Parses the responses to [`TOPOLOGY_QUERIES`].
pub(super) fn read(responses: &[Answer]) -> Result<KaiwudbStatus<'_>, ResponseError> {
    let rows = |show: QuerySpec| {
        let at = TOPOLOGY_QUERIES.iter().position(|query| *query == show);
        Rows::non_empty(show, at.and_then(|at| responses.get(at)))
    };
    let status = rows(STATUS)?;
    let (metrics, mut out_of_sync) = (RangeMetrics::from_status(&status)?, Vec::new());
    let listed_nodes = listed_nodes(&status)?;
    let (mut members, version) = nodes::members(&listed_nodes, &mut out_of_sync);
    for node in listed_nodes.iter().filter(|node| node.is_decommissioning && !node.is_live) {
        let member = members.get_mut(strip_port(node.endpoint));
        if let Some(member) = member.filter(|member| member.id == node.id) {
            member.status = format!("{DECOMMISSIONING}, not live");
        }
    }
    Ok(KaiwudbStatus {
        cluster_id: rows(CLUSTER_ID)?.first_string("cluster_id")?,
        members,
        // The detail query determines which draining nodes are empty.
        decommissioned: [].into(),
        predecessors: [].into(),
        version,
        out_of_sync,
        localities: [].into(),
        health: metrics.health,
        replica_histogram: metrics.spread,
        zones: Zone::parse_all(&rows(ZONES)?, ZONES.columns)?,
        settings: rows(SETTINGS)?,
        databases: rows(databases::SHOW)?,
    })
}

/// Parses the possible members from `node status --all`. The output does not show whether a
/// draining node still has replicas.
fn listed_nodes<'a>(status: &Rows<'a>) -> Result<Vec<ListedNode<'a>>, ResponseError> {
    let (ids, held) =
        (status.column("id", count)?, status.column("gossiped_replicas", nullable_count)?);
    let (endpoints, releases) = (status.strings("address")?, status.strings("build")?);
    let (starts, live) = (status.strings("started_at")?, status.column("is_live", flag)?);
    let leaving = status.column("is_decommissioning", flag)?;
    let draining = status.column("is_draining", flag)?;
    let has_successor = |row: usize| endpoints[row + 1..].contains(&endpoints[row]);
    let is_member =
        |row: &usize| endpoints[*row] != NULL && !(leaving[*row] && has_successor(*row));
    let node = |row: usize| ListedNode {
        id: i64::try_from(ids[row]).unwrap_or(i64::MAX),
        endpoint: endpoints[row],
        release: releases[row],
        since: starts[row],
        is_live: live[row],
        replicas: held[row].unwrap_or(0).max(u64::from(leaving[row])),
        is_decommissioning: leaving[row],
        is_draining: draining[row],
    };
    Ok((0..ids.len()).filter(is_member).map(node).collect())
}

const NULL: &str = "NULL";

/// Parses a nullable count. The outer `None` means that the value is invalid.
#[expect(clippy::option_option, reason = "distinguishes an invalid number from a missing one")]
fn nullable_count(value: &Value) -> Option<Option<u64>> {
    if value == NULL { Some(None) } else { count(value).map(Some) }
}

/// The range metrics that live nodes have reported.
struct RangeMetrics {
    health: RangeHealth,
    spread: Vec<(u64, u64)>,
}

impl RangeMetrics {
    fn from_status(status: &Rows<'_>) -> Result<Self, ResponseError> {
        let live = status.column("is_live", flag)?;
        let sum = |name| -> Result<Option<u64>, ResponseError> {
            let all = status.column(name, nullable_count)?.into_iter().zip(&live);
            Ok(all.filter(|(_, is_live)| **is_live).map(|(count, _)| count).sum())
        };
        let time = |value: &Value| {
            let text = value.as_str()?;
            text.split('+')
                .next()?
                .parse::<DateTime>()
                .ok()
                .or_else(|| (text == NULL).then_some(DateTime::ZERO))
        };
        let live_times = |name| -> Result<Vec<DateTime>, ResponseError> {
            let all = status.column(name, time)?.into_iter().zip(&live);
            Ok(all.filter(|(_, is_live)| **is_live).map(|(time, _)| time).collect())
        };
        let (starts, updated) = (live_times("started_at")?, live_times("updated_at")?);
        let since = starts.iter().max().zip(updated.iter().min());
        let since = since.and_then(|(start, updated)| updated.since((Unit::Second, *start)).ok());
        let is_new = since.is_none_or(|since| {
            since.to_duration(DateTime::ZERO).is_ok_and(|since| since < METRICS_WARMUP)
        });
        // Each range has exactly one leader, so leaders count ranges.
        let (ranges, held) = (sum("replicas_leaders")?, sum("ranges")?);
        let spread = ranges.zip(held).filter(|(ranges, _)| *ranges > 0).map(|(ranges, held)| {
            let (each, remainder) = (held / ranges, held % ranges);
            vec![(each, ranges - remainder), (each + 1, remainder)]
        });
        let (unavailable, underreplicated) =
            (sum("ranges_unavailable")?, sum("ranges_underreplicated")?);
        let health = RangeHealth {
            unavailable: unavailable.unwrap_or(0),
            underreplicated: underreplicated.unwrap_or(0),
            is_outdated: is_new || spread.is_none(),
            stored: sum("live_bytes").ok().flatten().unwrap_or(0),
            stored_by_node: [].into(),
        };
        Ok(Self { health, spread: spread.unwrap_or_default() })
    }
}

/// The query for the remaining replicas of draining nodes.
pub(super) fn details(topology: &Topology) -> Option<Statement> {
    let leaving = topology.members.values().filter(is_decommissioning);
    let ids: Vec<String> = leaving.map(|member| member.id.to_string()).collect();
    let text = || format!("node decommission {} {NO_WAIT}", ids.join(" "));
    (!ids.is_empty()).then(|| Statement::read(text()))
}

fn is_decommissioning(member: &&TopologyMember) -> bool {
    member.state == MemberState::Leaving || member.status.starts_with(DECOMMISSIONING)
}

/// The response format of [`details`].
const DECOMMISSION_STATUS: QuerySpec = QuerySpec { text: "node decommission", columns: &COLUMNS };

/// Updates the topology from the response to [`details`], and drops each draining node that has no
/// replicas left.
pub(super) fn read_details(
    responses: &[Answer],
    mut topology: Topology,
) -> Result<Topology, ResponseError> {
    if details(&topology).is_none() {
        return Ok(topology);
    }
    let rows = Rows::non_empty(DECOMMISSION_STATUS, responses.first())?;
    let ids = rows.column("id", count)?;
    let held: Vec<(u64, u64)> = ids.into_iter().zip(rows.column("replicas", count)?).collect();
    let mut decommissioned = Vec::new();
    topology.members.retain(|address, member| {
        let held = held.iter().find(|(id, _)| i64::try_from(*id).is_ok_and(|id| id == member.id));
        member.regions = held.map_or(member.regions, |(_, replicas)| *replicas);
        let is_removed = held.is_some() && member.regions == 0;
        if is_removed && member.state == MemberState::Leaving {
            decommissioned.push((address.clone(), member.id));
        }
        !is_removed
    });
    topology.decommissioned.extend(decommissioned);
    Ok(topology)
}
