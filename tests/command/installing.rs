//! Installed, the program needs nothing of the checkout it came from; and its packages are whole.

use std::fs;
use std::process::Command;

use super::{err, folder, out, stack};

/// What a container with the program alone has: no home, no search path, nobody at the keyboard.
#[test]
fn the_main_job_needs_a_stack_and_nothing_else() {
    let folder = folder();
    fs::copy(stack("quickstart"), folder.path().join("mine.toml")).expect("a copy");
    let run = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tsinfra"));
        command.args(arguments).current_dir(folder.path()).env_clear();
        command.output().expect("the program starts")
    };
    let applied = run(&["apply", "mine.toml", "--sandbox", "--auto-approve"]);
    assert_eq!(applied.status.code(), Some(0), "{}{}", out(&applied), err(&applied));
    let planned = run(&["plan", "mine.toml", "--sandbox", "--detailed-exitcode"]);
    assert_eq!(planned.status.code(), Some(0), "{}{}", out(&planned), err(&planned));
}

/// Cargo leaves a package out of its sight that may not be published, or that another one names
/// without a version: then nobody could install from packages.
#[test]
fn packages_find_each_other() {
    let folder = folder();
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["package", "--workspace", "--no-verify", "--allow-dirty", "--offline"]);
    cargo.current_dir(env!("CARGO_MANIFEST_DIR")).env("CARGO_TARGET_DIR", folder.path());
    let packaged = cargo.output().expect("cargo starts");
    assert!(packaged.status.success(), "{}", err(&packaged));
    let version = env!("CARGO_PKG_VERSION");
    for name in ["tsinfra", "tsinfra-core", "db-engine"] {
        let package = folder.path().join(format!("package/{name}-{version}.crate"));
        assert!(package.is_file(), "{} is missing", package.display());
    }
}
