//! Reads the location of every region replica from `SHOW REGIONS`.
//!
//! Since 2.0, IoTDB has two data models, and the statement lists the regions of only one: `root.*`
//! databases in the tree dialect, and all others in the table dialect (recorded).

use std::collections::{BTreeMap, BTreeSet};

use super::backup::sql::is_below;
use crate::engine::{MemberState, ResponseError, Topology, TopologyMember};
use crate::iotdb::queries::{ALL_TTL, REGIONS, VARIABLES, state};
use crate::iotdb::releases;
use crate::placement::layout::{MoveRole, RegionKind};
use crate::placement::replica_map::{Partitions, ReplicaMap, ReportedReplica, SlotCounts};
use crate::placement::slots::SERIES_SLOTS;
use crate::rows::Rows;
use crate::statement::{Answer, ResultTable, Statement};

/// The maximum number of replicas per query. The REST service fails with code 708 above 10,000 rows
/// (`rest_query_default_row_size_limit`), and replicas may have been added since they were counted.
const ROWS_MAX: u64 = 9_000;

/// Returns the queries that read all regions, the time partition interval and the retention. Any
/// DataNode can run them.
pub fn replica_map_statements(topology: &Topology) -> Vec<Statement> {
    let more = [VARIABLES, ALL_TTL].map(|show| Statement::read(show.text));
    region_statements(topology).into_iter().chain(more).collect()
}

/// Returns the queries that list all regions. If they exceed one response, the queries cover
/// batches of DataNodes (recorded: `SHOW REGIONS ON NODEID 2`, and with several IDs for one region
/// type). The table dialect has no such filter (`showRegionsStatement` in `RelationalSql.g4` of
/// apache/iotdb).
pub(super) fn region_statements(topology: &Topology) -> Vec<Statement> {
    let batches = node_id_batches(topology);
    let queries = batches.iter().map(|ids| match ids.as_slice() {
        [] => REGIONS.text.to_owned(),
        ids => format!("{} ON NODEID {}", REGIONS.text, ids.join(",")),
    });
    let table_query =
        has_tables(&topology.version).then(|| Statement::read(REGIONS.text).with_table_dialect());
    queries.map(Statement::read).chain(table_query).collect()
}

pub(super) fn has_tables(version: &str) -> bool {
    releases::for_version(version).has_tables
}

/// Groups DataNode IDs so that each batch's replicas fit in one response. Returns one empty batch
/// if no split is needed.
fn node_id_batches(topology: &Topology) -> Vec<Vec<String>> {
    let (mut batches, mut rows) = (vec![Vec::new()], 0_u64);
    let members = data_nodes(topology);
    if members.iter().fold(0_u64, |sum, (_, member)| sum.saturating_add(member.regions)) <= ROWS_MAX
    {
        return batches;
    }
    for (_, member) in members {
        rows = rows.saturating_add(member.regions);
        if rows > ROWS_MAX && batches.last().is_some_and(|batch| !batch.is_empty()) {
            batches.push(Vec::new());
            rows = member.regions;
        }
        batches.last_mut().into_iter().for_each(|batch| batch.push(member.id.to_string()));
    }
    batches
}

fn data_nodes(topology: &Topology) -> Vec<(&String, &TopologyMember)> {
    let mut members: Vec<(&String, &TopologyMember)> =
        topology.members.iter().filter(|(_, member)| member.kind == "DataNode").collect();
    members.sort_by_key(|(_, member)| member.id);
    members
}

/// Parses the responses to [`replica_map_statements`], in order and for the same topology. An empty
/// result means that no regions exist.
///
/// # Errors
/// [`ResponseError`] if a response is refused, missing or malformed, or if a replica is on an
/// unlisted DataNode, which joined or left between the queries. The caller should retry. A refused
/// retention query only leaves the retention unknown.
pub fn read(responses: &[Answer], topology: &Topology) -> Result<ReplicaMap, ResponseError> {
    let (region_responses, rest) =
        responses.split_at(region_statements(topology).len().min(responses.len()));
    let replica_map = parse_regions(region_responses, topology)?;
    let seconds =
        Rows::non_empty(ALL_TTL, rest.get(1)).ok().and_then(|rows| retention(&rows, &replica_map));
    let written = replica_map.slots.values().map(partition_count).max().unwrap_or(0);
    let partitions = partitions(&Rows::non_empty(VARIABLES, rest.first())?, written, seconds)?;
    Ok(ReplicaMap { partitions, ..replica_map })
}

