//! Injects faults at requests that are selected by their text. A fault at a request number moves whenever a request is added.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeMap;

use tsinfra::rehearsal::faults::fault::Fault;
use tsinfra::rehearsal::matrix::TrialOperation;
use tsinfra::rehearsal::trial::TrialReport;

use crate::simulated::block_on;

/// The `nth` request whose line in the journal has these words. A step's ID, such as `delete/Pod/…`, selects the write of the
/// lock before that step. Its action, such as `delete Pod/…`, selects the step's own request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub(crate) words: &'static str,
    pub(crate) nth: usize,
}

pub(crate) const fn first(words: &'static str) -> Request {
    Request { words, nth: 1 }
}

/// A write of the lock while no step is running.
const IDLE_LOCK: &str = r#""tsinfra.dev/begun":"[]""#;

pub(crate) const LOCK_TAKEN: Request = first(IDLE_LOCK);
/// The check of the lock before the state is first saved.
pub(crate) const LOCK_CONFIRMED: Request = Request { words: IDLE_LOCK, nth: 2 };
pub(crate) const STEPS_ENDED: Request = Request { words: IDLE_LOCK, nth: 3 };
pub(crate) const STATE_SAVED_AGAIN: Request = Request { words: "save the state", nth: 2 };

/// How many choices of a fault's pod, node or StatefulSet are tried. No example stack has more StatefulSets or nodes.
const VICTIMS: usize = 6;

/// A request number that no trial reaches, and a multiple of every number of candidates up to 10.
const UNREACHED: usize = 2520 * 1000;

/// Runs an operation with these faults, in order, and asserts that no rule breaks, whichever object the faults hit. Panics if
/// the requests never occur.
pub(crate) fn assert_survives(
    operations: &[TrialOperation],
    name: &str,
    faults: &[(Request, Fault)],
) {
    let operation = operations.iter().find(|operation| operation.name == name).unwrap();
    let reports = Vec::from_iter((0..VICTIMS).filter_map(|victim| run(operation, faults, victim)));
    assert!(!reports.is_empty(), "{name} does not have all of {faults:?}");
    for report in reports {
        assert!(
            report.violations.is_empty(),
            "{name}: {:?}\n{}",
            report.violations,
            report.journal.join("\n")
        );
    }
}

/// Returns `None` if a request does not occur.
fn run(
    operation: &TrialOperation,
    faults: &[(Request, Fault)],
    victim: usize,
) -> Option<TrialReport> {
    let (mut numbered, mut report) = (BTreeMap::new(), operation.baseline.clone());
    for (request, fault) in faults {
        // Only the first process of a trial, `anna`, gets faults. Each fault can change the requests that follow it.
        let requests = report
            .journal
            .iter()
            .filter_map(|line| line.split_once("s  anna ")?.1.split_once(": "));
        let (number, _) =
            requests.filter(|(_, text)| text.contains(request.words)).nth(request.nth - 1)?;
        numbered.insert(number.parse().unwrap(), *fault);
        // The sum of the request numbers selects the victim. A fault that never occurs corrects that sum.
        let correction = (UNREACHED + victim - numbered.keys().sum::<usize>(), Fault::Slow);
        report = block_on(operation.run_with_faults(
            numbered.clone().into_iter().chain([correction]).collect::<BTreeMap<_, _>>(),
        ));
    }
    Some(report)
}
