//! Reads whether a cluster is stable: the ConfigNode leader, replicas that are not running, and
//! leaderless groups.
//!
//! In 2.0.7 (recorded), the regions of a restarted DataNode are running about one second after the
//! DataNode is.

use std::collections::{BTreeMap, BTreeSet};

use crate::engine::{MemberState, ResponseError, Topology, TopologyMember, Voter, host};
use crate::iotdb::queries::{CONFIG_NODES, DATABASES_DETAILS, REGIONS, state};
use crate::iotdb::regions;
use crate::placement::replica_map::ReplicaMap;
use crate::rows::Rows;
use crate::statement::{Answer, Statement};
use crate::topology::{DataGroup, TopologyPart};

/// Returns the queries for the ConfigNodes' roles, the regions and the databases' group counts. Any
/// DataNode can run them.
pub fn detail_statements(topology: &Topology) -> Vec<Statement> {
    let voters = Statement::read(CONFIG_NODES.text);
    let databases = Statement::read(DATABASES_DETAILS.text);
    std::iter::once(voters).chain(regions::region_statements(topology)).chain([databases]).collect()
}

/// Adds the responses to [`detail_statements`], in order, to `topology`.
///
/// # Errors
/// [`ResponseError`] if the ConfigNodes are unknown, or if a response is malformed or names an
/// unlisted member, which joined or left between the queries. The caller should retry.
pub fn read(responses: &[Answer], mut topology: Topology) -> Result<Topology, ResponseError> {
    let end = 1 + regions::region_statements(&topology).len();
    let lists = (1..end).map(|at| Rows::new(REGIONS, responses.get(at)));
    let lists: Vec<Rows<'_>> = topology.or_unknown(TopologyPart::Regions, lists.collect());
    let by_id: BTreeMap<i64, (&String, &TopologyMember)> =
        topology.members.iter().map(|(address, member)| (member.id, (address, member))).collect();
    let voters = voters(&Rows::non_empty(CONFIG_NODES, responses.first())?, &by_id)?;
    let (mut out_of_sync, mut moving) = (Vec::new(), Vec::new());
    if !voters.values().any(|voter| voter.is_leader) {
        out_of_sync.push("the ConfigNodes have no leader".to_owned());
    }
    let mut has_leader: BTreeMap<i64, bool> = BTreeMap::new();
    // A group with a migrating replica has `None`.
    let mut groups: BTreeMap<i64, Option<BTreeSet<String>>> = BTreeMap::new();
    let mut data_groups: BTreeMap<i64, DataGroup> = BTreeMap::new();
    let mut listed: BTreeMap<i64, u64> = BTreeMap::new();
    for rows in lists.iter().filter(|rows| !rows.is_empty()) {
        for replica in replicas(rows, &by_id)? {
            let ListedReplica { region, address, member, status, .. } = replica;
            let is_moving = matches!(status, "Adding" | "Removing");
            *listed.entry(member.id).or_default() += 1;
            *has_leader.entry(region).or_default() |=
                replica.is_leader && member.state != MemberState::Unknown;
            // A member that is down is reported separately.
            if member.state == MemberState::Running && state(status) != MemberState::Running {
                let messages = if is_moving { &mut moving } else { &mut out_of_sync };
                messages.push(format!("region {region} on {} is {status}", host(address)));
            }
            match groups.entry(region).or_insert_with(|| Some(BTreeSet::new())) {
                Some(holders) if !is_moving => {
                    holders.insert(address.clone());
                }
                holders => *holders = None,
            }
            if replica.is_data && status != "Adding" {
                let group = data_groups.entry(region).or_default();
                replica.database.clone_into(&mut group.database);
                group.holders.insert(address.clone());
            }
        }
    }
    match topology.unknown.get(&TopologyPart::Regions) {
        Some(why) => out_of_sync.push(format!("the regions are unknown, because {why}")),
        None => out_of_sync.extend(unlisted_replicas(&by_id, &listed)),
    }
    let has_group_leader = |group: &i64| has_leader.get(group) == Some(&true);
    let is_migrating = |group: &i64| groups.get(group) == Some(&None);
    let leaderless = has_leader
        .iter()
        .filter(|(group, has_group_leader)| !**has_group_leader && !is_migrating(group));
    let leaderless =
        leaderless.map(|(region, _)| format!("region {region} has no leader")).collect();
    let groups = groups.into_iter().filter_map(|(id, holders)| Some((id, holders?)));
    let groups = groups.filter(|(id, _)| has_group_leader(id)).collect();
    let region_responses = responses.get(1..end).filter(|_| !listed.is_empty());
    let replicas =
        region_responses.and_then(|responses| regions::parse_regions(responses, &topology).ok());
    let replicas = replicas.and_then(ReplicaMap::into_shared);
    data_groups.retain(|_, group| group.holders.len() > 1);
    let topology = Topology { data_groups: data_groups.into(), ..topology };
    Ok(Topology { voters, out_of_sync, moving, leaderless, replicas, groups, ..topology })
}

