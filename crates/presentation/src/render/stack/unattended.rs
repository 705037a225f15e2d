//! Formats a stack's `[unattended]` and the schedules that depend on it.

use tsinfra_model::stack::{Repair, Stack};
use tsinfra_model::wording::seconds;

use super::TextBuffer;

pub(super) fn write(stack: &Stack, page: &mut TextBuffer) {
    let Some(unattended) = &stack.unattended else { return };
    page.blank_line();
    page.line(
        0,
        &format!(
            "Unattended runs: every {}, image {}",
            seconds(unattended.every_seconds),
            unattended.image
        ),
    );
    let allowed: Vec<&str> = unattended.allow.iter().copied().map(Repair::as_str).collect();
    page.line(
        1,
        &format!(
            "allow: {}",
            if allowed.is_empty() { "nothing".to_owned() } else { allowed.join(", ") }
        ),
    );
    let window = unattended.window.as_ref().map_or("any time".to_owned(), ToString::to_string);
    page.line(1, &format!("maintenance window: {window}"));
    if unattended.allow.contains(&Repair::ReplaceMember) {
        page.line(
            1,
            &format!(
                "replace a member {} after its Node is deleted",
                seconds(unattended.replace_after_seconds)
            ),
        );
    }
    for backup in stack.backups.values() {
        for (what, schedule) in [("backup", &backup.schedule), ("drill", &backup.drill)] {
            schedule.iter().for_each(|schedule| {
                page.line(
                    1,
                    &format!(
                        "{what} of {}: `{schedule}` in {}",
                        backup.address(),
                        unattended.timezone
                    ),
                )
            });
        }
    }
    unattended
        .notify_secret
        .iter()
        .for_each(|secret| page.line(1, &format!("webhook from Secret `{secret}`")));
    if !unattended.pull_secrets.is_empty() {
        page.line(1, &format!("image pull secrets: {}", unattended.pull_secrets.join(", ")));
    }
}
