//! Compares the placement algorithms with baselines and lower bounds: `cargo bench -p db-engine`. Times are process CPU time.
//! Results are reported but not asserted, because hosts differ.
#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

mod evacuate;
mod fill;
mod instance;
mod meter;
mod rounds;

type Section = (&'static str, fn());

/// The report's sections, in order. Command-line arguments select a subset.
const SECTIONS: [Section; 3] =
    [("fill", fill::report), ("evacuate", evacuate::report), ("rounds", rounds::report)];

fn main() {
    // Cargo itself passes `--bench`.
    let named: Vec<String> =
        std::env::args().skip(1).filter(|argument| !argument.starts_with('-')).collect();
    for (name, report) in SECTIONS {
        if named.is_empty() || named.iter().any(|section| section == name) {
            report();
        }
    }
}
