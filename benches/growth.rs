//! What each verb costs in the sandbox as a stack grows, in many clusters and in one: `cargo bench --bench growth [-- OBJECTS...]`.
//! Each figure is of the whole program, and stands beside its ratio to the row above.
#![expect(clippy::print_stdout, reason = "a bench reports")]

#[path = "../tests/large/local.rs"]
#[expect(dead_code, reason = "tests take other stacks of it, too")]
mod local;
#[path = "../tests/large/stacks.rs"]
mod stacks;
#[path = "../tests/large/usage.rs"]
mod usage;

use usage::Usage;

/// A member is a pod, a claim and a volume.
const OBJECTS_A_MEMBER: usize = 3;
/// Six members, two StatefulSets, three Services and two PodDisruptionBudgets.
const OBJECTS_A_CLUSTER: usize = 25;
/// IoTDB lists no more than 10,000 members in one answer.
const ONE_CLUSTER_MAX: usize = 25_000;
/// A stack names each local volume, and its file has 1 MiB at most.
const LOCAL_MAX: usize = 20_000;
/// Members of a pool at most.
const POOL: usize = 1_000;

/// Objects up to which a figure is the least of several runs: short runs are the ones that a busy machine distorts.
const REPEATED_MAX: usize = 5_000;
const REPEATS: usize = 3;

/// What is done, one after the other.
const VERBS: [(&str, &[&str]); 6] = [
    ("first plan", &["plan"]),
    ("rehearse", &["rehearse", "--quick"]),
    ("apply", &["apply", "--auto-approve"]),
    ("plan", &["plan", "--detailed-exitcode"]),
    ("status", &["status"]),
    ("destroy", &["destroy", "--auto-approve"]),
];

fn main() {
    if usage::serve() {
        return;
    }
    let wanted: Vec<usize> = std::env::args().filter_map(|it| it.parse().ok()).collect();
    let sizes = if wanted.is_empty() { vec![50, 500, 5_000, 50_000] } else { wanted };
    table("many clusters", &sizes, |objects| {
        stacks::clusters(objects / OBJECTS_A_CLUSTER, &[5], 0)
    });
    let up_to = |most: usize| sizes.iter().map(|size| most.min(*size)).collect::<Vec<usize>>();
    table("many clusters on a local tier", &up_to(LOCAL_MAX), |objects| {
        local::shared_tier(objects / OBJECTS_A_CLUSTER)
    });
    table("one cluster", &up_to(ONE_CLUSTER_MAX), |objects| {
        let members = objects / OBJECTS_A_MEMBER;
        let pools = (0..members).step_by(POOL).map(|first| POOL.min(members - first));
        stacks::clusters(1, &pools.collect::<Vec<_>>(), 0)
    });
}

fn table(title: &str, sizes: &[usize], stack: impl Fn(usize) -> String) {
    let rows: Vec<[Usage; VERBS.len()]> =
        sizes.iter().map(|size| least(*size, &stack(*size))).collect();
    let print = |unit: &str, decimals: usize, figure: fn(Usage) -> f64| {
        println!("\n| {unit}, {title} | {} |", VERBS.map(|(name, _)| name).join(" | "));
        println!("|---{}|", "|---".repeat(VERBS.len()));
        for (number, (size, row)) in sizes.iter().zip(&rows).enumerate() {
            print!("| {size} objects |");
            for (verb, cost) in row.map(figure).into_iter().enumerate() {
                match number.checked_sub(1).map(|above| figure(rows[above][verb])) {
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

/// The cheapest run of each verb.
fn least(objects: usize, stack: &str) -> [Usage; VERBS.len()] {
    let mut least = life(stack);
    for _ in (1..REPEATS).filter(|_| objects <= REPEATED_MAX) {
        for (least, next) in least.iter_mut().zip(life(stack)) {
            if next.cpu_seconds < least.cpu_seconds {
                *least = next;
            }
        }
    }
    least
}

fn life(stack: &str) -> [Usage; VERBS.len()] {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("stack.toml"), stack).expect("the stack is written");
    VERBS.map(|(_, arguments)| {
        let mut command = usage::command(usage::tsinfra());
        usage::of(command.args(arguments).arg("--sandbox").current_dir(&folder), 0)
    })
}
