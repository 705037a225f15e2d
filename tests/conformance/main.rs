//! Runs one list of scenarios on each engine's shipped stack: always in the sandbox, and on request
//! in a real Kubernetes cluster.
//!
//! It contacts no cluster unless `TSINFRA_CONFORMANCE_CONTEXT` names a kubeconfig context. See
//! docs/conformance.md.

#![allow(clippy::print_stdout, reason = "the test reports its progress")]

mod client;
mod deployment;
#[path = "../trials/audit/dice.rs"]
mod dice;
mod dump;
mod histories;
#[cfg(unix)]
mod kind;
mod metrics;
mod options;
mod preset;
mod rows;
mod samples;
mod scenarios;
mod site;
mod stacks;
mod transport;

use options::{CONTEXT, EngineOptions, Options};
use scenarios::{Outcome, SCENARIOS, Scenario};
use site::Site;

type Error = Box<dyn std::error::Error>;

fn run(options: &Options, engine: &EngineOptions, site: Site) -> Result<Vec<Outcome>, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(scenarios::run_all(options, engine, &site))
}

#[test]
#[ignore = ".ci/explore servers, with TSINFRA_CONFORMANCE_CONTEXT"]
fn real_cluster_passes_every_scenario() {
    let options = Options::read(|name| std::env::var(name).ok());
    let Some(options) = options.unwrap_or_else(|error| panic!("{error}")) else {
        panic!("set {CONTEXT} to a kubeconfig context to run the conformance test");
    };
    let mut failures = Vec::new();
    for engine in &options.engines {
        if let Err(error) = run(&options, engine, Site::kubernetes(&options.context)) {
            println!("{}: FAILED: {error}", engine.kind.as_str());
            failures.push(engine.kind.as_str());
        }
    }
    assert!(failures.is_empty(), "conformance failed for {}", failures.join(", "));
}

/// Runs the scenarios in the sandbox, starting from the release `earlier`. Returns those that were
/// skipped.
fn skipped_in_sandbox(engine: &str, earlier: &str) -> Vec<Scenario> {
    let options = Options::from_pairs(&[
        ("CONTEXT", "unused"),
        ("ENGINES", engine),
        (&format!("{}_FROM_VERSION", engine.to_uppercase()), earlier),
        ("LOCAL_NODES", "worker-1,worker-2,worker-3,worker-4,worker-5"),
        ("ZONES", "zone-a,zone-b,zone-c"),
        ("CORDON", "1"),
        ("PRESET", "small"),
        ("REPOSITORY", "s3:https://s3.example/backups"),
    ]);
    let options = options.expect("valid options").expect("an opt-in");
    let outcomes = run(&options, &options.engines[0], Site::Sandbox);
    let outcomes = outcomes.unwrap_or_else(|error| panic!("{error}"));
    let all = SCENARIOS.into_iter().zip(outcomes);
    all.filter(|(_, outcome)| *outcome != Outcome::Passed).map(|(scenario, _)| scenario).collect()
}

#[test]
fn simulated_iotdb_passes() {
    let skipped =
        [Scenario::Login, Scenario::Metrics, Scenario::RestoreDatabase, Scenario::Histories];
    assert_eq!(skipped_in_sandbox("iotdb", "2.0.11"), skipped);
}

#[test]
fn simulated_tdengine_passes() {
    assert_eq!(
        skipped_in_sandbox("tdengine", "3.3.6.6"),
        [Scenario::Login, Scenario::Metrics, Scenario::Histories]
    );
}

#[test]
fn simulated_kaiwudb_passes() {
    assert_eq!(
        skipped_in_sandbox("kaiwudb", "3.2.0"),
        [Scenario::Login, Scenario::Metrics, Scenario::Histories]
    );
}

#[test]
fn the_manual_has_a_row_for_every_scenario() {
    let versions = include_str!("../../docs/versions.md");
    for page in [versions, include_str!("../../docs/conformance.md")] {
        for scenario in SCENARIOS {
            assert!(page.contains(&format!("\n| `{}` |", scenario.name())), "{scenario:?}");
        }
    }
}
