//! Predicts which region groups, and so which members, receive the next time partitions.
//!
//! IoTDB hashes each device into one of a fixed number of series slots, and assigns each slot to a
//! data region group. A slot keeps its group from one time partition to the next, with one
//! exception. After IoTDB has added groups, each group gives up the slots that exceed the number of
//! all slots divided by the number of groups. A freed slot goes to the group with the fewest.
//!
//! The rules are those of `DataPartitionPolicyTable`, `PartitionManager` and
//! `GreedyCopySetRegionGroupAllocator` in IoTDB 2.0.12.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use crate::placement::layout::{Layout, MoveRole, RegionKind};
use crate::placement::replica_map::ReplicaMap;

/// IoTDB's default `series_slot_num`.
pub const SERIES_SLOTS: u64 = 1_000;

/// The most series slots that the prediction assigns for one database. It assigns them one by one.
const SERIES_SLOTS_MAX: u64 = 100_000;

/// How many times more groups a database may get than it would need with devices in every slot.
/// Each group costs memory on its members.
const SPARSE_FACTOR_MAX: u64 = 2;

/// One database's part of the partition table.
#[derive(Clone, Debug, PartialEq)]
pub struct SlotTable {
    /// The database's index in the [`ReplicaMap`].
    pub database: u32,
    /// The layout indexes of the data groups.
    pub groups: Vec<u32>,
    pub replicas: usize,
    /// The series slots that each of `groups` has ever received.
    slots: Vec<u64>,
    /// The series slots that have devices.
    pub active_slots: u64,
    all_slots: u64,
    /// The bytes that one slot writes to one replica in a time partition.
    pub slot_bytes: f64,
}

impl SlotTable {
    /// Returns the table of each user database that has data groups.
    pub fn all(map: &ReplicaMap) -> Vec<Self> {
        let mut databases: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        for group in map.layout.groups().filter(|_| !map.slots.is_empty()) {
            databases.entry(map.layout.group(group).database).or_default().push(group);
        }
        databases.retain(|database, _| {
            !map.databases[*database as usize].trim_start_matches("root.").starts_with("__")
        });
        let tables = databases.into_values().filter_map(|groups| Self::new(map, groups));
        let mut tables = Vec::from_iter(tables);
        // A database has no size until its first flush, so its slots count as average ones.
        let sized = || tables.iter().filter(|table| table.slot_bytes > 0.0);
        let bytes: f64 = sized().map(|table| table.slot_bytes * table.active_slots as f64).sum();
        let average = bytes / sized().map(|table| table.active_slots).sum::<u64>().max(1) as f64;
        for table in tables.iter_mut().filter(|table| table.slot_bytes == 0.0) {
            table.slot_bytes = average;
        }
        tables
    }

    fn new(map: &ReplicaMap, groups: Vec<u32>) -> Option<Self> {
        let layout = &map.layout;
        let all_slots = map.partitions.map_or(SERIES_SLOTS, |partitions| partitions.series_slots);
        let all_slots = all_slots.clamp(1, SERIES_SLOTS_MAX);
        let counts = |group: &u32| map.slots.get(&map.groups[*group as usize]).copied();
        let series = |group: &u32| counts(group).map_or(0, |counts| counts.series.min(all_slots));
        let (groups, schema): (Vec<u32>, Vec<u32>) =
            groups.into_iter().partition(|group| layout.group(*group).kind == RegionKind::Data);
        let first = *groups.first()?;
        let slots = Vec::from_iter(groups.iter().map(series));
        // A slot that has changed its data group counts in both groups. It has one schema group.
        let with_schema = Some(schema.iter().map(series).sum()).filter(|sum: &u64| *sum > 0);
        let active_slots = slots.iter().sum::<u64>().min(with_schema.unwrap_or(all_slots));
        let written: f64 = groups.iter().filter_map(counts).map(|counts| counts.time as f64).sum();
        let retained = map.partitions.and_then(|partitions| partitions.retained);
        let stored = retained.map_or(written, |count| active_slots as f64 * f64::from(count));
        let bytes: f64 = groups.iter().map(|group| group_bytes(layout, *group) as f64).sum();
        Some(Self {
            database: layout.group(first).database,
            replicas: layout.holders(first).len(),
            groups,
            slots,
            active_slots,
            all_slots,
            slot_bytes: if map.has_sizes { bytes / written.min(stored).max(1.0) } else { 1.0 },
        })
    }

    pub fn group_count(&self) -> u64 {
        self.groups.len() as u64
    }

