//! Trials of the takeover of imported clusters, and of their later operations.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use tsinfra::rehearsal::matrix::{self, TrialOperation};
use tsinfra::rehearsal::soak::{exhaustive_cases, random_case, run_all};

use crate::layouts::{self, LAYOUTS, REQUEST};
use crate::simulated::block_on;

/// Returns the operations on each layout. The first operation of a layout, `create`, is its takeover.
fn operations() -> Vec<TrialOperation> {
    let of_layout = |(name, yaml): (&str, &str)| {
        let sandbox = layouts::installed(yaml);
        let imported = layouts::import(&sandbox, &REQUEST).unwrap();
        let mut all = block_on(matrix::operations_in(name, &imported.stack, sandbox.snapshot()));
        let TrialOperation { name, base, stack, purpose, .. } = all.remove(0);
        all.insert(
            0,
            block_on(TrialOperation::new(
                name,
                base,
                stack,
                purpose,
                imported.consents.into_iter().collect(),
            )),
        );
        all
    };
    LAYOUTS.into_iter().flat_map(of_layout).collect()
}

#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn imported_clusters_survive_faults() {
    let operations = operations();
    let broken = operations.iter().filter(|it| !it.baseline.violations.is_empty());
    assert_eq!(broken.map(|it| (&it.name, &it.baseline.violations)).collect::<Vec<_>>(), []);
    let mut injections = exhaustive_cases(&operations);
    injections.retain(|(index, _)| operations[*index].name.ends_with(": create"));
    injections.extend((0..1500).map(|seed| random_case(&operations, seed)));
    let (tally, failures) = run_all(&operations, &injections);
    if let Some(first) = failures.first() {
        let all: Vec<String> = failures
            .iter()
            .map(|it| {
                format!(
                    "{} under {:?}: {}",
                    it.operation,
                    it.faults,
                    it.report.violations.join("; ")
                )
            })
            .collect();
        panic!(
            "{} of {} failed:\n{}\n\n{}",
            all.len(),
            tally.trials,
            all.join("\n"),
            first.report.journal.join("\n")
        );
    }
    assert!(tally.trials > 2000, "{}", tally.trials);
}
