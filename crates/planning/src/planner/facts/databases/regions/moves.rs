//! Schedules replica moves in rounds and describes them for the plan.

use db_engine::placement::ReplicaMove;
use db_engine::placement::estimate::Speed;
use db_engine::placement::explain::MoveExplainer;
use db_engine::placement::fill::{PlacementGoal, PlacementOutcome};
use db_engine::placement::layout::Layout;
use db_engine::placement::rounds::Rounds;
use tsinfra_model::plan::region_impact::{MoveSummary, RegionMove};

use crate::planner::facts::databases::regions::{RegionContext, count};
use crate::planner::facts::membership::durations::migration_speed;

/// Schedules the moves off leaving members. Members drain one at a time, with one transfer at a
/// time.
pub fn schedule_sequentially(moves: &[ReplicaMove]) -> Rounds {
    let mut order: Vec<usize> = (0..moves.len()).collect();
    order.sort_by_key(|index| std::cmp::Reverse(moves[*index].from));
    Rounds { rounds: order.into_iter().map(|index| vec![index]).collect(), bound: moves.len() }
}

/// Returns the member whose transfer limit a move uses. IoTDB copies a region from its leader, or in
/// older releases from a random replica (`RegionMaintainHandler::filterDataNodeWithOtherRegionReplica`).
pub fn sender(layout: &Layout, one: &ReplicaMove) -> u32 {
    layout.group(one.group).leader.unwrap_or(one.from)
}

pub fn summarize_moves(
    context: &RegionContext<'_>,
    layout: &Layout,
    goal: PlacementGoal,
    outcome: &PlacementOutcome,
    schedule: &Rounds,
) -> MoveSummary {
    let replica_map = context.replica_map;
    let mut round_of = vec![0; outcome.moves.len()];
    for (round, moves) in schedule.rounds.iter().enumerate() {
        moves.iter().for_each(|index| round_of[*index] = count(round));
    }
    let reasons = MoveExplainer::new(layout, goal, &outcome.moves);
    let words = context.cluster.engine.info().terms;
    let region = |group: u32| replica_map.groups.get(group as usize).copied().unwrap_or(-1);
    let group_name = |group: u32| format!("{} {}", words.id_prefix, region(group));
    let describe = |(one, round): (&ReplicaMove, &u64)| {
        let because = reasons.explain(*one).line(|member| context.name(member), group_name);
        let leader = layout.group(one.group).leader;
        RegionMove {
            region: region(one.group),
            from: context.name(one.from),
            to: context.name(one.to),
            sender: leader.map(|leader| context.name(leader)).unwrap_or_default(),
            bytes: if replica_map.has_sizes { one.bytes } else { 0 },
            round: *round,
            because,
        }
    };
    let speed = migration_speed(context.input, context.cluster.name);
    let (least, most) = context.cluster.engine.info().empty_move_duration;
    let assumed = Speed { per_member: speed.0..=speed.1, overhead: least..=most };

    let transfers = Vec::from_iter(
        outcome.moves.iter().map(|one| ReplicaMove { from: sender(layout, one), ..*one }),
    );

    let certificate = &outcome.certificate;
    MoveSummary {
        moves: outcome.moves.iter().zip(&round_of).map(describe).collect(),
        moved: certificate.moved,
        bound: certificate.bound,
        fullest: certificate.fullest,
        emptiest: certificate.emptiest,
        members_out_of_bounds: count(certificate.outside.len()),
        is_minimal: certificate.outside.is_empty() && certificate.moved == certificate.bound,
        obstacle: certificate
            .obstacle
            .as_ref()
            .map(|obstacle| obstacle.describe(|index| context.name(index), group_name)),
        rounds: count(schedule.rounds.len()),
        rounds_bound: count(schedule.bound),
        seconds: replica_map.has_sizes.then(|| assumed.seconds(&transfers, schedule).into_inner()),
        speed,
    }
}
