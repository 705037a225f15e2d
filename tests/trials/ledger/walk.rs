//! The steps of a walk: commands, edits of the stack, and injected faults.

use serde_json::{Value, json};

use super::monitors::{Effect, Ledger};
use super::site::{Ended, Site};
use super::steps::{Action, RestorePhase, Step};

/// The start of the sandbox's clock, in Unix seconds.
const EPOCH: u64 = 1_767_225_600;
const HOUR_MS: u64 = 3_600_000;

const BACKUP: &str = "backup stack.toml --auto-approve";
const APPLY: &str = "apply stack.toml --auto-approve";
const DRILL: &str = "drill stack.toml --auto-approve";

pub(super) struct Walk {
    sites: Vec<Site>,
    /// The index of the site at which the current step happens.
    at: usize,
    /// The repositories that all sites share.
    repository: Value,
    now_ms: u64,
    /// How far the clock of the current site is ahead.
    skew_ms: u64,
    pub(super) ledger: Ledger,
}

impl Walk {
    pub(super) fn new() -> Self {
        let (repository, ledger) = (json!({}), Ledger::default());
        let mut walk = Self { sites: Vec::new(), at: 0, repository, now_ms: 0, skew_ms: 0, ledger };
        for (at, name) in ["east", "west"].into_iter().enumerate() {
            let site = Site::new(name);
            // The first command creates the sandbox. Its seed determines the UIDs and the cluster ID.
            assert_eq!(site.run("apply stack.toml -n other --auto-approve", None).code, Some(0));
            assert_eq!(
                site.run(
                    "destroy stack.toml -n other --consent backup.nightly --auto-approve",
                    None
                )
                .code,
                Some(0)
            );
            site.edit(|sandbox| sandbox["seed"] = json!(100 + at));
            walk.sites.push(site);
            walk.at = at;
            for line in [APPLY, "load stack.toml --databases 2 --groups 4 --size 8Mi"] {
                assert_eq!(walk.run(line).code, Some(0), "{line}");
            }
            // The first backup derives the rows from the regions.
            walk.run(BACKUP);
            let rows = walk.site().rows();
            walk.ledger.backups.last_mut().unwrap().rows = rows;
            walk.write("load1");
            walk.back_up();
        }
        walk
    }

    fn site(&self) -> &Site {
        &self.sites[self.at]
    }

    fn run(&mut self, line: &str) -> Ended {
        self.run_until(line, None)
    }

    fn run_until(&mut self, line: &str, kill_at: Option<&str>) -> Ended {
        let site = &self.sites[self.at];
        site.edit(|sandbox| {
            sandbox["clock_ms"] =
                json!(sandbox["clock_ms"].as_u64().unwrap().max(self.now_ms + self.skew_ms));
            sandbox["backups"]["repositories"] = self.repository.clone();
        });
        let image = site
            .objects("Pod/plant/db-data-0")
            .first()
            .map(|(_, pod)| pod["spec"]["containers"][0]["image"].to_string());
        let version =
            image.and_then(|image| image.split(":2.0.").nth(1)?.split('-').next()?.parse().ok());
        let rows_before = site.rows();
        let ended = site.run(line, kill_at);
        let sandbox = site.sandbox();
        self.now_ms = sandbox["clock_ms"].as_u64().unwrap() - self.skew_ms;
        let after = Some(sandbox["backups"]["repositories"].clone())
            .filter(Value::is_object)
            .unwrap_or(json!({}));
        let repository_before = &std::mem::replace(&mut self.repository, after);
        self.ledger.observe(&Effect {
            site,
            line,
            ended: &ended,
            rows_before,
            version_before: version.unwrap_or(0),
            repository_before,
            repository: &self.repository,
            now_ms: self.now_ms,
            has_wrong_time: self.skew_ms > 0,
        });
        ended
    }

    pub(super) fn step(&mut self, step: Step) {
        self.at = step.site;
        self.now_ms += HOUR_MS * step.hours_later;
        self.write("load1");
        match step.action {
            Action::BackUp => self.back_up(),
            Action::RunOnSchedule => self.run_on_schedule(),
            Action::Drill { is_damaged } => self.drill(is_damaged),
            Action::ChangeRetention => self.change_retention(),
            Action::Upgrade => self.upgrade(),
            Action::LoseRows => self.lose_rows(),
            Action::LoseVolumes { is_damaged, kill_at } => self.lose_volumes(is_damaged, kill_at),
            Action::LoseRepository => self.lose_repository(),
            Action::FailMember { member } => self.fail_member(member),
            Action::JumpClock => self.jump_clock(),
            Action::CopyNamespace => self.copy_namespace(),
            Action::KillDrill => self.kill_drill(),
            Action::InterruptRestore => self.interrupt_restore(),
            Action::Overwrite => self.overwrite(),
        }
    }

