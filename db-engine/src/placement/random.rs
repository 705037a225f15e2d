//! Deterministic pseudo-random numbers.

pub const STATE_INCREMENT: u64 = 0x9e37_79b9_7f4a_7c15;

/// Advances `state` and returns the next number of splitmix64 (Steele, Lea and Flood 2014).
/// Recorded seeds and replica placements depend on the exact sequence.
pub fn splitmix(state: &mut u64) -> u64 {
    *state = state.wrapping_add(STATE_INCREMENT);
    let mixed = (*state ^ *state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}

#[derive(Clone, Copy, Debug, Default)]
pub struct SplitMix(pub u64);

impl SplitMix {
    /// A number below `bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: usize) -> usize {
        usize::try_from(splitmix(&mut self.0) % bound.max(1) as u64).unwrap_or(0)
    }

    /// A random element of a non-empty list.
    pub(crate) fn pick<T: Copy>(&mut self, list: &[T]) -> T {
        list[self.below(list.len())]
    }

    /// Up to `count` random items, in random order.
    pub(crate) fn sample<T: Copy>(&mut self, items: &[T], count: usize) -> Vec<T> {
        let mut all = items.to_vec();
        for at in 0..count.min(all.len()) {
            let other = at + self.below(all.len() - at);
            all.swap(at, other);
        }
        all.truncate(count);
        all
    }
}
