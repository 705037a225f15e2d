//! Walks of two sites and a copy that share one repository. A ledger tracks the acknowledged rows and the
//! backups, and monitors check safety rules 19 to 24 after each command.
//!
//! The walk uses only the command line and the sandbox's file, so `TSINFRA_PROGRAM` can name any release.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod monitors;
mod site;
mod steps;
mod walk;

use db_engine::placement::random::SplitMix;
use steps::Step;

use crate::case_file::{CaseFile, to_line};
use crate::minimize::minimize;
use crate::panics::catch_panic;
use crate::seed::seed;

const STEPS: usize = 30;

/// Returns the first broken rule.
fn violation(steps: &[Step]) -> Option<String> {
    let result = catch_panic(|| {
        let mut walk = walk::Walk::new();
        for step in steps {
            if walk.ledger.violations.is_empty() {
                walk.step(*step);
            }
        }
        let violation = walk.ledger.violations.first()?;
        Some(format!("rule {}\n{}", violation.rule, violation.detail))
    });
    result.unwrap_or_else(Some)
}

#[test]
#[ignore = ".ci/run fast"]
fn backups_keep_the_safety_rules() {
    let walks: Vec<Vec<Step>> = CaseFile::named("walks").read();
    assert!(!walks.is_empty());
    for steps in walks {
        if let Some(problem) = violation(&steps) {
            panic!("{}\n{problem}", to_line(&steps));
        }
    }
}

#[test]
#[ignore = ".ci/explore fast"]
fn new_walk_keeps_the_safety_rules() {
    let mut random = SplitMix(seed());
    let steps: Vec<Step> = (0..STEPS).map(|_| Step::draw(&mut random)).collect();
    if let Some(problem) = violation(&steps) {
        let steps = minimize(steps, |fewer| violation(fewer).is_some());
        let problem = violation(&steps).unwrap_or(problem);
        panic!("{}", CaseFile::named("walks").store_failure(&steps, &problem));
    }
}
