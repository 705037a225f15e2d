//! Estimates the duration of replica moves, as a range, from the assumed transfer speed.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::ReplicaMove;
use super::rounds::Rounds;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// The known range of transfer speeds.
#[derive(Clone, Debug)]
pub struct Speed {
    /// The bytes per second of one transfer. 0 counts as 1.
    pub per_transfer: RangeInclusive<u64>,
    /// The fixed time per move.
    pub overhead: RangeInclusive<Duration>,
}

impl Speed {
    /// The seconds that the rounds take, rounded outwards. A round lasts as long as its longest
    /// move.
    pub fn seconds(&self, moves: &[ReplicaMove], schedule: &Rounds) -> RangeInclusive<u64> {
        let slowest = u128::from(*self.per_transfer.start()).max(1);
        let fastest = u128::from(*self.per_transfer.end()).max(1);
        let (mut low, mut high) = (0, 0);
        for round in &schedule.rounds {
            let Some(bytes) = round.iter().map(|index| moves[*index].bytes).max() else { continue };
            let scaled = u128::from(bytes) * NANOS_PER_SECOND;
            low += scaled / fastest + self.overhead.start().as_nanos();
            high += scaled.div_ceil(slowest) + self.overhead.end().as_nanos();
        }
        let saturated = |seconds: u128| u64::try_from(seconds).unwrap_or(u64::MAX);
        saturated(low / NANOS_PER_SECOND)..=saturated(high.div_ceil(NANOS_PER_SECOND))
    }
}
