//! The summary of restarts, downtime, data loss and duration that ends a plan, both in text and in
//! HTML.

use tsinfra_model::plan::impact::Impact;
use tsinfra_model::plan::{Plan, PlanSummary};
use tsinfra_model::wording::summarize_names;

use crate::render::text::{bytes, count, escape_untrusted, paragraph, seconds};

const LABEL_WIDTH: usize = 15;

/// Formats a plan's impact summary (restarts, downtime, data loss, duration). Empty for a plan
/// without steps.
pub(crate) fn text(plan: &Plan) -> String {
    if plan.steps.is_empty() {
        return String::new();
    }
    let lines = rows(plan, &plan.impact()).map(|(label, value)| {
        let first = format!("  {:LABEL_WIDTH$}", format!("{label}:"));
        paragraph(&value, &first, &" ".repeat(first.len()))
    });
    // A refused change may have no steps, so the summary of a blocked plan is only a lower bound.
    let scope = if plan.refusals.is_empty() {
        ""
    } else {
        " of these steps (a refused change can add to it)"
    };
    format!("\nImpact{scope}:\n{}", lines.concat())
}

pub(crate) fn rows(plan: &Plan, impact: &Impact) -> [(&'static str, String); 6] {
    let sum = plan.summary();
    let or_none = |is_some: bool, text: String| if is_some { text } else { "none".to_owned() };
    let copying = if sum.moves_unknown_amount { ", plus the time to move the data" } else { "" };
    let irreversible = impact
        .irreversible
        .as_ref()
        .map(|step| format!("from step {}, because {}", step.number, step.reason));
    [
        ("Restarts", or_none(impact.restarts > 0, count(impact.restarts, "member"))),
        ("Downtime", disruption(impact).unwrap_or_else(|| "none expected".to_owned())),
        (
            "Data moved",
            or_none(sum.bytes_moved > 0 || sum.moves_unknown_amount, moved_amount(&sum)),
        ),
        ("Data deleted", or_none(sum.deletes_data(), deleted_amount(&sum) + &backup_list(plan))),
        ("Duration", format!("{}{copying}", format_estimate(impact.estimated_seconds))),
        ("Irreversible", irreversible.unwrap_or_else(|| "none".to_owned())),
    ]
}

pub(crate) fn disruption(impact: &Impact) -> Option<String> {
    let names = |names: Vec<&str>| match names.as_slice() {
        [name] => format!("cluster {name} is"),
        names => format!("clusters {} are", summarize_names(names)),
    };
    let stopped: Vec<&str> = impact.stopped.iter().map(String::as_str).collect();
    let stopped = (!stopped.is_empty()).then(|| format!("{} shut down", names(stopped)));
    let down = impact.downtime_seconds.values().max().map(|longest| {
        let clusters = impact.downtime_seconds.keys().map(String::as_str).collect();
        format!("{} unavailable for {}", names(clusters), format_estimate(*longest))
    });
    let during =
        [(impact.interrupting_restarts, "restart"), (impact.interrupting_moves, "data move")];
    let during: Vec<String> = during
        .iter()
        .filter(|(number, _)| *number > 0)
        .map(|(number, what)| count(*number, what))
        .collect();
    let failures = (!during.is_empty())
        .then(|| format!("some reads and writes can fail during {}", during.join(" and ")));
    let parts: Vec<String> = [stopped, down, failures].into_iter().flatten().collect();
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// Formats an estimated duration in seconds as text, rounded to minutes.
fn format_estimate(time: u64) -> String {
    match time {
        ..45 => "less than 1m".to_owned(),
        _ => format!("about {}", seconds(time.saturating_add(30) / 60 * 60)),
    }
}

pub fn moved_amount(sum: &PlanSummary) -> String {
    match (sum.bytes_moved, sum.moves_unknown_amount) {
        (0, true) => "an unknown amount".to_owned(),
        (known, true) => format!("{} plus an unknown amount", bytes(known)),
        (known, false) => bytes(known),
    }
}

/// Formats the amount of data that a plan deletes. A volume counts with its full capacity, because
/// its usage is unknown.
pub fn deleted_amount(sum: &PlanSummary) -> String {
    let volumes =
        format!("{} ({})", count(sum.volumes_deleted, "volume"), bytes(sum.bytes_deleted));
    let backups = count(sum.backups_deleted, "backup");
    let data = match (sum.volumes_deleted, sum.deletes_unknown_amount) {
        (0, true) => "an unknown amount".to_owned(),
        (0, false) if sum.backups_deleted > 0 => return backups,
        (0, false) => bytes(0),
        (_, true) => format!("{volumes} plus an unknown amount in the database"),
        (_, false) => volumes,
    };
    if sum.backups_deleted > 0 { format!("{data}, and {backups}") } else { data }
}

fn backup_list(plan: &Plan) -> String {
    let ids = Vec::from_iter(plan.deleted_backups().map(|id| escape_untrusted(id)));
    let when = if plan.expiring_backups.is_empty() { "" } else { ", at the next scheduled backup" };
    if ids.is_empty() { String::new() } else { format!("{when}: {}", ids.join(", ")) }
}
