//! The queries that read a TDengine cluster's topology, and the parser for their responses.
//!
//! A newly elected mnode leader has received no heartbeats yet, so it reports running dnodes as
//! `offline` with a vnode capacity of 0 (recorded: for 0.6 s). A topology therefore requires a
//! ready leader, and only a ready dnode's capacity is trusted.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::engine::{
    MemberState, ObservedDatabase, ResponseError, Topology, TopologyMember, Voter, host,
};
use crate::placement::replica_map::ReplicaMap;
use crate::rows::Rows;
use crate::statement::{Answer, QuerySpec, Statement};
use crate::tdengine::shows::{
    CLUSTER, DATABASES, DNODES, MNODES, QNODES, TRANSACTIONS, VERSION, VGROUPS, VNODES,
};
use crate::tdengine::{durability, globals, options, vgroups};
use crate::topology::strip_port;

const TOPOLOGY_QUERIES: [QuerySpec; 9] =
    [CLUSTER, VERSION, DNODES, MNODES, DATABASES, TRANSACTIONS, VGROUPS, VNODES, QNODES];

/// The `kind` of every TDengine member.
pub const DNODE: &str = "dnode";

pub fn topology_statements() -> Vec<Statement> {
    TOPOLOGY_QUERIES.iter().map(|show| Statement::read(show.text)).collect()
}

/// Parses the responses to [`topology_statements`], in order. Members are keyed by the host of
/// their endpoint.
///
/// # Errors
/// [`ResponseError`] if a response is refused, missing, malformed or unexpectedly empty, if the
/// mnodes have no leader, or if an mnode is on an unlisted dnode. The caller should retry. The
/// lists of transactions, vgroups, vnodes and qnodes may be empty.
pub fn read(responses: &[Answer]) -> Result<Topology, ResponseError> {
    let rows = |at: usize| Rows::non_empty(TOPOLOGY_QUERIES[at], responses.get(at));
    let cluster = rows(0)?;
    let id = cluster.ids("id")?.first().copied().ok_or_else(|| cluster.invalid_column("id"))?;
    let edition = cluster.first_string("version")?;
    let version = rows(1)?.first_string("server_version()")?;
    let members = members(&rows(2)?)?;
    let offline_dropping = offline_dropping(&rows(2)?)?;
    let voters = voters(&rows(3)?, &members)?;
    let databases = databases(&rows(4)?)?;
    let is_endless = |change: &String| {
        change.starts_with(globals::ENDLESS_TRANSACTION)
            && globals::has_endless_transaction(&version)
    };
    let mut busy = busy(&Rows::new(TRANSACTIONS, responses.get(5))?)?;
    let has_endless_transaction = busy.iter().any(is_endless);
    busy.retain(|change| !is_endless(change));
    let vgroups = Rows::new(VGROUPS, responses.get(6))?;
    let groups = vgroups::stable(&vgroups, &members)?;
    let sole_replicas = vgroups::sole_replicas(&vgroups, &members)?;
    let replica_map = if vgroups.is_empty() {
        None
    } else {
        vgroups::parse_replica_map(&vgroups, &members, &BTreeMap::new()).ok()
    };
    let cluster_id = id.to_string();
    let VnodeProblems {
        mut out_of_sync,
        offline: mut offline_replicas,
        catching_up,
        vnodes,
        mut leaderless,
    } = out_of_sync(&Rows::new(VNODES, responses.get(7))?, &members)?;
    let followers =
        vgroups::followers(&vgroups, &members, |group, dnode| vnodes.contains(&(group, dnode)));
    leaderless.extend(vgroups::leaderless(&vgroups)?);
    let leaderless =
        leaderless.into_iter().map(|id| format!("vgroup {id} has no leader")).collect();
    let unreachable = voters.iter().filter(|(_, voter)| voter.state == MemberState::Unknown);
    for (address, voter) in unreachable {
        let message = match members[address].state {
            MemberState::Unknown => format!("{} has an mnode and is offline", host(address)),
            _ => format!("the mnode on {} is not in sync: {}", host(address), voter.status),
        };
        if !members[address].is_reachable() {
            offline_replicas.insert(message.clone());
        }
        out_of_sync.push(message);
    }
    let compute_members = Rows::new(QNODES, responses.get(8))?.strings("endpoint")?;
    let compute_members =
        compute_members.into_iter().map(|endpoint| strip_port(endpoint).to_owned()).collect();
    Ok(Topology {
        cluster_id,
        version,
        edition,
        members,
        voters,
        leader_since: leader_since(&rows(3)?),
        compute_members,
        databases,
        database_durability: durability::read(&rows(4)?)?,
        database_options: options::read(&rows(4)?)?,
        groups,
        followers,
        busy,
        has_endless_transaction,
        out_of_sync,
        offline_replicas,
        catching_up,
        leaderless,
        blocked_removals: offline_dropping,
        sole_replicas,
        replicas: replica_map.and_then(ReplicaMap::into_shared),

        ..Topology::default()
    })
}