    /// A client writes a new series.
    fn write(&mut self, database: &str) {
        let (name, start) =
            (format!("{}{}", self.site().name, self.ledger.log.len()), EPOCH + self.now_ms / 1000);
        let series = json!({ "start": start, "end": start + 1, "value": 7, "bytes": 1000 });
        self.site().edit_rows(|databases| databases[database][&name] = series);
        self.ledger
            .acknowledged
            .entry(self.site().name)
            .or_default()
            .insert(format!("{database}/{name}"));
        self.now_ms += 2000;
    }

    /// Gives a cluster rows again if a violation has left it empty, so that the walk can continue.
    fn refill(&self) {
        if self.site().rows().is_empty() {
            let old =
                json!({ "start": EPOCH - 86_400_000, "end": EPOCH, "value": 1, "bytes": 1000 });
            self.site().edit_rows(|databases| databases["load1"]["old"] = old);
        }
    }

    fn needs_attention(&mut self, rule: &'static str, words: &str) {
        let status = self.run("status stack.toml --detailed-exitcode");
        self.ledger.require(
            status.code == Some(2) && status.text.contains(words),
            rule,
            &status.text,
        );
    }

    fn back_up(&mut self) {
        let ended = self.run(BACKUP);
        self.ledger.require(
            ended.code == Some(0),
            "24: a healthy cluster was not backed up",
            &ended.text,
        );
    }

    fn run_on_schedule(&mut self) {
        let before = self.ledger.backups.last().map(|backup| backup.id.clone());
        let ended = self.run("unattended stack.toml");
        let holds = self.ledger.backups.last().map(|backup| backup.id.clone()) != before;
        self.ledger.require(holds, "24: a scheduled backup was not taken", &ended.text);
    }

    /// Follows the advice of `status` about the backups, as a person on call would.
    fn follow_advice(&mut self) {
        for _ in 0..4 {
            let status = self.run("status stack.toml");
            let Some((_, command)) = status
                .text
                .rsplit_once("Next:")
                .and_then(|(_, next)| next.rsplit_once(" tsinfra "))
            else {
                return;
            };
            if command.contains(".expire") {
                self.ledger.losses.remove(self.site().name);
            }
            self.run(&format!("{command} --auto-approve"));
        }
        let status = self.run("status stack.toml --detailed-exitcode");
        self.ledger.require(
            status.code == Some(0),
            "23: the advice does not end the report",
            &status.text,
        );
    }

    /// Drills the newest backup, which is sometimes damaged first.
    fn drill(&mut self, is_damaged: bool) {
        self.back_up();
        if !is_damaged {
            let ended = self.run(DRILL);
            return self.ledger.require(
                ended.code == Some(0),
                "23: the drill of an intact backup failed",
                &ended.text,
            );
        }
        self.damage_newest();
        self.run(DRILL);
        self.needs_attention("23: `status` ignores a failed drill", "drill");
        let plan = self.run("plan stack.toml --destroy");
        self.ledger.require(
            !plan.text.contains("last verified backup"),
            "23: a plan cites a backup after a failed drill",
            &plan.text,
        );
        self.follow_advice();
    }

    /// Changes a value in the files of the backup that was taken last.
    fn damage_newest(&mut self) {
        let backup = self.ledger.backups.last_mut().unwrap();
        backup.is_damaged = true;
        let tag = json!(format!("backup={}", backup.id));
        let repositories = self.repository.as_object_mut().unwrap().values_mut();
        let snapshots = repositories
            .flat_map(|repository| repository["snapshots"].as_object_mut().unwrap().values_mut());
        for snapshot in
            snapshots.filter(|snapshot| snapshot["tags"].as_array().unwrap().contains(&tag))
        {
            for file in snapshot["files"].as_object_mut().unwrap().values_mut() {
                file.as_object_mut()
                    .unwrap()
                    .values_mut()
                    .for_each(|series| series["value"] = json!(-1));
            }
        }
    }

