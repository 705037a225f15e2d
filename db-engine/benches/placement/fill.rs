//! Benchmarks `fill` against a greedy fullest-to-emptiest loop and the minimum number of moves.

pub(crate) mod contest;
pub(crate) mod flow;
pub(crate) mod graph;
pub(crate) mod judge;
mod naive;

use contest::{Algorithm, SolveError};
use db_engine::placement::ReplicaMove;
use db_engine::placement::fill::{PlacementGoal, fill};
use db_engine::placement::layout::Layout;
use db_engine::placement::separation::Separation;
use judge::{TOLERANCE, TargetShares, score_moves};

use crate::instance::Instance;

/// Old members, new members and groups.
const SIZES: [(u32, u32, u32); 4] =
    [(100, 10, 10_000), (1_000, 100, 100_000), (10_000, 1_000, 1_000_000), (10_000, 1, 1_000_000)];

/// The σ of the replica sizes, and the number of zones.
pub(crate) const SCENARIOS: [(f64, u32); 6] =
    [(0.0, 1), (0.0, 3), (0.0, 5), (1.0, 1), (1.0, 3), (1.0, 5)];

pub(super) fn report() {
    println!(
        "\nFill: new members get their share, ±1 %; low is the least that has to move, within"
    );
    println!("is the least and the most a member holds of its share, wrong what breaks the rules");
    println!(
        "{:<28} {:>8} {:>8} {:>10} {:>13} {:>8} {:>6}",
        "instance, and by whom", "CPU ms", "peak MB", "moved/low", "within", "outside", "wrong"
    );
    let mut algorithms = [
        Algorithm::new("ours", tsinfra),
        Algorithm::new("fullest to emptiest", naive::naive),
        Algorithm::new("min-cost flow", flow::fewest_moves),
    ];
    for (old, new, groups) in SIZES {
        for (sigma, zones) in SCENARIOS {
            let instance = Instance { old, new, groups, sigma, zones, databases: 4 };
            println!("{old} + {new} x {groups}, {}", scenario_name(sigma, zones));
            let (layout, apart) = (instance.layout(), apart(zones));
            let scenario_name = scenario_name(sigma, zones);
            algorithms
                .iter_mut()
                .for_each(|algorithm| print_row(algorithm, &layout, apart, &scenario_name));
        }
    }
    println!("— : not done, and why");
}

pub(crate) fn scenario_name(sigma: f64, zones: u32) -> String {
    let sizes = if sigma > 0.0 { format!("σ = {sigma}") } else { "equal".to_owned() };
    let zones = if zones > 1 { format!("{zones} zones") } else { "no zones".to_owned() };
    format!("{sizes}, {zones}")
}

pub(crate) fn apart(zones: u32) -> Separation {
    if zones > 1 { Separation::Zones } else { Separation::Members }
}

fn print_row(algorithm: &mut Algorithm, layout: &Layout, apart: Separation, scenario_name: &str) {
    match algorithm.measure(layout, apart, scenario_name) {
        Err(why) => println!("  {:<26} {:>8} {why}", algorithm.name, "—"),
        Ok(contest::Measurement { cpu_ms, peak_mb, moves }) => {
            let verdict = score_moves(layout, apart, &moves);
            let bound = TargetShares::new(layout, apart).bound(layout);
            println!(
                "  {:<26} {cpu_ms:>8.0} {peak_mb:>8.0} {:>10.5} {:>6.3}–{:<6.3} {:>8} {:>6}",
                algorithm.name,
                verdict.moved as f64 / bound.max(1) as f64,
                verdict.emptiest,
                verdict.fullest,
                verdict.outside,
                verdict.violations,
            );
        }
    }
}

fn tsinfra(layout: &Layout, apart: Separation) -> Result<Vec<ReplicaMove>, SolveError> {
    let found = fill(layout, PlacementGoal { separation: apart, tolerance: TOLERANCE });
    found.map(|outcome| outcome.moves).map_err(|why| SolveError::NoSolution(why.to_string()))
}
