//! Runs commands through the production `Reconciler`, and compares what tsinfra reports with the simulation's own record.
#![expect(clippy::unwrap_used, reason = "a panic fails the history")]

mod backups;
mod dice;
mod edits;
mod failures;
mod fulfillment;
mod history;
mod impact;
mod recovery;
mod reported;
mod site;
mod stacks;
mod tolerance;

use tsinfra::rehearsal::soak::map_parallel;

use crate::panics::catch_panic;
use crate::seed::seed;

/// Histories that have found a bug. A change to the generator changes what these numbers mean.
const REGRESSIONS: &[u64] = &[
    721, 722, 774, 787, 817, 891, 976, 977, 1001, 1078, 1153, 1273, 1337, 1382, 1390, 1446, 1458,
    1462, 1470, 1486, 1571, 1580, 1588, 2040, 2365, 2390, 2490, 2538, 2587, 2077, 2171, 2318, 2394,
    2500, 2586, 9073, 9336, 20047, 20126, 20317, 20398, 20455, 20548, 20703, 20786, 20946, 20952,
    31544, 32088, 32102, 32305, 32401, 32480, 32868, 41001, 41059, 41366, 41376, 50277, 50321,
    50762, 50883, 51368, 51800, 51932, 60233, 60383, 60496, 60547, 60715, 61167, 61376, 61767,
    61877, 1033857562,
];

fn audit(seeds: impl IntoIterator<Item = u64>) {
    let seeds = Vec::from_iter(seeds);
    let run = |seed: &u64| {
        let result = catch_panic(|| history::run(*seed)).flatten();
        result.err().map(|report| format!("=== history {seed}: {report}"))
    };
    let failures = Vec::from_iter(map_parallel(&seeds, run).into_iter().flatten());
    assert!(
        failures.is_empty(),
        "{} of {} histories failed:\n{}",
        failures.len(),
        seeds.len(),
        failures.join("\n")
    );
}

#[test]
#[ignore = ".ci/run fast"]
fn fixed_histories_have_no_false_statement() {
    audit((0..60).chain(REGRESSIONS.iter().copied()));
}

/// `TSINFRA_HISTORIES` is the number of histories. To repeat one, set it to 1, and `TSINFRA_SEED` to the history's number.
/// `TSINFRA_KEEP` names a directory for its stack and its sandbox.
#[test]
#[ignore = ".ci/explore fast"]
fn new_histories_have_no_false_statement() {
    let count =
        std::env::var("TSINFRA_HISTORIES").map_or(200, |text| text.parse().expect("a number"));
    audit(seed()..seed() + count);
}
