//! Reads which nodes hold the replicas of each range.

use std::collections::BTreeMap;

use serde_json::Value;

use super::dialect::StatusQueries;
use super::queries::count;
use crate::engine::{ResponseError, Topology};
use crate::placement::layout::{MoveRole, RegionKind};
use crate::placement::replica_map::{ReplicaMap, ReportedReplica};
use crate::rows::Rows;
use crate::statement::Answer;

/// The name of a range's database if the query does not report it.
const ALL_DATABASES: &str = "all databases";

/// Parses the responses to [`StatusQueries::placement`], in order.
///
/// A range lists stores, whose IDs are allocated separately from node IDs. A store that belongs to
/// no member still counts toward its ranges' quorum, so the map lists that store as an unreachable
/// member named `store N`.
///
/// # Errors
/// [`ResponseError`] if a response is refused, missing, empty or malformed.
pub(super) fn read(
    tables: &StatusQueries,
    responses: &[Answer],
    topology: &Topology,
) -> Result<ReplicaMap, ResponseError> {
    let [stores, ranges] = tables.placement;
    let stores = Rows::non_empty(stores, responses.first())?;
    let ranges = Rows::non_empty(ranges, responses.get(1))?;
    let id = |value: &Value| i64::try_from(count(value)?).ok();
    let by_node: BTreeMap<i64, &String> =
        topology.members.iter().map(|(address, member)| (member.id, address)).collect();
    let owners = stores.column("store_id", id)?.into_iter().zip(stores.column("node_id", id)?);
    let by_store: BTreeMap<i64, &String> =
        owners.filter_map(|(store, node)| Some((store, *by_node.get(&node)?))).collect();
    let mut members: BTreeMap<String, MoveRole> =
        topology.members.keys().map(|address| (address.clone(), MoveRole::Balanced)).collect();
    let mut replicas = Vec::new();
    let holders = ranges.column("replicas", store_ids)?;
    let databases = database_names(tables, &ranges)?;
    let groups = ranges.column("range_id", id)?.into_iter().zip(databases);
    for ((group, database), stores) in groups.zip(holders) {
        for store in stores {
            let member = by_store
                .get(&store)
                .map_or_else(|| format!("store {store}"), |address| (*address).clone());
            members.entry(member.clone()).or_insert(MoveRole::Frozen);
            replicas.push(ReportedReplica {
                group,
                kind: RegionKind::Data,
                database: database.to_owned(),
                member,
                bytes: None,
                is_leader: false,
            });
        }
    }
    ReplicaMap::new(members.into_iter().collect(), replicas)
        .map_err(|_| ranges.invalid_column("replicas"))
}

/// Returns the database of each range. The cluster's own ranges count as part of `system`.
fn database_names<'a>(
    tables: &StatusQueries,
    ranges: &Rows<'a>,
) -> Result<Vec<&'a str>, ResponseError> {
    if !tables.placement[1].columns.contains(&"database_name") {
        return Ok(vec![ALL_DATABASES; ranges.len()]);
    }

    let names = ranges.column("database_name", Value::as_str)?;
    Ok(names.into_iter().map(|name| if name.is_empty() { "system" } else { name }).collect())
}

/// Parses a non-empty array such as `{1,2,4}`.
fn store_ids(value: &Value) -> Option<Vec<i64>> {
    let list = value.as_str()?.strip_prefix('{')?.strip_suffix('}')?;
    list.split(',').map(|id| id.parse().ok()).collect()
}
