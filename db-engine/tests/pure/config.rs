//! The shared configuration of the property tests.

use proptest::prelude::ProptestConfig;
use proptest::test_runner::RngSeed;

/// A fixed seed, so that a failure is caused by a change and not by chance.
const SEED: u64 = 20_261_221;

/// True if `TSINFRA_ALL_CASES` is set, as in CI. Otherwise, tests with many cases run a sample.
pub(crate) fn runs_all_cases() -> bool {
    std::env::var_os("TSINFRA_ALL_CASES").is_some()
}

/// The distance between the cases of a sample.
pub(crate) fn sample_stride() -> usize {
    if runs_all_cases() { 1 } else { 8 }
}

/// Runs `cases` fixed cases, or a sample of them. `PROPTEST_CASES=20000` runs that many random cases instead.
pub(crate) fn proptest_config(cases: u32) -> ProptestConfig {
    let requested = std::env::var("PROPTEST_CASES").ok().and_then(|text| text.parse().ok());
    ProptestConfig {
        cases: requested.unwrap_or(cases.div_ceil(sample_stride() as u32)),
        failure_persistence: None,
        rng_seed: if requested.is_some() { RngSeed::Random } else { RngSeed::Fixed(SEED) },
        ..ProptestConfig::default()
    }
}
