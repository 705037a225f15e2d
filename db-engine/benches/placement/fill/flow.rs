//! The optimum for equal-sized replicas: a min-cost flow from movable replicas, through each group's zone slots, to the target
//! members.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::placement::ReplicaMove;
use db_engine::placement::layout::Layout;
use db_engine::placement::separation::{Separation, SeparationRule};

use super::contest::{SolveError, run_with_timeout};
use super::graph::{Graph, dijkstra, use_up};
use super::judge::{TargetShares, zones};

/// The memory limit: each edge takes about 40 bytes.
const EDGES_MAX: usize = 100_000_000;

/// A flow network from replicas to members. The members are the first nodes, in layout order.
pub(crate) struct FlowNetwork<'a> {
    layout: &'a Layout,
    pub(crate) graph: Graph,
    pub(crate) source: u32,
    pub(crate) sink: u32,
    /// Each movable replica and its node.
    pub(crate) movable: Vec<(usize, u32)>,
}

impl<'a> FlowNetwork<'a> {
    /// Connects the replicas on source members to the targets, with one replica of a group per zone. The caller adds the edges
    /// into the replicas and out of the members.
    pub(crate) fn new(
        layout: &'a Layout,
        apart: Separation,
        is_source: impl Fn(u32) -> bool,
        targets: &[u32],
    ) -> Result<Self, SolveError> {
        let bytes = layout.all_bytes();
        if bytes.iter().any(|size| *size != bytes[0]) {
            return Err(SolveError::NoSolution("sizes differ".to_owned()));
        }
        let groups = 0..u32::try_from(layout.group_count()).unwrap_or(u32::MAX);
        let moves = |group: &u32| layout.holders(*group).iter().any(|holder| is_source(*holder));
        let edges = groups.clone().filter(moves).count() * targets.len();
        if edges > EDGES_MAX {
            return Err(SolveError::NoSolution(format!(
                "it has {} million edges",
                edges / 1_000_000
            )));
        }
        let members = u32::try_from(layout.members().len()).unwrap_or(u32::MAX);
        let graph = Graph::of(members as usize + 2);
        let (source, sink, movable) = (members, members + 1, Vec::new());
        let mut network = Self { layout, graph, source, sink, movable };
        let is_by_zone = apart == Separation::Zones;
        let zone = |member: u32| if is_by_zone { layout.member(member).zone } else { 0 };
        let mut by_zone: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        targets.iter().for_each(|target| by_zone.entry(zone(*target)).or_default().push(*target));
        let per_zone = SeparationRule::for_moves(layout, apart).per_zone(layout, 0);
        let all = if is_by_zone { zones(layout) } else { BTreeSet::from([0]) };
        for group in groups.filter(moves) {
            network.add_group(group, &is_source, &zone, &by_zone, per_zone, &all);
        }
        Ok(network)
    }

    /// Adds the edges of one group. Each replica may stay in its zone or move to a zone without a replica.
    fn add_group(
        &mut self,
        group: u32,
        is_source: &impl Fn(u32) -> bool,
        zone: &impl Fn(u32) -> u32,
        targets: &BTreeMap<u32, Vec<u32>>,
        per_zone: u32,
        all: &BTreeSet<u32>,
    ) {
        let holders = self.layout.holders(group);
        let holder_zones: BTreeSet<u32> = holders.iter().map(|holder| zone(*holder)).collect();
        let mut slots: BTreeMap<u32, u32> = BTreeMap::new();
        for (replica, holder) in self.layout.replicas(group).zip(holders) {
            if !is_source(*holder) {
                continue;
            }
            let node = self.add_node();
            self.movable.push((replica, node));
            let free = all.iter().filter(|zone| !holder_zones.contains(zone));
            for to in free.chain([&zone(*holder)]) {
                let slot = *slots.entry(*to).or_insert_with(|| self.add_node());
                self.graph.edge(node, slot, 0);
            }
        }
        for (zone, slot) in slots {
            let out = self.add_node();
            (0..per_zone).for_each(|_| self.graph.edge(slot, out, 0));
            let targets = targets.get(&zone).into_iter().flatten();
            targets.filter(|to| !holders.contains(to)).for_each(|to| self.graph.edge(out, *to, 0));
        }
    }

    pub(crate) fn add_node(&mut self) -> u32 {
        self.graph.first.push(u32::MAX);
        u32::try_from(self.graph.first.len() - 1).unwrap_or(u32::MAX)
    }

