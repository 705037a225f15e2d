//! Trials of `stop`, `start` and `vacate` in which tsinfra is killed or loses a request.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use tsinfra::plan::PlanPurpose;
use tsinfra::rehearsal::faults::fault::Fault;
use tsinfra::rehearsal::matrix::{self, TrialOperation};
use tsinfra::rehearsal::soak::{exhaustive_cases, run_all};
use tsinfra::sandbox::SimCluster;
use tsinfra::stack::Stack;
use tsinfra::survey::maintenance;

use crate::simulated::block_on;

const STACKS: [(&str, &str); 3] = [
    ("iotdb", include_str!("../pure/planner/cases/raise-nodes/before.toml")),
    ("tdengine", include_str!("../pure/planner/cases/vgroups-split-refused/before.toml")),
    ("kaiwudb", include_str!("../pure/planner/cases/certificates-lost/stack.toml")),
];

const FAULTS: [Fault; 4] = [Fault::CrashAfter, Fault::AnswerLost, Fault::Late, Fault::Rival];

fn operation(name: String, base: &SimCluster, task: Stack) -> TrialOperation {
    let operation =
        block_on(TrialOperation::new(name, base.clone(), task, PlanPurpose::Apply, Vec::new()));
    assert_eq!(operation.baseline.violations, Vec::<String>::new(), "{}", operation.name);
    assert!(operation.baseline.effects > 0, "{}", operation.name);
    operation
}

#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn maintenance_survives_faults() {
    let mut operations = Vec::new();
    for (name, text) in STACKS {
        let stack = tsinfra::stack::read(name, text).unwrap();
        let running = block_on(matrix::after_apply(&matrix::initial_world(&stack), &stack));
        let stop = maintenance::stop(&stack, None).unwrap();
        let stopped = block_on(matrix::after_apply(&running, &stop));
        operations.push(operation(format!("{name}: stop"), &running, stop));
        operations.push(operation(
            format!("{name}: start"),
            &stopped,
            maintenance::start(&stack, None).unwrap(),
        ));
    }
    let mut injections = exhaustive_cases(&operations);
    injections.retain(|(_, faults)| faults.values().all(|fault| FAULTS.contains(fault)));
    let (tally, failures) = run_all(&operations, &injections);
    if let Some(first) = failures.first() {
        let (wrong, journal) =
            (first.report.violations.join("\n"), first.report.journal.join("\n"));
        panic!(
            "{} failed; {} under {:?}:\n{wrong}\n\n{journal}",
            failures.len(),
            first.operation,
            first.faults
        );
    }
    assert!(tally.trials > 100, "{}", tally.trials);
}
