//! Forecasts how new members fill up without moves, as old partitions expire and new ones are
//! spread over all members.
//!
//! The model assumes that:
//! - partitions have equal sizes, and each is written at once at its interval;
//! - new partitions are spread by weight over all members that accept them;
//! - existing data was written evenly over the retention period, so it expires evenly.
//!
//! Every member's relative deviation from its share then shrinks by the same factor. Only the
//! members furthest above and below matter, and bisection finds the first partition after which
//! both are within the tolerance. Comparisons use exact integers, with 256-bit products if needed.
//! Fractions of a byte are rounded only in the reported bytes.
//!
//! Time: `O(members + log partitions)`, plus `O(members)` per row.

use std::cmp::Ordering;

/// The maximum number of rows in a forecast, including the rows for its start and its end.
pub const ROWS_MAX: usize = 64;
/// The limit for the stored bytes, the bytes of one partition and the number of partitions.
const MAX_VALUE: u64 = 1 << 62;

/// A member at the start of the forecast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForecastMember {
    pub bytes: u64,
    /// The member's relative share of each new partition, or 0 if it accepts none.
    pub weight: u64,
    /// True for a newly added member, whose data counts towards [`ForecastRow::share_of_new`].
    pub is_new: bool,
}

/// The write rate and the retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteLoad {
    /// The bytes of one partition, including all replicas.
    pub partition_bytes: u64,
    /// The number of retained partitions, at least one. `None` if data never expires.
    pub kept: Option<u32>,
    /// The seconds between partitions.
    pub interval: u64,
    /// The allowed deviation from a member's share, in thousandths.
    pub tolerance: u32,
}

/// The forecast data distribution after some time partitions. Fair shares ignore members that
/// accept no new partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForecastRow {
    /// The number of partitions written so far.
    pub partitions: u64,
    /// The bytes on all members, including those that accept no partitions.
    pub bytes: u128,
    /// The fraction of all stored bytes that is on the new members, in thousandths, rounded down.
    pub share_of_new: u32,
    /// The highest load in thousandths of the member's share, rounded up. With equal weights, this
    /// is the maximum divided by the mean.
    pub max_load: u64,
    /// The lowest load in thousandths of the member's share, rounded down.
    pub min_load: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalanceForecast {
    /// Up to [`ROWS_MAX`] evenly spaced rows, from now until the members are balanced. If they
    /// never are, the rows end when the existing data has expired, or cover the first partitions if
    /// nothing expires. Empty for [`NeverBalanced::TooMuchData`] and [`NeverBalanced::NoTargets`].
    pub rows: Vec<ForecastRow>,
    /// The number of partitions after which the members are balanced and stay balanced.
    pub balanced_after: Result<u64, NeverBalanced>,
    /// The seconds until the members are balanced. `None` if they never are, or if the value
    /// overflows.
    pub balanced_seconds: Option<u64>,
}

/// The reason that members never reach their shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NeverBalanced {
    #[error("no member accepts new partitions")]
    NoTargets,
    #[error("no data is being written, so only moving regions can rebalance the members")]
    NothingWritten,
    /// Data never expires and the tolerance is zero.
    #[error("an exact balance is impossible, because old data never expires")]
    ZeroTolerance,
    #[error(
        "old data never expires, so reaching a balance would take more than {MAX_VALUE} partitions"
    )]
    TooLong,
    #[error("the stored data or a single partition exceeds {MAX_VALUE} bytes")]
    TooMuchData,
}

/// Forecasts the effect of new partitions and expiry on each member's load.
pub fn forecast(members: &[ForecastMember], load: &WriteLoad) -> BalanceForecast {
    let initial = match InitialState::new(members, load) {
        Ok(initial) => initial,
        Err(reason) => {
            let (rows, balanced_seconds) = (Vec::new(), None);
            return BalanceForecast { rows, balanced_after: Err(reason), balanced_seconds };
        }
    };
    let balanced_after = initial.balanced_after(load.tolerance);
    let max_index = ROWS_MAX as u64 - 1;
    let end =
        balanced_after.unwrap_or_else(|_| load.kept.map_or(max_index, |kept| kept.max(1).into()));
    let last = end.min(max_index);
    let partitions_at = |at: u64| u128::from(end) * u128::from(at) / u128::from(last.max(1));
    let rows =
        (0..=last).map(|at| initial.row(u64::try_from(partitions_at(at)).unwrap_or(end))).collect();
    let balanced_seconds =
        balanced_after.ok().and_then(|partitions| partitions.checked_mul(load.interval));
    BalanceForecast { rows, balanced_after, balanced_seconds }
}

