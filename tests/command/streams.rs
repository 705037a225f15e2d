//! Standard output, standard error and exit codes.

use super::{err, folder, out, program, run, stack};

#[test]
fn readme_quickstart_works() {
    let folder = folder();
    let stack = &stack("quickstart");
    let code = |arguments: &[&str]| run(folder.path(), arguments).status.code();
    let apply = run(folder.path(), &["apply", stack, "--auto-approve"]);
    assert_eq!(apply.status.code(), Some(0), "{}", err(&apply));
    assert!(out(&apply).contains("Apply complete! Resources: 9 added, 0 changed, 0 destroyed."));
    assert!(out(&apply).contains("port 32667 on any node"));
    let again = run(folder.path(), &["apply", stack, "--auto-approve"]);
    assert!(out(&again).starts_with("No changes."), "{}", out(&again));
    assert_eq!(code(&["plan", stack, "--detailed-exitcode"]), Some(0));
    assert_eq!(code(&["destroy", stack, "--auto-approve"]), Some(0));
    assert_eq!(code(&["plan", stack, "--detailed-exitcode"]), Some(2));
    assert_eq!(code(&["plan", stack]), Some(0));
}

#[test]
fn results_use_stdout_and_errors_use_stderr() {
    let folder = folder();
    let plan = run(folder.path(), &["plan", &stack("quickstart")]);
    assert!(!out(&plan).is_empty() && err(&plan).is_empty());
    let broken = run(folder.path(), &["plan", "missing.toml"]);
    assert!(out(&broken).is_empty() && !err(&broken).is_empty());
}

#[test]
fn plan_writes_nothing() {
    let folder = folder();
    run(folder.path(), &["plan", &stack("quickstart")]);
    run(folder.path(), &["status", &stack("quickstart")]);
    let left = std::fs::read_dir(folder.path()).expect("the directory").count();
    assert_eq!(left, 0, "an unexpected file remains");
}

#[test]
fn color_is_optional() {
    let folder = folder();
    let stack = stack("quickstart");
    let plain = out(&run(folder.path(), &["plan", &stack]));
    let coloured = out(&run(folder.path(), &["plan", &stack, "--color", "always"]));
    assert!(!plain.contains('\u{1b}'));
    assert!(coloured.contains('\u{1b}'));
    let mut stripped = String::new();
    let mut rest = coloured.as_str();
    while let Some(at) = rest.find('\u{1b}') {
        stripped.push_str(&rest[..at]);
        rest = rest[at..].split_once('m').map_or("", |(_, after)| after);
    }
    assert_eq!(stripped + rest, plain, "the output differs without color");
}

#[test]
fn closed_stdout_does_not_stop_apply() {
    let folder = folder();
    let stack = stack("quickstart");
    let mut apply = super::program(folder.path(), &["apply", &stack, "--auto-approve"]);
    let mut apply = apply.stdout(std::process::Stdio::piped()).spawn().expect("the process starts");
    drop(apply.stdout.take());
    assert_eq!(apply.wait().expect("the process exits").code(), Some(0));
    let plan = run(folder.path(), &["plan", &stack, "--detailed-exitcode"]);
    assert_eq!(plan.status.code(), Some(0), "{}", out(&plan));
}

#[test]
fn completions_list_commands() {
    let folder = folder();
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = out(&run(folder.path(), &["completions", shell]));
        assert!(script.contains("destroy"), "{shell}");
    }
}

#[test]
fn out_overwrites_only_plans() {
    let folder = folder();
    let path = |name: &str| folder.path().join(name);
    std::fs::copy(stack("quickstart"), path("stack.toml")).expect("copied");
    std::fs::write(path("precious.txt"), "precious").expect("written");
    std::fs::create_dir(path("real")).expect("created");
    std::os::unix::fs::symlink("real/plan.json", path("link.json")).expect("linked");
    for (name, code) in [("stack.toml", 1), ("precious.txt", 1), ("new.json", 0), ("new.json", 0)] {
        let before = std::fs::read(path(name)).ok();
        let output = run(folder.path(), &["plan", "--out", name]);
        assert_eq!(output.status.code(), Some(code), "{name}: {}", err(&output));
        if code == 1 {
            assert_eq!(std::fs::read(path(name)).ok(), before, "{name} was overwritten");
        }
    }
    let wrong = run(folder.path(), &["validate", "new.json"]);
    assert!(err(&wrong).contains("to use a saved plan, run `tsinfra apply`"), "{}", err(&wrong));
}

#[test]
fn edited_plan_is_rejected() {
    let folder = folder();
    run(folder.path(), &["plan", &stack("quickstart"), "--out", "plan.json"]);
    let path = folder.path().join("plan.json");
    let text = std::fs::read_to_string(&path).expect("the plan");
    assert!(text.contains("20Gi"));
    std::fs::write(&path, text.replace("20Gi", "10Gi")).expect("written");
    let output = run(folder.path(), &["apply", "plan.json"]);
    assert_eq!(output.status.code(), Some(1), "{}", out(&output));
    assert!(err(&output).contains("was modified after it was saved"), "{}", err(&output));
}

/// A full disk must not result in exit code 0.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
fn failed_stdout_write_is_an_error() {
    let folder = folder();
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").expect("Linux has it");
    let mut plan = super::program(folder.path(), &["plan", &stack("quickstart"), "--json"]);
    let output = plan.stdout(full).output().expect("the process starts");
    assert_eq!(output.status.code(), Some(1));
    assert!(err(&output).contains("cannot write to standard output"), "{}", err(&output));
}

/// The variable mirrors Terraform's `TF_LOG`, which also accepts `JSON`.
#[test]
fn invalid_log_level_names_its_source() {
    let folder = folder();
    let validate = |level: &str, more: &[&str]| {
        let mut command = program(folder.path(), &["validate", &stack("iotdb-local")]);
        command.args(more).env("TSINFRA_LOG", level).output().expect("the binary starts")
    };
    for level in ["JSON", "json", "TRACE", ""] {
        assert!(validate(level, &[]).status.success(), "{level}");
    }
    for more in [&[][..], &["--json"]] {
        let output = validate("loud", more);
        let message = format!("{}{}", out(&output), err(&output));
        assert_eq!(output.status.code(), Some(1), "{message}");
        assert!(
            message.contains("invalid value 'loud' for $TSINFRA_LOG: use off, info"),
            "{message}"
        );
        assert!(!message.contains("--verbose"), "{message}");
    }
    let message = err(&validate("info", &["-v=loud"]));
    assert!(message.contains("--verbose") && !message.contains("$TSINFRA_LOG"), "{message}");
}
