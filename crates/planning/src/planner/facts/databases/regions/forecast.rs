//! Forecasts the share of data that new members gain over time without any moves.

use db_engine::placement::forecast::{
    BalanceForecast, ForecastMember, NeverBalanced, WriteLoad, forecast,
};
use db_engine::placement::layout::{Layout, MoveRole};
use db_engine::placement::replica_map::{Partitions, ReplicaMap};
use tsinfra_model::plan::region_impact::{ForecastPoint, GrowthForecast};

use crate::planner::facts::databases::regions::TOLERANCE;

const ROWS: usize = 6;

/// Forecasts the share of data that new members gain over time. `None` unless the database reports
/// time partitions and sizes.
pub fn growth_forecast(replica_map: &ReplicaMap, layout: &Layout) -> Option<GrowthForecast> {
    let partitions = replica_map
        .partitions
        .filter(|partitions| partitions.written > 0 && replica_map.has_sizes)?;
    let old = replica_map.members.len();
    let holder = |(index, bytes): (usize, u64)| {
        let member = &layout.members()[index];
        let weight = if member.move_role == MoveRole::Balanced { member.weight } else { 0 };
        ForecastMember { bytes, weight, is_new: index >= old }
    };
    let holders: Vec<ForecastMember> =
        layout.bytes_per_member().into_iter().enumerate().map(holder).collect();
    let all: u128 = holders.iter().map(|member| u128::from(member.weight)).sum();
    let new: u128 =
        holders.iter().filter(|member| member.is_new).map(|member| u128::from(member.weight)).sum();
    let kept = partitions.retained.map(u64::from);
    let bytes = holders.iter().fold(0_u64, |sum, member| sum.saturating_add(member.bytes));
    let partition_bytes = bytes / partitions.written.min(kept.unwrap_or(u64::MAX)).max(1);
    let (growth_forecast, balanced_after) =
        forecast_with_retention(&holders, partitions, partition_bytes);
    let step = growth_forecast.rows.len().div_ceil(ROWS).max(1);
    let last = growth_forecast.rows.len().saturating_sub(1);
    let shown =
        growth_forecast.rows.iter().enumerate().filter(|(at, _)| at % step == 0 || *at == last);
    Some(GrowthForecast {
        new_member_share: u32::try_from(new * 1000 / all.max(1)).unwrap_or(0),
        interval: partitions.interval,
        partition_bytes,
        retained_partitions: kept,
        points: shown
            .map(|(_, row)| ForecastPoint {
                partitions: row.partitions,
                new_member_share: row.share_of_new,
                fullest: row.max_load,
                emptiest: row.min_load,
            })
            .collect(),
        balanced_after,
        tolerance: TOLERANCE,
    })
}

/// Forecasts how data spreads over the members, and how many more time partitions must be written
/// until they are balanced.
///
/// If the stored data does not fill the retention period yet, the forecast stops when data first
/// expires. The members are then balanced at the latest when all current data has expired.
fn forecast_with_retention(
    holders: &[ForecastMember],
    partitions: Partitions,
    partition_bytes: u64,
) -> (BalanceForecast, Option<u64>) {
    let Partitions { interval, written, retained: kept } = partitions;
    let expires = kept.filter(|kept| written >= u64::from(*kept));
    let load = WriteLoad { partition_bytes, kept: expires, interval, tolerance: TOLERANCE };
    let mut growth_forecast = forecast(holders, &load);
    let balanced_after = growth_forecast.balanced_after;
    let Some(kept) = kept.map(u64::from).filter(|_| expires.is_none()) else {
        return (growth_forecast, balanced_after.ok());
    };
    let until = kept - written;
    growth_forecast.rows.retain(|row| row.partitions <= until);
    let balanced_after = match balanced_after {
        Ok(partitions) if partitions <= until => Some(partitions),
        Ok(_) | Err(NeverBalanced::TooLong) => Some(kept),
        Err(_) => None,
    };
    (growth_forecast, balanced_after)
}
