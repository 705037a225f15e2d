//! Which member holds which region replica, as a database tells, ready for placement.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::placement::layout::{Duty, Group, Kind, Layout, Member, Odd, Replica};

/// Who holds what in one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holdings {
    /// The members that can hold regions, by their internal address, in the order of their ids. A member's place in the layout
    /// is its place here, not its id: `Topology::members` has the id by the address.
    pub members: Vec<String>,
    /// The ids of region groups, in ascending order: a group's place in the layout is its place here.
    pub groups: Vec<i64>,
    /// The databases groups are of, in alphabetical order.
    pub databases: Vec<String>,
    /// Whether the database tells how large replicas are; else each counts as one byte.
    pub is_sized: bool,
    /// How time is cut into partitions, if it is told.
    pub partitions: Option<Partitions>,
    /// The members and the replicas on them.
    pub layout: Layout,
}

/// How a database cuts time into partitions: what is written in one of them goes to one region group each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partitions {
    /// Seconds from one to the next.
    pub interval: u64,
    /// How many there are by now: those of the group with the most.
    pub written: u64,
    /// How many of them are kept, until the oldest is deleted; `None`: all that is told, some for ever.
    pub kept: Option<u32>,
}

/// What a cluster is loaded with: region groups with as much in each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    /// Databases; each has one group of schema besides.
    pub databases: u32,
    /// Groups of data, of all databases together.
    pub groups: u32,
    /// Bytes of each of their replicas.
    pub bytes: u64,
    /// Time partitions written by now.
    pub partitions: u64,
}

/// Why a cluster takes no [`Load`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unloaded {
    /// It does not run, or nobody has founded it yet.
    Absent,
    /// It was written to before.
    HasData,
    /// Its members have no room for so many groups, or are too few for their replicas.
    NoRoom,
}

/// One region replica, as it is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Told {
    /// Its region group's id.
    pub group: i64,
    /// What it holds.
    pub kind: Kind,
    /// The database it is of.
    pub database: String,
    /// The internal address of the member that has it.
    pub member: String,
    /// Its size in bytes, if it is told.
    pub bytes: Option<u64>,
    /// Whether it leads its group.
    pub leads: bool,
}

impl Holdings {
    /// What is held, from every replica that is told, and the members that can hold some, with what each does.
    ///
    /// # Errors
    /// [`Odd`]: a replica is on a member that is not listed, or twice on one.
    pub fn of(members: Vec<(String, Duty)>, told: Vec<Told>) -> Result<Self, Odd> {
        let (names, duties): (Vec<String>, Vec<Duty>) = members.into_iter().unzip();
        let places: BTreeMap<&str, u32> = names.iter().map(String::as_str).zip(0..).collect();
        let plain = |(place, duty)| Member { duty, ..Member::plain(place) };
        let mut layout = Layout::of((0..).zip(duties).map(plain).collect());
        let mut databases: Vec<String> = told.iter().map(|it| it.database.clone()).collect();
        databases.sort();
        databases.dedup();
        let is_sized = told.iter().any(|it| it.bytes.is_some_and(|bytes| bytes > 0));
        let mut groups: BTreeMap<i64, Vec<Told>> = BTreeMap::new();
        for one in told {
            groups.entry(one.group).or_default().push(one);
        }
        layout.reserve(groups.len(), groups.values().map(Vec::len).sum());
        for of_group in groups.values() {
            let place = |it: &Told| places.get(it.member.as_str()).copied().unwrap_or(u32::MAX);
            let bytes = |it: &Told| if is_sized { it.bytes.unwrap_or(0) } else { 1 };
            let replica = |it: &Told| Replica { member: place(it), bytes: bytes(it) };
            let replicas: Vec<Replica> = of_group.iter().map(replica).collect();
            let database = databases.binary_search(&of_group[0].database).unwrap_or(0);
            let leader = of_group.iter().find(|it| it.leads).map(place);
            let group = Group {
                kind: of_group[0].kind,
                database: u32::try_from(database).unwrap_or(u32::MAX),
                load: 1,
                leader,
            };
            layout.push(group, &replicas)?;
        }
        let groups = groups.into_keys().collect();
        Ok(Self { members: names, groups, databases, is_sized, partitions: None, layout })
    }

    /// The layout alone, if anybody holds anything.
    pub(crate) fn into_layout(self) -> Option<Arc<Layout>> {
        (self.layout.group_count() > 0).then(|| Arc::new(self.layout))
    }

    /// The same without some replicas, told by their places in the layout. A group that has no other is left out.
    ///
    /// # Errors
    /// [`Odd`]: never, where this was read from a database.
    pub fn without(&self, gone: &BTreeSet<usize>) -> Result<Self, Odd> {
        let (old, mut layout) = (&self.layout, Layout::of(self.layout.members().to_vec()));
        let mut groups = Vec::new();
        for (place, id) in (0..).zip(&self.groups) {
            let its = old.replicas(place).filter(|replica| !gone.contains(replica));
            let replica =
                |at: usize| Replica { member: old.all_holders()[at], bytes: old.all_bytes()[at] };
            let replicas: Vec<Replica> = its.map(replica).collect();
            if replicas.is_empty() {
                continue;
            }
            let group = old.group(place);
            let leads = |member: &u32| replicas.iter().any(|it| it.member == *member);
            layout.push(Group { leader: group.leader.filter(leads), ..group }, &replicas)?;
            groups.push(*id);
        }
        Ok(Self { groups, layout, ..self.clone() })
    }
}
