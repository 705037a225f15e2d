//! Tests of the binary as a subprocess: exit codes, output streams, help, JSON and stored files.

mod backups;
mod confirmation;
mod directories;
mod disks;
mod documented;
mod eject;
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
#[path = "../live/reserved_port.rs"]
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
mod partial_plans;
mod registry_logins;
mod rehearse;
mod released;
mod replication;
mod sandbox_file;
mod secrets;
mod unattended;
mod validate_many;
mod signals;
mod slips;
mod stale;
mod status;
mod streams;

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
