//! Runs fault-injection trials in bulk: `cargo run --release --example soak -- --seeds 100000`, or `--matrix` for every fault at
//! every effect. Exits with code 1 if a trial fails.
#![expect(clippy::print_stdout, reason = "a developer tool prints its results")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use clap::Parser;
use tsinfra::language::ReadContext;
use tsinfra::language::modules::no_fetch;
use tsinfra::rehearsal::matrix::{TrialOperation, operations};
use tsinfra::rehearsal::soak::{TrialCase, exhaustive_cases, random_case, run_all};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Run plans with injected faults, on every stack in the `stacks` directory.
#[derive(Parser)]
struct Arguments {
    /// Number of random trials.
    #[arg(long, default_value_t = 0)]
    seeds: u64,
    /// The first random seed.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Inject every fault at every effect of every operation.
    #[arg(long)]
    matrix: bool,
    /// Run only operations whose name contains this string.
    #[arg(long, default_value = "")]
    only: String,
    /// Inject only faults whose name contains this string.
    #[arg(long, default_value = "")]
    fault: String,
    /// Number of failures to print with their journal.
    #[arg(long, default_value_t = 3)]
    show: usize,
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().build().expect("a runtime")
}

fn all_operations() -> Vec<TrialOperation> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/stacks");
    let files = std::fs::read_dir(folder).expect("the directory of stacks");
    let paths: BTreeSet<_> = files.map(|file| file.expect("a file").path()).collect();
    let stack_operations = |path: &std::path::PathBuf| {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let text = std::fs::read_to_string(path).expect("a stack");
        let module = |path: &std::path::Path| Ok(std::fs::read_to_string(path)?);
        let surroundings =
            ReadContext { dir: folder.into(), read: &module, fetch: &no_fetch, inputs: Vec::new() };
        let stack = tsinfra::language::read_with(&name, &text, &surroundings);
        let stack = stack.unwrap_or_else(|wrong| panic!("{}", wrong.render(false, 100)));
        runtime().block_on(operations(&name, &stack))
    };
    paths.iter().flat_map(stack_operations).collect()
}

fn main() -> std::process::ExitCode {
    let arguments = Arguments::parse();
    let mut operations = all_operations();
    operations.retain(|operation| operation.name.contains(&arguments.only));
    let mut trials: Vec<TrialCase> =
        if arguments.matrix { exhaustive_cases(&operations) } else { Vec::new() };
    let seeds = arguments.first..arguments.first + arguments.seeds;
    trials.extend(seeds.map(|seed| random_case(&operations, seed)));
    trials.retain(|(_, faults)| {
        faults.values().any(|fault| fault.to_string().contains(&arguments.fault))
    });
    let started = Instant::now();
    let (tally, failures) = run_all(&operations, &trials);
    let mut kinds: BTreeMap<String, usize> = BTreeMap::new();
    for failure in &failures {
        let faults: Vec<String> = failure.faults.values().map(ToString::to_string).collect();
        let error = failure.report.violations.first().map_or("", String::as_str);
        let error: String = error.chars().take(160).collect();
        *kinds
            .entry(format!("{} [{}] {error}", failure.operation, faults.join(" ")))
            .or_default() += 1;
    }
    for (kind, count) in &kinds {
        println!("{count:6} x {kind}");
    }
    for failure in failures.iter().take(arguments.show) {
        println!("\n{} {:?}", failure.operation, failure.faults);
        failure.report.violations.iter().for_each(|error| println!("  wrong: {error}"));
        failure.report.journal.iter().for_each(|line| println!("  {line}"));
    }
    println!(
        "{} operations, {} trials, {} plain runs after them, {} followed a fix, {} failed, {:.1} s",
        operations.len(),
        tally.trials,
        tally.reruns,
        tally.fixed,
        failures.len(),
        started.elapsed().as_secs_f32()
    );
    std::process::ExitCode::from(u8::from(!failures.is_empty()))
}
