//! The part of `status` about unattended runs.

use serde_json::{Value, json};
use tsinfra_model::backup::format_time;
use tsinfra_model::plan::invocation::Invocation;
use tsinfra_model::wording::seconds;

use crate::advice::unattended::UnattendedStatus;
use crate::render::text::wrap;

pub fn text(status: &UnattendedStatus, invocation: &Invocation) -> String {
    let mut lines = Vec::new();
    if let Some(pause) = &status.control.pause {
        let reason =
            if pause.reason.is_empty() { String::new() } else { format!(": {}", pause.reason) };
        lines.push(format!("Paused since {} by {}{reason}", format_time(pause.since), pause.actor));
    }
    lines.push(match &status.control.heartbeat {
        Some(last) => format!(
            "Last run: {}. {}",
            format_time(last.at),
            invocation.expand_commands(&last.summary)
        ),
        None => "Last run: none yet".to_owned(),
    });
    lines.extend(status.next_run.map(|at| format!("Next run: {}", format_time(at))));
    lines.extend(
        status
            .scheduled
            .iter()
            .map(|(work, name, at)| format!("Next {work} of backup.{name}: {}", format_time(*at))),
    );
    lines.extend(status.attention().map(|cause| invocation.expand_commands(&cause.message)));
    let lines: String = lines.iter().map(|line| wrap(line, "  ", "    ") + "\n").collect();
    format!("\nUnattended runs (every {}):\n{lines}", seconds(status.every_seconds))
}

pub fn json(status: &UnattendedStatus, invocation: &Invocation) -> Value {
    let attention = status.attention().map(|cause| {
        json!({
            "message": invocation.expand_commands(&cause.message),
            "since": format_time(cause.since),
            "notified": cause.is_notified,
        })
    });
    let scheduled = status
        .scheduled
        .iter()
        .map(|(work, name, at)| json!({ "work": work, "backup": name, "at": format_time(*at) }));
    json!({
        "paused": status.control.pause.as_ref().map(|pause| json!({
            "by": pause.actor,
            "since": format_time(pause.since),
            "reason": pause.reason,
        })),
        "last_run": status.control.heartbeat.as_ref().map(|heartbeat| json!({
            "at": format_time(heartbeat.at),
            "summary": invocation.expand_commands(&heartbeat.summary),
        })),
        "next_run": status.next_run.map(format_time),
        "scheduled": Vec::from_iter(scheduled),
        "attention": Vec::from_iter(attention),
    })
}
