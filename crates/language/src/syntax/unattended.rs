//! Parses `[unattended]`.

use std::collections::BTreeSet;

use tsinfra_model::stack::schedule::MaintenanceWindow;
use tsinfra_model::stack::unattended::{Repair, Unattended};

use super::image;
use super::timezone::read_zone;
use crate::keys::unattended::IMAGE_EXAMPLE;
use crate::names::TextFormat;
use crate::reader::{TomlTable, Value};

pub(super) fn read(table: &TomlTable<'_>) -> Unattended {
    let help = &format!(
        "use an image with a tag, such as `image = {IMAGE_EXAMPLE}`. A digest can follow the tag"
    );
    let window = table.read("window", read_window);
    let timezone = table.read("timezone", read_zone);
    let timezone = timezone.or_else(|| Some(window.as_ref()?.timezone.clone()));
    let unattended = Unattended {
        image: table
            .text("image", "image", TextFormat { help, ..image::REFERENCE })
            .unwrap_or_default(),
        allow: table.read("allow", read_allowed),
        every_seconds: table.seconds_or_default("every"),
        window,
        timezone: timezone.unwrap_or_else(|| "UTC".to_owned()),
        notify_secret: table.table("notify").read("secret", Value::secret_name),
        replace_after_seconds: table.seconds_or_default("replace_after"),
        pull_secrets: table
            .read("pull_secrets", Value::list)
            .iter()
            .filter_map(Value::secret_name)
            .collect(),
        original: None,
    };
    if let Some(every) = table.get("every").filter(|_| unattended.schedule().is_none()) {
        let help = "use whole minutes that divide an hour, such as `10m`, or whole hours that \
                    divide a day, such as `6h`";
        every.report_invalid("a CronJob cannot run at this interval", "uneven interval", help);
    }
    unattended
}

fn read_allowed(list: &Value<'_>) -> BTreeSet<Repair> {
    let (words, items) = (Repair::ALL.map(|repair| (repair.as_str(), repair)), list.list());
    let allowed =
        Vec::from_iter(items.iter().filter_map(|item| item.keyword("kind of work", &words)));
    if allowed.len() < items.len() {
        list.findings().mark_invalid(list.path());
    }
    allowed.into_iter().collect()
}

fn read_window(value: &Value<'_>) -> Option<MaintenanceWindow> {
    let table = value.table()?;
    let mut days = (0..MaintenanceWindow::DAYS.len()).collect();
    if let Some(list) = table.get("days") {
        let items = list.list();
        let help = "use days or ranges, such as `days = [\"mon-fri\", \"Sunday\"]`";
        let parse =
            |item: &Value<'_>| item.parse_scalar("day", MaintenanceWindow::parse_days, help);
        days = items.iter().filter_map(parse).flatten().collect();
        if items.is_empty() && list.is_valid() {
            let help = "list at least one day, or remove `days` to open the window every day";
            list.report_invalid("the window never opens", "no days", help);
        }
    }
    let help = "use the 24-hour clock, such as `22:30`";
    let [from, to] = ["from", "to"]
        .map(|key| table.get(key)?.parse_text("time", MaintenanceWindow::parse_time, help));
    let timezone = table.read("timezone", read_zone)?;
    let window = MaintenanceWindow { days, from: from?, to: to?, timezone };
    if window.is_empty() {
        let help = "for whole days, set `from = \"00:00\"` and `to = \"24:00\"`";
        value.report_invalid("the window starts and ends at the same time", "empty window", help);
    }
    Some(window)
}
