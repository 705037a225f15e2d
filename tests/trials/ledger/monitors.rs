//! The ledger of a walk, and the checks that apply to every command.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::site::{Ended, Rows, Site};

const DAY_MS: u64 = 86_400_000;

pub(super) struct Violation {
    pub(super) rule: &'static str,
    pub(super) detail: String,
}

/// A backup as the walk has seen it being made.
#[derive(Clone)]
pub(super) struct Backup {
    pub(super) id: String,
    pub(super) site: &'static str,
    pub(super) rows: Rows,
    /// The true time, whatever the site's clock showed.
    made_ms: u64,
    version: u32,
    is_safety_backup: bool,
    pub(super) is_damaged: bool,
    pub(super) has_wrong_time: bool,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// The backups in the repository, in the order of their creation.
    pub(super) backups: Vec<Backup>,
    /// The series that clients have written at each site, and that no injected fault has deleted.
    pub(super) acknowledged: BTreeMap<&'static str, Rows>,
    /// The sites that have lost most of their rows since a person last reviewed their backups, with a lost series.
    pub(super) losses: BTreeMap<&'static str, String>,
    pub(super) violations: Vec<Violation>,
    pub(super) log: Vec<String>,
}

/// What one command has done.
pub(super) struct Effect<'a> {
    pub(super) site: &'a Site,
    pub(super) line: &'a str,
    pub(super) ended: &'a Ended,
    pub(super) rows_before: Rows,
    pub(super) version_before: u32,
    pub(super) repository_before: &'a Value,
    pub(super) repository: &'a Value,
    pub(super) now_ms: u64,
    pub(super) has_wrong_time: bool,
}

/// Returns the backups that have a snapshot of this kind.
fn ids(repositories: &Value, kind: &str) -> BTreeSet<String> {
    let all = repositories.as_object().into_iter().flatten();
    let snapshots =
        all.flat_map(|(_, repository)| repository["snapshots"].as_object().unwrap().values());
    let id = |snapshot: &Value| {
        let tags = Vec::from_iter(snapshot["tags"].as_array()?.iter().filter_map(Value::as_str));
        let id = tags.iter().find_map(|tag| tag.strip_prefix("backup="))?;
        tags.contains(&format!("tsinfra={kind}").as_str()).then(|| id.to_owned())
    };
    snapshots.filter_map(id).collect()
}

impl Ledger {
    pub(super) fn require(&mut self, holds: bool, rule: &'static str, output: &str) {
        if !holds {
            let output = &output[output.floor_char_boundary(output.len().saturating_sub(1500))..];
            self.violations.push(Violation {
                rule,
                detail: format!("{rule}\n{}\n{output}", self.log.join("\n")),
            });
        }
    }

    pub(super) fn of_site(&self, site: &str) -> impl DoubleEndedIterator<Item = &Backup> {
        self.backups.iter().filter(move |backup| backup.site == site)
    }

    pub(super) fn observe(&mut self, effect: &Effect<'_>) {
        let Effect { site, line, ended, .. } = *effect;
        self.log.push(format!("{}: {line}: {:?}", site.name, ended.code));
        let (before, after) =
            (ids(effect.repository_before, "manifest"), ids(effect.repository, "manifest"));
        self.backups.extend(after.difference(&before).map(|id| Backup {
            id: id.clone(),
            site: site.name,
            rows: effect.rows_before.clone(),
            made_ms: effect.now_ms,
            version: effect.version_before,
            is_safety_backup: line.starts_with("apply") || line.starts_with("restore"),
            is_damaged: false,
            has_wrong_time: effect.has_wrong_time,
        }));
        let (kept, deleted) = std::mem::take(&mut self.backups)
            .into_iter()
            .partition(|backup| after.contains(&backup.id));
        self.backups = kept;
        for backup in deleted {
            self.check_deletion(effect, &backup);
        }
        for id in
            ids(effect.repository, "drill").difference(&ids(effect.repository_before, "drill"))
        {
            let backup = self.backups.iter().find(|backup| backup.id == *id).unwrap().clone();
            self.require(
                backup.site == site.name,
                "20: a drill verified the backup of another site",
                &ended.text,
            );
            self.require(!backup.is_damaged, "23: a damaged backup was verified", &ended.text);
        }
        self.check_rows(effect);
        for (_, set) in site.objects("StatefulSet/plant/drill-") {
            let template = &set["spec"]["template"];
            self.require(
                template["metadata"]["labels"]["app"].is_null(),
                "22: the copy has a label of production",
                "",
            );
            self.require(
                template["spec"]["priorityClassName"].is_null(),
                "22: the copy has the priority of production",
                "",
            );
        }
    }

    fn check_deletion(
        &mut self,
        Effect { site, line, ended, now_ms, .. }: &Effect<'_>,
        backup: &Backup,
    ) {
        let own = Vec::from_iter(self.of_site(backup.site).cloned());
        let mut check = |holds: bool, rule| {
            self.require(holds, rule, &format!("{} (deleted: {})", ended.text, backup.id))
        };
        check(backup.site == site.name, "20: a site deleted the backup of another site");
        let plan = ended.text.split(": done after").next().unwrap_or_default();
        check(plan.contains(&backup.id), "19: a deleted backup is missing from the plan");
        if backup.site != site.name || backup.is_damaged {
            return;
        }
        check(
            !backup.is_safety_backup || now_ms - backup.made_ms >= 7 * DAY_MS,
            "19: a recent safety backup was deleted",
        );
        let is_previous = own
            .last()
            .is_some_and(|newest| newest.version != backup.version && !newest.has_wrong_time);
        let has_other = own.iter().any(|other| {
            own.last().is_some_and(|newest| {
                other.version != newest.version && other.version >= backup.version
            })
        });
        check(!is_previous || has_other, "19: the last backup of the previous version was deleted");
        let is_last = |series: &String| {
            backup.rows.contains(series) && own.iter().all(|other| !other.rows.contains(series))
        };
        let holds = line.contains(".expire") || !self.losses.get(site.name).is_some_and(is_last);
        self.require(holds, "19: the last backup from before a loss was deleted", &ended.text);
    }

    fn check_rows(&mut self, Effect { site, line, ended, rows_before, .. }: &Effect<'_>) {
        let rows = site.rows();
        let is_foreign = |series: &String| {
            ["east", "west", "copy"]
                .iter()
                .any(|other| *other != site.name && series.contains(other))
        };
        let holds = line.contains("--at")
            || site.settings.restore_at.is_some()
            || !rows.difference(rows_before).any(is_foreign);
        self.require(holds, "20: a restore loaded the rows of another site", &ended.text);
        let acknowledged = self.acknowledged.entry(site.name).or_default();
        let holds = acknowledged.is_subset(&rows) || line.contains(".restart-restore");
        acknowledged.retain(|series| rows.contains(series));
        self.require(holds, "21: acknowledged rows were deleted without consent", &ended.text);
    }
}
