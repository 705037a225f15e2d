//! Golden files for help, errors, and the output of commands that need no cluster.

use std::fs;

use super::{err, folder, out, run};
use crate::golden_file;

const COMMANDS: &[&str] = &[
    "init",
    "fmt",
    "explain",
    "schema",
    "docs",
    "validate",
    "plan",
    "apply",
    "destroy",
    "adopt",
    "forget",
    "restart",
    "stop",
    "start",
    "vacate",
    "repair",
    "replace",
    "rehearse",
    "show",
    "status",
    "connect",
    "unlock",
    "history",
    "pause",
    "resume",
    "unattended",
    "load",
    "sandbox",
    "rbac",
    "graph",
    "version",
    "completions",
];

/// Compares `text` with `golden/NAME.txt`. `UPDATE_GOLDEN=1` rewrites the file.
pub(super) fn check(name: &str, text: &str) {
    // A log has exactly one line for each step, however long its title is.
    for line in text.lines().filter(|line| line.get(8..11) != Some("Z [")) {
        assert!(line.chars().count() <= 100, "{name}: a line over 100 columns: {line}");
    }
    golden_file::assert_matches(format!("tests/command/golden/{name}.txt"), text);
}

#[test]
fn every_command_has_help() {
    let folder = folder();
    check("help", &out(&run(folder.path(), &["--help"])));
    for &command in COMMANDS {
        let help = run(folder.path(), &[command, "--help"]);
        assert_eq!(help.status.code(), Some(0));
        check(&format!("help-{command}"), &out(&help));
    }
}

/// The name, arguments and exit code of commands that print only an error, on standard error.
const ERRORS: [(&str, &[&str], i32); 18] = [
    ("error-no-file", &["plan"], 1),
    ("error-unknown-verb", &["frobnicate"], 1),
    ("error-unknown-flag", &["plan", "--frobnicate"], 1),
    ("error-no-kubeconfig", &["plan", "real.toml"], 1),
    ("error-nobody-to-confirm", &["apply", "real.toml", "--sandbox"], 1),
    ("error-no-plan", &["show", "other.json"], 1),
    ("error-newer-plan", &["apply", "newer.json"], 1),
    ("error-selects-nothing", &["plan", "real.toml", "--sandbox", "--target=cluster.histroy"], 1),
    ("error-no-member", &["replace", "real.toml", "history-dat-1", "--sandbox"], 1),
    ("error-no-address", &["plan", "real.toml", "--sandbox", "--exclude=history.data"], 1),
    ("error-load-for-real", &["load", "real.toml"], 1),
    ("error-no-cluster", &["load", "real.toml", "--sandbox", "--cluster=histroy"], 1),
    ("error-connect-simulated", &["connect", "real.toml", "--sandbox"], 1),
    ("error-connect-no-cluster", &["connect", "real.toml", "histroy", "--sandbox"], 1),
    ("error-connect-no-ui", &["connect", "real.toml", "--ui", "--sandbox"], 1),
    ("error-explain-nothing", &["explain", "scale-inn"], 1),
    ("error-explain-no-part", &["explain", "cluster.histroy", "real.toml"], 1),
    ("error-bad-namespace", &["plan", "real.toml", "--sandbox", "-n", "No_Such"], 1),
];

#[test]
fn errors_show_problem_and_fix() {
    let folder = folder();
    let real = fs::read_to_string(super::stack("iotdb-local")).expect("a stack");
    fs::write(folder.path().join("real.toml"), real).expect("written");
    fs::write(folder.path().join("other.json"), "{ \"a\": 1 }").expect("written");
    fs::write(folder.path().join("newer.json"), "{ \"format\": 99 }").expect("written");
    for (name, arguments, code) in ERRORS {
        let output = run(folder.path(), arguments);
        assert_eq!(output.status.code(), Some(code), "{name}: {}", err(&output));
        let shown = err(&output).replace(&folder.path().display().to_string(), "FOLDER");
        check(name, &shown);
    }
}

#[test]
fn offline_commands_match_golden_files() {
    let folder = folder();
    for name in ["quickstart", "iotdb-local", "iotdb-nvme", "iotdb-cloud"] {
        let valid = run(folder.path(), &["validate", &super::stack(name)]);
        assert_eq!(valid.status.code(), Some(0));
        check(&format!("validate-{name}"), &out(&valid));
        check(&format!("show-{name}"), &out(&run(folder.path(), &["show", &super::stack(name)])));
    }
    let objects = out(&run(folder.path(), &["show", "--json", &super::stack("quickstart")]));
    check_json("show-quickstart-objects", &objects);
}

/// Covers a key, a table, an error code, a refusal code and a resource address.
#[test]
fn explain_covers_keys_codes_and_addresses() {
    let folder = folder();
    let local = super::stack("iotdb-local");
    for what in ["nodes", "storage.ssd.reclaim", "cluster", "unknown-key", "(quorum)", "timezone"] {
        let name: String =
            what.chars().filter(|character| character.is_ascii_alphabetic()).collect();
        check(&format!("explain-{name}"), &out(&run(folder.path(), &["explain", what])));
    }
    let pool = run(folder.path(), &["explain", "cluster.history.pool.data", &local]);
    check("explain-pool", &out(&pool));
}

#[test]
fn explain_finds_common_terms() {
    let folder = folder();
    let mut all = String::new();
    for term in ["scale out", "scale in", "rolling restart", "PVC", "affinity", "disk full", "rbac"]
    {
        let quoted = out(&run(folder.path(), &["explain", term]));
        let words: Vec<&str> = std::iter::once("explain").chain(term.split(' ')).collect();
        assert_eq!(out(&run(folder.path(), &words)), quoted, "{term}");
        all.push_str(&format!("$ tsinfra explain {term}\n{quoted}\n"));
    }
    check("explain-topics", &all);
}

/// `rbac` needs no kubeconfig.
#[test]
fn rbac_prints_manifests() {
    let folder = folder();
    for (name, stack, arguments) in [
        ("rbac-driver", "iotdb-cloud", ["--apply", "--user=anna@example.org"]),
        (
            "rbac-local",
            "iotdb-local",
            ["--service-account=tsinfra", "--service-account=ci:reviews"],
        ),
        ("rbac-plan", "iotdb-cloud", ["--plan", "--group=on-call"]),
    ] {
        let stack = super::stack(stack);
        let printed = run(folder.path(), &["rbac", &stack, arguments[0], arguments[1]]);
        assert_eq!(printed.status.code(), Some(0), "{}", err(&printed));
        check(name, &out(&printed));
    }
}

/// Like [`check`], for JSON, whose lines may be long.
fn check_json(name: &str, text: &str) {
    golden_file::assert_matches(format!("tests/command/golden/{name}.json"), text);
}
