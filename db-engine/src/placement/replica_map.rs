//! The location of each region replica as a database reports it, in the form that placement needs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::placement::layout::{
    Group, InvalidGroup, Layout, LayoutMember, MoveRole, RegionKind, Replica,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaMap {
    /// The internal addresses of the members that can hold regions. They are ordered by ID, except
    /// that the empty members are in the order of their addresses. The layout identifies a member
    /// by its index here; `Topology::members` maps the address to the ID.
    pub members: Vec<String>,
    /// Region group IDs, ascending. The layout identifies a group by its index here.
    pub groups: Vec<i64>,
    /// The groups' databases, in alphabetical order.
    pub databases: Vec<String>,
    /// Whether the database reports replica sizes. If not, each replica counts as one byte.
    pub has_sizes: bool,
    /// The database's time partition interval and partition counts, if the database reports them.
    pub partitions: Option<Partitions>,
    /// The size of each group's part of the partition table, by group ID. Empty if the database
    /// has no such table.
    pub slots: BTreeMap<i64, SlotCounts>,
    pub layout: Layout,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotCounts {
    /// The series slots that have ever written to the group.
    pub series: u64,
    /// The time partitions of all these slots together.
    pub time: u64,
}

/// A cluster's partitioning. The writes of one series slot in one time partition go to one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partitions {
    /// The length of a partition in seconds.
    pub interval: u64,
    /// The start of any one partition, in Unix seconds.
    pub origin: i64,
    /// The number of slots into which each database hashes its devices.
    pub series_slots: u64,
    /// The data regions per member that the database aims for, or 0 for half the member's CPUs.
    pub regions_per_member: u64,
    /// The largest number of partitions in any group.
    pub written: u64,
    /// The number of partitions retained. `None` if some are retained forever, as far as the
    /// database reports.
    pub retained: Option<u32>,
}

