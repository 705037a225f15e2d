//! Forecasts the share of data that new members gain over time without any moves.

use db_engine::placement::forecast::{BalanceForecast, ForecastMember};
use db_engine::placement::layout::{Layout, MoveRole};
use tsinfra_model::plan::region_impact::{ForecastPoint, GrowthForecast};

use crate::planner::facts::databases::regions::{RegionContext, TOLERANCE, future_groups};

/// The intervals between the points of a forecast.
const STEPS: u64 = 5;

/// The most time partitions that the points cover if the members never become balanced.
const UNBALANCED_PARTITIONS_MAX: u64 = 100;

/// Returns `None` unless the database reports its partition table and its sizes.
pub fn growth_forecast(context: &RegionContext<'_>, layout: &Layout) -> Option<GrowthForecast> {
    let replica_map = context.replica_map;
    let partitions = replica_map.partitions.filter(|partitions| {
        partitions.written > 0 && replica_map.has_sizes && !context.future_groups.is_empty()
    })?;
    let growth = future_groups::member_growth(layout, context.future_groups);
    let members = layout.members().iter().zip(layout.bytes_per_member()).enumerate();
    let members = Vec::from_iter(members.map(|(index, (member, bytes))| ForecastMember {
        bytes,
        growth: growth[index].bytes,
        weight: if member.move_role == MoveRole::Balanced { member.weight } else { 0 },
        is_new: index >= replica_map.members.len(),
    }));
    let forecast = BalanceForecast { members: &members, partitions };
    let balanced_after = forecast.balanced_after(TOLERANCE);
    let end = balanced_after.unwrap_or(forecast.horizon().min(UNBALANCED_PARTITIONS_MAX));
    let mut counts = Vec::from_iter((0..=STEPS).map(|step| end * step / STEPS));
    counts.dedup();
    let points = counts.into_iter().map(|partitions| {
        let row = forecast.after(partitions);
        let (fullest, emptiest) = (row.max_load, row.min_load);
        ForecastPoint { partitions, new_member_share: row.share_of_new, fullest, emptiest }
    });
    Some(GrowthForecast {
        new_member_share: forecast.share_of_growth(),
        interval: partitions.interval,
        origin: partitions.origin,
        partition_bytes: growth.iter().map(|member| member.bytes).sum::<f64>().round() as u64,
        retained_partitions: partitions.retained.map(u64::from),
        points: points.collect(),
        balanced_after,
        tolerance: TOLERANCE,
    })
}
