//! Region groups to come: a database that is told to have more of them makes them as new series are written, on the members
//! with the fewest (IoTDB). Their share is kept free there while what is stored already is evened out.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::engine::Topology;
use db_engine::placement::layout::{Duty, Kind, Layout, Replica};

use crate::planner::facts::regions::RegionsOf;

/// The region groups of data a database has, and how many it is to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ComingGroups {
    /// The database, by its place in what is held.
    pub database: u32,
    /// How many there are.
    pub has: u64,
    /// How many there are to be.
    pub wanted: u64,
}

/// What each database is told to have by now. None, where databases do not say that.
pub fn as_told(of: &RegionsOf<'_>, topology: &Topology) -> Vec<ComingGroups> {
    let mut counts: BTreeMap<u32, u64> = BTreeMap::new();
    let layout = &of.held.layout;
    let of_data = layout.groups().map(|it| layout.group(it)).filter(|it| it.kind == Kind::Data);
    of_data.for_each(|group| *counts.entry(group.database).or_default() += 1);
    let told = |(database, has): (u32, u64)| {
        let wanted = *topology.group_counts.get(&of.held.databases[database as usize])?;
        Some(ComingGroups { database, has, wanted })
    };
    counts.into_iter().filter_map(told).collect()
}

/// The same, with as many more as there are more members to store them, where that is more than a database is told.
pub fn as_members_grow(of: &RegionsOf<'_>, topology: &Topology) -> Vec<ComingGroups> {
    let layout = of.layout();
    let holders: BTreeSet<u32> = layout.all_holders().iter().copied().collect();
    let stores = |place: &u32| layout.member(*place).duty != Duty::GivesAll;
    let (all, old) =
        (layout.places().filter(stores).count(), holders.iter().filter(|it| stores(it)).count());
    let grown = |has: u64| (has * all as u64).div_ceil(old.max(1) as u64);
    let with_more = |it: ComingGroups| ComingGroups { wanted: it.wanted.max(grown(it.has)), ..it };
    as_told(of, topology).into_iter().map(with_more).collect()
}

/// Has members keep free what groups to come will bring them, each of the size the others of its database have: it goes to
/// whoever has the least by then.
pub fn reserve(layout: &mut Layout, coming: &[ComingGroups]) {
    let held = layout.held();
    let takes = |place: &u32| {
        matches!(layout.member(*place).duty, Duty::TakesAndGives | Duty::GivesSurplus)
    };
    let takers: Vec<u32> = layout.places().filter(takes).collect();
    let mut least: BTreeSet<(u64, u32)> =
        takers.iter().map(|place| (held[*place as usize], *place)).collect();
    for database in coming.iter().filter(|it| it.wanted > it.has) {
        let Some((replicas, size)) = usual_group(layout, database.database) else { continue };
        for _ in database.has..database.wanted {
            let takers: Vec<(u64, u32)> = least.iter().take(replicas).copied().collect();
            for (bytes, place) in takers {
                least.remove(&(bytes, place));
                least.insert((bytes.saturating_add(size), place));
            }
        }
    }
    let kept_free = |(bytes, member): (u64, u32)| {
        let bytes = bytes - held[member as usize];
        Replica { member, bytes }
    };
    let room: Vec<Replica> = least.into_iter().map(kept_free).collect();
    if room.iter().any(|it| it.bytes > 0) {
        // Sums too large to be reckoned with stay out: then what is there is evened out alone.
        let _ = layout.keep_free(&room);
    }
}

/// How many replicas a database's groups of data have, and how large one is on average.
fn usual_group(layout: &Layout, database: u32) -> Option<(usize, u64)> {
    let is_its = |group: &u32| {
        let group = layout.group(*group);
        group.kind == Kind::Data && group.database == database
    };
    let (mut replicas, mut bytes, mut groups) = (0, 0_u64, 0);
    for group in layout.groups().filter(is_its) {
        groups += 1;
        replicas += layout.holders(group).len();
        let its = &layout.all_bytes()[layout.replicas(group)];
        bytes = its.iter().fold(bytes, |sum, it| sum.saturating_add(*it));
    }
    (groups > 0).then(|| (replicas.div_ceil(groups), bytes / replicas.max(1) as u64))
}
