//! The summary of restarts, downtime, data loss and duration of a change, both in text and in HTML.

use tsinfra_model::plan::Plan;
use tsinfra_model::plan::effect::Protection;

use tsinfra_model::plan::impact::Impact;
use tsinfra_model::wording::summarize_names;

use crate::render::paint::Paint;
use crate::render::text::{bytes, count, escape_untrusted, paragraph, seconds, wrap};

const LABEL_WIDTH: usize = 15;

const DURATION: &str = "Duration";

const DATA_MOVED: &str = "Data moved";

const LOCK_OUTS: &str = "Lock-outs";

const UNKNOWN: &str = "unknown";

/// The values of the rows that report no impact.
const NO_IMPACT: [&str; 2] = ["none", "none expected"];

/// Formats a plan's impact summary (restarts, downtime, data loss, duration). Empty for a plan
/// without steps.
pub(crate) fn text(plan: &Plan, paint: Paint) -> String {
    if plan.steps.is_empty() {
        return String::new();
    }
    let (title, rows) = (title(plan), rows(plan));

    // The refused part has no steps, so a table would only repeat "unknown".
    let has_figure = |row: &ImpactRow| row.label != DURATION && row.value != UNKNOWN;
    if !plan.refusals.is_empty() && !rows.iter().any(has_figure) {
        return "\nImpact: unknown, because the plan is refused.\n".to_owned();
    }

    let is_risk = |row: &&ImpactRow| row.label != DURATION && !NO_IMPACT.contains(&&*row.value);
    let duration = rows.iter().find(|row| row.label == DURATION).map_or("", |row| &row.value);
    if !rows.iter().any(|row| is_risk(&row)) {
        let is_less_durable =
            plan.steps.values().any(|step| step.effect.weakens == Some(Protection::Durability));
        let risks = if is_less_durable {
            "no restarts, downtime or data moves, but a later crash can cause data loss"
        } else {
            "no restarts, downtime, data moves or data loss"
        };
        let line = format!("{title}: {risks}; takes {duration}.");
        return format!("\n{}", paragraph(&line, "", "  "));
    }
    format!(
        "\n{}{}",
        paragraph(&format!("{title}:"), "", "  "),
        table(&rows, |row| is_risk(&row), paint)
    )
}

/// Formats rows as two columns, and highlights those for which `is_risk` is true.
pub(super) fn table(
    rows: &[ImpactRow],
    is_risk: impl Fn(&ImpactRow) -> bool,
    paint: Paint,
) -> String {
    let mut text = String::new();
    for row in rows {
        let first = format!("  {:LABEL_WIDTH$}", format!("{}:", row.label));
        let line = wrap(&row.value, &first, &" ".repeat(first.len()));
        text.push_str(&if is_risk(row) { paint.changed(&line) } else { line });
        text.push('\n');
    }
    text
}

/// Returns the heading of the summary, which states what the summary covers.
pub(crate) fn title(plan: &Plan) -> String {
    let Some(follow_up) = &plan.follow_up else {
        // A refused change may have no steps, so the summary is only a lower bound.
        return if plan.refusals.is_empty() {
            "Impact".to_owned()
        } else {
            "Impact of these steps (a refused change can add to it)".to_owned()
        };
    };

    match &follow_up.estimate {
        Some(estimate) if follow_up.earlier_stages > 0 => {
            let first = plan.stage_number();
            format!("Impact of stages {first} to {}", first + estimate.follow_up_plans)
        }
        Some(estimate) if estimate.follow_up_plans == 1 => "Impact of both stages".to_owned(),
        Some(estimate) => format!("Impact of all {} stages", estimate.follow_up_plans + 1),
        None => "Known impact (later stages have no forecast, and can add to it)".to_owned(),
    }
}

pub(crate) struct ImpactRow {
    pub(crate) label: &'static str,
    pub(crate) value: String,
}

/// Returns the rows for the whole change. A value that a later stage changes is a forecast.
pub(crate) fn rows(plan: &Plan) -> Vec<ImpactRow> {
    let mut rows = all_rows(plan);
    // Most plans change no user, and a row for that would only hide the others.
    rows.retain(|row| row.label != LOCK_OUTS || !["none", UNKNOWN].contains(&row.value.as_str()));
    rows
}

fn all_rows(plan: &Plan) -> Vec<ImpactRow> {
    let own = rows_of(plan, &plan.impact());

    let mut rows = Vec::new();
    for (own, total) in own.into_iter().zip(rows_of(plan, &plan.total_impact())) {
        let is_uncertain = plan.has_uncertain_moves && own.label == DATA_MOVED;
        let value = if plan.has_unknown_stages() || !plan.refusals.is_empty() {
            minimum(&total)
        } else if is_uncertain && NO_IMPACT.contains(&total.value.as_str()) {
            "unknown; if a restarted member changes its node, a later stage can move replicas apart"
                .to_owned()
        } else if is_uncertain {
            format!("{} (rough forecast, because restarts can change the moves)", total.value)
        } else if own.value == total.value {
            own.value
        } else if NO_IMPACT.contains(&own.value.as_str()) {
            format!("{} (forecast)", total.value)
        } else {
            format!("{} (forecast; this stage: {})", total.value, own.value)
        };
        rows.push(ImpactRow { label: own.label, value });
    }
    rows
}

