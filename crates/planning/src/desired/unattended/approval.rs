//! What a person approves with `[unattended]`, as annotations of the CronJob. The stored stack is compressed, so a plan would
//! otherwise hide a change of these settings.

use std::collections::BTreeMap;

use tsinfra_model::k8s::object::{
    ANNOTATION_ALLOW, ANNOTATION_REPLACE_AFTER, ANNOTATION_SCHEDULES, ANNOTATION_WINDOW,
};
use tsinfra_model::stack::{Repair, Stack, Unattended};
use tsinfra_model::wording::seconds;

pub(super) fn annotations(stack: &Stack, settings: &Unattended) -> BTreeMap<&'static str, String> {
    let may_replace = settings.allow.contains(&Repair::ReplaceMember);
    let values = [
        (ANNOTATION_ALLOW, Some(allowed(settings))),
        (ANNOTATION_WINDOW, settings.window.as_ref().map(ToString::to_string)),
        (ANNOTATION_REPLACE_AFTER, may_replace.then(|| seconds(settings.replace_after_seconds))),
        (ANNOTATION_SCHEDULES, schedules(stack, &settings.timezone)),
    ];
    values.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

pub(super) fn allowed(settings: &Unattended) -> String {
    let kinds: Vec<&str> = settings.allow.iter().copied().map(Repair::as_str).collect();
    if kinds.is_empty() { "only reports".to_owned() } else { kinds.join(", ") }
}

fn schedules(stack: &Stack, timezone: &str) -> Option<String> {
    let mut entries = Vec::new();
    for backup in stack.backups.values() {
        for (work, times) in [(Repair::Backup, &backup.schedule), (Repair::Drill, &backup.drill)] {
            entries.extend(times.iter().map(|times| format!("{work} {}: {times}", backup.name)));
        }
    }
    (!entries.is_empty()).then(|| format!("{} ({timezone})", entries.join("; ")))
}
