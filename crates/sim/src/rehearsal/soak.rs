//! Runs many trials, with every fault or with seeded random faults, and reduces each failure to the
//! faults that cause it.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use db_engine::placement::random::SplitMix;

use super::faults::fault::Fault;
pub use super::faults::fault::TrialCase;
use super::matrix::TrialOperation;
use super::trial::TrialReport;

/// A failed trial, reduced to the faults that are needed to reproduce the failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrialFailure {
    pub operation: String,
    /// The faults that cause the failure, by request number.
    pub faults: BTreeMap<usize, Fault>,
    pub report: TrialReport,
}

/// One trial for each fault at each request of each operation.
pub fn exhaustive_cases(operations: &[TrialOperation]) -> Vec<TrialCase> {
    let mut cases = Vec::new();
    for (index, operation) in operations.iter().enumerate() {
        let kinds = Fault::for_cluster(&operation.base);
        for effect in 0..operation.baseline.requests.len().max(1) {
            for fault in kinds.iter().copied() {
                cases.push((index, BTreeMap::from([(effect, fault)])));
            }
        }
    }
    cases
}

/// A trial with one to three faults in one operation, chosen by `seed`.
pub fn random_case(operations: &[TrialOperation], seed: u64) -> TrialCase {
    let mut random = SplitMix(seed);
    let mut draw = |bound| random.below(bound);
    let index = draw(operations.len());
    let effects = operations[index].baseline.requests.len().max(1);
    let kinds = Fault::for_cluster(&operations[index].base);
    let faults = (0..=draw(3)).map(|_| (draw(effects), kinds[draw(kinds.len())]));
    (index, faults.collect())
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SoakSummary {
    pub trials: usize,
    pub reruns: usize,
    pub reruns_max: usize,
    /// The number of trials in which a plan was refused and the suggested fix was applied.
    pub fixed: usize,
}

/// Runs the trials in parallel. Failures are returned in input order.
pub fn run_all(
    operations: &[TrialOperation],
    cases: &[TrialCase],
) -> (SoakSummary, Vec<TrialFailure>) {
    run_all_with_progress(operations, cases, &|| ())
}

pub(super) fn run_all_with_progress(
    operations: &[TrialOperation],
    cases: &[TrialCase],
    on_done: &(dyn Fn() + Sync),
) -> (SoakSummary, Vec<TrialFailure>) {
    let results = map_parallel(cases, async |(index, faults): &TrialCase| {
        let result = run_and_minimize(&operations[*index], faults.clone()).await;
        on_done();
        result
    });
    let (mut summary, mut failures) = (SoakSummary::default(), Vec::new());
    for result in results {
        summary.trials += 1;
        match result {
            Ok(report) => {
                summary.reruns += report.reruns;
                summary.fixed += usize::from(report.fixes > 0);
                summary.reruns_max = summary.reruns_max.max(report.reruns);
            }
            Err(failure) => failures.push(*failure),
        }
    }
    (summary, failures)
}

/// Runs the jobs on all cores and returns the results in input order.
pub fn map_parallel<J: Sync, T: Send>(jobs: &[J], job: impl AsyncFn(&J) -> T + Sync) -> Vec<T> {
    let next = AtomicUsize::new(0);
    let results = Mutex::new(BTreeMap::new());
    let work = || {
        // The scope passes a panic on. Returning would report trials that never ran as passed.
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let runtime = runtime.expect("a runtime without I/O or timers needs no system resources");
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(input) = jobs.get(number) else { return };
            let result = runtime.block_on(job(input));
            if let Ok(mut results) = results.lock() {
                results.insert(number, result);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    results.into_inner().unwrap_or_default().into_values().collect()
}

/// Runs one trial. If it fails, removes the faults that the failure does not need.
async fn run_and_minimize(
    operation: &TrialOperation,
    faults: BTreeMap<usize, Fault>,
) -> Result<TrialReport, Box<TrialFailure>> {
    let report = operation.run_with_faults(faults.clone()).await;
    if report.violations.is_empty() {
        return Ok(report);
    }
    let mut smallest =
        TrialFailure { operation: operation.name.clone(), faults: faults.clone(), report };
    for effect in faults.keys() {
        let mut fewer = smallest.faults.clone();
        fewer.remove(effect);
        let report = operation.run_with_faults(fewer.clone()).await;
        if !report.violations.is_empty() {
            (smallest.faults, smallest.report) = (fewer, report);
        }
    }
    Err(Box::new(smallest))
}
