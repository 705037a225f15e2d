//! Runs commands through the production `Reconciler`, and compares what tsinfra reports with the simulation's own record.

mod backups;
mod choices;
mod combinations;
mod commands;
mod dice;
mod edits;
mod exemptions;
mod failures;
mod fulfillment;
mod history;
mod host_paths;
mod impact;
mod layout;
mod machines;
mod records;
mod recovery;
mod reported;
mod site;
mod stacks;
mod tolerance;
mod volumes;

use tsinfra_sim::rehearsal::soak::map_parallel;

use self::choices::StoredHistory;
use self::history::Mix;
use crate::panics::catch_panic;
use crate::seed::seed;

/// The histories that have found a bug, one per line.
const REGRESSIONS: &str = include_str!("audit/regressions.jsonl");

/// The gate runs one in this many histories of a long table, and exploration runs all of them.
const GATE_STRIDE: usize = 5;

fn generated(seeds: impl Iterator<Item = u64>) -> impl Iterator<Item = StoredHistory> {
    seeds.map(|seed| StoredHistory { seed, choices: Vec::new() })
}

#[expect(clippy::print_stderr, reason = "the counts belong in the log of a run")]
fn audit(histories: impl IntoIterator<Item = StoredHistory>, mix: Mix) {
    let histories = Vec::from_iter(histories);
    let run = |stored: &StoredHistory| {
        let result = catch_panic(|| history::run(stored.clone(), mix)).flatten();
        result.err().map(|report| format!("=== history {}: {report}", stored.seed))
    };
    let failures = Vec::from_iter(map_parallel(&histories, run).into_iter().flatten());
    eprint!("{}", exemptions::report());
    assert!(
        failures.is_empty(),
        "{} of {} histories failed:\n{}",
        failures.len(),
        histories.len(),
        failures.join("\n")
    );
}

#[test]
#[ignore = ".ci/run fast"]
fn fixed_histories_have_no_false_statement() {
    let stored = REGRESSIONS.lines().map(|line| serde_json::from_str(line).unwrap());
    let only = std::env::var("TSINFRA_HISTORY").ok().map(|text| text.parse().expect("a number"));

    let mut histories = Vec::from_iter(generated(0..20).chain(stored));
    histories.retain(|history| only.is_none_or(|seed: u64| history.seed == seed));
    assert!(!histories.is_empty(), "no fixed history has the number {only:?}");
    audit(histories, Mix::BROAD);
}

#[test]
#[ignore = ".ci/explore fast"]
fn combined_failures_and_edits_have_no_false_statement() {
    audit(combinations::histories(), Mix::BROAD);
    audit(combinations::single_pool_histories(), Mix::BROAD);
    audit(combinations::empty_compute_pool_histories(), Mix::BROAD);
}

/// One KaiwuDB member has lost its volume, and the stack omits another that was scaled away.
#[test]
fn omitted_member_is_restored_before_data_is_reported_as_lost() {
    audit(combinations::histories().into_iter().skip(184).take(2), Mix::BROAD);
}

#[test]
#[ignore = ".ci/run fast"]
fn pending_edits_do_not_block_the_recovery_of_the_seed_node() {
    audit(combinations::seed_node_histories(), Mix::BROAD);
}

#[test]
#[ignore = ".ci/run fast"]
fn cluster_recovers_after_a_single_pool_is_applied() {
    audit(combinations::single_pool_histories().into_iter().step_by(GATE_STRIDE), Mix::BROAD);
}

#[test]
#[ignore = ".ci/run fast"]
fn compute_pool_scales_to_zero_and_back_after_failures() {
    audit(
        combinations::empty_compute_pool_histories().into_iter().step_by(GATE_STRIDE),
        Mix::BROAD,
    );
}

/// `TSINFRA_HISTORIES` is the number of histories. To repeat one, set it to 1, and `TSINFRA_SEED` to the history's number.
/// `TSINFRA_KEEP` names a directory for its stack, its sandbox and its line for [`REGRESSIONS`].
fn audit_new(mix: Mix) {
    let count =
        std::env::var("TSINFRA_HISTORIES").map_or(200, |text| text.parse().expect("a number"));
    audit(generated(seed()..seed() + count), mix);
}

#[test]
#[ignore = ".ci/explore fast"]
fn new_histories_have_no_false_statement() {
    audit_new(Mix::BROAD);

    // A small sample proves nothing about the rate.
    let (single, staged) = exemptions::single_approvals();
    assert!(staged < 100 || single * 100 >= staged * 95, "{single} of {staged} had one approval");
}

#[test]
#[ignore = ".ci/run fast"]
fn databases_stay_on_their_pools() {
    audit(generated((0..5).chain([1_288_597_053, 1_288_597_066])), Mix::PLACED);
}

#[test]
#[ignore = ".ci/explore fast"]
fn placed_histories_have_no_false_statement() {
    audit_new(Mix::PLACED);
}

#[test]
#[ignore = ".ci/run fast"]
fn members_stay_with_their_host_paths() {
    audit(
        generated((0..5).chain([910_045, 283_628_722, 1_802_597_161, 1_327_851_295])),
        Mix::HOST_PATHS,
    );
}

#[test]
#[ignore = ".ci/explore fast"]
fn host_path_histories_have_no_false_statement() {
    audit_new(Mix::HOST_PATHS);
}

#[test]
#[ignore = ".ci/run fast"]
fn members_follow_their_machines() {
    let small = [210, 270, 5009, 5333, 5476, 7332, 7462, 9369, 9397];
    let small = small.into_iter().chain([
        52_000_351, 52_000_453, 52_000_502, 54_000_148, 54_000_383, 54_000_513, 54_000_713,
    ]);
    let large = [561, 566, 689, 704, 719, 772, 790, 907, 912, 1098, 1129, 1130, 1318, 1492, 1495];
    let found = small.chain(large.map(|offset| 1_984_348_000 + offset));
    audit(generated((0..5).chain(found)), Mix::MACHINES);
}

#[test]
#[ignore = ".ci/explore fast"]
fn machine_histories_have_no_false_statement() {
    audit_new(Mix::MACHINES);
}

#[test]
#[ignore = ".ci/explore fast"]
fn dense_histories_have_no_false_statement() {
    audit_new(Mix::DENSE);
}

#[test]
#[ignore = ".ci/run fast"]
fn dense_histories_that_found_a_bug_pass() {
    audit(generated([1_735_172_515, 164_776_171, 164_776_219].into_iter()), Mix::DENSE);
}
