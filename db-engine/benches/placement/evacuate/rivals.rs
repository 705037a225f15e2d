//! The drain algorithms under comparison: tsinfra's, a greedy loop and the optimal balance.

use db_engine::placement::ReplicaMove;
use db_engine::placement::evacuate::evacuate;
use db_engine::placement::fill::PlacementGoal;
use db_engine::placement::layout::{Layout, MoveRole};
use db_engine::placement::separation::{Separation, SeparationRule};

use crate::fill::contest::SolveError;
use crate::fill::flow::FlowNetwork;
use crate::fill::judge::{TOLERANCE, zones};

/// How many replicas above an even share of the drained ones a member can receive in the flow.
const SLACK: usize = 20;

pub(super) fn members_with_role(layout: &Layout, role: MoveRole) -> Vec<u32> {
    let all = (0..).zip(layout.members()).filter(|(_, member)| member.move_role == role);
    all.map(|(index, _)| index).collect()
}

pub(super) fn tsinfra(layout: &Layout, apart: Separation) -> Result<Vec<ReplicaMove>, SolveError> {
    let found = evacuate(layout, PlacementGoal { separation: apart, tolerance: TOLERANCE });
    found.map(|outcome| outcome.moves).map_err(|why| SolveError::NoSolution(format!("{why:?}")))
}

/// Moves each replica in turn to the valid target with the fewest bytes.
pub(super) fn naive(layout: &Layout, apart: Separation) -> Result<Vec<ReplicaMove>, SolveError> {
    let rule = SeparationRule::for_moves(layout, apart);
    let (mut held, mut holders) = (layout.bytes_per_member(), layout.all_holders().to_vec());
    let mut moves = Vec::new();
    for (replica, from) in layout.all_holders().iter().enumerate() {
        if layout.member(*from).move_role != MoveRole::Draining {
            continue;
        }
        let group = layout.group_of(replica);
        let mut least: Option<u32> = None;
        for to in 0..u32::try_from(held.len()).unwrap_or(u32::MAX) {
            let is_less = least.is_none_or(|least| held[to as usize] < held[least as usize]);
            if is_less && rule.conflict(layout, &holders, group, replica, to).is_none() {
                least = Some(to);
            }
        }
        let to =
            least.ok_or_else(|| SolveError::NoSolution(format!("no place for group {group}")))?;
        let bytes = layout.all_bytes()[replica];
        held[to as usize] += bytes;
        holders[replica] = to;
        moves.push(ReplicaMove { group, from: *from, to, bytes });
    }
    Ok(moves)
}

/// Minimizes the sum of squared loads: a member's nth replica costs 2n - 1.
pub(super) fn optimal_balance(
    layout: &Layout,
    apart: Separation,
) -> Result<Vec<ReplicaMove>, SolveError> {
    let targets = members_with_role(layout, MoveRole::Balanced);
    let is_draining = |member: u32| layout.member(member).move_role == MoveRole::Draining;
    let mut network = FlowNetwork::new(layout, apart, is_draining, &targets)?;
    for (_, node) in network.movable.clone() {
        network.graph.edge(network.source, node, 0);
    }
    let count = network.movable.len();
    let zones = if apart == Separation::Zones { zones(layout).len() } else { 1 };
    let capacity = count.div_ceil(targets.len() / zones) + SLACK;
    let held = layout.bytes_per_member();
    for target in targets {
        let current = held[target as usize] / layout.all_bytes()[0];
        for nth in (current + 1..=current + capacity as u64).rev() {
            let cost = 2 * i64::try_from(nth).unwrap_or(i64::MAX / 4) - 1;
            network.graph.edge(target, network.sink, cost);
        }
    }
    let moves = network.solve(i64::MAX)?;
    if moves.len() < count {
        return Err(SolveError::NoSolution(format!(
            "no place for {} replicas",
            count - moves.len()
        )));
    }
    Ok(moves)
}