/// Parses the responses to [`region_statements`] for the same topology.
///
/// # Errors
/// See [`read`].
pub(super) fn parse_regions(
    responses: &[Answer],
    topology: &Topology,
) -> Result<ReplicaMap, ResponseError> {
    let members = data_nodes(topology);
    let invalid_column =
        |column| ResponseError::Column { statement: REGIONS.text.to_owned(), column };
    let (mut all, mut slots) = (Vec::new(), BTreeMap::new());
    for response in responses {
        if matches!(response, Answer::ResultTable(ResultTable { rows, .. }) if rows.is_empty()) {
            continue;
        }
        let rows = Rows::non_empty(REGIONS, Some(response))?;
        let counts = rows.counts("TimeSlotNum")?.into_iter().zip(rows.counts("SeriesSlotNum")?);
        let counts = counts.map(|(time, series)| SlotCounts { series, time });
        slots.extend(rows.ids("RegionId")?.into_iter().zip(counts));
        all.extend(parse_replicas(&rows, &members, invalid_column)?);
    }
    let members = members.into_iter().map(|(address, member)| (address.clone(), move_role(member)));
    let replica_map =
        ReplicaMap::new(members.collect(), all).map_err(|_| invalid_column("DataNodeId"))?;
    Ok(ReplicaMap { slots, ..replica_map })
}

/// Returns a lower bound on a region group's time partitions. `TimeSlotNum` counts a partition once
/// per series slot with data in it (recorded with 2.0.7: both counts were 6 with one partition).
fn partition_count(slots: &SlotCounts) -> u64 {
    slots.time.div_ceil(slots.series.max(1))
}

/// Returns the longest retention of any data in seconds, or `None` if it is infinite or unknown.
/// The TTL rules that apply to a database are the one with the longest matching path, and all rules
/// below the database.
fn retention(rows: &Rows<'_>, replica_map: &ReplicaMap) -> Option<u64> {
    let (paths, ttls) = (rows.strings("Device").ok()?, rows.strings("TTL(ms)").ok()?);
    let rules = || paths.iter().map(|path| path.trim_end_matches(".**")).zip(&ttls);
    let mut longest = BTreeSet::new();
    for database in &replica_map.databases {
        let above = rules().filter(|(path, _)| is_below(database, path));
        longest.insert(above.max_by_key(|(path, _)| path.len())?.1);
        longest.extend(rules().filter(|(path, _)| is_below(path, database)).map(|(_, ttls)| ttls));
    }
    let milliseconds: Option<Vec<u64>> = longest.into_iter().map(|ttl| ttl.parse().ok()).collect();
    milliseconds?.into_iter().max().map(|millis| millis.div_ceil(1000))
}

/// Reads the partitioning from `SHOW VARIABLES`, which has times in the cluster's timestamp
/// precision.
fn partitions(
    rows: &Rows<'_>,
    written: u64,
    retention_seconds: Option<u64>,
) -> Result<Option<Partitions>, ResponseError> {
    let (names, values) = (rows.strings("Variable")?, rows.column("Value", |cell| cell.as_str())?);
    let value = |name: &str| Some(values[names.iter().position(|variable| *variable == name)?]);
    let ticks_per_second = match value("TimestampPrecision") {
        Some("us") => 1_000_000,
        Some("ns") => 1_000_000_000,
        _ => 1_000,
    };
    // Older releases print `DataRegionPerDataNode` as a decimal.
    let number = |name: &str| value(name)?.trim_end_matches(".0").parse::<i64>().ok();
    let count = |name: &str| u64::try_from(number(name)?).ok();
    let seconds = |name: &str| Some(number(name)? / ticks_per_second);
    let interval = seconds("TimePartitionInterval").filter(|interval| *interval > 0);
    Ok(interval.map(i64::unsigned_abs).map(|interval| Partitions {
        interval,
        origin: seconds("TimePartitionOrigin").unwrap_or(0),
        series_slots: count("SeriesSlotNum").unwrap_or(SERIES_SLOTS),
        regions_per_member: count("DataRegionPerDataNode").unwrap_or(0),
        written,
        retained: retention_seconds
            .map(|seconds| u32::try_from(seconds.div_ceil(interval)).unwrap_or(u32::MAX).max(1)),
    }))
}