    fn change_retention(&mut self) {
        let keep = &mut self.sites[self.at].settings.keep_last;
        *keep = if *keep == 1 { 4 } else { 1 };
        let allowed = self.run("apply stack.toml --allow updates");
        self.ledger.require(
            allowed.code != Some(0),
            "19: --allow approved a change of `keep`",
            &allowed.text,
        );
        self.ledger.require(
            allowed.text.contains("keep"),
            "19: the plan hides a change of `keep`",
            &allowed.text,
        );
        self.run(APPLY);
    }

    fn upgrade(&mut self) {
        self.sites[self.at].settings.patch_version += 1;
        let ended = self.run(APPLY);
        self.ledger.require(
            ended.code == Some(0),
            "24: the safety backup blocked an upgrade",
            &ended.text,
        );
    }

    /// An accident deletes every row. Later, a person restores the last backup that has them.
    fn lose_rows(&mut self) {
        self.back_up();
        let (name, full) = (self.site().name, self.ledger.backups.last().unwrap().clone());
        self.site().edit_rows(|databases| {
            databases.as_object_mut().unwrap().values_mut().for_each(|rows| *rows = json!({}))
        });
        self.ledger.acknowledged.remove(name);
        self.ledger.losses.insert(name, full.rows.first().unwrap().clone());
        for _ in 0..self.site().settings.keep_last + 1 {
            self.now_ms += HOUR_MS;
            self.run_on_schedule();
        }
        self.needs_attention("23: `status` ignores empty backups", "backup");
        for database in ["load1", "root.load0"] {
            let consents = format!(
                "--consent cluster.db.database.{database}.overwrite --consent backup.nightly"
            );
            self.run(&format!(
                "restore stack.toml db --database {database} --at {} {consents} --auto-approve",
                full.id
            ));
        }
        self.refill();
        self.follow_advice();
    }

    /// The StatefulSets and PVCs are deleted. The user adds `restore`, and falls back to an older backup if needed.
    fn lose_volumes(&mut self, is_damaged: bool, kill_at: Option<RestorePhase>) {
        self.back_up();
        let mut wanted = self.ledger.backups.last().unwrap().clone();
        if is_damaged {
            self.back_up();
            self.damage_newest();
            let Some(older) =
                self.ledger.of_site(self.site().name).rfind(|backup| backup.id == wanted.id)
            else {
                self.back_up();
                return;
            };
            wanted = older.clone();
        }
        self.ledger.acknowledged.remove(self.site().name);
        for kind in ["StatefulSet", "PersistentVolumeClaim"] {
            for (key, _) in self
                .site()
                .objects(&format!("{kind}/plant/db"))
                .into_iter()
                .chain(self.site().objects(&format!("{kind}/plant/data-db")))
            {
                self.run(&format!("sandbox delete {key}"));
            }
        }
        let settings = &mut self.sites[self.at].settings;
        (settings.restores, settings.restore_at) = (true, None);
        let kill_at = kill_at.map(|phase| match phase {
            RestorePhase::Load => "restore all databases",
            RestorePhase::Compare => "compare the restored",
        });
        let mut ended = self.run_until(APPLY, kill_at);
        if ended.code.is_none() {
            ended = self.run(APPLY);
        }
        if is_damaged && ended.code != Some(0) {
            let service = self.site().objects("Service/plant/db").remove(0).1;
            let is_closed = service["spec"]["selector"].to_string().contains("restored");
            self.ledger.require(
                is_closed,
                "21: clients can reach an unfinished restore",
                &ended.text,
            );
            self.sites[self.at].settings.restore_at = Some(wanted.id.clone());
            ended = self.run(&format!("{APPLY} --consent cluster.db.restart-restore"));
        }
        let holds = ended.code == Some(0) && self.site().rows() == wanted.rows;
        self.ledger.require(
            holds,
            "21: a requested restore has not brought back the rows",
            &ended.text,
        );
        self.sites[self.at].settings.restores = false;
        self.run(APPLY);
        self.ledger.acknowledged.insert(self.site().name, self.site().rows());
        self.refill();
        // The backups of the earlier cluster are no longer subject to retention.
        self.back_up();
        self.follow_advice();
    }

    fn lose_repository(&mut self) {
        self.repository = json!({});
        self.ledger.backups.clear();
        for at in 0..2 {
            self.at = at;
            self.now_ms += HOUR_MS;
            self.run_on_schedule();
            self.needs_attention("23: `status` ignores a lost repository", "disappeared");
            self.follow_advice();
        }
    }