/// A member's initial deviation from its share, as bytes multiplied by the total weight, and the
/// member's own weight.
#[derive(Clone, Copy)]
struct ShareDeviation {
    bytes: u128,
    weight: u128,
}

struct InitialState<'a> {
    members: &'a [ForecastMember],
    kept: Option<u64>,
    partition: u128,
    /// The bytes that each member receives from one new time partition.
    partition_shares: Vec<u64>,
    /// The initial bytes on the members that accept partitions.
    held: u128,
    above: Option<ShareDeviation>,
    below: Option<ShareDeviation>,
}

impl<'a> InitialState<'a> {
    fn new(members: &'a [ForecastMember], load: &WriteLoad) -> Result<Self, NeverBalanced> {
        let all: u128 = members.iter().map(|member| u128::from(member.bytes)).sum();
        if all > u128::from(MAX_VALUE) || load.partition_bytes > MAX_VALUE {
            return Err(NeverBalanced::TooMuchData);
        }
        let weights = weights(members);
        let total_weight: u128 = weights.iter().sum();
        if total_weight == 0 {
            return Err(NeverBalanced::NoTargets);
        }
        let accepting = || members.iter().filter(|member| member.weight > 0);
        let held = accepting().map(|member| u128::from(member.bytes)).sum();
        let (mut above, mut below) = (None, None);
        for (member, weight) in members.iter().zip(weights).filter(|(_, weight)| *weight > 0) {
            let (has, due) = (u128::from(member.bytes) * total_weight, held * weight);
            let here = ShareDeviation { bytes: has.abs_diff(due), weight };
            let furthest = if has > due { &mut above } else { &mut below };
            let is_further = |other: ShareDeviation| {
                cmp_products((here.bytes, other.weight), (other.bytes, here.weight))
                    == Ordering::Greater
            };
            if here.bytes > 0 && furthest.is_none_or(is_further) {
                *furthest = Some(here);
            }
        }
        let kept = load.kept.map(|kept| u64::from(kept.max(1)));
        let (partition, partition_shares) =
            (u128::from(load.partition_bytes), divide_by_weight(members, load.partition_bytes));
        Ok(Self { members, kept, partition, partition_shares, held, above, below })
    }

    /// The number of time partitions to write until every member is within the tolerance of its
    /// fair share.
    fn balanced_after(&self, tolerance: u32) -> Result<u64, NeverBalanced> {
        let is_balanced = |partitions: u64| {
            let deviation = [self.above, self.below].into_iter().flatten();
            deviation
                .into_iter()
                .all(|deviation| self.is_within(deviation, partitions, tolerance.into()))
        };
        if is_balanced(0) {
            return Ok(0);
        }
        if self.partition == 0 {
            return Err(NeverBalanced::NothingWritten);
        }
        if self.kept.is_none() && tolerance == 0 {
            return Err(NeverBalanced::ZeroTolerance);
        }
        let (mut low, mut high) = (0, self.kept.unwrap_or(MAX_VALUE));
        if !is_balanced(high) {
            return Err(NeverBalanced::TooLong);
        }
        while high - low > 1 {
            let middle = low.midpoint(high);
            (low, high) = if is_balanced(middle) { (low, middle) } else { (middle, high) };
        }
        Ok(high)
    }

    /// Whether a deviation is within `thousandths` of the share after some partitions.
    ///
    /// With `k` retained partitions, of which `t` are new, the old bytes and the deviation shrink
    /// to `(k − t) / k`. The share is the member's part of the old bytes plus `t` partitions. Both
    /// sides are multiplied by `k`.
    fn is_within(&self, deviation: ShareDeviation, partitions: u64, thousandths: u64) -> bool {
        let (left, kept, new) = match self.kept {
            None => (1, 1, u128::from(partitions)),
            Some(kept) => {
                let new = partitions.min(kept);
                (u128::from(kept - new), u128::from(kept), u128::from(new))
            }
        };
        let all = self.held * left + self.partition * new * kept;
        cmp_products(
            (deviation.bytes, 1000 * left),
            (all, u128::from(thousandths) * deviation.weight),
        ) != Ordering::Greater
    }

