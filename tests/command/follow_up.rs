//! The first plan of a change includes the estimated impact of its follow-up plans.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::golden::check;
use super::{err, folder, out, run, stack};

fn succeed(dir: &Path, command: &str) -> String {
    let output = run(dir, &Vec::from_iter(command.split(' ')));
    assert!(output.status.success(), "{command}: {}{}", out(&output), err(&output));
    out(&output)
}

/// Applies and loads the quick start's stack, then edits it.
fn prepare(dir: &Path, edit: impl Fn(String) -> String) {
    let text = fs::read_to_string(stack("quickstart")).expect("the stack");
    fs::write(dir.join("stack.toml"), &text).expect("written");
    succeed(dir, "apply --auto-approve");
    succeed(dir, "load");
    fs::write(dir.join("stack.toml"), edit(text)).expect("written");
}

fn migrate(text: String) -> String {
    text.replace(
        "nodes   = 3                                # raise",
        "scale_out = \"migrate\"\nnodes = 4 # raise",
    )
}

#[test]
fn the_estimate_matches_the_plans_that_run() {
    let rename_pool = |text: String| text.replace("pool.data]", "pool.larger]");
    for edit in [migrate, rename_pool] {
        let folder = folder();
        prepare(folder.path(), edit);
        let events = succeed(folder.path(), "apply --auto-approve --json");
        let events = events.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
        let plans = Vec::from_iter(
            events.map(|event| event["plan"].clone()).filter(|plan| plan["applyable"] == true),
        );
        let estimate = &plans[0]["follow_up"]["estimate"];
        assert_eq!(estimate["follow_up_plans"], plans.len() - 1, "{estimate}");
        assert!(plans[0]["impact"]["bytes_moved"] == 0 && estimate["total"]["bytes_moved"] != 0);
        for field in
            ["bytes_moved", "bytes_deleted", "restarts", "interrupting_moves", "estimated_seconds"]
        {
            let sum: u64 = plans.iter().filter_map(|plan| plan["impact"][field].as_u64()).sum();
            assert_eq!(estimate["total"][field], sum, "{field}");
        }
        assert_eq!(plans[plans.len() - 1]["follow_up"], Value::Null);
    }
}

/// The simulation must know the existing qnodes, or its next plan creates them instead.
#[test]
fn the_estimate_has_the_moves_of_tdengine_with_a_compute_pool() {
    let folder = folder();
    let (dir, path) = (folder.path(), folder.path().join("stack.toml"));
    succeed(dir, "init --engine tdengine --separate --disks csi --sandbox");
    succeed(dir, "apply --auto-approve --sandbox");
    succeed(dir, "load --databases 1 --groups 4 --size 1Gi --sandbox");

    let mut stack: Value = toml::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
    let pools = stack["cluster"]["db"]["pool"].as_object_mut().unwrap();
    let storage = pools.values_mut().find(|pool| pool["role"] == "storage").unwrap();
    (storage["nodes"], storage["scale_out"]) = (4.into(), "migrate".into());
    storage.as_object_mut().unwrap().remove("spread");
    fs::write(&path, toml::to_string(&stack).unwrap()).unwrap();

    let plan: Value = serde_json::from_str(&succeed(dir, "plan --json --sandbox")).unwrap();
    assert!(plan["follow_up"]["estimate"]["total"]["bytes_moved"].as_u64() > Some(0), "{plan}");
}

#[test]
fn text_html_and_saved_plans_mark_the_estimate() {
    let folder = folder();
    let dir = folder.path();
    prepare(dir, migrate);
    let text = succeed(dir, "plan --out plan.json --html plan.html");
    let impact =
        text.split("\n\n").find(|section| section.starts_with("Impact")).expect("a summary");
    check("impact-with-follow-up", &format!("{}\n", impact.trim_end()));
    assert!(succeed(dir, "show plan.json").contains(impact.trim_end()));
    let html = fs::read_to_string(dir.join("plan.html")).expect("the page");
    assert!(html.contains("of data to move (estimate)") && html.contains("and 1 follow-up plan"));
}
