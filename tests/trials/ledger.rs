//! Seeded random walks of two sites and a copy that share one repository. A ledger tracks the acknowledged rows and the
//! backups, and monitors check safety rules 19 to 24 after each command.
//!
//! The walk uses only the command line and the sandbox's file, so `TSINFRA_PROGRAM` can name any release.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod monitors;
mod site;
mod walk;

use std::collections::BTreeMap;

const STEPS: usize = 30;

#[test]
#[cfg_attr(not(feature = "live"), ignore = "slow; needs --features live")]
fn backups_keep_the_safety_rules() {
    let walks = std::env::var("TSINFRA_WALKS").map_or(3, |text| text.parse().unwrap());
    let mut found = BTreeMap::new();
    for seed in (0..walks).map(|walk| crate::seed::seed() + walk) {
        let mut walk = walk::Walk::new(seed);
        (0..STEPS).for_each(|_| walk.step());
        for violation in &walk.ledger.violations {
            let report = format!("TSINFRA_SEED={seed}: {}", violation.detail);
            found.entry(violation.rule).or_insert(report);
        }
    }
    let rules = Vec::from_iter(found.keys().copied()).join("\n");
    assert!(found.is_empty(), "{rules}\n\n{}", Vec::from_iter(found.into_values()).join("\n\n"));
}
