//! Joins a cluster's pods, nodes, voters, replicas and replication lag into the values that failure tolerance depends on.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::drivers::driver;
use db_engine::engine::{EngineTerms, MemberState, Topology, host};
use db_engine::placement::layout::RegionKind;
use db_engine::placement::replica_map::ReplicaMap;
use db_engine::replication::{Gauges, LinkState, links};
use tsinfra_model::k8s::object::{Kind, LABEL_SERVES, LABEL_STACK, LABEL_ZONE, ObjectKey};
use tsinfra_model::observed::replication::holders;
use tsinfra_model::observed::{DatabaseScope, LiveObject, Observed, ReplicaMapView};
use tsinfra_planning::planner::facts::databases::replication::unrepaired;

/// A cluster as it runs right now. Members are identified by their index in `members`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deployment<'a> {
    pub terms: &'static EngineTerms,
    pub members: Vec<DeployedMember<'a>>,
    /// The members of the metadata quorum. Empty for KaiwuDB, which keeps its metadata in ranges.
    pub voters: Vec<usize>,
    pub groups: Vec<PlacedGroup<'a>>,
    /// Why `voters` and `groups` may be incomplete or outdated. No loss then counts as safe.
    pub doubt: Option<String>,
    /// Why the zone of some running member is unknown.
    pub unknown_zone: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeployedMember<'a> {
    /// The pod name.
    pub name: &'a str,
    pub node: Option<&'a str>,
    pub zone: Option<&'a str>,
    /// True if Kubernetes and the database both report the member as running.
    pub is_up: bool,
    pub is_read_only: bool,
    /// True if the client Service selects the member.
    pub serves_clients: bool,
    /// True if the member stopped uncleanly and has not been repaired.
    pub may_lack_rows: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacedGroup<'a> {
    pub id: i64,
    /// The group's database. Empty if the engine does not report it.
    pub database: &'a str,
    pub holders: Vec<usize>,
    /// The lag from each sender to each peer, if one replica acknowledges a write. `None` if a write needs a majority.
    pub lag: Option<BTreeMap<(usize, usize), PeerLag>>,
}

/// How far one replica is behind another, in write requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerLag {
    /// The peer is current, or confirmed these writes moments later.
    Momentary(u64),
    /// Replication has stalled, or the peer is still catching up.
    Lasting(u64),
    /// The lag cannot be read. Holds the reason.
    Unknown(String),
}

impl<'a> Deployment<'a> {
    /// Returns the deployment of a cluster, or `None` if the cluster has no pods and no responding database.
    pub fn observe(observed: &'a Observed, database: &DatabaseScope) -> Option<Self> {
        let topology = observed.topology(&database.cluster);
        let placement = match topology {
            Some(topology) => placement(observed, database, topology),
            None => Err("the database does not respond".to_owned()),
        };
        let map = placement.as_ref().ok().copied().flatten();
        let stack = database.labels.get(LABEL_STACK).map(String::as_str);
        let pods = observed.objects.of_cluster(&database.cluster);
        let pods =
            pods.filter(|(key, pod)| key.kind == Kind::Pod && pod.label(LABEL_STACK) == stack);
        let pods: BTreeMap<&str, &LiveObject> = pods.map(|(key, pod)| (&*key.name, pod)).collect();
        let listed = topology.into_iter().flat_map(|topology| topology.members.keys().chain(topology.voters.keys()));
        let listed = listed.chain(map.into_iter().flat_map(|map| &map.members));
        let names: BTreeSet<&str> = listed.map(|address| host(address)).chain(pods.keys().copied()).collect();
        if names.is_empty() {
            return None;
        }
        let damaged = unrepaired(observed, database);
        let member = |name: &&'a str| DeployedMember {
            may_lack_rows: damaged.iter().any(|pod| pod == name),
            ..deployed_member(observed, topology, name, pods.get(name).copied())
        };
        let members: Vec<DeployedMember<'a>> = names.iter().map(member).collect();
        let indexes: BTreeMap<&str, usize> = names.into_iter().zip(0..).collect();
        let voters = topology.into_iter().flat_map(|topology| topology.voters.keys());
        let unsettled = topology.and_then(|topology| topology.out_of_sync.iter().chain(&topology.leaderless).next());
        Some(Self {
            terms: driver(database.engine).info().terms,
            voters: voters.map(|address| indexes[host(address)]).collect(),
            groups: topology
                .zip(map)
                .map(|(topology, map)| groups(observed, database, (topology, map), &indexes))
                .unwrap_or_default(),
            doubt: placement.err().or_else(|| unsettled.cloned()),
            unknown_zone: unknown_zone(observed, &members),
            members,
        })
    }

    /// Returns the names of the members that are down.
    pub fn down(&self) -> Vec<&'a str> {
        self.members.iter().filter(|member| !member.is_up).map(|member| member.name).collect()
    }
}

