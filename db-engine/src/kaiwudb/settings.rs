//! KaiwuDB cluster settings (`SET CLUSTER SETTING`), which apply to all nodes without a restart.
//!
//! KaiwuDB normalizes values for display: `30m` becomes `30m0s`, and `1536MB` becomes `1.4 GiB`.
//! The stack's values are normalized in the same way before they are compared.

use std::collections::BTreeMap;

use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{EngineSettings, InvalidSetting, Topology, Unsupported};
use crate::kaiwudb::Kaiwudb;
use crate::secret::looks_secret;
use crate::statement::{HIDDEN, Statement};

impl EngineSettings for Kaiwudb {
    fn check_setting_name(&self, setting: &str) -> Result<(), InvalidSetting> {
        let fits = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '.' | '_');
        if setting.chars().all(fits) && setting.contains('.') {
            Ok(())
        } else {
            Err(InvalidSetting::new(
                "use a name that `SHOW ALL CLUSTER SETTINGS` lists, such as \
                 `server.time_until_store_dead`",
            ))
        }
    }

    fn setting_statement(&self, _version: &str, setting: &str) -> Option<String> {
        Some(statement_start(setting))
    }

    /// The manual names no other such setting (`en/db-operation/cluster-settings-config.md` in
    /// KWDB/docs).
    fn is_read_at_startup(&self, setting: &str) -> bool {
        setting == "ts.raftlog_combine_wal.enabled"
    }

    fn has_value(&self, current: &str, value: &str) -> bool {
        normalize(value, current).is_some_and(|normalized| normalized == current)
    }
}

fn statement_start(setting: &str) -> String {
    format!("SET CLUSTER SETTING {setting} = ")
}

/// The changes that make the cluster's settings match the stack.
///
/// # Errors
/// [`Unsupported`] for each setting that this release lacks, or whose value has the wrong type.
pub fn pending_changes(
    title: &str,
    wanted: &BTreeMap<String, String>,
    topology: &Topology,
) -> Result<Vec<DatabaseChange>, Vec<Unsupported>> {
    let (mut changes, mut refused, unknown) = (Vec::new(), Vec::new(), String::new());
    // The database has not responded yet.
    if topology.settings.is_empty() {
        return Ok(changes);
    }
    for (name, value) in wanted {
        let current = topology.settings.get(name);
        // Before bootstrap the version is unknown, so any setting may exist.
        let Some(current) = current.or(topology.version.is_empty().then_some(&unknown)) else {
            refused.push(Unsupported::new(
                format!("{title} {} has no setting `{name}`", topology.version),
                "correct the name (see `SHOW ALL CLUSTER SETTINGS`), or remove the setting",
            ));
            continue;
        };
        let is_known = topology.settings.contains_key(name);
        let (sample, expected) = match name.as_str() {
            // The value is a string, even if it looks like a number.
            TIME_ZONE => ("UTC", Some(normalize_time_zone(value))),
            _ if is_known => (current.as_str(), normalize(value, current)),
            _ => (value.as_str(), Some(normalize_untyped(value))),
        };
        match expected {
            Some(normalized) if normalized.eq_ignore_ascii_case(current) => {}
            Some(normalized) => changes.push(set_change(name, value, current, sample, normalized)),
            None if looks_secret(name, value) => refused.push(Unsupported::new(
                format!("the value of setting `{name}` has the wrong type"),
                format!("use {}", describe_type(current)),
            )),
            None => refused.push(Unsupported::new(
                format!(
                    "invalid value `{value}` for setting `{name}`: wrong type (the current value \
                     is `{current}`)"
                ),
                format!("use {}", describe_type(current)),
            )),
        }
    }
    if refused.is_empty() { Ok(changes) } else { Err(refused) }
}