fn voters(
    rows: &Rows<'_>,
    members: &BTreeMap<i64, (&String, &TopologyMember)>,
) -> Result<BTreeMap<String, Voter>, ResponseError> {
    let (ids, statuses, roles) =
        (rows.ids("NodeID")?, rows.strings("Status")?, rows.strings("Role")?);
    let mut voters = BTreeMap::new();
    for (at, id) in ids.iter().enumerate() {
        let Some((address, _)) = members.get(id) else {
            // The members omit the second ID of a ConfigNode.
            let address = rows.strings("InternalAddress")?[at];
            let is_first_id = |(known, member): &(&String, &TopologyMember)| {
                *known == address && member.id < *id && ids.contains(&member.id)
            };
            if members.values().any(is_first_id) {
                continue;
            }
            return Err(rows.invalid_column("NodeID"));
        };
        let (status, role) = (statuses[at], roles[at]);
        let state = state(status);
        let is_leader = role == "Leader" && state == MemberState::Running;
        let voter = Voter { is_leader, state, status: format!("{role}, {status}") };
        voters.insert((*address).clone(), voter);
    }
    Ok(voters)
}

/// Describes each DataNode that holds more replicas than `SHOW REGIONS` lists. The state of the
/// missing replicas is unknown. This occurred in 1 of 2,080 recorded response pairs, during a
/// DataNode removal.
fn unlisted_replicas(
    members: &BTreeMap<i64, (&String, &TopologyMember)>,
    listed: &BTreeMap<i64, u64>,
) -> Vec<String> {
    let counted = members.iter().map(|(id, (address, member))| {
        (host(address), member.regions, listed.get(id).copied().unwrap_or(0))
    });
    let incomplete = counted.filter(|(_, replicas, listed)| replicas > listed);
    let message = |(name, replicas, listed)| {
        format!("{name} holds {replicas} region replicas, but `SHOW REGIONS` lists only {listed}")
    };
    incomplete.map(message).collect()
}

/// A row of `SHOW REGIONS`.
struct ListedReplica<'a> {
    region: i64,
    address: &'a String,
    member: &'a TopologyMember,
    status: &'a str,
    database: &'a str,
    is_leader: bool,
    is_data: bool,
}

fn replicas<'a>(
    rows: &Rows<'a>,
    members: &BTreeMap<i64, (&'a String, &'a TopologyMember)>,
) -> Result<Vec<ListedReplica<'a>>, ResponseError> {
    let (regions, nodes) = (rows.ids("RegionId")?, rows.ids("DataNodeId")?);
    let (statuses, roles) = (rows.strings("Status")?, rows.strings("Role")?);
    let holders: Option<Vec<_>> = nodes.iter().map(|node| members.get(node)).collect();
    let holders = holders.ok_or_else(|| rows.invalid_column("DataNodeId"))?;
    let (databases, kinds) = (rows.strings("Database")?, rows.strings("Type")?);
    let replicas = holders.into_iter().enumerate().map(|(at, &(address, member))| ListedReplica {
        region: regions[at],
        address,
        member,
        status: statuses[at],
        database: databases[at],
        is_leader: roles[at] == "Leader",
        is_data: kinds[at] == "DataRegion",
    });
    Ok(replicas.collect())
}
