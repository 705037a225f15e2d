//! Parses KaiwuDB's node lists and converts them to topology members.

use std::collections::BTreeMap;

use serde_json::Value;

use super::queries::{NODE, count, flag};
use crate::cluster::version_numbers;
use crate::engine::{MemberState, ResponseError, TopologyMember, host};
use crate::rows::Rows;
use crate::topology::{Predecessor, strip_port};

pub(super) struct ListedNode<'a> {
    pub(super) id: i64,
    /// The host and port.
    pub(super) endpoint: &'a str,
    pub(super) release: &'a str,
    pub(super) since: &'a str,
    pub(super) is_live: bool,
    pub(super) replicas: u64,
    pub(super) is_decommissioning: bool,
    pub(super) is_draining: bool,
}

impl ListedNode<'_> {
    /// Whether the node is decommissioning and has no replicas left.
    fn is_decommissioned(&self) -> bool {
        self.is_decommissioning && self.replicas == 0
    }

    fn member(&self) -> TopologyMember {
        let (state, status) = match self {
            Self { is_live: false, .. } => (MemberState::Unknown, "not live"),
            Self { is_decommissioning: true, .. } => (MemberState::Leaving, "decommissioning"),
            Self { is_draining: true, .. } => (MemberState::ReadOnly, "draining"),
            _ => (MemberState::Running, "live"),
        };
        TopologyMember {
            id: self.id,
            kind: NODE.to_owned(),
            state,
            status: status.to_owned(),
            regions: self.replicas,
            regions_max: None,
            since: Some(self.since.to_owned()),
        }
    }
}

/// Joins the `node status` and gossip lists by node ID. Skips nodes missing from gossip: they are
/// long removed and empty.
pub(super) fn parse_nodes<'a>(
    status: &Rows<'a>,
    nodes: &Rows<'a>,
) -> Result<Vec<ListedNode<'a>>, ResponseError> {
    let (ids, replicas) = (status.column("id", count)?, status.column("replicas", count)?);
    let (live, leaving) =
        (status.column("is_live", flag)?, status.column("is_decommissioning", flag)?);
    let draining = status.column("is_draining", flag)?;
    let at: BTreeMap<u64, usize> = nodes.column("node_id", count)?.into_iter().zip(0..).collect();
    let (endpoints, releases) = (nodes.strings("advertise_address")?, nodes.strings("build_tag")?);
    let starts = nodes.strings("started_at")?;
    let node = |(row, id): (usize, &u64)| {
        let index = *at.get(id)?;
        Some(ListedNode {
            id: i64::try_from(*id).unwrap_or(i64::MAX),
            endpoint: endpoints[index],
            release: releases[index],
            since: starts[index],
            is_live: live[row],
            replicas: replicas[row],
            is_decommissioning: leaving[row],
            is_draining: draining[row],
        })
    };
    Ok(ids.iter().enumerate().filter_map(node).collect())
}

/// Returns the members by address, and the version of the [`oldest_release`]. If several nodes
/// share an address, the live or else the newest one is the member. Replicas left on another node
/// are reported in `problems`.
pub(super) fn members(
    nodes: &[ListedNode<'_>],
    problems: &mut Vec<String>,
) -> (BTreeMap<String, TopologyMember>, String) {
    let mut members: BTreeMap<String, TopologyMember> = BTreeMap::new();
    let mut ordered = Vec::from_iter(nodes);
    ordered.sort_by_key(|node| (node.is_live, node.id));
    for node in ordered {
        let address = strip_port(node.endpoint).to_owned();
        if node.is_decommissioned() {
            // A dead, empty predecessor does not become the member again.
            if members
                .get(&address)
                .is_some_and(|earlier| earlier.regions == 0 && earlier.id < node.id)
            {
                members.remove(&address);
            }
            continue;
        }
        let earlier = members.insert(address.clone(), node.member());
        if let Some(earlier) = earlier.filter(|earlier| earlier.regions > 0) {
            problems.push(format!(
                "node {}, which previously ran in {}, still has {} replicas. The database \
                 rebuilds them after `server.time_until_store_dead`. If that node's volume is \
                 permanently lost, run `tsinfra replace STACK {name}` to start now",
                earlier.id,
                host(&address),
                earlier.regions,
                name = host(&address)
            ));
        }
    }
    (members, version_label(oldest_release(nodes).unwrap_or_default()))
}

/// The oldest release of a live node. A node can respond while no node is live, and the releases
/// that the nodes last ran count then.
fn oldest_release<'a>(nodes: &[ListedNode<'a>]) -> Option<&'a str> {
    let members = nodes.iter().filter(|node| !node.is_decommissioned());
    let has_live_node = members.clone().any(|node| node.is_live);

    members
        .filter(|node| node.is_live || !has_live_node)
        .map(|node| node.release.trim_start_matches(['v', 'V']))
        .min_by_key(|release| version_numbers(release))
}

/// The dead nodes with replicas at whose address a different node runs.
pub(super) fn predecessors(
    nodes: &[ListedNode<'_>],
    members: &BTreeMap<String, TopologyMember>,
) -> BTreeMap<String, Predecessor> {
    let mut found = BTreeMap::new();
    for node in nodes.iter().filter(|node| !node.is_live && node.replicas > 0) {
        let address = strip_port(node.endpoint);
        if members.get(address).is_some_and(|member| member.id != node.id) {
            found.insert(address.to_owned(), Predecessor { id: node.id, replicas: node.replicas });
        }
    }
    found
}

/// Decommissioned nodes that are running. They receive no replicas until they are recommissioned.
pub(super) fn decommissioned_but_live(nodes: &[ListedNode<'_>]) -> BTreeMap<String, i64> {
    let live = nodes.iter().filter(|node| node.is_live && node.is_decommissioned());
    live.map(|node| (strip_port(node.endpoint).to_owned(), node.id)).collect()
}

/// Prefixes an all-digit commit hash with `g`, as `git describe` does, so that it is not parsed as
/// a version number.
fn version_label(build: &str) -> String {
    let is_commit = !build.is_empty() && build.chars().all(|character| character.is_ascii_digit());
    if is_commit { format!("g{build}") } else { build.to_owned() }
}

/// The locality of each member that has one, by address.
pub(super) fn localities(
    nodes: &Rows<'_>,
    members: &BTreeMap<String, TopologyMember>,
) -> Result<BTreeMap<String, String>, ResponseError> {
    let localities = nodes.column("locality", Value::as_str)?;
    let all = nodes.strings("advertise_address")?.into_iter().map(strip_port).zip(localities);
    // The rows are in the order of the IDs, so the newest node at an address comes last.
    let known =
        all.filter(|(address, locality)| !locality.is_empty() && members.contains_key(*address));
    Ok(known.map(|(address, locality)| (address.to_owned(), locality.to_owned())).collect())
}
