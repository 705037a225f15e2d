//! The shared configuration of the property tests.

use proptest::prelude::ProptestConfig;
use proptest::test_runner::{FileFailurePersistence, RngSeed};

/// A fixed seed, so that a failure is caused by a change and not by chance.
const SEED: u64 = 20_261_221;

/// The seed that `.ci/explore` has chosen.
pub(crate) fn exploration_seed() -> Option<u64> {
    let text = std::env::var("TSINFRA_SEED").ok()?;
    Some(text.parse().expect("TSINFRA_SEED is a number"))
}

/// The distance between the cases of a sample. Exploration runs all cases.
pub(crate) fn sample_stride() -> usize {
    if exploration_seed().is_some() { 1 } else { 8 }
}

/// Runs a fixed sample of `cases`, or `cases` new ones in exploration. `PROPTEST_CASES` overrides the number.
pub(crate) fn proptest_config(cases: u32) -> ProptestConfig {
    let requested = std::env::var("PROPTEST_CASES").ok().and_then(|text| text.parse().ok());
    ProptestConfig {
        cases: requested.unwrap_or(cases.div_ceil(sample_stride() as u32)),
        // A failure is stored beside the test's source, and every later run repeats it first.
        failure_persistence: Some(Box::new(FileFailurePersistence::WithSource("regressions"))),
        rng_seed: RngSeed::Fixed(exploration_seed().unwrap_or(SEED)),
        ..ProptestConfig::default()
    }
}
