//! The seed of the tests that explore.

/// `.ci/explore` gives each run of a test a new `TSINFRA_SEED`. The default is 0.
pub(crate) fn seed() -> u64 {
    let seed = std::env::var("TSINFRA_SEED")
        .map(|text| text.parse::<u32>().expect("TSINFRA_SEED is a 32-bit number"));
    seed.map_or(0, u64::from)
}