    /// Saturates all paths that cost at most `max_cost`, and returns the resulting moves.
    pub(crate) fn solve(mut self, max_cost: i64) -> Result<Vec<ReplicaMove>, SolveError> {
        let mut prices = vec![0; self.graph.first.len()];
        let mut is_augmenting = false;
        let done = run_with_timeout(|| {
            if is_augmenting {
                is_augmenting = use_up(&mut self.graph, self.source, self.sink, &prices);
                return false;
            }
            is_augmenting = true;
            let found = dijkstra(&self.graph, self.source, self.sink, &mut prices);
            found.is_none() || prices[self.sink as usize] > max_cost
        });
        let moves = self.moves();
        done.map(|()| moves.clone())
            .ok_or_else(|| SolveError::Timeout(format!("{} moves", moves.len())))
    }

    fn moves(&mut self) -> Vec<ReplicaMove> {
        let mut moves = Vec::new();
        for (replica, node) in std::mem::take(&mut self.movable) {
            let slot = self.follow(node);
            let out = slot.and_then(|slot| self.follow(slot));
            if let Some(to) = out.and_then(|out| self.follow(out)) {
                let group = self.layout.group_of(replica);
                let from = self.layout.all_holders()[replica];
                moves.push(ReplicaMove {
                    group,
                    from,
                    to,
                    bytes: self.layout.all_bytes()[replica],
                });
            }
        }
        moves
    }

    /// Removes one unit of flow leaving `node`, and returns its destination.
    fn follow(&mut self, node: u32) -> Option<u32> {
        let is_used = |edge: &u32| edge.is_multiple_of(2) && !self.graph.is_free[*edge as usize];
        let edge = self.graph.edges(node).find(is_used)? as usize;
        self.graph.is_free[edge] = true;
        Some(self.graph.to[edge])
    }
}

/// The fewest moves that bring all members within their limits. Each optional send or receive costs 1, so a path of cost 2 is an
/// unnecessary move.
pub(crate) fn fewest_moves(
    layout: &Layout,
    apart: Separation,
) -> Result<Vec<ReplicaMove>, SolveError> {
    let shares = TargetShares::new(layout, apart);
    let (held, size) = (layout.bytes_per_member(), layout.all_bytes()[0]);
    let units: Vec<ReplicaCounts> = (0..held.len())
        .map(|member| {
            (held[member] / size, shares.lo[member].div_ceil(size), shares.hi[member] / size)
        })
        .collect();
    let (sources, targets) = sources_and_targets(&shares, &units);
    let mut network =
        FlowNetwork::new(layout, apart, |member| sources.contains(&member), &targets)?;
    let mut nodes: BTreeMap<u32, u32> = BTreeMap::new();
    for source in &sources {
        let node = network.add_node();
        nodes.insert(*source, node);
        let (held, lo, hi) = units[*source as usize];
        (lo..held).for_each(|left| network.graph.edge(network.source, node, i64::from(left < hi)));
    }
    for (replica, node) in network.movable.clone() {
        network.graph.edge(nodes[&layout.all_holders()[replica]], node, 0);
    }
    for target in targets {
        let (held, lo, hi) = units[target as usize];
        (held..hi)
            .for_each(|there| network.graph.edge(target, network.sink, i64::from(there >= lo)));
    }
    network.solve(1)
}

/// A member's current, minimum and maximum replica counts.
type ReplicaCounts = (u64, u64, u64);

/// Splits members into sources and targets. The threshold is the upper limit if the total excess is at least the total deficit,
/// and otherwise the lower limit. This moves the larger of the two totals, which is the minimum.
fn sources_and_targets(
    shares: &TargetShares,
    units: &[ReplicaCounts],
) -> (BTreeSet<u32>, Vec<u32>) {
    let (mut sources, mut targets) = (BTreeSet::new(), Vec::new());
    for partition in &shares.partitions {
        let all = || partition.iter().map(|member| (*member, units[*member as usize]));
        let over: u64 = all().map(|(_, (held, _, hi))| held.saturating_sub(hi)).sum();
        let under: u64 = all().map(|(_, (held, lo, _))| lo.saturating_sub(held)).sum();
        for (member, (held, lo, hi)) in all().filter(|_| over.max(under) > 0) {
            let limit = if over >= under { hi } else { lo };
            if held > limit {
                sources.insert(member);
            } else if held < limit {
                targets.push(member);
            }
        }
    }
    (sources, targets)
}