/// Returns the dnodes that are offline while being dropped. Their vnodes move only after they
/// recover (recorded).
fn offline_dropping(rows: &Rows<'_>) -> Result<BTreeSet<String>, ResponseError> {
    let all = rows.strings("endpoint")?.into_iter().zip(rows.strings("status")?);
    let offline_dropping = all.filter(|(_, status)| *status == "dropping*");
    Ok(offline_dropping.map(|(endpoint, _)| strip_port(endpoint).to_owned()).collect())
}

fn members(rows: &Rows<'_>) -> Result<BTreeMap<String, TopologyMember>, ResponseError> {
    let (ids, endpoints, statuses) =
        (rows.ids("id")?, rows.strings("endpoint")?, rows.strings("status")?);
    let (vnodes, capacities) = (rows.counts("vnodes")?, rows.counts("support_vnodes")?);
    let (notes, booted) = (rows.column("note", text_or_empty)?, rows.strings("reboot_time")?);
    let mut members = BTreeMap::new();
    for (at, &id) in ids.iter().enumerate() {
        let state = state(statuses[at]);
        let member = TopologyMember {
            id,
            kind: DNODE.to_owned(),
            state,
            status: match notes[at] {
                "" => statuses[at].to_owned(),
                note => format!("{} ({note})", statuses[at]),
            },
            regions: vnodes[at],
            since: Some(booted[at].to_owned()),
            regions_max: (state == MemberState::Running).then_some(capacities[at]),
        };
        if members.insert(strip_port(endpoints[at]).to_owned(), member).is_some() {
            return Err(rows.invalid_column("endpoint"));
        }
    }
    Ok(members)
}

/// Returns the mnodes, keyed by the host of their dnode. An mnode without a dnode means that the
/// dnode list was truncated, which taosAdapter does not signal (taosdata/taosadapter,
/// `controller/rest/restful.go`).
fn voters(
    rows: &Rows<'_>,
    members: &BTreeMap<String, TopologyMember>,
) -> Result<BTreeMap<String, Voter>, ResponseError> {
    let (endpoints, roles, statuses) =
        (rows.strings("endpoint")?, rows.strings("role")?, rows.strings("status")?);
    let mut voters = BTreeMap::new();
    for (at, endpoint) in endpoints.iter().enumerate() {
        let (role, status) = (roles[at], statuses[at]);
        let state = match (status, role) {
            ("ready", "leader" | "follower") => MemberState::Running,
            ("dropping", _) => MemberState::Leaving,
            _ => MemberState::Unknown,
        };
        let is_leader = role == "leader" && state == MemberState::Running;
        let status = if role == status { role.to_owned() } else { format!("{role}, {status}") };
        let voter = Voter { is_leader, state, status };
        let host = strip_port(endpoint).to_owned();
        if !members.contains_key(&host) || voters.insert(host, voter).is_some() {
            return Err(rows.invalid_column("endpoint"));
        }
    }
    if voters.values().any(|voter| voter.is_leader) {
        Ok(voters)
    } else {
        Err(rows.invalid_column("role"))
    }
}

fn leader_since(rows: &Rows<'_>) -> Option<String> {
    let at = rows.strings("role").ok()?.iter().position(|role| *role == "leader")?;
    Some((*rows.column("role_time", text_or_empty).ok()?.get(at)?).to_owned())
}

/// Returns the databases by name. System databases have no replica count and are omitted.
fn databases(rows: &Rows<'_>) -> Result<BTreeMap<String, ObservedDatabase>, ResponseError> {
    let number = |value: &Value| match value {
        Value::Null => Some(0),
        value => value.as_u64().and_then(|number| u32::try_from(number).ok()),
    };
    let (names, statuses) = (rows.strings("name")?, rows.strings("status")?);
    let (replicas, groups) = (rows.column("replica", number)?, rows.column("vgroups", number)?);
    let retentions = rows.column("keep", text_or_empty)?;
    let database_at = |at: usize| ObservedDatabase {
        replicas: replicas[at],
        groups: groups[at],
        keep_days: retention_days(retentions[at]),
        is_ready: statuses[at] == "ready",
        inherits_replicas: false,
        is_relational: false,
    };
    let all = names.iter().enumerate().filter(|(at, _)| replicas[*at] > 0);
    Ok(all.map(|(at, &name)| (name.to_owned(), database_at(at))).collect())
}

