//! Compares the log indexes that the nodes have applied to their replicas of each range.
//!
//! The store metrics cannot replace this. `ranges.underreplicated` checks only liveness, and
//! `raftlog.behind` omits a follower that has acknowledged nothing since the last election.

use std::collections::BTreeMap;

use serde_json::Value;

use super::rpc::replicas::QUERY;
use crate::engine::ResponseError;
use crate::rows::Rows;
use crate::statement::{Answer, Statement};
use crate::topology::{FollowerProgress, FollowerReading, Topology, host, is_majority};

/// The largest number of replicas on a node whose list fits into one response. A replica takes
/// about 600 bytes.
const REPLICAS_MAX: u64 = 8_000;

/// What the nodes report about one range. Nodes are identified by their IDs.
#[derive(Default)]
struct RangeReports {
    applied: BTreeMap<i64, i64>,
    /// The highest applied index.
    newest: i64,
    /// The voters according to the replica with that index.
    voters: Vec<i64>,
    has_leader: bool,
}

/// Returns the addresses of the nodes to query, by ID.
fn holders(topology: &Topology) -> BTreeMap<i64, &String> {
    let members = topology.members.iter();
    let holders = members.filter(|(_, member)| member.is_reachable() && member.regions > 0);
    holders.map(|(address, member)| (member.id, address)).collect()
}

pub(super) fn statements(topology: &Topology) -> Vec<Statement> {
    if topology.members.values().any(|member| member.regions > REPLICAS_MAX) {
        return Vec::new();
    }
    holders(topology).keys().map(|id| Statement::read(format!("{} {id}", QUERY.text))).collect()
}

/// Returns every voter of each range, including the one that is furthest ahead.
pub(super) fn read(responses: &[Answer], topology: &Topology) -> FollowerReading {
    let holders = holders(topology);
    let mut ranges = BTreeMap::new();
    let mut responding = holders.clone();
    let mut unreadable_members = BTreeMap::new();
    for (position, (node, address)) in holders.iter().enumerate() {
        let rows = Rows::new(QUERY, responses.get(position));
        if let Err(error) = rows.and_then(|rows| add_reports(&mut ranges, *node, &rows)) {
            responding.remove(node);
            unreadable_members.insert((*address).clone(), format!("{}: {error}", host(address)));
        }
    }
    let is_unreadable = |node: &i64| holders.contains_key(node) && !responding.contains_key(node);
    let mut followers = Vec::new();
    for (group, range) in ranges {
        // After a restart, a range neither elects a leader nor replicates until it is used.
        let may_have_leader = range.has_leader || range.voters.iter().any(is_unreadable);
        if !may_have_leader {
            continue;
        }
        // A node keeps the replica of a merged or moved range until its garbage collection. If the
        // other nodes have only missed a split, they lag in the range that was split.
        let lacking = range
            .voters
            .iter()
            .filter(|node| responding.contains_key(node) && !range.applied.contains_key(node));
        if is_majority(lacking.count(), range.voters.len()) {
            continue;
        }
        for node in &range.voters {
            let Some(address) = responding.get(node) else { continue };
            followers.push(FollowerProgress {
                group,
                address: (*address).clone(),
                // A node that has missed a split does not have the range yet.
                index: range.applied.get(node).copied().unwrap_or(0),
                leader_index: range.newest,
                is_restoring: false,
                waiting_leader: None,
            });
        }
    }
    FollowerReading { followers, unreadable_members }
}

fn add_reports(
    ranges: &mut BTreeMap<i64, RangeReports>,
    node: i64,
    rows: &Rows<'_>,
) -> Result<(), ResponseError> {
    let node_ids =
        |cell: &Value| -> Option<Vec<i64>> { cell.as_array()?.iter().map(Value::as_i64).collect() };
    let applied = rows.column("applied", Value::as_i64)?;
    let voters = rows.column("voters", node_ids)?;
    let is_leader = rows.column("is_leader", Value::as_bool)?;
    for (row, id) in rows.ids("range_id")?.into_iter().enumerate() {
        let range = ranges.entry(id).or_default();
        range.applied.insert(node, applied[row]);
        range.has_leader |= is_leader[row];
        if applied[row] > range.newest {
            range.newest = applied[row];
            range.voters.clone_from(&voters[row]);
        }
    }
    Ok(())
}