/// Synthetic data for a simulated cluster, in region groups of equal size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    /// The number of databases to create. Each database gets one schema region group in addition to
    /// its data groups.
    pub databases: u32,
    /// The total number of data groups.
    pub groups: u32,
    /// The size of each replica.
    pub bytes: u64,
    /// The number of time partitions written.
    pub partitions: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadError {
    /// The cluster is not running or not bootstrapped.
    Absent,
    HasData,
    /// The cluster has no time partitions to append to.
    NoPartitions,
    /// The members lack capacity for the groups, or are fewer than the replica count.
    NoCapacity,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedReplica {
    pub group: i64,
    pub kind: RegionKind,
    pub database: String,
    /// The internal address of the member that holds the replica.
    pub member: String,
    pub bytes: Option<u64>,
    pub is_leader: bool,
}

/// New members get their IDs in the order in which they happen to join. Placement breaks ties by a
/// member's index, so that order would make a stage differ from its forecast.
fn sort_empty_members(members: &mut [(String, MoveRole)], reported: &[ReportedReplica]) {
    let holders = BTreeSet::from_iter(reported.iter().map(|replica| &replica.member));
    let mut places = Vec::from_iter(0..members.len());
    places.retain(|place| !holders.contains(&members[*place].0));

    // A shorter address has the lower ordinal.
    let mut empty = Vec::from_iter(places.iter().map(|place| members[*place].clone()));
    empty.sort_by_cached_key(|(address, _)| (address.len(), address.clone()));
    for (place, member) in places.into_iter().zip(empty) {
        members[place] = member;
    }
}

impl ReplicaMap {
    /// Builds the map from the reported replicas and the members that can hold replicas.
    ///
    /// # Errors
    /// A replica is on an unlisted member, or a member has two replicas of one group.
    pub fn new(
        mut members: Vec<(String, MoveRole)>,
        reported: Vec<ReportedReplica>,
    ) -> Result<Self, InvalidGroup> {
        sort_empty_members(&mut members, &reported);

        let (names, roles): (Vec<String>, Vec<MoveRole>) = members.into_iter().unzip();
        let indexes: BTreeMap<&str, u32> = names.iter().map(String::as_str).zip(0..).collect();
        let plain = |(index, role)| LayoutMember { move_role: role, ..LayoutMember::plain(index) };
        let mut layout = Layout::new((0..).zip(roles).map(plain).collect());
        let mut databases: Vec<String> =
            reported.iter().map(|replica| replica.database.clone()).collect();
        databases.sort();
        databases.dedup();
        let has_sizes = reported.iter().any(|replica| replica.bytes.is_some_and(|bytes| bytes > 0));
        let mut groups: BTreeMap<i64, Vec<ReportedReplica>> = BTreeMap::new();
        for one in reported {
            groups.entry(one.group).or_default().push(one);
        }
        layout.reserve(groups.len(), groups.values().map(Vec::len).sum());
        for group_replicas in groups.values_mut() {
            // Placement breaks ties by this order, so the order of the rows must not decide it.
            group_replicas.sort_by_key(|replica| indexes.get(replica.member.as_str()));
            let index = |replica: &ReportedReplica| {
                indexes.get(replica.member.as_str()).copied().unwrap_or(u32::MAX)
            };
            let bytes =
                |replica: &ReportedReplica| if has_sizes { replica.bytes.unwrap_or(0) } else { 1 };
            let replica = |replica: &ReportedReplica| Replica {
                member: index(replica),
                bytes: bytes(replica),
            };
            let replicas: Vec<Replica> = group_replicas.iter().map(replica).collect();
            let database = databases.binary_search(&group_replicas[0].database).unwrap_or(0);
            let leader = group_replicas.iter().find(|replica| replica.is_leader).map(index);
            let group = Group {
                kind: group_replicas[0].kind,
                database: u32::try_from(database).unwrap_or(u32::MAX),
                leader,
            };
            layout.push(group, &replicas)?;
        }
        let groups = groups.into_keys().collect();
        let (partitions, slots) = (None, BTreeMap::new());
        Ok(Self { members: names, groups, databases, has_sizes, partitions, slots, layout })
    }

    /// Returns the map for a topology, or `None` if there are no region groups.
    pub(crate) fn into_shared(self) -> Option<Arc<Self>> {
        (self.layout.group_count() > 0).then(|| Arc::new(self))
    }

    pub fn database_of(&self, group_id: i64) -> Option<&str> {
        let index = u32::try_from(self.groups.binary_search(&group_id).ok()?).ok()?;
        Some(&self.databases[self.layout.group(index).database as usize])
    }

    /// Returns the addresses of the members that hold each group, by the group's ID.
    pub fn holders_by_id(&self) -> BTreeMap<i64, Vec<&String>> {
        let holders = |index| {
            let members = self.layout.holders(index).iter();
            let mut addresses =
                Vec::from_iter(members.map(|member| &self.members[*member as usize]));
            addresses.sort();
            addresses
        };
        self.groups.iter().copied().zip(self.layout.groups().map(holders)).collect()
    }

    /// Returns the layout indexes of the groups that have a replica on the member at `address`.
    pub fn groups_on(&self, address: &str) -> BTreeSet<u32> {
        let is_member = |index: &u32| self.members[*index as usize] == address;
        let groups = self.layout.groups();
        groups.filter(|group| self.layout.holders(*group).iter().any(is_member)).collect()
    }

    /// A copy without the replicas at these layout indexes. Groups with no remaining replica are
    /// dropped.
    ///
    /// # Errors
    /// Never, if the map was read from a database.
    pub fn without(&self, removed: &BTreeSet<usize>) -> Result<Self, InvalidGroup> {
        let (old, mut layout) = (&self.layout, Layout::new(self.layout.members().to_vec()));
        let mut groups = Vec::new();
        for (index, id) in (0..).zip(&self.groups) {
            let remaining = old.replicas(index).filter(|replica| !removed.contains(replica));
            let replica =
                |at: usize| Replica { member: old.all_holders()[at], bytes: old.all_bytes()[at] };
            let replicas: Vec<Replica> = remaining.map(replica).collect();
            if replicas.is_empty() {
                continue;
            }
            let group = old.group(index);
            let is_holder = |member: &u32| replicas.iter().any(|replica| replica.member == *member);
            layout.push(Group { leader: group.leader.filter(is_holder), ..group }, &replicas)?;
            groups.push(*id);
        }
        Ok(Self { groups, layout, ..self.clone() })
    }
}
