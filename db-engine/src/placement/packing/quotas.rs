//! Computes how many bytes each member sends and receives, so that rebalancing moves as little as
//! possible.

use crate::placement::shares::Shares;

/// The bytes that each member should send and receive, by member index.
#[derive(Clone, Debug)]
pub(crate) struct TransferQuotas {
    pub(crate) send: Vec<u64>,
    pub(crate) receive: Vec<u64>,
    /// The bytes that each member would hold if it were filled to the common fill level of the
    /// receiving members.
    pub(crate) level: Vec<u64>,
    /// A lower bound on the bytes to move: the total excess or the total deficit, whichever is
    /// larger. Each member's amount is rounded up to a multiple of the common divisor of all sizes.
    /// Isolated zones are summed separately.
    pub(crate) bound: u64,
}

/// The fixed-point scale of a fill level: this value means that a member holds exactly its fair
/// share.
const SCALE: u128 = 1 << 32;

impl TransferQuotas {
    /// Computes the quotas for the bytes in `held`. Replica sizes are multiples of `size_gcd`.
    ///
    /// If the excess dominates, members send exactly their excess, and the relatively emptiest
    /// members are filled to a common level. Otherwise members receive exactly their deficit, and
    /// the relatively fullest are lowered to a common level. Bisection finds both levels.
    pub(crate) fn new(held: &[u64], shares: &Shares, size_gcd: u64) -> Self {
        let (mut send, mut receive) = (vec![0; held.len()], vec![0; held.len()]);
        let mut at_level = vec![0; held.len()];
        let mut bound = 0_u128;
        for partition in &shares.partitions {
            let indexes = || partition.iter().map(|member| *member as usize);
            let over = |index: usize| shares.excess(index, held[index]);
            let under = |index: usize| shares.deficit(index, held[index]);
            let sum =
                |of: &dyn Fn(usize) -> u64| indexes().map(|index| u128::from(of(index))).sum();
            let (excess, deficit): (u128, u128) = (sum(&over), sum(&under));
            let rounded_sum = |of: &dyn Fn(usize) -> u64| {
                sum(&|index| of(index).div_ceil(size_gcd)).saturating_mul(u128::from(size_gcd))
            };
            bound += rounded_sum(&over).max(rounded_sum(&under));
            let bytes_at = |index: usize, level: u128| {
                let bytes = u128::from(shares.fair[index]).saturating_mul(level) / SCALE;
                u64::try_from(bytes).unwrap_or(u64::MAX)
            };
            let within = |index: usize, level: u128| {
                bytes_at(index, level).max(shares.lo[index]).min(shares.hi[index])
            };
            let received =
                |index: usize, level: u128| within(index, level).saturating_sub(held[index]);
            let sent = |index: usize, level: u128| held[index].saturating_sub(within(index, level));
            let up = lowest(|level| sum(&|index| received(index, level)) >= excess);
            let down = lowest(|level| sum(&|index| sent(index, level)) <= deficit);
            for index in indexes() {
                at_level[index] = bytes_at(index, up);
                send[index] = if excess >= deficit { over(index) } else { sent(index, down) };
                receive[index] = if excess >= deficit { received(index, up) } else { under(index) };
            }
        }
        Self { send, receive, level: at_level, bound: u64::try_from(bound).unwrap_or(u64::MAX) }
    }
}

/// Finds the lowest fill level that satisfies a monotonic predicate, by bisection.
fn lowest(predicate: impl Fn(u128) -> bool) -> u128 {
    let (mut low, mut high) = (0, SCALE);
    // Capacity can be far above a fair share, but never above 2⁶³ shares.
    while !predicate(high) && high < 1 << 95 {
        high *= 2;
    }
    while high - low > 1 {
        let middle = u128::midpoint(low, high);
        if predicate(middle) { high = middle } else { low = middle }
    }
    high
}