/// Warns about a level other than the default. KWDB 3.2.1 accepts any number (`TsWALLevel` in
/// `pkg/tse/tsengine.go`), and `WALMode` in `kwdbts2/engine/include/settings.h` has the levels.
pub(super) fn wal_level_warning(wanted: &BTreeMap<String, String>) -> Option<String> {
    const SETTING: &str = "ts.wal.wal_level";
    let level = wanted.get(SETTING)?.trim().parse::<i64>().ok()?;
    let problem = match level {
        0 => "switches off the write-ahead log, so a killed process can cause data loss",
        1 => "does not prevent data loss in a power failure, and a restarted node can ignore it",
        2 | 3 => return None,
        _ => "is not a valid level",
    };
    Some(format!("`{SETTING} = {level}` {problem}. To use the default level, set it to 2."))
}

/// The setting that sends usage statistics to the vendor. Bootstrap switches it on.
const TELEMETRY: &str = "diagnostics.reporting.enabled";

/// The change that switches telemetry off, unless the stack sets it.
pub(super) fn disable_telemetry(
    wanted: &BTreeMap<String, String>,
    topology: &Topology,
) -> Option<DatabaseChange> {
    let is_on = topology.settings.get(TELEMETRY).is_some_and(|value| value == "true");
    (is_on && !wanted.contains_key(TELEMETRY)).then(|| DatabaseChange {
        reason: "tsinfra switches off reports to the vendor unless the stack enables them"
            .to_owned(),
        ..set_change(TELEMETRY, "false", "true", "true", "false".to_owned())
    })
}

/// Describes the type of a setting, inferred from its current value.
fn describe_type(current: &str) -> &'static str {
    if current.parse::<bool>().is_ok() {
        "`true` or `false`"
    } else if current.parse::<f64>().is_ok() {
        "a number, such as `0.05`"
    } else if nanoseconds(current).is_some() {
        "a duration, such as `\"90s\"` or `\"1h30m\"`"
    } else {
        "a size, such as `\"64MiB\"`"
    }
}

/// The change that sets a setting from `current` to `value`. The value is quoted unless `sample` is
/// a number or a boolean.
fn set_change(
    name: &str,
    value: &str,
    current: &str,
    sample: &str,
    normalized: String,
) -> DatabaseChange {
    let is_plain = sample.parse::<f64>().is_ok() || sample.parse::<bool>().is_ok();
    let written =
        if is_plain { normalized.clone() } else { format!("'{}'", value.replace('\'', "''")) };
    let start = Statement::change(statement_start(name));
    let (statement, value, current) = if looks_secret(name, value) || looks_secret(name, current) {
        (start.sensitive(&written), HIDDEN, if current.is_empty() { current } else { HIDDEN })
    } else {
        (start.then(&written), value, current)
    };
    let (text, current) =
        (statement.redacted(), if current.is_empty() { "not set" } else { current });
    DatabaseChange {
        name: format!("setting/{name}"),
        title: format!("set `{name}` to {value} (currently {current}): `{text}`"),
        reason: "the stack sets a different value".to_owned(),
        member: None,
        statement: Some(statement),
        condition: DatabaseCondition::SettingApplied {
            setting: name.to_owned(),
            value: normalized,
        },
    }
}

/// Formats a setting's `value` as KaiwuDB displays it, inferring the type from `current`. `None` if
/// `value` has another type.
pub fn normalize(value: &str, current: &str) -> Option<String> {
    let value = value.trim();
    if current.parse::<bool>().is_ok() {
        let word = value.to_ascii_lowercase();
        return word.parse::<bool>().ok().map(|value| value.to_string());
    }
    if let Ok(number) = current.parse::<f64>() {
        let wanted: f64 = value.parse().ok()?;
        // KaiwuDB may format the same number differently.
        return Some(if wanted == number { current.to_owned() } else { wanted.to_string() });
    }
    if nanoseconds(current).is_some() {
        return nanoseconds(value).map(format_duration);
    }
    if bytes(current).is_some() {
        return bytes(value).map(format_size);
    }
    Some(value.to_owned())
}

const TIME_ZONE: &str = "cluster.connection.timezone";

/// Formats a time zone as `serverTimezoneFormat` in `pkg/sql/vars.go` does: `8` becomes `+08:00`.
fn normalize_time_zone(value: &str) -> String {
    match value.parse::<f64>() {
        Ok(hours) => {
            let sign = if hours < 0.0 { '-' } else { '+' };
            let minutes = (hours.abs().fract() * 60.0).trunc();
            format!("{sign}{:02}:{minutes:02}", hours.abs().trunc())
        }
        Err(_) if value.is_empty() => "UTC".to_owned(),
        Err(_) => value.to_owned(),
    }
}

