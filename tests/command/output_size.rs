//! The output of common tasks stays short enough to read.

use super::production::deployed;
use super::{edit_stack, folder, in_sandbox, stack};

#[track_caller]
fn assert_fits(text: &str, lines: usize) {
    assert!(text.lines().count() <= lines, "{} lines:\n{text}", text.lines().count());
}

#[test]
fn quick_start_has_one_log_line_for_each_step() {
    let text =
        in_sandbox(folder().path(), &format!("apply {} --auto-approve", stack("quickstart")), 0);
    assert_fits(&text, 45);
    super::golden::check("quick-start", &text);
}

#[test]
fn drill_is_short_unless_full() {
    let folder = deployed("iotdb", "csi");
    assert_fits(&in_sandbox(folder.path(), "drill --auto-approve", 0), 40);
    assert!(
        in_sandbox(folder.path(), "drill --auto-approve --full", 0).contains("Plan to destroy")
    );
}

#[test]
#[ignore = ".ci/run fast"]
fn upgrade_of_42_data_nodes_fits_on_a_screen() {
    let folder = folder();
    let folder = folder.path();
    std::fs::copy(stack("quickstart"), folder.join("stack.toml")).unwrap();
    edit_stack(folder, "2.0.12", "2.0.11");
    edit_stack(folder, "nodes   = 3                                # raise", "nodes = 42 # raise");
    in_sandbox(folder, "apply --auto-approve", 0);
    edit_stack(folder, "2.0.11", "2.0.12");
    let plan = in_sandbox(folder, "plan", 0);
    assert_fits(&plan, 60);
    assert!(plan.contains("demo-data-41, 40 others and demo-data-0, one at a time"), "{plan}");
    assert_eq!(
        in_sandbox(folder, "plan --full", 0).matches("restart DataNode demo-data-").count(),
        42
    );
}

#[test]
fn connection_guide_follows_only_a_change_of_client_access() {
    let folder = deployed("iotdb", "csi");
    let apply = || in_sandbox(folder.path(), "apply --auto-approve", 0);
    edit_stack(folder.path(), "30 2 * * *", "@daily");
    assert!(!apply().contains("connect with"));
    edit_stack(folder.path(), "protect", "expose = { kind = \"node-port\" }\nprotect");
    assert!(apply().contains("connect with"));
}
