//! Estimates the duration of replica moves, as a range, from the assumed transfer speed.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::ReplicaMove;
use super::rounds::Rounds;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// The known range of transfer speeds.
#[derive(Clone, Debug)]
pub struct Speed {
    /// The bytes per second that one member sends, in all its transfers together. 0 counts as 1.
    pub per_member: RangeInclusive<u64>,
    /// The fixed time per move.
    pub overhead: RangeInclusive<Duration>,
}

impl Speed {
    /// The seconds that the rounds take, rounded outwards. A round lasts at least as long as its
    /// longest move, and all rounds at least as long as the transfers of the busiest member.
    pub fn seconds(&self, moves: &[ReplicaMove], schedule: &Rounds) -> RangeInclusive<u64> {
        let (mut longest_moves, mut rounds) = (0, 0);
        for round in &schedule.rounds {
            let Some(bytes) = round.iter().map(|index| moves[*index].bytes).max() else { continue };
            longest_moves += u128::from(bytes);
            rounds += 1;
        }

        let mut sent: BTreeMap<u32, u128> = BTreeMap::new();
        for one in moves {
            *sent.entry(one.from).or_default() += u128::from(one.bytes);
        }
        let scaled = sent.into_values().fold(longest_moves, u128::max) * NANOS_PER_SECOND;

        let slowest = u128::from(*self.per_member.start()).max(1);
        let fastest = u128::from(*self.per_member.end()).max(1);
        let low = scaled / fastest + rounds * self.overhead.start().as_nanos();
        let high = scaled.div_ceil(slowest) + rounds * self.overhead.end().as_nanos();
        let saturated = |seconds: u128| u64::try_from(seconds).unwrap_or(u64::MAX);
        saturated(low / NANOS_PER_SECOND)..=saturated(high.div_ceil(NANOS_PER_SECOND))
    }
}