/// [`normalize`] for a setting whose type is unknown before bootstrap. The type is inferred from
/// the value.
pub(super) fn normalize_untyped(value: &str) -> String {
    match value.parse::<f64>() {
        Ok(number) => number.to_string(),
        Err(_) => normalize(value, value).unwrap_or_else(|| value.to_owned()),
    }
}

const UNITS: [(&str, u128); 7] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
];

/// Parses a Go duration, such as `1h30m` or `0.5s`.
pub(super) fn nanoseconds(text: &str) -> Option<u128> {
    let (mut rest, mut sum) = (text, 0);
    while !rest.is_empty() {
        let number = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, tail) = rest.split_at(number);
        let unit = tail.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(unit);
        let (_, factor) = UNITS.into_iter().find(|(name, _)| *name == unit)?;
        let (integer, decimals) = number.split_once('.').unwrap_or((number, ""));
        let decimals = decimals.chars().take(9).collect::<String>();
        let scale = 10_u128.pow(u32::try_from(decimals.len()).ok()?);
        let digits: u128 = format!("{integer}{decimals}").parse().ok()?;
        sum += digits.checked_mul(factor)? / scale;
        rest = tail;
    }
    (!text.is_empty()).then_some(sum)
}

/// Formats a duration like Go's `Duration.String`.
fn format_duration(nanoseconds: u128) -> String {
    const SECOND: u128 = 1_000_000_000;
    let fraction = |unit: u128| {
        let (integer, decimals) = (nanoseconds % (60 * SECOND) / unit, nanoseconds % unit);
        let digits = format!("{decimals:0width$}", width = unit.ilog10() as usize);
        format!("{integer}.{digits}").trim_end_matches('0').trim_end_matches('.').to_owned()
    };
    match nanoseconds {
        0 => "0s".to_owned(),
        small if small < 1_000 => format!("{small}ns"),
        small if small < 1_000_000 => format!("{}µs", fraction(1_000)),
        small if small < SECOND => format!("{}ms", fraction(1_000_000)),
        _ => {
            let (hours, minutes) =
                (nanoseconds / (3600 * SECOND), nanoseconds / (60 * SECOND) % 60);
            let hours = if hours > 0 { format!("{hours}h") } else { String::new() };
            let has_minutes = !hours.is_empty() || minutes > 0;
            let minutes = if has_minutes { format!("{minutes}m") } else { String::new() };
            format!("{hours}{minutes}{}s", fraction(SECOND))
        }
    }
}

/// Parses a size with a binary or decimal unit.
fn bytes(text: &str) -> Option<u64> {
    let unit = text.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(text.len());
    let (number, unit) = text.split_at(unit);
    let unit = unit.to_ascii_lowercase();
    // Kubernetes quantities omit the `B`.
    let unit = unit.strip_suffix('b').unwrap_or(&unit);
    let (prefix, base) = match unit.strip_suffix('i') {
        Some(prefix) => (prefix, 1024_u64),
        None => (unit, 1000),
    };
    let power = ["", "k", "m", "g", "t", "p"].iter().position(|known| *known == prefix)?;
    let number: f64 = number.trim().parse().ok().filter(|number| *number >= 0.0)?;
    let factor = base.checked_pow(u32::try_from(power).ok()?)?;
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "KaiwuDB shows only two digits of the value"
    )]
    Some((number * factor as f64) as u64)
}

/// Formats a size like `humanizeutil.IBytes`, with one decimal below ten.
fn format_size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    if bytes < 10 {
        return format!("{bytes} B");
    }
    let power = (bytes.ilog2() / 10).min(5);
    #[expect(clippy::cast_precision_loss, reason = "only two digits are shown")]
    let number = (bytes as f64 / (1_u64 << (10 * power)) as f64 * 10.0 + 0.5).floor() / 10.0;
    let unit = UNITS[power as usize];
    if number < 10.0 { format!("{number:.1} {unit}") } else { format!("{number:.0} {unit}") }
}
