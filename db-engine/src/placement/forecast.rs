//! Forecasts how members fill up without moves, as time partitions are written and expire.
//!
//! Every partition adds the same bytes to a member, and the stored data expires evenly. A member's
//! load then moves steadily from its present value towards that of the new data alone.

use crate::placement::replica_map::Partitions;

/// A forecast without retention ends after 100 years.
const HORIZON_SECONDS: u64 = 100 * 365 * 86_400;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ForecastMember {
    pub bytes: u64,
    /// The bytes that each new partition adds.
    pub growth: f64,
    /// The member's relative fair share of the data, or 0 if it has none.
    pub weight: u64,
    pub is_new: bool,
}

/// The distribution of data after some time partitions. All values are in thousandths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForecastRow {
    /// The new members' part of all stored bytes.
    pub share_of_new: u32,
    /// The data on the fullest member, relative to its fair share.
    pub max_load: u64,
    pub min_load: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct BalanceForecast<'a> {
    pub members: &'a [ForecastMember],
    pub partitions: Partitions,
}

impl BalanceForecast<'_> {
    /// The number of partitions after which the distribution no longer changes.
    pub fn horizon(self) -> u64 {
        let Partitions { interval, retained, .. } = self.partitions;
        retained.map_or(HORIZON_SECONDS / interval.max(1), u64::from).max(1)
    }

    /// Returns the distribution after `count` more partitions.
    pub fn after(self, count: u64) -> ForecastRow {
        let Partitions { written, retained, .. } = self.partitions;
        let kept = retained.map_or(u64::MAX, u64::from);
        let stored = written.min(kept).max(1);
        let unexpired = kept.saturating_sub(count).min(stored) as f64 / stored as f64;
        let bytes = |member: &ForecastMember| {
            member.bytes as f64 * unexpired + member.growth * count.min(kept) as f64
        };
        let sharing = || self.members.iter().filter(|member| member.weight > 0);
        let weights: f64 = sharing().map(|member| member.weight as f64).sum();
        let per_weight = sharing().map(bytes).sum::<f64>() / weights;
        let loads = || {
            sharing().map(|member| thousandths(bytes(member), per_weight * member.weight as f64))
        };
        let new = self.members.iter().filter(|member| member.is_new).map(bytes).sum();
        ForecastRow {
            share_of_new: thousandths(new, self.members.iter().map(bytes).sum()) as u32,
            max_load: loads().max().unwrap_or(0),
            min_load: loads().min().unwrap_or(0),
        }
    }

    /// Returns the new members' part of the new data, in thousandths.
    pub fn share_of_growth(self) -> u32 {
        let new = self.members.iter().filter(|member| member.is_new).map(|member| member.growth);
        thousandths(new.sum(), self.members.iter().map(|member| member.growth).sum()) as u32
    }

    /// Returns the number of partitions from which every member stays within `tolerance`
    /// thousandths of its fair share. `None` if the members are unbalanced at the horizon.
    pub fn balanced_after(self, tolerance: u32) -> Option<u64> {
        let is_balanced = |count: u64| {
            let ForecastRow { max_load, min_load, .. } = self.after(count);
            max_load.abs_diff(1000).max(min_load.abs_diff(1000)) <= tolerance.into()
        };
        let (mut low, mut high) = (0, Some(self.horizon()).filter(|end| is_balanced(*end))?);
        while low < high {
            let middle = low.midpoint(high);
            (low, high) = if is_balanced(middle) { (low, middle) } else { (middle + 1, high) };
        }
        Some(high)
    }
}

/// Returns 0 if `whole` is 0.
fn thousandths(part: f64, whole: f64) -> u64 {
    (1000.0 * part / whole).round() as u64
}
