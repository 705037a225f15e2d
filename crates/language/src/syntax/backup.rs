//! Parses `[backup.NAME]` and `[cluster.NAME.restore]`.

use std::collections::BTreeMap;

use tsinfra_model::stack::Stack;
use tsinfra_model::stack::addresses::ResourceAddress;
use tsinfra_model::stack::backup::{
    BackupSpec, RESTIC_IMAGE, Repository, RestoreSource, Retention,
};
use tsinfra_model::stack::schedule::CronSchedule;

use super::cluster::{IMAGE_HELP, image, read_secret};
use super::storage;
use crate::findings::ErrorLog;
use crate::keys::backup as keys;
use crate::names;
use crate::reader::{TomlTable, Value};

const SCHEMES: [&str; 6] = ["s3:", "gs:", "azure:", "rest:", "b2:", "swift:"];
const LOCATION_HELP: &str = "use restic's notation, such as `s3:https://HOST/BUCKET/PATH`, `gs:BUCKET:/PATH` or `azure:CONTAINER:/PATH`. \
     For a PVC, use `{ claim = \"NAME\" }`";
const ID_HELP: &str = "use `latest`, or an ID that `tsinfra backups` lists";

pub(super) fn read(name: String, value: &Value<'_>, findings: &mut ErrorLog) -> BackupSpec {
    let mut backup = BackupSpec { name, ..BackupSpec::default() };
    let Some(table) = TomlTable::from_value(value, &keys::KEYS, findings) else {
        return backup;
    };
    let cluster = table.require("cluster", "`cluster = \"history\"`", findings);
    let cluster = cluster.and_then(|it| it.text(findings)).unwrap_or_default();
    backup.cluster = match cluster.parse() {
        Ok(ResourceAddress::Cluster(name)) => name,
        _ => cluster,
    };
    backup.repository = read_repository(&table, findings);
    if let Some(value) = table.get("keep", findings) {
        backup.keep = read_retention(&value, findings);
        if backup.keep == Retention::default()
            && findings.is_valid(&["backup", &backup.name, "keep"])
        {
            let help = "set a rule such as `last = 7`, or remove `keep` to keep every backup";
            value.report_invalid("`keep` keeps no backup", "no rule above 0", help, findings);
        }
    }
    backup.max_age_seconds = table.get("max_age", findings).and_then(|it| it.seconds(findings));
    let before = table.get("before_risky_steps", findings).and_then(|it| it.boolean(findings));
    backup.before_risky_steps = before == Some(true);
    backup.drill_path =
        table.get("drill_path", findings).and_then(|it| storage::read_path(&it, findings));
    [backup.schedule, backup.drill] = ["schedule", "drill"].map(|key| {
        let help = "use minute, hour, day of the month, month and day of the week, such as `0 2 * * *` for 02:00 every day";
        let is_valid = |text: &str| text.parse::<CronSchedule>().map(drop);
        table.get(key, findings)?.validated_text("cron expression", is_valid, help, findings)?.parse().ok()
    });
    backup
}

fn read_retention(value: &Value<'_>, findings: &mut ErrorLog) -> Retention {
    let Some(table) = TomlTable::from_value(value, &keys::KEEP_KEYS, findings) else {
        return Retention::default();
    };
    let [last, hourly, daily, weekly, monthly, yearly] = keys::KEEP_KEYS.map(|key| {
        let help = "use the number of backups to keep";
        let count = table
            .get(key.name, findings)
            .and_then(|it| it.number(0..=keys::KEEP_MAX, help, findings));
        count.and_then(|it| u32::try_from(it).ok()).unwrap_or_default()
    });
    Retention { last, hourly, daily, weekly, monthly, yearly }
}

