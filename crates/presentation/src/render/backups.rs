//! Formats the list of backups, and the results of backups, restores and drills.

use std::collections::BTreeMap;

use comfy_table::{Table, presets};
use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use serde_json::{Value, json};
use tsinfra_model::backup::cache::KnownBackups;
use tsinfra_model::backup::database_names::DatabaseNames;
use tsinfra_model::backup::stamps::StampReport;
use tsinfra_model::backup::summary::{BackupFlag, BackupSummary};
use tsinfra_model::backup::task::BackupResult;
use tsinfra_model::backup::{format_time, job, scratch};
use tsinfra_model::observed::Observed;
use tsinfra_model::stack::{BackupSpec, Stack};
use tsinfra_model::wording::{approximate_duration, bytes, count, seconds, summarize_names};

use super::paint::Paint;
use super::text::{escape_untrusted, paragraph};

/// The most omissions that a result lists. The manifest has them all.
const OMISSIONS_SHOWN: usize = 20;

const OMITTED_ROWS: &str =
    "Warning: risk of data loss in a restore. The backup has no verified rows of:";

fn values(number: u64) -> String {
    count(usize::try_from(number).unwrap_or(usize::MAX), "value")
}

/// Formats untrusted text as a paragraph.
fn escaped(text: &str, prefix: &str) -> String {
    paragraph(&escape_untrusted(text), prefix, if prefix.is_empty() { "" } else { "      " })
}

fn list(title: &str, items: &[String]) -> String {
    let hidden = items.len().saturating_sub(OMISSIONS_SHOWN);
    let more = (hidden > 0).then(|| format!("{hidden} more"));
    full_list(title, &Vec::from_iter(items.iter().take(OMISSIONS_SHOWN).cloned().chain(more)))
}

fn full_list(title: &str, items: &[String]) -> String {
    if items.is_empty() {
        return String::new();
    }
    let lines = items.iter().map(|line| paragraph(&escape_untrusted(line), "  - ", "    "));
    format!("{title}\n{}", lines.collect::<String>())
}

/// True if every backup of an engine has this omission. The plan of `tsinfra backup` lists those.
fn is_general(omission: &str) -> bool {
    let mut engines = EngineKind::ALL.into_iter().filter_map(|kind| driver(kind).info().backups);
    engines.any(|engine| engine.is_general_omission(omission))
}

