//! Measures competing algorithms in the same way, and skips larger instances after a timeout.

use std::collections::BTreeMap;

use db_engine::placement::ReplicaMove;
use db_engine::placement::layout::Layout;
use db_engine::placement::separation::Separation;

use crate::meter::{peak_memory_mb, reset_peak_memory, timed};

/// The CPU time that an algorithm may use, in milliseconds.
const MS_MAX: f64 = 60_000.0;

/// Why an algorithm returned no moves.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SolveError {
    #[error("{0}")]
    NoSolution(String),
    /// Timed out in this scenario, with the progress made.
    #[error("{0} in {seconds:.0} s", seconds = MS_MAX / 1e3)]
    Timeout(String),
    /// Timed out, and would in every scenario.
    #[error("{0} in {seconds:.0} s", seconds = MS_MAX / 1e3)]
    TimeoutInAllScenarios(String),
    #[error("not begun, as {groups} groups took too long")]
    Skipped { groups: usize },
}

pub(crate) type Solver = fn(&Layout, Separation) -> Result<Vec<ReplicaMove>, SolveError>;

pub(crate) struct Algorithm {
    pub(crate) name: &'static str,
    solve: Solver,
    /// The group count that timed out, by scenario.
    timed_out: BTreeMap<String, usize>,
    timed_out_in_all: Option<usize>,
}

pub(crate) struct Measurement {
    pub(crate) cpu_ms: f64,
    pub(crate) peak_mb: f64,
    pub(crate) moves: Vec<ReplicaMove>,
}

impl Algorithm {
    pub(crate) fn new(name: &'static str, find: Solver) -> Self {
        Self { name, solve: find, timed_out: BTreeMap::new(), timed_out_in_all: None }
    }

    pub(crate) fn measure(
        &mut self,
        layout: &Layout,
        apart: Separation,
        scenario: &str,
    ) -> Result<Measurement, SolveError> {
        let all = [self.timed_out.get(scenario).copied(), self.timed_out_in_all];
        if let Some(groups) = all.into_iter().flatten().next() {
            return Err(SolveError::Skipped { groups });
        }
        reset_peak_memory();
        let (found, cpu_ms) = timed(|| (self.solve)(layout, apart));
        match found {
            Err(SolveError::Timeout(_)) => {
                self.timed_out.insert(scenario.to_owned(), layout.group_count());
            }
            Err(SolveError::TimeoutInAllScenarios(_)) => {
                self.timed_out_in_all = Some(layout.group_count());
            }
            _ => {}
        }
        found.map(|moves| Measurement { cpu_ms, peak_mb: peak_memory_mb(), moves })
    }
}

/// Calls `is_done` until it returns true. Returns `None` on timeout.
pub(crate) fn run_with_timeout(mut is_done: impl FnMut() -> bool) -> Option<()> {
    let mut spent = 0.0;
    loop {
        let (done, ms) = timed(&mut is_done);
        spent += ms;
        match (done, spent > MS_MAX) {
            (true, _) => return Some(()),
            (false, true) => return None,
            (false, false) => {}
        }
    }
}
