//! The installed binary does not depend on the checkout, and all crates can be packaged.

use std::fs;
use std::process::Command;

use super::{err, folder, out, stack};

/// Simulates a container with only the binary: no home directory, `PATH` or terminal.
#[test]
fn apply_needs_only_a_stack_file() {
    let folder = folder();
    fs::copy(stack("quickstart"), folder.path().join("mine.toml")).expect("a copy");
    let run = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tsinfra"));
        command.args(arguments).current_dir(folder.path()).env_clear();
        command.output().expect("the binary starts")
    };
    let applied = run(&["apply", "mine.toml", "--sandbox", "--auto-approve"]);
    assert_eq!(applied.status.code(), Some(0), "{}{}", out(&applied), err(&applied));
    let planned = run(&["plan", "mine.toml", "--sandbox", "--detailed-exitcode"]);
    assert_eq!(planned.status.code(), Some(0), "{}{}", out(&planned), err(&planned));
}

/// Cargo cannot resolve a packaged dependency that is unpublishable or has no version, which would break installation from
/// packages.
#[test]
fn workspace_crates_can_be_packaged() {
    let folder = folder();
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["package", "--workspace", "--no-verify", "--allow-dirty", "--offline"]);
    cargo.current_dir(env!("CARGO_MANIFEST_DIR")).env("CARGO_TARGET_DIR", folder.path());
    let packaged = cargo.output().expect("cargo starts");
    assert!(packaged.status.success(), "{}", err(&packaged));
    let version = env!("CARGO_PKG_VERSION");
    let crates = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/crates")).expect("the crates");
    let crates = crates.flatten().map(|entry| format!("tsinfra-{}", entry.file_name().display()));
    for name in crates.chain(["tsinfra", "db-engine"].map(String::from)) {
        let package = folder.path().join(format!("package/{name}-{version}.crate"));
        assert!(package.is_file(), "{} is missing", package.display());
    }
}
