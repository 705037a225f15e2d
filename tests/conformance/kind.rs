//! Runs the script `kind/run` with mock programs, to check its isolation, logs and cleanup.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::options::Options;
use crate::scenarios::SCENARIOS;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/conformance/kind");
const PREREQUISITES: [&str; 4] = ["cargo", "docker", "kind", "kubectl"];

/// The only real programs that the script can reach.
const UTILITIES: [&str; 7] = ["bash", "dirname", "grep", "mkdir", "mktemp", "rm", "tee"];

/// A home directory, with the only directory of the `PATH`.
struct Host {
    home: TempDir,
}

struct Report {
    has_passed: bool,
    stderr: String,
    /// One line for each call of a mock, with its arguments and its kubeconfig.
    calls: String,
}

impl Host {
    fn with_programs(mocks: &[&str]) -> Self {
        let home = tempfile::tempdir().expect("a directory");
        let search_path = std::env::var_os("PATH").expect("a PATH");
        for name in UTILITIES {
            let program = std::env::split_paths(&search_path)
                .map(|directory| directory.join(name))
                .find(|candidate| candidate.is_file());
            symlink(program.expect("a utility"), home.path().join(name)).expect("a link");
        }
        for name in mocks {
            symlink(Path::new(SCRIPTS).join("mock"), home.path().join(name)).expect("a link");
        }
        Self { home }
    }

    fn run(&self, arguments: &[&str], variables: &[(&str, &str)]) -> Report {
        let home = self.home.path();
        let output = Command::new(Path::new(SCRIPTS).join("run"))
            .args(arguments)
            .env_clear()
            .env("HOME", home)
            .env("PATH", home)
            .env("KUBECONFIG", home.join("users-own-kubeconfig"))
            .env("TSINFRA_CONFORMANCE_CONTEXT", "users-own-context")
            .env("TSINFRA_CONFORMANCE_REPOSITORY", "users-own-repository")
            .envs(variables.iter().copied())
            .output()
            .expect("the script starts");
        Report {
            has_passed: output.status.success(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
            calls: fs::read_to_string(home.join("calls")).unwrap_or_default(),
        }
    }

    fn log_directories(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.home.path().join(".cache/tsinfra/conformance"));
        entries.expect("a directory").map(|entry| entry.expect("an entry").path()).collect()
    }
}

#[test]
fn each_engine_gets_a_private_cluster() {
    let host = Host::with_programs(&PREREQUISITES);
    let report = host.run(&[], &[]);
    assert!(report.has_passed, "{}", report.stderr);
    for call in ["kind create cluster", "--ignored", "kind delete cluster"] {
        assert_eq!(report.calls.matches(call).count(), 3, "{}", report.calls);
    }
    assert!(!report.calls.contains("users-own"), "{}", report.calls);
    assert!(host.log_directories().is_empty());
}

#[test]
fn failure_keeps_the_logs_and_deletes_the_cluster() {
    for failing_call in ["kind create", "rollout status", "--ignored"] {
        let host = Host::with_programs(&PREREQUISITES);
        let report = host.run(&["iotdb", "tdengine"], &[("MOCK_FAILING_CALL", failing_call)]);
        assert!(!report.has_passed, "{failing_call}");
        for call in ["kind export logs", "kind delete cluster"] {
            assert_eq!(report.calls.matches(call).count(), 2, "{}", report.calls);
        }
        assert_eq!(host.log_directories().len(), 2);
    }
}

#[test]
fn held_cluster_survives_a_failure() {
    let variables = [("MOCK_FAILING_CALL", "--ignored"), ("TSINFRA_HOLD", "1")];
    let report = Host::with_programs(&PREREQUISITES).run(&[], &variables);
    assert!(!report.has_passed);
    assert_eq!(report.calls.matches("kind create").count(), 1);
    assert!(!report.calls.contains("kind delete"));
    assert!(report.stderr.contains("kind delete cluster"), "{}", report.stderr);
}

#[test]
fn run_without_a_test_fails() {
    let report = Host::with_programs(&PREREQUISITES).run(&["iotdb"], &[("MOCK_TESTS", "0")]);
    assert!(!report.has_passed);
    assert!(report.stderr.contains("did not run"), "{}", report.stderr);
}

#[test]
fn missing_programs_are_named_together() {
    let report = Host::with_programs(&["cargo"]).run(&[], &[]);
    assert!(!report.has_passed);
    assert!(report.stderr.contains("kind kubectl docker"), "{}", report.stderr);
}

#[test]
fn unknown_engine_creates_nothing() {
    let report = Host::with_programs(&PREREQUISITES).run(&["iotdb", "iotbd"], &[]);
    assert!(!report.has_passed);
    assert!(report.stderr.contains("iotbd"), "{}", report.stderr);
    assert_eq!(report.calls, "");
}

