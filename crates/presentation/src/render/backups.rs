//! Formats the list of backups, and the results of backups, restores and drills.

use comfy_table::{Table, presets};
use serde_json::{Value, json};
use tsinfra_execution::apply::ApplyOutcome;
use tsinfra_model::backup::catalog::BackupSummary;
use tsinfra_model::backup::task::BackupResult;
use tsinfra_model::backup::{cache, format_time};
use tsinfra_model::observed::Observed;
use tsinfra_model::stack::{BackupSpec, Stack};
use tsinfra_model::wording::{approximate_duration, bytes, count, seconds};
use tsinfra_model::world::StepOutput;

use super::paint::Paint;
use super::text::{escape_untrusted, paragraph};

/// The most omissions that a result lists. The manifest has them all.
const OMISSIONS_SHOWN: usize = 20;

const OMITTED_ROWS: &str = "Warning: data loss in a restore. The backup has no rows of:";

/// Returns the results of the backup steps that have completed.
pub fn results(outcome: &ApplyOutcome) -> impl Iterator<Item = &BackupResult> {
    outcome.outputs.values().filter_map(|output| match output {
        StepOutput::Backup(result) => Some(&**result),
        _ => None,
    })
}

fn values(number: u64) -> String {
    count(usize::try_from(number).unwrap_or(usize::MAX), "value")
}

/// Formats untrusted text as a paragraph.
fn escaped(text: &str, prefix: &str) -> String {
    paragraph(&escape_untrusted(text), prefix, if prefix.is_empty() { "" } else { "      " })
}

fn list(title: &str, items: &[String]) -> String {
    if items.is_empty() {
        return String::new();
    }
    let hidden = items.len().saturating_sub(OMISSIONS_SHOWN);
    let more = (hidden > 0).then(|| format!("{hidden} more"));
    let lines = items.iter().take(OMISSIONS_SHOWN).chain(&more);
    let lines = lines.map(|line| paragraph(&escape_untrusted(line), "  - ", "    "));
    format!("{title}\n{}", lines.collect::<String>())
}

pub fn result(result: &BackupResult, paint: Paint) -> String {
    let (head, text, more) = match result {
        BackupResult::Created { backup, added_bytes, changed_values, omitted, omitted_rows } => {
            let BackupSummary { id, series, .. } = backup;
            let text = format!(
                "Backup {id} of backup.{} has {} in {} of files, and added {} to the repository.",
                series.name,
                values(backup.values),
                bytes(backup.bytes),
                bytes(*added_bytes)
            );
            let changed = format!(
                "Clients changed the series of {} during the backup. A restore does not compare \
                 those values.",
                values(*changed_values)
            );
            let changed =
                if *changed_values > 0 { escaped(&changed, "Note: ") } else { String::new() };
            (
                if omitted_rows.is_empty() { "Backup complete!" } else { "Backup incomplete" },
                text,
                list(OMITTED_ROWS, omitted_rows)
                    + &list("Warning: the backup does not contain:", omitted)
                    + &changed,
            )
        }
        BackupResult::Deleted { ids } => {
            return escaped(&format!("Deleted {}.", count(ids.len(), "expired backup")), "");
        }
        BackupResult::Restored {
            backup,
            compared_values,
            skipped_values,
            kept_values,
            omitted_rows,
            not_restored,
        } => {
            let kept =
                kept_values.map(|kept| format!(" The requested time range has {}.", values(kept)));
            let text = format!(
                "Backup {} is from {}. The fingerprints of {} match.{}",
                backup.id,
                format_time(backup.time),
                values(*compared_values),
                kept.unwrap_or_default()
            );
            let skipped = format!(
                "The restore did not compare {}, which changed during the backup or may have \
                 expired.",
                values(*skipped_values)
            );
            let skipped =
                if *skipped_values > 0 { escaped(&skipped, "Note: ") } else { String::new() };
            let skipped = list(OMITTED_ROWS, omitted_rows) + &skipped;
            (
                "Restore complete!",
                text,
                list(
                    "Warning: these definitions were not restored. Create them manually:",
                    not_restored,
                ) + &skipped,
            )
        }
        BackupResult::Compared { compared_values, .. } => {
            let text = format!("The fingerprints of {} still match.", values(*compared_values));
            return escaped(&text, "");
        }
        BackupResult::Verified { backup } => {
            let took = seconds(backup.verified.unwrap_or_default().restore_seconds);
            (
                "Drill complete!",
                format!("Backup {} is verified. Its restore took {took}.", backup.id),
                String::new(),
            )
        }
    };
    format!("\n{}\n{}{more}", paint.strong(head), escaped(&text, ""))
}

