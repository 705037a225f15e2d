//! Parses `[unattended]`.

use tsinfra_model::stack::schedule::MaintenanceWindow;
use tsinfra_model::stack::unattended::{Repair, Unattended};

use super::cluster::{image, read_secret};
use super::timezone::read_zone;
use crate::findings::ErrorLog;
use crate::keys::unattended as keys;
use crate::reader::{TomlTable, Value};

pub(super) fn read(value: &Value<'_>, findings: &mut ErrorLog) -> Unattended {
    let mut unattended =
        Unattended { every_seconds: 600, replace_after_seconds: 3600, ..Unattended::default() };
    let Some(table) = TomlTable::from_value(value, &keys::KEYS, findings) else {
        return unattended;
    };
    let example = concat!("`image = \"REGISTRY/tsinfra:", env!("CARGO_PKG_VERSION"), "\"`");
    let name = table.require("image", example, findings);
    let help = format!("use an image with a tag, such as {example}. A digest can follow the tag");
    unattended.image =
        name.and_then(|it| it.validated_text("image", image, &help, findings)).unwrap_or_default();
    if let Some(list) = table.require("allow", "`allow = [\"restore-objects\"]`", findings) {
        let (words, items) = (Repair::ALL.map(|it| (it.as_str(), it)), list.list(findings));
        let allowed: Vec<Repair> =
            items.iter().filter_map(|it| it.keyword("kind of work", &words, findings)).collect();
        if allowed.len() < items.len() {
            findings.mark_invalid(list.path());
        }
        unattended.allow.extend(allowed);
    }
    if let Some(value) = table.get("every", findings)
        && let Some(seconds) = value.seconds(findings)
    {
        unattended.every_seconds = seconds;
        if unattended.schedule().is_none() {
            let help = "use whole minutes that divide an hour, such as `10m`, or whole hours that divide a day, such as `6h`";
            value.report_invalid(
                "a CronJob cannot run at this interval",
                "uneven interval",
                help,
                findings,
            );
        }
    }
    unattended.window = table.get("window", findings).and_then(|it| read_window(&it, findings));
    let timezone = table.get("timezone", findings).and_then(|it| read_zone(&it, findings));
    let timezone = timezone.or_else(|| Some(unattended.window.as_ref()?.timezone.clone()));
    unattended.timezone = timezone.unwrap_or_else(|| "UTC".to_owned());
    unattended.notify_secret = table.get("notify", findings).and_then(|value| {
        let table = TomlTable::from_value(&value, &keys::NOTIFY_KEYS, findings)?;
        read_secret(&table.require("secret", "`secret = \"oncall-webhook\"`", findings)?, findings)
    });
    if let Some(seconds) = table.get("replace_after", findings).and_then(|it| it.seconds(findings))
    {
        unattended.replace_after_seconds = seconds;
    }
    if let Some(list) = table.get("pull_secrets", findings) {
        unattended.pull_secrets =
            list.list(findings).iter().filter_map(|it| read_secret(it, findings)).collect();
    }
    unattended
}

fn read_window(value: &Value<'_>, findings: &mut ErrorLog) -> Option<MaintenanceWindow> {
    let table = TomlTable::from_value(value, &keys::WINDOW_KEYS, findings)?;
    let words: Vec<(&str, usize)> = MaintenanceWindow::DAYS.into_iter().zip(0..).collect();
    let mut days = (0..words.len()).collect();
    if let Some(list) = table.get("days", findings) {
        let items = list.list(findings);
        days = items.iter().filter_map(|it| it.keyword("day", &words, findings)).collect();
        if items.is_empty() && findings.is_valid(&["unattended", "window", "days"]) {
            let help = "list at least one day, or remove `days` to open the window every day";
            list.report_invalid("the window never opens", "no days", help, findings);
        }
    }
    let [from, to] =
        [("from", "`from = \"02:00\"`"), ("to", "`to = \"06:00\"`")].map(|(key, example)| {
            let is_valid = |text: &str| MaintenanceWindow::parse_time(text).map(drop);
            let value = table.require(key, example, findings)?;
            let text = value.validated_text(
                "time",
                is_valid,
                "use the 24-hour clock, such as `22:30`",
                findings,
            )?;
            MaintenanceWindow::parse_time(&text).ok()
        });
    let timezone =
        read_zone(&table.require("timezone", "`timezone = \"UTC\"`", findings)?, findings)?;
    let window = MaintenanceWindow { days, from: from?, to: to?, timezone };
    if window.is_empty() {
        let help = "for whole days, set `from = \"00:00\"` and `to = \"24:00\"`";
        value.report_invalid(
            "the window starts and ends at the same time",
            "empty window",
            help,
            findings,
        );
    }
    Some(window)
}
