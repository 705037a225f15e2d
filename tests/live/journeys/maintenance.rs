//! The end-to-end scenarios for planned maintenance.

use super::*;

/// Runs tsinfra and checks its exit code and one phrase. The output is not recorded, because its commands name the target.
#[track_caller]
fn expect(
    stage: &dyn TestEnv,
    transcript: &mut Transcript<'_>,
    arguments: &[&str],
    (code, words): (i32, &str),
) {
    let run = stage.tsinfra(arguments);
    assert!(
        run.code == Some(code) && run.unwrapped().contains(words),
        "{arguments:?}: {}",
        run.text
    );
    transcript.remark(&format!("tsinfra {} exits with {code}: {words}", arguments.join(" ")));
}

/// A cluster is stopped, stays stopped through an apply, and starts with the same members. It can then be scaled out.
pub(super) fn stopping(stage: &dyn TestEnv, transcript: &mut Transcript<'_>) {
    let stack = named(CLOUD, "stopping");
    stage.write("stack.toml", &stack);
    expect(stage, transcript, &["apply", "--auto-approve"], (0, "Apply complete!"));
    let members = claim_owners(stage, "stopping");
    expect(stage, transcript, &["stop", "--auto-approve"], (0, "cluster.db is stopped."));
    transcript.state("stopping", "stopping");
    expect(stage, transcript, &["status", "--detailed-exitcode"], (0, "(iotdb): stopped."));
    expect(stage, transcript, &["apply", "--auto-approve"], (0, "cluster.db is stopped."));

    stage.write("stack.toml", &stack.replacen("nodes = 3 # data", "nodes = 4", 1));
    expect(stage, transcript, &["apply", "--auto-approve"], (4, "cluster.db (stopped)"));
    expect(stage, transcript, &["start", "--auto-approve"], (0, "cluster.db is running."));
    assert_eq!(claim_owners(stage, "stopping"), members);
    transcript.state("stopping", "stopping");
    expect(stage, transcript, &["apply", "--auto-approve"], (0, "1 changed"));
    expect(stage, transcript, &["plan", "--detailed-exitcode"], (0, "No changes."));

    expect(stage, transcript, &["stop", "--auto-approve", "--json"], (0, "\"conclusion\""));
    expect(stage, transcript, &["destroy", "--auto-approve"], (0, "already stopped"));
    transcript.state("stopping", "stopping");
}