fn parse_replicas(
    rows: &Rows<'_>,
    members: &[(&String, &TopologyMember)],
    invalid_column: impl Fn(&'static str) -> ResponseError,
) -> Result<Vec<ReportedReplica>, ResponseError> {
    let (groups, kinds) = (rows.ids("RegionId")?, rows.strings("Type")?);
    let (databases, nodes) = (rows.strings("Database")?, rows.ids("DataNodeId")?);
    let (roles, sizes) = (rows.strings("Role")?, rows.column("TsFileSize", |cell| cell.as_str())?);
    let statuses = rows.strings("Status")?;
    let mut replicas = Vec::with_capacity(groups.len());
    for (at, group) in groups.into_iter().enumerate() {
        let member = members.binary_search_by_key(&nodes[at], |(_, member)| member.id);
        let (address, member) = members[member.map_err(|_| invalid_column("DataNodeId"))?];
        // An `Adding` replica does not count yet, and a `Removing` one has already been replaced.
        // On a leaving member, however, all replicas are `Removing` and still have to move.
        let is_replaced = statuses[at] == "Removing" && member.state != MemberState::Leaving;
        if statuses[at] == "Adding" || is_replaced {
            continue;
        }
        replicas.push(ReportedReplica {
            group,
            kind: if kinds[at] == "SchemaRegion" { RegionKind::Schema } else { RegionKind::Data },
            database: databases[at].to_owned(),
            member: address.clone(),
            bytes: size(sizes[at]),
            is_leader: roles[at] == "Leader",
        });
    }
    Ok(replicas)
}

/// Returns whether replicas may move to or from a DataNode, based on its status. A ReadOnly
/// DataNode receives none (recorded).
fn move_role(member: &TopologyMember) -> MoveRole {
    match state(&member.status) {
        MemberState::Running => MoveRole::Balanced,
        MemberState::ReadOnly => MoveRole::SourceOnly,
        MemberState::Leaving => MoveRole::Draining,
        MemberState::Unknown => MoveRole::Frozen,
    }
}

/// The size units that `SHOW REGIONS` prints. Each unit is 1,000 times the previous one.
pub(super) const UNITS: [&str; 6] = ["B", "KB", "MB", "GB", "TB", "PB"];

/// Parses a size such as `43.03 KB` into bytes. Returns `None` for `Unknown` or an empty string.
///
/// IoTDB's `FileUtils.humanReadableByteCountSI` writes the size in the JVM's locale, which may have
/// a decimal comma.
pub fn size(text: &str) -> Option<u64> {
    let (number, unit) = text.trim().split_once(' ')?;
    let power = UNITS.iter().position(|known| *known == unit)?;
    let (integer, fraction) = number.split_once(['.', ',']).unwrap_or((number, "0"));
    let integer: u64 = integer.parse().ok()?;
    let digits = u32::try_from(fraction.len()).ok().filter(|digits| *digits <= 9)?;
    let (fraction, scale) = (fraction.parse::<u64>().ok()?, 10_u64.pow(digits));
    let unit = 1000_u64.pow(u32::try_from(power).ok()?);
    let fraction = u128::from(fraction) * u128::from(unit) / u128::from(scale);
    integer.checked_mul(unit)?.checked_add(u64::try_from(fraction).ok()?)
}
