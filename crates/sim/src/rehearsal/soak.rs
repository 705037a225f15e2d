//! Runs many trials in parallel.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::faults::fault::Fault;
pub use super::faults::fault::TrialCase;
use super::matrix::TrialOperation;
use super::trial::TrialReport;

/// As much as a main thread has. In an unoptimized build, a trial with a backup can need more than
/// the default of 2 MiB.
const STACK_BYTES: usize = 8 << 20;

#[derive(Clone, Debug, PartialEq)]
pub struct TrialFailure {
    /// The faults that cause the failure, by request number.
    pub faults: BTreeMap<usize, Fault>,
    pub report: TrialReport,
}

/// One trial for each kind of fault at each request.
pub(super) fn exhaustive_cases(kinds: &[Fault], requests: usize) -> Vec<TrialCase> {
    let mut cases = Vec::new();
    for request in 0..requests.max(1) {
        cases.extend(kinds.iter().map(|fault| TrialCase::from([(request, *fault)])));
    }
    cases
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SoakSummary {
    pub trials: usize,
    pub reruns: usize,
    pub reruns_max: usize,
    /// The number of trials in which a plan was refused and the suggested fix was applied.
    pub fixed: usize,
    /// The number of trials that ended at a refusal whose fix needs the previous stack file.
    pub unfinished: usize,
}

/// Runs the trials in parallel. Failures are returned in input order.
pub(super) fn run_all_with_progress(
    operation: &TrialOperation,
    cases: &[TrialCase],
    on_done: &(dyn Fn() + Sync),
) -> (SoakSummary, Vec<TrialFailure>) {
    let results = map_parallel(cases, |faults| {
        let report = block_on(operation.run_with_faults(faults.clone()));
        on_done();
        if report.violations.is_empty() {
            return Ok(report);
        }
        let baseline = &operation.baseline;
        Err(Box::new(if baseline.violations.is_empty() {
            TrialFailure { faults: faults.clone(), report }
        } else {
            // The operation also fails without the fault.
            TrialFailure { faults: BTreeMap::new(), report: baseline.clone() }
        }))
    });
    let (mut summary, mut failures) = (SoakSummary::default(), Vec::new());
    for result in results {
        summary.trials += 1;
        match result {
            Ok(report) => {
                summary.reruns += report.reruns;
                summary.unfinished += usize::from(report.is_unfinished);
                summary.fixed += usize::from(report.fixes > 0);
                summary.reruns_max = summary.reruns_max.max(report.reruns);
            }
            Err(failure) => failures.push(*failure),
        }
    }
    (summary, failures)
}

/// Runs the jobs on all cores and returns the results in input order.
pub fn map_parallel<J: Sync, T: Send>(jobs: &[J], job: impl Fn(&J) -> T + Sync) -> Vec<T> {
    let next = AtomicUsize::new(0);
    let results = Mutex::new(BTreeMap::new());
    let work = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(input) = jobs.get(number) else { return };
            let result = job(input);
            if let Ok(mut results) = results.lock() {
                results.insert(number, result);
            }
        }
    };
    // The scope passes a panic on. Returning would report trials that never ran as passed.
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
            thread.spawn_scoped(scope, work).expect("the system can start a thread for each CPU");
        }
    });
    results.into_inner().unwrap_or_default().into_values().collect()
}

/// Runs a future that uses only the simulated clock.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    // An unoptimized runtime copies its future onto the stack several times.
    let future = Box::pin(future);
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime.expect("a runtime without I/O or timers needs no system resources").block_on(future)
}
