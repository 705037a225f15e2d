//! Water filling: divides a total in proportion to weight, with a cap on each share.

/// The amount per unit of weight for recipients below their cap, as the fraction `total / weights`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WaterLevel {
    pub(crate) total: u128,
    pub(crate) weights: u128,
}

/// A recipient in a proportional division: its weight, and the most that it may receive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CappedWeight {
    pub(crate) weight: u64,
    pub(crate) cap: u64,
}

impl WaterLevel {
    /// Distributes `total`, passing the amount above each cap to the other recipients. Weight 0 receives nothing. If every
    /// recipient reaches its cap, `weights` is 0.
    pub(crate) fn new(recipients: impl Iterator<Item = CappedWeight>, total: u128) -> Self {
        let mut order: Vec<CappedWeight> =
            recipients.filter(|recipient| recipient.weight > 0).collect();
        // Sort by the level at which each cap is reached (`cap / weight`), cross-multiplied to stay exact.
        order.sort_by(|one, other| {
            let scaled = |recipient: &CappedWeight, by: &CappedWeight| {
                u128::from(recipient.cap) * u128::from(by.weight)
            };
            scaled(one, other).cmp(&scaled(other, one))
        });
        let weights = order.iter().map(|recipient| u128::from(recipient.weight)).sum();
        let mut level = Self { total, weights };
        for recipient in order {
            let (cap, weight) = (u128::from(recipient.cap), u128::from(recipient.weight));
            if cap * level.weights >= level.total * weight {
                break;
            }
            level.total -= cap;
            level.weights -= weight;
        }
        level
    }
}
