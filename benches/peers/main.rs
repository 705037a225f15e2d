//! The same objects through tsinfra, kubectl, Helm and kapp, each on a fresh control plane and as an ordinary user:
//! `cargo bench --bench peers [-- CLUSTERS] [TOOL...] [starved]`. Needs what the live tests need.
#![expect(clippy::print_stdout, reason = "a bench reports")]

#[expect(dead_code, reason = "the live tests use the rest")]
#[path = "../../tests/live"]
mod live {
    pub(crate) mod bed;
    pub(crate) mod twin;
}
mod reaction;
mod server;
#[path = "../../tests/large/stacks.rs"]
mod stacks;
#[path = "../../tests/large/usage.rs"]
mod usage;

use std::fs;
use std::path::Path;
use std::time::Instant;

use tsinfra::object::Kind;
use tsinfra::observed::Observed;

use server::Server;

/// Seven objects each.
const CLUSTERS: usize = 71;
/// Clusters that change, in two StatefulSets each.
const CHANGED: usize = 5;

/// A program with its arguments to plan and to apply.
struct Tool {
    name: &'static str,
    plan: &'static str,
    apply: &'static str,
}

/// Only tsinfra waits for pods and asks databases.
const TOOLS: [Tool; 4] = [
    Tool { name: "tsinfra", plan: "plan", apply: "apply --auto-approve" },
    Tool {
        name: "kubectl",
        plan: "diff --server-side -f templates",
        apply: "apply --server-side -f templates",
    },
    Tool {
        name: "helm",
        plan: "upgrade large . -n large --dry-run=server",
        apply: "upgrade --install large . -n large",
    },
    Tool {
        name: "kapp",
        plan: "deploy -a large -n large -f templates --diff-run",
        apply: "deploy -a large -n large -f templates --wait=false --yes",
    },
];

/// What is done, one after the other: whether it is an apply, and how many clusters are changed.
const TASKS: [(&str, bool, usize); 5] = [
    ("create", true, 0),
    ("plan, no change", false, 0),
    ("apply, no change", true, 0),
    ("plan, 10 changed", false, CHANGED),
    ("apply, 10 changed", true, CHANGED),
];

fn main() {
    if usage::serve() {
        return;
    }
    let is_said = |word: &str| std::env::args().any(|it| it == word);
    let clusters = std::env::args().find_map(|it| it.parse().ok()).unwrap_or(CLUSTERS);
    let all = !TOOLS.iter().any(|tool| is_said(tool.name));
    let peers = live::bed::build("../../benches/peers/build-tools").expect("the peers are built");
    let (mut rows, mut reactions) = (Vec::new(), Vec::new());
    for tool in TOOLS.iter().filter(|tool| all || is_said(tool.name)) {
        let server =
            Server::start(&peers.join("kubectl"), is_said("starved"), tool.name == "tsinfra");
        rows.push(TASKS.map(|task| row(&server, &peers, tool, clusters, task)));
        if tool.name == "tsinfra" {
            reactions = reaction::times(server.user_kubeconfig());
        }
    }
    println!(
        "{} objects in {clusters} clusters\n",
        manifests(&stacks::clusters(clusters, &[1], 0)).len()
    );
    println!(
        "| Task | Tool | Requests | Port-forwards | Client CPU s | Client MiB | Server CPU s | Wall s |"
    );
    println!("{}|", "|---".repeat(8));
    for task in 0..TASKS.len() {
        rows.iter().for_each(|of_tool| println!("{}", of_tool[task]));
    }
    if let Some(longest) = reactions.last() {
        let (median, count) = (reactions[reactions.len() / 2], reactions.len());
        println!(
            "\nA wait of tsinfra ends {median:.0?} after a write is sent, {longest:.0?} at most, of {count} writes"
        );
    }
}

fn row(
    server: &Server,
    peers: &Path,
    tool: &Tool,
    clusters: usize,
    (task, applies, changed): (&str, bool, usize),
) -> String {
    let folder = server.home().join("work");
    write_inputs(&folder, &stacks::clusters(clusters, &[1], changed))
        .expect("the inputs are written");
    let program =
        if tool.name == "tsinfra" { usage::tsinfra().into() } else { peers.join(tool.name) };
    let mut command = usage::command(program);
    command.args(if applies { tool.apply } else { tool.plan }.split(' ')).current_dir(&folder);
    command.env("HOME", server.home()).env("KUBECONFIG", server.user_kubeconfig());
    let differs = tool.name == "kubectl" && !applies && changed > 0;

    let (requests, forwards) = server.requests();
    let (cpu, begun) = (server.cpu_seconds(), Instant::now());
    let client = usage::of(&mut command, i64::from(differs));
    let wall = begun.elapsed().as_secs_f64();
    // The work of controllers counts for all tools, whether or not they wait for it.
    if task == "create" {
        server.wait_for_sets();
    }
    let (cpu, after) = (server.cpu_seconds() - cpu, server.requests());
    format!(
        "| {task} | {} | {} | {} | {:.2} | {:.0} | {cpu:.2} | {wall:.1} |",
        tool.name,
        after.0 - requests,
        after.1 - forwards,
        client.cpu_seconds,
        client.peak_mib
    )
}

/// The stack, and its objects as a chart whose templates are plain manifests.
fn write_inputs(folder: &Path, stack: &str) -> std::io::Result<()> {
    fs::create_dir_all(folder.join("templates"))?;
    fs::write(folder.join("stack.toml"), stack)?;
    fs::write(folder.join("Chart.yaml"), "apiVersion: v2\nname: large\nversion: 1.0.0\n")?;
    fs::write(folder.join("templates/all.yaml"), manifests(stack).concat())
}

fn manifests(stack: &str) -> Vec<String> {
    let stack = tsinfra::stack::read("stack.toml", stack).expect("a stack");
    let objects = tsinfra::desired::lower(&stack, &Observed::default()).objects.into_iter();
    let objects = objects.filter(|(key, _)| key.kind != Kind::Namespace);
    objects.map(|(key, object)| format!("---\n# {key}\n{:#}\n", object.manifest)).collect()
}
