//! Tests of the binary as a subprocess: exit codes, output streams, help, JSON and stored files.

mod advice;
mod arguments;
mod backups;
mod confirmation;
mod databases;
mod diagnosis;
mod directories;
mod disks;
mod documented;
mod eject;
mod empty_compute_pool;
mod fetched;
mod inputs;
mod golden;
#[path = "../../db-engine/tests/pure/golden_file.rs"]
mod golden_file;
mod import;
#[path = "../layouts/install.rs"]
#[expect(dead_code, reason = "these tests import through the command")]
mod layouts;
mod init;
mod installing;
mod iotdb_start;
#[path = "../live/fixtures/reserved_port.rs"]
mod reserved_port;
mod json;
mod stored_formats;
mod kaiwudb;
mod kubeconfigs;
mod follow_up;
mod formatting;
mod load;
mod object_names;
mod html;
mod output_size;
mod partial_plans;
mod placement;
mod kubernetes_versions;
mod production;
mod second_failures;
mod releases_and_settings;
mod recipes;
mod registry_logins;
mod rehearse;
mod released;
mod replication;
mod scale_advice;
mod sandbox_file;
mod secrets;
mod unattended;
mod users;
mod validate_many;
mod signals;
mod slips;
mod stale;
mod status;
mod streams;
mod subcommands;

use std::path::Path;
use std::process::{Command, Output, Stdio};

/// The path of a shipped stack.
fn stack(name: &str) -> String {
    format!("{}/stacks/{name}.toml", env!("CARGO_MANIFEST_DIR"))
}

/// A command that runs the binary in `folder`, without standard input or a kubeconfig.
fn program(folder: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tsinfra"));
    command.args(arguments).current_dir(folder).stdin(Stdio::null());
    command.env("KUBECONFIG", folder.join("no-kubeconfig"));
    for variable in ["TSINFRA_STACK", "TSINFRA_LOG", "NO_COLOR", "COLUMNS"] {
        command.env_remove(variable);
    }
    command
}

fn run(folder: &Path, arguments: &[&str]) -> Output {
    program(folder, arguments).output().expect("the binary starts")
}

fn out(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).expect("text")
}

fn err(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).expect("text")
}

fn folder() -> tempfile::TempDir {
    tempfile::tempdir().expect("a directory")
}

/// Runs a command line in the sandbox, checks its exit code, and returns both streams.
#[track_caller]
fn in_sandbox(folder: &Path, line: &str, code: i32) -> String {
    let output = run(folder, &Vec::from_iter(line.split(' ').chain(["--sandbox"])));
    let text = out(&output) + &err(&output);
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    text
}

/// Replaces the first occurrence of a text in a folder's `stack.toml`.
#[track_caller]
fn edit_stack(folder: &Path, old: &str, new: &str) {
    let path = folder.join("stack.toml");
    let text = std::fs::read_to_string(&path).expect("a stack");
    assert!(text.contains(old), "{old}: {text}");
    std::fs::write(path, text.replacen(old, new, 1)).expect("written");
}