    /// A member's deviation from its fair share after `partitions` are written, in thousandths of
    /// that share, rounded up.
    fn thousandths(&self, deviation: Option<ShareDeviation>, partitions: u64) -> u64 {
        let Some(deviation) = deviation else { return 0 };
        let (mut low, mut high) = (0, MAX_VALUE);
        while low < high {
            let middle = low.midpoint(high);
            let is_within = self.is_within(deviation, partitions, middle);
            (low, high) = if is_within { (low, middle) } else { (middle + 1, high) };
        }
        high
    }

    fn row(&self, partitions: u64) -> ForecastRow {
        let (mut bytes, mut new) = (0_u128, 0_u128);
        for (member, member_share) in self.members.iter().zip(&self.partition_shares) {
            let holds = self.bytes_after(member, *member_share, partitions);
            bytes += holds;
            new += if member.is_new { holds } else { 0 };
        }
        let share = new
            .checked_mul(1000)
            .map_or(new / (bytes / 1000).max(1), |scaled| scaled / bytes.max(1));
        let below = self.thousandths(self.below, partitions);
        ForecastRow {
            partitions,
            bytes,
            share_of_new: u32::try_from(share.min(1000)).unwrap_or(1000),
            max_load: self.thousandths(self.above, partitions) + 1000,
            min_load: 1000_u64.saturating_sub(below),
        }
    }

    /// A member's bytes after some partitions. Expired bytes are rounded down.
    fn bytes_after(&self, member: &ForecastMember, share: u64, partitions: u64) -> u128 {
        let (old, share) = (u128::from(member.bytes), u128::from(share));
        let Some(kept) = self.kept else { return old + share * u128::from(partitions) };
        let new = u128::from(partitions.min(kept));
        old - old * new / u128::from(kept) + share * new
    }
}

/// The members' weights, scaled down if their sum exceeds [`MAX_VALUE`]. A positive weight stays
/// positive.
fn weights(members: &[ForecastMember]) -> Vec<u128> {
    let all: u128 = members.iter().map(|member| u128::from(member.weight)).sum();
    let shift = (0..u128::BITS).find(|shift| all >> shift <= u128::from(MAX_VALUE)).unwrap_or(0);
    members
        .iter()
        .map(|member| (u128::from(member.weight) >> shift).max(member.weight.min(1).into()))
        .collect()
}

/// Divides `bytes` among the members by weight. The parts add up exactly.
fn divide_by_weight(members: &[ForecastMember], bytes: u64) -> Vec<u64> {
    let all: u128 = members.iter().map(|member| u128::from(member.weight)).sum();
    // Scale down large weights so that the product does not overflow.
    let shift = (u128::BITS - all.leading_zeros()).saturating_sub(64);
    let total_weight = (all >> shift).max(1);
    let (mut weights, mut before) = (0_u128, 0);
    let share = |member: &ForecastMember| {
        weights += u128::from(member.weight);
        let up_to = u64::try_from(u128::from(bytes) * (weights >> shift) / total_weight);
        let share = up_to.unwrap_or(bytes) - before;
        before += share;
        share
    };
    members.iter().map(share).collect()
}

/// Compares two products without overflow.
fn cmp_products(one: (u128, u128), other: (u128, u128)) -> Ordering {
    product(one.0, one.1).cmp(&product(other.0, other.1))
}

/// The high and low halves of a 256-bit product.
fn product(one: u128, other: u128) -> (u128, u128) {
    let halves = |factor: u128| (factor >> 64, factor & u128::from(u64::MAX));
    let ((a, b), (c, d)) = (halves(one), halves(other));
    let (low, high) = (b * d, a * c);
    let (middle, carried) = (a * d).overflowing_add(b * c);
    let (low, carry) = low.overflowing_add(middle << 64);
    (high + (middle >> 64) + (u128::from(carried) << 64) + u128::from(carry), low)
}