/// Formats the output of `tsinfra backups` for one `[backup.NAME]`.
pub fn table(stack: &Stack, observed: &Observed, backup: &BackupSpec) -> String {
    let (all, current) =
        (cache::read(stack, observed, backup), cache::read_current(stack, observed, backup));
    let title = format!(
        "{} of {}, in {}",
        backup.address(),
        stack.cluster_address(&backup.cluster),
        backup.repository.title()
    );
    if all.is_empty() {
        return escaped(&format!("{title}: no backups."), "");
    }
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(["ID", "TIME", "SIZE", "VALUES", "VERIFIED", "RESTORE TIME"]);
    for summary in &all {
        let id = format!(
            "{}{}",
            escape_untrusted(&summary.id),
            if current.contains(summary) { "" } else { " *" }
        );
        let (verified, took) =
            summary.verified.map_or(("never".to_owned(), "-".to_owned()), |drill| {
                (format_time(drill.time), seconds(drill.restore_seconds))
            });
        table.add_row([
            id,
            format_time(summary.time),
            bytes(summary.bytes),
            summary.values.to_string(),
            verified,
            took,
        ]);
    }
    let rows: String = table.lines().map(|line| format!("{}\n", line.trim_end())).collect();
    let earlier =
        "\n* From a cluster that no longer exists. `keep` does not delete such backups.\n";
    format!(
        "{}\n{rows}{}",
        escaped(&format!("{title}:"), ""),
        if all.len() > current.len() { earlier } else { "" }
    )
}

pub fn summary_json(backup: &BackupSummary) -> Value {
    let verified = backup
        .verified
        .map(|drill| json!({ "time": format_time(drill.time), "restore_seconds": drill.restore_seconds }));
    json!({
        "id": backup.id,
        "time": format_time(backup.time),
        "cluster_id": backup.series.cluster_id,
        "bytes": backup.bytes,
        "values": backup.values,
        "verified": verified,
    })
}

/// Formats a result as the fields of a JSON event.
pub fn result_json(result: &BackupResult) -> Value {
    let mut fields = json!(result);
    if let BackupResult::Created { backup, .. }
    | BackupResult::Restored { backup, .. }
    | BackupResult::Compared { backup, .. }
    | BackupResult::Verified { backup } = result
    {
        fields["backup"] = summary_json(backup);
    }
    fields
}

/// Formats the lines of `status` about the backups of a cluster.
pub(super) fn status(stack: &Stack, observed: &Observed, cluster: &str) -> String {
    let age = |summary: &BackupSummary| {
        approximate_duration(observed.time.saturating_sub(summary.time).max(0).unsigned_abs())
    };
    let line = |backup: &BackupSpec| {
        let all = cache::read_current(stack, observed, backup);
        let verified = all
            .iter()
            .rfind(|summary| summary.verified.is_some())
            .map_or_else(|| "none".to_owned(), age);
        let ages = all.last().map_or("none".to_owned(), |newest| {
            format!("age of the newest: {}; age of the newest verified: {verified}", age(newest))
        });
        paragraph(&format!("Backups ({}): {ages}", backup.name), "  ", "    ")
    };
    stack.backups.values().filter(|backup| backup.cluster == cluster).map(line).collect()
}

/// Returns the `backups` field of `status --json`.
pub(super) fn status_json(stack: &Stack, observed: &Observed) -> Value {
    let entry = |backup: &BackupSpec| {
        let all = cache::read_current(stack, observed, backup);
        let verified = all.iter().rfind(|summary| summary.verified.is_some());
        let fields = json!({
            "newest": all.last().map(summary_json),
            "newest_verified": verified.map(summary_json),
        });
        (backup.name.clone(), fields)
    };
    Value::Object(stack.backups.values().map(entry).collect())
}
