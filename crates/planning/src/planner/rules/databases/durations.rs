//! Estimates how long a backup or a restore takes, from the last backup and the last drill.

use tsinfra_model::backup::cache::KnownBackups;
use tsinfra_model::backup::job;
use tsinfra_model::stack::{BackupSpec, DatabaseRestore, RestoreSource};
use tsinfra_model::wording::approximate_duration;

use crate::desired::unattended;
use crate::planner::facts::databases::restores;
use crate::planner::findings::{Checked, Findings};
use crate::planner::input::PlanInput;

/// Shorter estimates are not worth a note.
const NOTED_SECONDS: u64 = 60;

/// Returns the duration of the last backup, in seconds.
pub fn of_backup(input: &PlanInput<'_>, backup: &BackupSpec) -> Checked<u64> {
    let known = KnownBackups::read(input.stack, input.observed, backup);
    let seconds = known.newest().and_then(|newest| newest.seconds);
    report(seconds, "The backup", "the last backup", backup.schedule.is_some())
}

/// Returns the duration of the last drill in seconds, scaled to the size of the backup to restore.
pub fn of_restore(
    input: &PlanInput<'_>,
    source: &RestoreSource,
    part: Option<&DatabaseRestore>,
) -> Checked<u64> {
    let backup = restores::declared_backup(input, source);
    let seconds = backup.and_then(|backup| {
        let all = KnownBackups::read(input.stack, input.observed, backup).all;
        let drilled = all.iter().rfind(|backup| backup.verified.is_some())?;
        let chosen =
            all.iter().find(|backup| source.id.as_ref() == Some(&backup.id)).unwrap_or(drilled);
        let scale = chosen.bytes.max(1) as f64 / drilled.bytes.max(1) as f64;
        Some((drilled.verified?.restore_seconds as f64 * scale) as u64)
    });
    let subject = if part.is_some() { "A restore of the whole backup" } else { "The restore" };
    report(seconds, subject, "the last drill", backup.is_some_and(|backup| backup.drill.is_some()))
}

fn report(seconds: Option<u64>, subject: &str, basis: &str, is_scheduled: bool) -> Checked<u64> {
    let mut findings = Findings::default();
    if let Some(seconds) = seconds.filter(|seconds| *seconds >= NOTED_SECONDS) {
        let estimate = format!(
            "{subject} takes about {}, as estimated from {basis}.",
            approximate_duration(seconds)
        );
        let (limit, of) = if is_scheduled && seconds <= job::DEADLINE_SECONDS {
            (unattended::DEADLINE_SECONDS, "An unattended run")
        } else {
            (job::DEADLINE_SECONDS, "A Job")
        };
        findings.note(if seconds > limit {
            format!(
                "Warning: the time limit may be exceeded. {estimate} {of} ends after {}.",
                approximate_duration(limit)
            )
        } else {
            estimate
        });
    }
    Checked { value: seconds, findings }
}