fn read_repository(table: &TomlTable<'_>, findings: &mut ErrorLog) -> Repository {
    let mut repository = Repository { image: RESTIC_IMAGE.to_owned(), ..Repository::default() };
    match table.require("repository", "`repository = \"s3:https://HOST/BUCKET\"`", findings) {
        // The other errors quote the value.
        Some(value) if value.is_text() && value.text(findings).is_some_and(|it| has_login(&it)) => {
            let help = "remove the user and the password from the URL, and add them to the Secret";
            value.report_invalid(
                "the repository's URL contains credentials",
                "invalid value",
                help,
                findings,
            );
        }
        Some(value) if value.is_text() => {
            let text = value.validated_text("repository", location, LOCATION_HELP, findings);
            repository.location = text.unwrap_or_default();
        }
        Some(value) => {
            let table = TomlTable::from_value(&value, &keys::CLAIM_KEYS, findings);
            let claim = table.and_then(|it| it.require("claim", "`claim = \"backups\"`", findings));
            let (rule, help) = (names::subdomain, names::SUBDOMAIN_HELP);
            repository.claim =
                claim.and_then(|it| it.validated_text("PVC name", rule, help, findings));
            repository.location = format!("{}/restic", Repository::CLAIM_MOUNT);
        }
        None => {}
    }
    let secret = table.require(
        "secret",
        "`secret = \"NAME\"`, the name of a Secret with the key `RESTIC_PASSWORD`",
        findings,
    );
    repository.secret = secret.and_then(|it| read_secret(&it, findings)).unwrap_or_default();
    if let Some(value) = table.get("options", findings) {
        repository.options = read_options(&value, findings);
    }
    let custom = table.get("image", findings);
    let custom = custom.and_then(|it| it.validated_text("image", image, IMAGE_HELP, findings));
    Repository { image: custom.unwrap_or(repository.image), ..repository }
}

fn has_login(location: &str) -> bool {
    let host = location.split_once("://").and_then(|(_, rest)| rest.split('/').next());
    host.is_some_and(|it| it.contains('@'))
}

fn location(text: &str) -> Result<(), String> {
    names::printable(text)?;
    match SCHEMES.iter().find_map(|scheme| text.strip_prefix(scheme)) {
        None | Some("") => Err("it names no supported store".to_owned()),
        Some(rest) if rest.starts_with("//") => {
            Err("the store's host must follow `s3:`, as in `s3:s3.amazonaws.com/BUCKET`".to_owned())
        }
        Some(_) => Ok(()),
    }
}

fn read_options(value: &Value<'_>, findings: &mut ErrorLog) -> BTreeMap<String, String> {
    let options = value.string_map(findings);
    if options.iter().any(|(name, value)| {
        name.is_empty() || [name, value].iter().any(|it| it.contains(char::is_whitespace))
    }) {
        let help = "use options such as `\"s3.region\" = \"oss-cn-hangzhou\"`";
        value.report_invalid(
            "an option is empty or contains a space",
            "invalid option",
            help,
            findings,
        );
    }
    options
}

/// Reads a cluster's `restore` key. The stack must already have its name and its backups.
pub(super) fn read_restore(
    value: &Value<'_>,
    stack: &Stack,
    findings: &mut ErrorLog,
) -> Option<RestoreSource> {
    let table = TomlTable::from_value(value, &keys::RESTORE_KEYS, findings)?;
    let id = table
        .get("at", findings)
        .and_then(|it| it.validated_text("backup ID", names::dns_label, ID_HELP, findings));
    let id = id.filter(|it| it != "latest");
    let Some(from) = table.get("from", findings) else {
        return Some(RestoreSource {
            repository: read_repository(&table, findings),
            made_by: None,
            id,
        });
    };
    if let Some(key) =
        ["repository", "secret", "options", "image"].into_iter().find(|it| table.has(it))
    {
        let help = format!("remove `{key}` to use the backup's repository, or remove `from`");
        from.report_invalid(format!("`from` conflicts with `{key}`"), "conflict", &help, findings);
    }
    let address = from.text(findings)?;
    let backup = stack.backups.get(address.trim_start_matches("backup."));
    if backup.is_none() && findings.is_reachable(&["backup"]) {
        let known: Vec<String> =
            stack.backups.values().map(|it| format!("`{}`", it.address())).collect();
        let help = if known.is_empty() {
            "declare the backup, or set `repository` and `secret` instead of `from`".to_owned()
        } else {
            format!("the stack declares {}", known.join(", "))
        };
        from.report_invalid(
            "`from` names no backup of this stack",
            "unknown backup",
            &help,
            findings,
        );
    }
    Some(backup?.source(&stack.name, id))
}
