//! `load` fills a simulated database, so that plans show how scaling affects its regions.

use std::fs;

use tsinfra_presentation::render::text::unwrap_lines;

use super::golden::check;
use super::{err, folder, out, run, stack};

#[test]
fn plans_report_regions_of_loaded_database() {
    let folder = folder();
    let text = fs::read_to_string(stack("quickstart")).expect("the stack");
    let (dir, four) = (
        folder.path(),
        text.replace("nodes   = 3                                # raise", "nodes = 4 # raise"),
    );
    assert_ne!(four, text);
    fs::write(dir.join("stack.toml"), &text).expect("written");
    let load = ["load", "--groups", "40"];
    let refused = |load: &[&str], golden: &str| {
        let output = run(dir, load);
        assert_eq!(output.status.code(), Some(1), "{}", out(&output));
        check(golden, &err(&output));
    };
    refused(&load, "error-no-load");
    assert_eq!(run(dir, &["apply", "--auto-approve"]).status.code(), Some(0));
    let loaded = run(dir, &load);
    assert_eq!(loaded.status.code(), Some(0), "{}", err(&loaded));
    check("load", &out(&loaded));
    refused(&load, "error-load-again");
    let status = out(&run(dir, &["status"]));
    assert!(
        status.contains(
            "Region leaders per member, highest first: 16, 14, 14 (if balanced: 15, 15, 14)"
        ),
        "{status}"
    );
    let plan = out(&run(dir, &["plan"]));
    assert!(
        plan.contains("No changes.") && plan.contains("is low on memory for regions"),
        "{plan}"
    );
    let larger =
        four.replace("role    = \"mixed\"", "role = \"mixed\"\nresources.memory = \"16Gi\"");
    fs::write(dir.join("stack.toml"), larger).expect("written");
    let plan = out(&run(dir, &["plan"]));
    assert!(plan.contains("\"16Gi\"") && !plan.contains("memory for regions"), "{plan}");
    fs::write(dir.join("stack.toml"), four).expect("written");
    let plan = unwrap_lines(&out(&run(dir, &["plan"])));
    let regions = "Regions in cluster.demo: 3 members hold 92 replicas of 44 region groups (7.5 GiB); \
                   1 member will be added.";
    assert!(plan.contains(regions), "{plan}");
    let code = |arguments: &[&str]| run(dir, arguments).status.code();
    assert_eq!(code(&["apply", "--auto-approve"]), Some(0));
    fs::write(dir.join("stack.toml"), text).expect("written");
    let plan = out(&run(dir, &["plan"]));
    assert!(plan.contains("\n  No data will move.\n"), "{plan}");
    assert_eq!(code(&["apply", "--auto-approve"]), Some(0));
}

/// The output uses TDengine's terms, and a failure gives its one specific cause.
#[test]
fn tdengine_loads_vgroups() {
    let (folder, power) = (folder(), stack("tdengine"));
    let load = |groups: &str| {
        let output = run(folder.path(), &["load", &power, "--sandbox", "--groups", groups]);
        format!("{}{}", out(&output), err(&output))
    };
    let applied = run(folder.path(), &["apply", &power, "--sandbox", "--auto-approve"]);
    assert_eq!(applied.status.code(), Some(0), "{}", err(&applied));
    let many = load("100000");
    assert!(many.contains("does not have enough capacity for 100000 vgroups"), "{many}");
    assert_eq!(load("12"), "Loaded 12 vgroups into cluster.power: 96Mi per replica.\n");
}