    fn fail_member(&mut self, member: usize) {
        assert_eq!(self.run(&format!("sandbox fail Pod/plant/db-data-{member}")).code, Some(0));
        self.now_ms += 120_000;
        let ended = self.run(BACKUP);
        self.ledger.require(
            ended.code == Some(0),
            "24: one failed member stopped the backups",
            &ended.text,
        );
        self.run("sandbox recover");
        self.back_up();
        self.run("repair stack.toml --auto-approve");
    }

    /// One scheduled run has a clock that is more than a year ahead.
    fn jump_clock(&mut self) {
        self.skew_ms = 400 * 24 * HOUR_MS;
        self.run_on_schedule();
        self.skew_ms = 0;
        self.now_ms += HOUR_MS;
        self.site().edit(|sandbox| sandbox["clock_ms"] = json!(self.now_ms));
        self.run_on_schedule();
        self.needs_attention("23: `status` ignores a backup in the future", "clock");
        self.follow_advice();
    }

    /// A copy of the namespace runs its CronJob on a different Kubernetes cluster.
    fn copy_namespace(&mut self) {
        let copy = self.site().duplicate("copy");
        copy.edit(|sandbox| {
            let uid = &mut sandbox["objects"]["Namespace/plant"]["value"]["metadata"]["uid"];
            *uid = json!(format!("{uid}-{}", self.ledger.log.len()));
        });
        self.sites.push(copy);
        self.at = 2;
        for _ in 0..2 {
            self.now_ms += HOUR_MS;
            self.run_on_schedule();
        }
        self.sites.pop();
        self.ledger
            .backups
            .iter_mut()
            .filter(|backup| backup.site == "copy")
            .for_each(|backup| backup.site = "old copy");
    }

    fn kill_drill(&mut self) {
        self.back_up();
        self.run_until(DRILL, Some("restore all databases"));
        // A large sandbox is saved at intervals, so a kill can undo the last steps.
        if self.site().objects("StatefulSet/plant/drill-").is_empty() {
            return;
        }
        let host = |site: &Site| {
            Vec::from_iter(
                site.objects("Job/")
                    .into_iter()
                    .map(|(_, job)| job["spec"]["template"]["spec"]["hostname"].clone()),
            )
        };
        let other = self.sites[1 - self.at].duplicate("");
        other.edit(|sandbox| sandbox["backups"]["repositories"] = self.repository.clone());
        other.run(DRILL, Some("restore all databases"));
        let holds = host(self.site()).iter().all(|name| !host(&other).contains(name));
        self.ledger.require(holds, "20: two sites run restic under one host name", "");
        // Any command that writes lets the sandbox catch up with its clock.
        for _ in 0..2 {
            self.now_ms += HOUR_MS;
            self.run("backups stack.toml");
        }
        self.needs_attention("22: `status` ignores the copy of a killed drill", "drill");
        self.follow_advice();
    }

    /// The restore of a time range is killed. Clients write to its database, and the user repeats the command.
    fn interrupt_restore(&mut self) {
        self.back_up();
        let name = format!("part{}", self.ledger.log.len());
        let line = format!(
            "restore stack.toml db --database load1 --as {name} --to 2025-06-01 --auto-approve"
        );
        let ended = self.run_until(&line, Some("compare the restored"));
        let is_named =
            self.ledger.of_site(self.site().name).any(|backup| ended.text.contains(&backup.id));
        self.ledger.require(is_named, "20: the plan does not name its backup", &ended.text);
        if !self.site().rows().iter().any(|series| series.starts_with(&name)) {
            return;
        }
        self.now_ms += 30 * HOUR_MS;
        self.write(&name);
        self.run(&line);
        let ended = self.run(&format!(
            "{line} --consent cluster.db.database.{name}.restart-restore --consent backup.nightly"
        ));
        self.ledger.require(ended.code == Some(0), "21: a restore cannot start over", &ended.text);
    }

    fn overwrite(&mut self) {
        self.back_up();
        let own = self.at;
        self.at = 1 - own;
        self.back_up();
        self.at = own;
        let consents = "--consent cluster.db.database.load1.overwrite --consent backup.nightly";
        self.run(&format!("restore stack.toml db --database load1 {consents} --auto-approve"));
    }
}