    /// Returns the number of groups after the next time partition has begun, if IoTDB's `AUTO`
    /// policy may create up to `limit`. That policy adds groups in proportion to the active slots.
    pub fn grown_count(&self, limit: u64) -> u64 {
        let limit = limit.min(self.all_slots);
        let wanted = ((self.active_slots + 1) * limit).div_ceil(self.all_slots);
        wanted.min(limit).max(self.group_count())
    }

    /// Returns the number of groups with which `empty` of all `members` get their share of the
    /// writes. `None` if the database has too few devices for that.
    pub fn needed_count(&self, members: u64, empty: u64) -> Option<u64> {
        // A member has at most one replica of each new group, and a group has only so many.
        let remaining = members.checked_sub(empty.max(self.replicas as u64))?;
        let scaled = self.group_count() * members;
        let sparse = (scaled * self.all_slots).checked_div(remaining * self.active_slots)?;
        let dense = scaled.div_ceil(remaining);
        (sparse <= dense * SPARSE_FACTOR_MAX).then_some(sparse.max(dense).min(self.all_slots))
    }

    /// Returns the slots of each group once there are `count` groups. The existing groups come
    /// first.
    pub fn spread(&self, count: u64) -> Vec<u64> {
        let count = count.min(self.all_slots).max(self.group_count());
        let limit = (self.all_slots / count).max(1);
        let kept = self.slots.iter().map(|slots| limit.min(*slots)).chain(std::iter::repeat(0));
        let mut slots = Vec::from_iter(kept.take(count as usize));
        let mut emptiest: BinaryHeap<_> = slots.iter().copied().zip(0..).map(Reverse).collect();
        for _ in slots.iter().sum()..self.active_slots {
            let Some(Reverse((_, at))) = emptiest.pop() else { break };
            slots[at] += 1;
            emptiest.push(Reverse((slots[at], at)));
        }
        slots
    }

    /// Returns the groups that are too large to count as young. A young group has at most 5% of
    /// the size of the database's largest group.
    pub fn history(&self, layout: &Layout) -> Vec<u32> {
        let largest = self.groups.iter().map(|group| group_bytes(layout, *group)).max();
        let is_old = |group: &u32| group_bytes(layout, *group) > largest.unwrap_or(0) / 20;
        self.groups.iter().copied().filter(is_old).collect()
    }
}

fn group_bytes(layout: &Layout, group: u32) -> u64 {
    layout.all_bytes()[layout.replicas(group)].iter().copied().max().unwrap_or(0)
}

/// What the next time partition brings to one member.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct MemberGrowth {
    /// The bytes of one time partition.
    pub bytes: f64,
    /// The replicas of new groups.
    pub replicas: u64,
}

/// Predicts the growth of each member of `layout`, if each database gets the given number of groups.
///
/// IoTDB puts a new group on the members with the fewest data replicas. The databases are assumed
/// to create their groups in turn.
pub fn predict<'a>(
    layout: &Layout,
    databases: impl IntoIterator<Item = (&'a SlotTable, u64)>,
) -> Vec<MemberGrowth> {
    let mut growth = vec![MemberGrowth::default(); layout.members().len()];
    let mut new_groups = Vec::new();
    for (table, count) in databases {
        for (at, slots) in table.spread(count).into_iter().enumerate() {
            let bytes = slots as f64 * table.slot_bytes;
            let Some(group) = table.groups.get(at) else {
                let turn = at - table.groups.len();
                new_groups.push(NewGroup { turn, replicas: table.replicas, bytes });
                continue;
            };
            for member in layout.holders(*group) {
                growth[*member as usize].bytes += bytes;
            }
        }
    }
    new_groups.sort_by_key(|group| group.turn);
    let mut counts = vec![0_u64; growth.len()];
    let data_groups = layout.groups().filter(|group| layout.group(*group).kind == RegionKind::Data);
    for member in data_groups.flat_map(|group| layout.holders(group)) {
        counts[*member as usize] += 1;
    }
    let mut emptiest: BTreeSet<(u64, usize)> = counts.into_iter().zip(0..).collect();
    emptiest.retain(|(_, member)| layout.members()[*member].move_role == MoveRole::Balanced);
    for group in new_groups {
        let chosen = Vec::from_iter((0..group.replicas).map_while(|_| emptiest.pop_first()));
        for (count, member) in chosen {
            growth[member].bytes += group.bytes;
            growth[member].replicas += 1;
            emptiest.insert((count + 1, member));
        }
    }
    growth
}

struct NewGroup {
    /// The group's position among the new groups of its database.
    turn: usize,
    replicas: usize,
    bytes: f64,
}