/// Words a row's value as a lower bound.
fn minimum(row: &ImpactRow) -> String {
    let value = &row.value;
    if NO_IMPACT.contains(&value.as_str()) {
        return UNKNOWN.to_owned();
    }

    match row.label {
        DURATION => format!("unknown; the known steps take {value}"),
        _ if value.starts_with(|first: char| first.is_ascii_digit()) => format!("at least {value}"),
        _ => value.clone(),
    }
}

fn rows_of(plan: &Plan, impact: &Impact) -> [ImpactRow; 7] {
    let or_none = |is_some: bool, text: String| if is_some { text } else { "none".to_owned() };
    let copying = match (impact.moves_more || impact.has_untimed_moves, impact.has_untimed_backups)
    {
        (true, true) => ", plus the time to move the data, and to back it up or restore it",
        (true, false) => ", plus the time to move the data",
        (false, true) => ", plus the time to back up or restore the data",
        (false, false) => "",
    };
    let irreversible = impact.irreversible.as_ref().map(|step| match step.number {
        number if number > plan.steps.len() => {
            format!("from a step of a later stage, because {}", step.reason)
        }
        number => format!("from step {number}, because {}", step.reason),
    });
    let mut deleted = deleted_amount(impact) + &backup_list(plan, impact);
    if !impact.loses_data() {
        deleted.push_str(", drained first");
    }
    [
        ("Restarts", or_none(impact.restarts > 0, count(impact.restarts, "member"))),
        ("Downtime", disruption(impact).unwrap_or_else(|| "none expected".to_owned())),
        (DATA_MOVED, or_none(impact.moves_data(), moved_amount(impact))),
        ("Data deleted", or_none(impact.deletes_data(), deleted)),
        (LOCK_OUTS, lock_outs(impact).unwrap_or_else(|| "none".to_owned())),
        (DURATION, format!("{}{copying}", format_estimate(impact.estimated_seconds))),
        ("Irreversible", irreversible.unwrap_or_else(|| "none".to_owned())),
    ]
    .map(|(label, value)| ImpactRow { label, value })
}

pub(crate) fn lock_outs(impact: &Impact) -> Option<String> {
    let users = Vec::from_iter(impact.locked_out.iter().map(String::as_str));
    let describe = || {
        format!(
            "clients of {} fail if they use an old password or a revoked privilege",
            summarize_names(&users)
        )
    };
    (!users.is_empty()).then(describe)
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
    let change = if impact.moves_data() { "data move" } else { "replica change" };
    let during = [(impact.interrupting_restarts, "restart"), (impact.interrupting_moves, change)];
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
pub(crate) fn format_estimate(time: u64) -> String {
    match time {
        ..45 => "less than 1m".to_owned(),
        _ => format!("about {}", seconds(time.saturating_add(30) / 60 * 60)),
    }
}

pub fn moved_amount(impact: &Impact) -> String {
    match (impact.bytes_moved, impact.moves_more) {
        (0, true) => "an unknown amount".to_owned(),
        (known, true) => format!("{} plus an unknown amount", bytes(known)),
        (known, false) => bytes(known),
    }
}

/// Formats the amount of data that a plan deletes. A volume counts with its full capacity, because
/// its usage is unknown.
pub fn deleted_amount(impact: &Impact) -> String {
    let volumes =
        format!("{} ({})", count(impact.volumes_deleted, "volume"), bytes(impact.bytes_deleted));
    let backups = count(impact.backups_deleted.len(), "backup");
    let data = match (impact.volumes_deleted, impact.deletes_more) {
        (0, true) => "an unknown amount".to_owned(),
        (0, false) if !impact.backups_deleted.is_empty() => return backups,
        (0, false) => bytes(0),
        (_, true) => format!("{volumes} plus an unknown amount in the database"),
        (_, false) => volumes,
    };
    if impact.backups_deleted.is_empty() { data } else { format!("{data}, and {backups}") }
}

fn backup_list(plan: &Plan, impact: &Impact) -> String {
    let ids = Vec::from_iter(impact.backups_deleted.iter().map(|id| escape_untrusted(id)));
    let when = if plan.expiring_backups.is_empty() { "" } else { ", at the next scheduled backup" };
    if ids.is_empty() { String::new() } else { format!("{when}: {}", ids.join(", ")) }
}
