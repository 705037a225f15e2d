//! Trials of TDengine's backups of data directories.

use tsinfra::stack::backup::BackupMethod;

use super::rejections::admits_clients;
use super::slices::{RESTORE, back_up, loaded};
use super::*;

pub(super) fn read(more: &str) -> Stack {
    let mut stack = slices::read("engine = \"tdengine\"\nversion = \"3.3.6.13\"", more);
    stack.backups.get_mut("nightly").unwrap().method = Some(BackupMethod::Files);
    stack
}

/// The repository is read before the members are created, so its Secret needs the namespace.
pub(super) fn with_namespace(source: &SimCluster) -> SimCluster {
    let mut stack = read("");
    stack.clusters.clear();
    stack.backups.clear();
    block_on(matrix::after_apply(&elsewhere(source), &stack))
}

pub(super) fn backup() -> Subject {
    let stack = read("");
    let trial = BackupTrial::new(loaded(&stack), stack, Command::Backup);
    let faults = [CrashAfter, AnswerLost, MemberCrashes, PodDeleted, LockDeleted];
    trial.into_subject("tdengine: backup of files", &faults, |cluster, _| {
        if listed(cluster).is_empty() {
            return Ok(());
        }
        let stack = read(RESTORE);
        let scene = TrialContext::new(&with_namespace(cluster), &stack);
        let end = run(&scene, &stack, Command::Apply, None).end;
        let is_restored =
            admits_clients(&scene.sandbox) && has_rows_of(&scene.sandbox.snapshot(), cluster);
        if is_restored { Ok(()) } else { Err(format!("the restore ends with {end:?}")) }
    })
}

pub(super) fn restore() -> Subject {
    let source = back_up(&loaded(&read("")), &read(""));
    let stack = read(&format!("{RESTORE}\ncredentials = {{ secret = \"root\", generate = true }}"));
    restore_of("tdengine: restore of files", with_namespace(&source), stack, source)
}

#[test]
#[ignore = ".ci/run fast"]
fn killed_restore_continues_and_never_bootstraps() {
    let subject = restore();
    for request in 0..subject.requests {
        let report = (subject.trial)(FaultSchedule::single(request, CrashAfter));
        assert_eq!(report.violations, [""; 0], "{request}: {}", report.journal.join("\n"));
    }
}

#[test]
fn restore_into_a_new_namespace_reads_the_backup_before_members_start() {
    let source = back_up(&loaded(&read("")), &read(""));
    let stack = read(RESTORE);
    let scene = TrialContext::new(&elsewhere(&source), &stack);
    assert_eq!(run(&scene, &stack, Command::Apply, None).end, Some(ReconcileEnd::Complete));
    assert!(admits_clients(&scene.sandbox) && has_rows_of(&scene.sandbox.snapshot(), &source));
}
