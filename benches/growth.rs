//! The cost of each command in the sandbox as a stack grows, with many clusters or one: `cargo bench --bench growth [--
//! OBJECTS... | data]`. Each figure covers the whole process, and is shown with its ratio to the previous row.
#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

#[path = "../tests/large/local.rs"]
#[expect(dead_code, reason = "the tests use the other stacks")]
mod local;
#[path = "../tests/large/stacks.rs"]
mod stacks;
#[path = "../tests/large/usage.rs"]
mod usage;

#[path = "growth/data.rs"]
mod data;

use usage::Usage;

/// A pod, a PVC and a PersistentVolume.
const OBJECTS_PER_MEMBER: usize = 3;
/// Six members, two StatefulSets, three Services and two PodDisruptionBudgets.
const OBJECTS_PER_CLUSTER: usize = 25;
/// IoTDB lists at most 10,000 members in one response.
const ONE_CLUSTER_MAX: usize = 25_000;
/// A stack file lists every local volume, and is limited to 1 MiB.
const LOCAL_MAX: usize = 20_000;
/// The maximum number of members per pool.
const POOL_SIZE_MAX: usize = 1_000;

/// Up to this many objects, the fastest of several runs is reported, because a busy host distorts short runs.
const REPEATED_MAX: usize = 5_000;
const REPEATS: usize = 3;

/// The commands to measure, in order.
const COMMANDS: [(&str, &[&str]); 6] = [
    ("first plan", &["plan"]),
    ("rehearse", &["rehearse", "--quick"]),
    ("apply", &["apply", "--auto-approve"]),
    ("plan", &["plan", "--detailed-exitcode"]),
    ("status", &["status"]),
    ("destroy", &["destroy", "--auto-approve"]),
];

fn main() {
    if usage::run_if_measuring() {
        return;
    }
    if std::env::args().any(|argument| argument == "data") {
        return data::print_table();
    }
    let wanted: Vec<usize> = std::env::args().filter_map(|it| it.parse().ok()).collect();
    let sizes = if wanted.is_empty() { vec![50, 500, 5_000, 50_000] } else { wanted };
    print_table("many clusters", &sizes, |objects| {
        stacks::clusters(objects / OBJECTS_PER_CLUSTER, &[5], 0)
    });
    let up_to = |max: usize| sizes.iter().map(|size| max.min(*size)).collect::<Vec<usize>>();
    print_table("many clusters on a local tier", &up_to(LOCAL_MAX), |objects| {
        local::shared_tier(objects / OBJECTS_PER_CLUSTER)
    });
    print_table("one cluster", &up_to(ONE_CLUSTER_MAX), |objects| {
        let members = objects / OBJECTS_PER_MEMBER;
        let pools =
            (0..members).step_by(POOL_SIZE_MAX).map(|first| POOL_SIZE_MAX.min(members - first));
        stacks::clusters(1, &pools.collect::<Vec<_>>(), 0)
    });
}

fn print_table(title: &str, sizes: &[usize], stack: impl Fn(usize) -> String) {
    let rows: Vec<[Usage; COMMANDS.len()]> =
        sizes.iter().map(|size| fastest(*size, &stack(*size))).collect();
    let print = |unit: &str, decimals: usize, figure: fn(Usage) -> f64| {
        println!("\n| {unit}, {title} | {} |", COMMANDS.map(|(name, _)| name).join(" | "));
        println!("|---{}|", "|---".repeat(COMMANDS.len()));
        for (number, (size, row)) in sizes.iter().zip(&rows).enumerate() {
            print!("| {size} objects |");
            for (column, cost) in row.map(figure).into_iter().enumerate() {
                match number.checked_sub(1).map(|above| figure(rows[above][column])) {
                    Some(above) => print!(" {cost:.decimals$} (×{:.1}) |", cost / above),
                    None => print!(" {cost:.decimals$} |"),
                }
            }
            println!();
        }
    };
    print("CPU seconds", 2, |usage| usage.cpu_seconds);
    print("Peak MiB", 0, |usage| usage.peak_mib);
}

/// The fastest run of each command.
fn fastest(objects: usize, stack: &str) -> [Usage; COMMANDS.len()] {
    let mut fastest = run_lifecycle(stack);
    for _ in (1..REPEATS).filter(|_| objects <= REPEATED_MAX) {
        for (fastest, next) in fastest.iter_mut().zip(run_lifecycle(stack)) {
            if next.cpu_seconds < fastest.cpu_seconds {
                *fastest = next;
            }
        }
    }
    fastest
}

fn run_lifecycle(stack: &str) -> [Usage; COMMANDS.len()] {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("stack.toml"), stack).expect("the stack is written");
    COMMANDS.map(|(_, arguments)| {
        let mut command = usage::command(usage::tsinfra());
        usage::measure(command.args(arguments).arg("--sandbox").current_dir(&dir), 0)
    })
}