pub fn result(result: &BackupResult, paint: Paint) -> String {
    let (head, text, more) = match result {
        BackupResult::Created {
            backup,
            added_bytes,
            changed_values,
            omitted,
            omitted_rows,
            down_members,
            unchanged_windows,
        } => {
            let BackupSummary { id, series, .. } = backup;
            let text = format!(
                "Backup {id} of backup.{} has {} in {} of files, and added {} to the repository.",
                series.name,
                values(backup.values),
                bytes(backup.bytes),
                bytes(*added_bytes)
            );
            let omitted =
                Vec::from_iter(omitted.iter().filter(|omission| !is_general(omission)).cloned());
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
                    + &list(
                        "Warning: the backup lacks any unreplicated rows of these members, which \
                         were unavailable:",
                        &Vec::from_iter(down_members.iter().cloned()),
                    )
                    + &list("Warning: the backup does not contain:", &omitted)
                    + &unchanged_windows.as_ref().map(stamp_report).unwrap_or_default()
                    + &changed,
            )
        }
        BackupResult::Deleted { ids } => {
            return escaped(&format!("Deleted {}.", count(ids.len(), "expired backup")), "");
        }
        BackupResult::RetentionSuspended { name, why } => {
            let text = format!(
                "backup.{name} has deleted no backups, because {why}. `tsinfra status` has the \
                 next step."
            );
            return escaped(&text, "Warning: ");
        }
        BackupResult::Listed { .. } | BackupResult::Described { .. } => return String::new(),
        BackupResult::Restored {
            backup,
            client_tables,
            compared_values,
            skipped_values,
            kept_values,
            expired_values,
            gaps,
            omitted,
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
            let kept = list(
                "Note: these tables keep the values that clients wrote during the restore:",
                client_tables,
            );
            let expired = format!(
                "the restored TTLs expire up to {}. To keep old rows, run `tsinfra restore` with \
                 --as or a time range.",
                values(*expired_values)
            );
            let expired =
                if *expired_values > 0 { escaped(&expired, "Warning: ") } else { String::new() };
            let skipped = list(OMITTED_ROWS, omitted_rows) + &expired + &kept + &skipped;
            (
                if result.is_incomplete() { "Restore incomplete" } else { "Restore complete!" },
                text,
                full_list("Warning: possible data loss. These rows are missing or differ:", gaps)
                    + &full_list(
                        "Warning: the backup does not contain these objects. Create them manually:",
                        omitted,
                    )
                    + &full_list(
                        "Warning: these definitions were not restored. Create them manually:",
                        not_restored,
                    )
                    + &skipped,
            )
        }
        BackupResult::Compared { compared_values, .. } => {
            let text = format!("The fingerprints of {} still match.", values(*compared_values));
            return escaped(&text, "");
        }
        BackupResult::Exercised { tested, untested } => {
            let mut text = format!(
                "After a restart, the copy still has the restored rows, and the test rows of {}.",
                count(tested.len(), "database")
            );
            if !untested.is_empty() {
                let names = summarize_names(&Vec::from_iter(untested.iter().map(String::as_str)));
                text += &format!(" The TTL or the schema of {names} allows no test rows.");
            }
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
pub fn table(
    stack: &Stack,
    backup: &BackupSpec,
    known: &KnownBackups,
    databases: &BTreeMap<String, DatabaseNames>,
) -> String {
    let title = format!(
        "{} of {}, in {}",
        backup.address(),
        stack.cluster_address(&backup.cluster),
        backup.repository.title()
    );
    let problem = known
        .problem
        .as_ref()
        .map(|problem| escaped(&format!("{problem}."), "Warning: "))
        .unwrap_or_default();
    if known.all.is_empty() {
        return escaped(&format!("{title}: no backups."), "") + &problem;
    }
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(["ID", "TIME", "VERSION", "SIZE", "VALUES", "VERIFIED", "NOTES"]);
    for summary in &known.all {
        let mut notes = Vec::from_iter(summary.flags.iter().map(|flag| flag.word().to_owned()));
        if summary.recorded_cluster().is_some() {
            notes.push("method: files".to_owned());
        }
        if !summary.series.may_be_from(&known.series.site) {
            notes.push(format!("site {}", summary.series.site));
        } else if !known.series.includes(&summary.series) {
            notes.push("earlier cluster".to_owned());
        }
        notes.extend(
            summary.verified.map(|drill| format!("restore: {}", seconds(drill.restore_seconds))),
        );
        let day = |time: i64| format_time(time).split('T').take(1).collect();
        let verified = summary.verified.map_or("no".to_owned(), |drill| day(drill.time));
        let version = if summary.version.is_empty() { "-" } else { &summary.version };
        let cells = [
            summary.id.clone(),
            format_time(summary.time),
            version.to_owned(),
            bytes(summary.bytes),
            summary.values.to_string(),
            verified,
            notes.join(", "),
        ];
        table.add_row(cells.map(|cell| escape_untrusted(&cell)));
    }
    let rows: String = table.lines().map(|line| format!("{}\n", line.trim_end())).collect();
    let others = "\n`keep` deletes no backup of an earlier cluster or of another site.\n";
    let others = if known.all.len() > known.own().count() { others } else { "" };
    let newest = known.newest().or(known.all.last());
    let names = newest.map(|newest| database_line(&newest.id, databases)).unwrap_or_default();
    format!("{}\n{rows}{names}{others}{problem}", escaped(&format!("{title}:"), ""))
}

/// Names the databases of a backup. The result is empty for a backup of an earlier release.
fn database_line(id: &str, databases: &BTreeMap<String, DatabaseNames>) -> String {
    let Some(DatabaseNames { listed, total }) = databases.get(id) else { return String::new() };
    let names = if listed.is_empty() {
        String::new()
    } else if listed.len() < *total {
        format!(", including {}", listed.join(", "))
    } else {
        format!(": {}", listed.join(", "))
    };
    let line = format!("Backup {id} has {}{names}.", count(*total, "database"));
    format!("\n{}", escaped(&line, ""))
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
    "version": Some(&backup.version).filter(|version| !version.is_empty()),
    "site": Some(&backup.series.site).filter(|site| !site.is_empty()),
    "flags": backup.flags,
    "seconds": backup.seconds,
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

fn stamp_report(StampReport { skipped, rechecked, missed, obstacle }: &StampReport) -> String {
    if !missed.is_empty() {
        let text = format!(
            "earlier backups may lack a change, or the source is damaged. Rows have changed \
             although their files have not: {}. This backup has read every window. Check those \
             rows, and set `recheck_percent = 100`.",
            missed.join("; ")
        );
        return escaped(&text, "Warning: ");
    }
    let text = match obstacle {
        Some(why) => format!("The backup could not skip all unchanged rows: {why}."),
        None if *skipped == 0 => return String::new(),
        None => format!(
            "The backup skipped {} with unchanged files, and rechecked {rechecked}.",
            count(*skipped, "time window")
        ),
    };
    escaped(&text, "Note: ")
}

/// Formats the lines of `status` about the backups of a cluster.
pub(super) fn status(stack: &Stack, observed: &Observed, cluster: &str) -> String {
    let line = |backup: &BackupSpec| {
        let known = KnownBackups::read(stack, observed, backup);
        let age = |summary: &BackupSummary| approximate_duration(known.age_seconds(summary));
        let verified = known.newest_verified().map_or_else(
            || "no verified backup".to_owned(),
            |verified| {
                format!(
                    "age of the newest verified: {}; its restore took {}",
                    age(verified),
                    seconds(verified.verified.unwrap_or_default().restore_seconds)
                )
            },
        );
        let none = match known.own().count() {
            0 if known.all.is_empty() => "none".to_owned(),
            0 => format!(
                "none of this cluster yet, and {} of other clusters; `tsinfra backup` takes one",
                known.all.len()
            ),
            own => format!("none usable; `tsinfra backups` lists {own} as damaged or misdated"),
        };
        let mut ages = known.newest().map_or(none, |newest| {
            let flaws = [BackupFlag::Incomplete, BackupFlag::Degraded, BackupFlag::MissedChange]
                .into_iter()
                .filter(|flag| newest.has(*flag));
            let flaws: String = flaws.map(|flag| format!(" ({})", flag.word())).collect();
            format!("age of the newest: {}{flaws}; {verified}", age(newest))
        });
        if !job::busy_members(observed, cluster).is_empty() {
            ages += "; a backup or restore is running";
        }
        if scratch::leftovers(stack, observed, &backup.name).next().is_some() {
            ages += &format!(
                "; the copy of a drill exists as stack `{}`",
                scratch::name(stack, &backup.name)
            );
        }
        paragraph(&format!("Backups ({}): {ages}", backup.name), "  ", "    ")
    };
    stack.backups.values().filter(|backup| backup.cluster == cluster).map(line).collect()
}

/// Returns the `backups` field of `status --json`.
pub(super) fn status_json(stack: &Stack, observed: &Observed) -> Value {
    let entry = |backup: &BackupSpec| {
        let known = KnownBackups::read(stack, observed, backup);
        let fields = json!({
        "newest": known.newest().map(summary_json),
        "newest_verified": known.newest_verified().map(summary_json),
        "problem": known.problem,
        });
        (backup.name.clone(), fields)
    };
    Value::Object(stack.backups.values().map(entry).collect())
}