/// Parses a retention such as `3650d,3650d,3650d` into days. The last of the three tiers is the
/// longest.
fn retention_days(retention: &str) -> Option<u32> {
    retention.rsplit(',').next()?.strip_suffix('d')?.parse().ok()
}

/// Describes the running transactions in start order, for example `drop-dnode` or
/// `alter-db of history`.
fn busy(rows: &Rows<'_>) -> Result<Vec<String>, ResponseError> {
    let (ids, changes) = (rows.ids("id")?, rows.strings("oper")?);
    let databases = rows.column("db", text_or_empty)?;
    let describe = |(change, database): (&str, &str)| match database {
        "" => change.to_owned(),
        database => format!("{change} of {database}"),
    };
    let mut busy: Vec<(i64, String)> =
        ids.into_iter().zip(changes.into_iter().zip(databases).map(describe)).collect();
    busy.sort();
    Ok(busy.into_iter().map(|(_, change)| change).collect())
}

const NOT_RUNNING: &str = "is not running";

struct VnodeProblems {
    out_of_sync: Vec<String>,
    /// The entries of `out_of_sync` for the vnodes of offline dnodes.
    offline: BTreeSet<String>,
    /// The entries of `out_of_sync` for the vnodes that run.
    catching_up: BTreeSet<String>,
    /// The vgroup and dnode ID of each vnode in `out_of_sync`.
    vnodes: BTreeSet<(i64, i64)>,
    leaderless: BTreeSet<i64>,
}

/// Describes the vnodes that are not in sync, and returns the leaderless vgroups. A vnode that
/// started before its dnode counts as not in sync, because vnodes briefly show their old status
/// after a dnode restarts (recorded).
fn out_of_sync(
    rows: &Rows<'_>,
    members: &BTreeMap<String, TopologyMember>,
) -> Result<VnodeProblems, ResponseError> {
    let by_dnode: BTreeMap<i64, (&str, &str)> = members
        .iter()
        .map(|(address, member)| {
            (member.id, (host(address), member.since.as_deref().unwrap_or_default()))
        })
        .collect();
    let (dnodes, vgroups) = (rows.ids("dnode_id")?, rows.ids("vgroup_id")?);
    let (statuses, starts) = (rows.strings("status")?, rows.strings("start_time")?);
    let restored = rows.column("restored", Value::as_bool)?;
    let mut has_leader: BTreeMap<i64, bool> = BTreeMap::new();
    let unreachable = members.values().filter(|member| !member.is_reachable());
    let unreachable = BTreeSet::from_iter(unreachable.map(|member| member.id));
    let mut offline = BTreeSet::new();
    let mut catching_up = BTreeSet::new();
    let (mut out_of_sync, mut vnodes) = (Vec::new(), BTreeSet::new());
    for (at, vgroup) in vgroups.iter().enumerate() {
        let (name, since) = by_dnode.get(&dnodes[at]).copied().unwrap_or(("a removed dnode", ""));
        let status = statuses[at];
        *has_leader.entry(*vgroup).or_default() |= vgroups::is_leader(status);
        // Both timestamps are in UTC and have the same format, so they compare as strings.
        let problem = match status {
            _ if starts[at] < since => "has not reported its status since the dnode restarted",
            "leader" | "follower" if restored[at] => continue,
            "leader" | "follower" | "leader*" | "leader**" | "learner" | "candidate" => {
                "is catching up"
            }
            _ => NOT_RUNNING,
        };
        let message = format!("vgroup {vgroup} on {name} {problem}");
        if unreachable.contains(&dnodes[at]) {
            offline.insert(message.clone());
        } else if problem != NOT_RUNNING {
            catching_up.insert(message.clone());
        }
        out_of_sync.push(message);
        vnodes.insert((*vgroup, dnodes[at]));
    }
    let leaderless = has_leader
        .into_iter()
        .filter(|(_, is_leader_present)| !is_leader_present)
        .map(|(vgroup, _)| vgroup);
    Ok(VnodeProblems {
        out_of_sync,
        offline,
        catching_up,
        vnodes,
        leaderless: leaderless.collect(),
    })
}

/// Maps a dnode status to a [`MemberState`]. `dropping*` means that the dnode is being dropped and
/// is offline.
pub fn state(status: &str) -> MemberState {
    match status {
        "ready" => MemberState::Running,
        "dropping" | "dropping*" => MemberState::Leaving,
        _ => MemberState::Unknown,
    }
}

fn text_or_empty(value: &Value) -> Option<&str> {
    if value.is_null() { Some("") } else { value.as_str() }
}