/// Returns the replica locations, `None` if the database holds no replicas, or the reason why the locations are unknown.
fn placement<'a>(
    observed: &'a Observed,
    database: &DatabaseScope,
    topology: &'a Topology,
) -> Result<Option<&'a ReplicaMap>, String> {
    if observed.stored_cluster_id(&database.cluster).is_some_and(|id| id != topology.cluster_id) {
        return Err("a different database is responding".to_owned());
    }
    let map = match (&topology.replicas, observed.replica_maps.get(&database.cluster)) {
        (Some(map), _) | (None, Some(ReplicaMapView::Available(map))) => Some(&**map),
        (None, Some(ReplicaMapView::Unavailable { why })) => {
            return Err(format!("the replica placement could not be read: {why}"));
        }
        (None, None) => None,
    };
    match map.filter(|map| !map.groups.is_empty()) {
        None if topology.members.values().any(|member| member.regions > 0) => {
            Err("the database did not report its replica placement".to_owned())
        }
        map => Ok(map),
    }
}

fn deployed_member<'a>(
    observed: &'a Observed,
    topology: Option<&Topology>,
    name: &'a str,
    pod: Option<&'a LiveObject>,
) -> DeployedMember<'a> {
    let node = pod.and_then(|pod| pod.as_pod().node_name());
    let live_node = node.and_then(|node| observed.node(node)).flatten();
    let is_node_ready =
        live_node.and_then(|node| node.condition("Ready")).is_none_or(|ready| ready["status"] == "True");
    let listed = topology.and_then(|topology| topology.on_host(name));
    let is_reachable =
        topology.is_none_or(|topology| listed.is_some_and(|(address, _)| !topology.is_unreachable(address)));
    DeployedMember {
        name,
        node,
        zone: live_node.and_then(|node| node.label(LABEL_ZONE)).filter(|zone| !zone.is_empty()),
        is_up: pod.is_some_and(LiveObject::is_serving) && is_node_ready && is_reachable,
        is_read_only: listed.is_some_and(|(_, entry)| entry.state == MemberState::ReadOnly),
        serves_clients: pod.is_some_and(|pod| pod.label(LABEL_SERVES) == Some("true")),
        may_lack_rows: false,
    }
}

fn unknown_zone(observed: &Observed, members: &[DeployedMember<'_>]) -> Option<String> {
    let node = members.iter().find(|member| member.is_up && member.zone.is_none())?.node.unwrap_or("?");
    Some(match observed.of_kind(Kind::Node).next() {
        Some(_) => format!("node {node} has no zone label"),
        None => "tsinfra could not list the Kubernetes nodes".to_owned(),
    })
}

/// Returns each group with its holders and its lag. `indexes` has the index of each member by pod name.
fn groups<'a>(
    observed: &Observed,
    database: &DatabaseScope,
    (topology, map): (&Topology, &'a ReplicaMap),
    indexes: &BTreeMap<&str, usize>,
) -> Vec<PlacedGroup<'a>> {
    let replicated = || topology.data_groups.keys().copied();
    let reports =
        observed.replication_reports(database, &holders(database, topology, replicated()));
    let is_asynchronous = driver(database.engine).info().replication.is_some()
        && reports.values().all(|report| report.gauges != Gauges::Synchronous);
    let mut lags: BTreeMap<i64, BTreeMap<(usize, usize), PeerLag>> = BTreeMap::new();
    for link in links(topology, replicated(), &reports, None) {
        let is_overdue = || {
            let sender = ObjectKey::namespaced(Kind::Pod, &database.namespace, host(link.sender));
            observed.overdue.contains(&(sender, (link.group, link.peer.to_owned())))
        };
        let lag = match link.state {
            LinkState::Measured(it) if it.is_stalled || it.lag() > 0 && is_overdue() => {
                PeerLag::Lasting(it.lag())
            }
            LinkState::Measured(it) => PeerLag::Momentary(it.lag()),
            LinkState::Unmetered(_) | LinkState::Unknown(_) => PeerLag::Unknown(link.to_string()),
        };
        if let Some((sender, peer)) =
            indexes.get(host(link.sender)).zip(indexes.get(host(link.peer)))
        {
            lags.entry(link.group).or_default().insert((*sender, *peer), lag);
        }
    }
    let members: Vec<usize> = map.members.iter().map(|address| indexes[host(address)]).collect();
    let group = |(index, id): (u32, &i64)| {
        let group = map.layout.group(index);
        PlacedGroup {
            id: *id,
            database: map.databases.get(group.database as usize).map_or("", String::as_str),
            holders: map.layout.holders(index).iter().map(|holder| members[*holder as usize]).collect(),
            lag: (is_asynchronous && group.kind == RegionKind::Data)
                .then(|| lags.remove(id).unwrap_or_default()),
        }
    };
    (0..).zip(&map.groups).map(group).collect()
}
