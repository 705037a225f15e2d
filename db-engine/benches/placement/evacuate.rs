//! Benchmarks `evacuate` against a greedy loop, IoTDB's search and the optimal balance.

mod level;
mod rivals;
mod search;

use db_engine::placement::layout::{Layout, MoveRole};

use crate::fill::contest::{Algorithm, Measurement};
use crate::fill::judge::score_moves;
use crate::fill::{SCENARIOS, apart, scenario_name};
use crate::instance::Instance;

/// Members, draining members and groups.
const SIZES: [(u32, u32, u32); 7] = [
    (8, 1, 800),
    (100, 1, 10_000),
    (100, 10, 10_000),
    (1_000, 1, 100_000),
    (1_000, 10, 100_000),
    (10_000, 1, 1_000_000),
    (10_000, 10, 1_000_000),
];

pub(super) fn report() {
    println!("\nEvacuate: members leave; low is what is on them, fullest the most a member holds");
    println!("then of an even share, taker that of those that got some, of the level up to which");
    println!("what leaves would fill them as water, max-min of replicas, wrong what breaks rules");
    println!(
        "{:<28} {:>8} {:>8} {:>10} {:>9} {:>9} {:>8} {:>6}",
        "instance, and by whom",
        "CPU ms",
        "peak MB",
        "moved/low",
        "fullest",
        "taker",
        "max-min",
        "wrong"
    );
    let mut algorithms = [
        Algorithm::new("ours", rivals::tsinfra),
        Algorithm::new("fewest bytes first", rivals::naive),
        Algorithm::new("IoTDB's search, restated", search::search),
        Algorithm::new("min-cost flow", rivals::optimal_balance),
    ];
    for (old, draining, groups) in SIZES {
        for (sigma, zones) in SCENARIOS {
            let instance = Instance { old, new: 0, groups, sigma, zones, databases: 4 };
            let kind = scenario_name(sigma, zones);
            println!("{draining} of {old} x {groups}, {kind}");
            let mut layout = instance.layout();
            (0..draining).for_each(|member| layout.set_move_role(member, MoveRole::Draining));
            for rival in &mut algorithms {
                match rival.measure(&layout, apart(zones), &kind) {
                    Err(why) => println!("  {:<26} {:>8} {why}", rival.name, "—"),
                    Ok(measured) => print_row(rival.name, &layout, zones, &measured),
                }
            }
        }
    }
    println!("— : not done, and why");
}

fn print_row(name: &str, layout: &Layout, zones: u32, measured: &Measurement) {
    let Measurement { cpu_ms, peak_mb, moves } = measured;
    let verdict = score_moves(layout, apart(zones), moves);
    let held = layout.bytes_per_member();
    let draining = rivals::members_with_role(layout, MoveRole::Draining);
    let lower_bound: u64 = draining.iter().map(|member| held[*member as usize]).sum();
    let sizes = layout.all_bytes();
    let is_equal = sizes.iter().all(|size| *size == sizes[0]);
    let spread = if is_equal { verdict.spread.to_string() } else { "—".to_owned() };
    println!(
        "  {name:<26} {cpu_ms:>8.0} {peak_mb:>8.0} {:>10.5} {:>9.5} {:>9.5} {spread:>8} {:>6}",
        verdict.moved as f64 / lower_bound as f64,
        verdict.fullest,
        level::max_target_load(layout, apart(zones), moves),
        verdict.violations,
    );
}
