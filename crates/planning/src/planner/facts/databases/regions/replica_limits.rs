//! Compares moves with the number of replicas that each member accepts, such as TDengine's
//! `supportVnodes`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use db_engine::engine::host;
use db_engine::placement::ReplicaMove;
use db_engine::placement::layout::Layout;

use super::RegionContext;
use super::shares::PlannedMoves;

/// A member to which the moves give more replicas than it accepts.
#[derive(Debug, thiserror::Error)]
pub struct OverLimit {
    pod: String,
    count: u64,
    limit: u64,
    /// The setting that has the limit.
    setting: Option<&'static str>,
}

impl OverLimit {
    pub fn problem(&self) -> String {
        let Self { pod, count, limit, .. } = self;
        format!("{pod} would hold {count} replicas, which exceeds its limit of {limit}")
    }

    pub fn help(&self) -> String {
        let setting = self.setting.map_or("the limit".to_owned(), |name| format!("`{name}`"));
        format!("increase {setting} for its pool, or add members")
    }
}

impl fmt::Display for OverLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. To move all of them, {}", self.problem(), self.help())
    }
}

/// The replicas of a move's target before the moves, and the most that it accepts.
struct Slots {
    used: u64,
    limit: u64,
}

/// Returns the targets that have a limit. A replica that leaves frees no slot, because the moves can
/// run in any order.
fn slots(
    regions: &RegionContext<'_>,
    layout: &Layout,
    moves: &[ReplicaMove],
) -> BTreeMap<u32, Slots> {
    let Some(topology) = regions.cluster.topology else { return BTreeMap::new() };
    let own_limit = |address: &String| topology.members.get(address)?.regions_max;

    // Assume that a new member has the lowest limit of the others, until it joins and reports its
    // own.
    let known = regions.replica_map.members.iter().filter_map(own_limit);
    let default_limit = known.filter(|limit| *limit > 0).min();

    let mut slots = BTreeMap::new();
    for one in moves {
        let limit =
            regions.address(one.to).and_then(|address| own_limit(address).or(default_limit));
        slots.extend(limit.map(|limit| (one.to, Slots { used: 0, limit })));
    }
    for holder in layout.all_holders() {
        slots.entry(*holder).and_modify(|slots| slots.used += 1);
    }
    slots
}

pub fn over_limit(
    regions: &RegionContext<'_>,
    layout: &Layout,
    moves: &[ReplicaMove],
) -> Option<OverLimit> {
    let mut slots = slots(regions, layout, moves);
    for one in moves {
        slots.entry(one.to).and_modify(|slots| slots.used += 1);
    }

    let (member, Slots { used, limit }) = slots.into_iter().find(|(_, it)| it.used > it.limit)?;
    Some(OverLimit {
        pod: host(regions.address(member)?).to_owned(),
        count: used,
        limit,
        setting: regions.cluster.engine.info().region_limit_setting,
    })
}

/// Cancels the moves for which their target has no slot. Returns the first such target.
pub fn drop_moves_over_limit(
    regions: &RegionContext<'_>,
    planned: &mut PlannedMoves,
) -> Option<OverLimit> {
    let first = over_limit(regions, &planned.layout, &planned.outcome.moves)?;
    let mut slots = slots(regions, &planned.layout, &planned.outcome.moves);

    let mut full = BTreeSet::new();
    planned.retain_moves(|one| {
        let Some(slots) = slots.get_mut(&one.to) else { return true };
        slots.used += 1;
        if slots.used > slots.limit {
            full.insert(one.to);
        }
        slots.used <= slots.limit
    });

    // A full member keeps its replicas. Otherwise, the next plan would fill its slots again.
    planned.retain_moves(|one| !full.contains(&one.from));
    Some(first)
}