/// Runs `run-on-test-nodes` beside the archive `image.tar`, which has only this file.
#[cfg(target_os = "linux")]
fn stderr_with_archive(file: &str, content: &str, arguments: &[&str]) -> String {
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(directory.path().join(file), content).expect("a file");
    let mut tar = Command::new("tar");
    tar.args(["-cf", "image.tar", file]).current_dir(&directory);
    assert!(tar.status().expect("tar starts").success());

    // No directory can be created below a file, so the script fails before it starts any node.
    let mut script = Command::new(format!("{SCRIPTS}/run-on-test-nodes"));
    script.env_clear().env("PATH", std::env::var_os("PATH").expect("a PATH"));
    script.env("TSINFRA_TEST_CACHE", directory.path().join("image.tar/cache"));
    let output =
        script.args(arguments).current_dir(&directory).output().expect("the script starts");
    assert!(!output.status.success());
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
#[cfg(target_os = "linux")]
fn test_nodes_take_the_image_and_the_version_from_the_archive() {
    let docker = r#"[{"RepoTags": ["docker.io/tdengine/tdengine:3.3.6.6"]}]"#;
    let oci =
        r#"{"annotations": {"org.opencontainers.image.ref.name": "lab:5000/td:v3.3.6.6-own"}}"#;
    for (file, content, expected) in [
        ("manifest.json", docker, "docker.io/tdengine/tdengine:3.3.6.6 as version 3.3.6.6\n"),
        ("index.json", oci, "lab:5000/td:v3.3.6.6-own as version 3.3.6.6\n"),
        ("manifest.json", r#"[{"RepoTags": ["td:latest"]}]"#, "has no version"),
        ("manifest.json", r#"[{"RepoTags": []}]"#, "exactly one named image"),
    ] {
        let arguments = ["--engine", "tdengine", "--image", "image.tar"];
        let stderr = stderr_with_archive(file, content, &arguments);
        assert!(stderr.contains(expected), "{stderr}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn test_nodes_reject_invalid_arguments() {
    for (arguments, expected) in [
        (&["--engine", "kaiwudb"][..], "name an archive with --image"),
        (&["--engine", "kwbd"], "unknown engine"),
        (&["--image", "missing.tar"], "does not exist"),
        (&["--layout"], "requires a value"),
        (&["separated"], "unknown argument"),
    ] {
        let stderr = stderr_with_archive("manifest.json", "[]", arguments);
        assert!(stderr.contains(expected), "{stderr}");
    }
}

/// Runs everything that `kind/run iotdb` runs, except kind itself.
fn passes_on_test_nodes(arguments: &[&str], histories: &str) -> bool {
    let mut script = Command::new(format!("{SCRIPTS}/run-on-test-nodes"));
    // The test runner sets this variable. With it, Cargo would rebuild all dependencies.
    script.env_remove("RUSTC_BOOTSTRAP").env("TSINFRA_CONFORMANCE_HISTORIES", histories);
    script.args(arguments).status().expect("the script starts").success()
}

/// An exploration job has a timeout of 75 minutes, so the scenarios run in groups.
const SCENARIO_GROUPS: [&str; 4] = [
    "login,metrics,upgrade,restart,zones,vacate,stop-start,unattended,drill,restore-database,\
     restore-cluster",
    "lose-seed,lose-compute,lose-storage",
    "scale-out-compute,split,scale-seed,destroy-retained,migrate-seed",
    "place-database",
];

#[test]
fn exploration_has_every_scenario() {
    let groups = SCENARIO_GROUPS.join(",") + ",histories";
    let options = Options::from_pairs(&[("CONTEXT", "lab"), ("SCENARIOS", &groups)]);
    assert_eq!(options.unwrap().unwrap().scenarios, SCENARIOS.into());
}

fn group_passes(layout: &str, group: usize) -> bool {
    passes_on_test_nodes(&["--layout", layout, "--scenarios", SCENARIO_GROUPS[group]], "0")
}

#[test]
#[ignore = ".ci/explore pods"]
fn mixed_operations_pass_on_the_test_nodes() {
    assert!(group_passes("mixed", 0));
}

#[test]
#[ignore = ".ci/explore pods"]
fn mixed_losses_pass_on_the_test_nodes() {
    assert!(group_passes("mixed", 1));
}

#[test]
#[ignore = ".ci/explore pods"]
fn mixed_scaling_passes_on_the_test_nodes() {
    assert!(group_passes("mixed", 2));
}

#[test]
#[ignore = ".ci/explore pods"]
fn separated_operations_pass_on_the_test_nodes() {
    assert!(group_passes("separated", 0));
}

#[test]
#[ignore = ".ci/explore pods"]
fn separated_losses_pass_on_the_test_nodes() {
    assert!(group_passes("separated", 1));
}

#[test]
#[ignore = ".ci/explore pods"]
fn separated_scaling_passes_on_the_test_nodes() {
    assert!(group_passes("separated", 2));
}

#[test]
#[ignore = ".ci/explore pods"]
fn database_stays_on_its_pool_on_the_test_nodes() {
    assert!(group_passes("mixed", 3));
}

#[test]
#[ignore = ".ci/explore pods"]
fn generated_histories_restore_exactly_on_the_test_nodes() {
    assert!(passes_on_test_nodes(&["--layout", "mixed"], "100"));
}
