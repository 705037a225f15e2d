//! Checks the database settings that a stack passes through to the engine. Rejects settings that
//! tsinfra manages itself, and names or values that cannot be written to the engine's
//! configuration.

use std::collections::BTreeMap;

use db_engine::drivers::driver;
use db_engine::engine::InvalidSetting;
use db_engine::secret::SecretKey;
use db_engine::statement::HIDDEN;
use tsinfra_model::stack::{Cluster, Stack};

use super::known_settings::KnownSettings;
use crate::diagnostics::{StackError, quoted};
use crate::findings::ErrorLog;
use crate::syntax::timezone;

/// The maximum length of a database setting's value, in bytes. All of a pod's settings must fit in
/// its manifest.
const VALUE_BYTES_MAX: usize = 4096;

pub(super) fn check(stack: &Stack, findings: &ErrorLog) {
    let mut by_engine = BTreeMap::new();
    for cluster in stack.clusters.values() {
        let engine = cluster.engine.as_str();
        if !findings.is_valid(&["cluster", &cluster.name, "engine"]) {
            continue;
        }
        let known = by_engine
            .entry(cluster.engine)
            .or_insert_with(|| KnownSettings::for_engine(driver(cluster.engine)));
        check_migration_speed(cluster, findings);
        check_durability(cluster, findings);
        check_certificates(cluster, findings);
        check_commands(cluster, findings);
        let path = ["cluster", &cluster.name, engine, "settings"];
        check_settings(cluster, known, &cluster.settings, &path, findings);
        check_types(cluster, &cluster.settings, &path, findings);
        check_secrets(cluster, known, &cluster.secret_settings, &path, findings);
        for pool in cluster.pools.values() {
            let path = ["cluster", &cluster.name, "pool", &pool.name, "settings"];
            let has_settings = !pool.settings.is_empty() || !pool.secret_settings.is_empty();
            if driver(cluster.engine).info().has_only_global_settings && has_settings {
                let message =
                    format!("{} settings apply to the whole cluster", cluster.engine.title());
                let error = StackError::new(message)
                    .label(findings.key_span(&path), "cannot be set per pool")
                    .help(format!("move them to `[cluster.{}.{engine}.settings]`", cluster.name));
                findings.report_conflict(error);
                check_values(&pool.settings, &path, findings);
                continue;
            }
            check_settings(cluster, known, &pool.settings, &path, findings);
            check_types(cluster, &pool.settings, &path, findings);
            check_secrets(cluster, known, &pool.secret_settings, &path, findings);
        }
    }
}

/// Rejects options that cannot work if tsinfra runs SQL through the database's CLI inside a pod.
/// `connect` bypasses the pods, and TLS is rejected because it is unknown how the CLI presents a
/// certificate.
fn check_commands(cluster: &Cluster, findings: &ErrorLog) {
    let (engine, title) = (driver(cluster.engine), cluster.engine.title());
    let engine_path = ["cluster", &cluster.name, cluster.engine.as_str()];
    if let Some(key) = engine.info().insecure_key.filter(|_| !engine.info().supports_certificates)
        && !cluster.is_insecure
    {
        let error =
            StackError::new(format!("tsinfra does not support TLS certificates for {title}"))
                .label(findings.key_span(&engine_path), "certificates are enabled")
                .help(format!("set `{key} = true`, or choose a different dialect"));
        findings.report_conflict(error);
    }
    if engine.info().runs_commands && cluster.url.is_some() {
        let url = ["cluster", &cluster.name, "connect"];
        let error = StackError::new(format!(
            "`connect` is not supported for {title}: tsinfra runs commands inside its pods"
        ))
        .label(findings.key_span(&url), "not supported")
        .help("remove `connect`");
        findings.report_conflict(error);
    }
}

/// Rejects `credentials` if the database has no authentication, or if tsinfra cannot set its
/// password.
fn check_certificates(cluster: &Cluster, findings: &ErrorLog) {
    let has_password =
        !cluster.is_insecure && driver(cluster.engine).set_password(HIDDEN).is_some();
    if has_password || cluster.credentials.is_none() {
        return;
    }
    let credentials_path = ["cluster", &cluster.name, "credentials"];
    let (message, label) = if cluster.is_insecure {
        (
            "`credentials` has no effect: without certificates, the database does not check \
             passwords",
            "would not protect the database",
        )
    } else {
        (
            "`credentials` has no effect: in this dialect, `root` logs in only with a client \
             certificate",
            "not used",
        )
    };
    let error = StackError::new(message)
        .label(findings.key_span(&credentials_path), label)
        .help("remove `credentials`");
    findings.report_conflict(error);
}

/// Rejects `durability` if the engine does not support that key, or if a database setting
/// contradicts its value.
fn check_durability(cluster: &Cluster, findings: &ErrorLog) {
    let Some(declared) = cluster.durability else { return };
    let path = ["cluster", &cluster.name, "durability"];
    let info = driver(cluster.engine).info();
    if let Some((engine, name)) = info.replication.zip(info.durability_setting) {
        let tables = std::iter::once(&cluster.settings)
            .chain(cluster.pools.values().map(|pool| &pool.settings));
        let mut values = tables.filter_map(|settings| settings.get(name));
        if let Some(value) = values.find(|value| engine.durability(&|_| Some(value)) != declared) {
            let message = format!(
                "`durability = \"{}\"` conflicts with the setting `{name}`, which is {}",
                declared.as_str(),
                quoted(value)
            );
            let error =
                StackError::new(message).label(findings.key_span(&path), "would have no effect");
            findings.report_conflict(error.help(format!("remove `{name}` from the settings")));
        }
    }
    if info.durabilities.is_empty() {
        let error =
            StackError::new(format!("engine `{}` does not support `durability`", cluster.engine))
                .label(findings.key_span(&path), "not supported")
                .help("remove the key");
        findings.report_conflict(error);
    } else if !info.durabilities.contains(&declared) {
        let message = format!(
            "{} can lose acknowledged rows in a power failure, even with its sync settings",
            cluster.engine.title()
        );
        let error = StackError::new(message)
            .label(findings.value_span(&path), "cannot be guaranteed")
            .help("set `durability = \"async\"`, and give the members independent power supplies");
        findings.report_conflict(error);
    }
}

/// Rejects `migration_speed` if the engine cannot limit migrations.
fn check_migration_speed(cluster: &Cluster, findings: &ErrorLog) {
    let is_supported = driver(cluster.engine).limit_migration(&cluster.settings, None).is_some();
    if cluster.migration_speed.is_some() && !is_supported {
        let path = ["cluster", &cluster.name, "migration_speed"];
        let words = driver(cluster.engine).info().terms;
        let error = StackError::new(format!(
            "engine `{}` does not support `migration_speed`",
            cluster.engine
        ))
        .label(findings.key_span(&path), "not supported")
        .help(format!("remove the key. Each {} migrates at full speed", words.group));
        findings.report_conflict(error);
    }
}

/// Checks the names of settings that come from Secrets. Rejects a Secret for any setting whose
/// value `plan` must read.
fn check_secrets(
    cluster: &Cluster,
    known: &KnownSettings,
    secrets: &BTreeMap<String, SecretKey>,
    path: &[&str],
    findings: &ErrorLog,
) {
    let engine = driver(cluster.engine);
    let mut others = BTreeMap::new();
    for (name, secret) in secrets {
        let fixed = engine.info().fixed_settings.iter().map(|setting| setting.name.as_str());
        let durability = engine.info().durability_setting;
        let mut needed = fixed.chain(durability).chain(engine.info().region_limit_setting);
        let value = secret.to_string();
        if needed.any(|setting| setting.eq_ignore_ascii_case(name))
            || engine.check_setting_value(name, &value).is_err()
        {
            let path = [path, &[name]].concat();
            let error =
                StackError::new(format!("setting {} cannot come from a Secret", quoted(name)))
                    .label(findings.key_span(&path), "`plan` must check this value")
                    .help("set the value directly in the stack");
            findings.report_conflict(error);
        } else {
            others.insert(name.clone(), value);
        }
    }
    check_settings(cluster, known, &others, path, findings);
}

fn check_settings(
    cluster: &Cluster,
    known: &KnownSettings,
    settings: &BTreeMap<String, String>,
    path: &[&str],
    findings: &ErrorLog,
) {
    let reserved = driver(cluster.engine).info().reserved_settings;
    for (name, value) in settings {
        let mut path = path.to_vec();
        path.push(name);
        let managed = reserved.iter().find(|(word, _)| word.eq_ignore_ascii_case(name));
        if name == "TZ" {
            let error = StackError::new("`TZ` is an environment variable, not a database setting")
                .label(findings.key_span(&path), "not a setting")
                .help(format!(
                    "remove `TZ`, and set `timezone` in `[cluster.{}]` instead",
                    cluster.name
                ));
            findings.report_conflict(error);
        } else if let Some((word, fix)) = managed {
            let error = StackError::new(format!("setting `{word}` is managed by tsinfra"))
                .label(findings.key_span(&path), "reserved")
                .help(format!("remove this setting; {fix}"));
            findings.report_conflict(error);
        } else if let Some(suggestion) = known.suggest(name) {
            let error = StackError::new(format!("unknown setting {}", quoted(name)))
                .label(findings.key_span(&path), "unknown setting")
                .help(format!("did you mean `{suggestion}`?"));
            findings.report_conflict(error);
        } else if let Err(InvalidSetting { help }) = driver(cluster.engine).check_setting_name(name)
        {
            let error = StackError::new(format!("invalid setting name {}", quoted(name)))
                .label(findings.key_span(&path), "cannot be passed to the database")
                .help(help);
            findings.report_conflict(error);
        }
        if !findings.is_valid(&path) {
            continue;
        }
        let invalid = driver(cluster.engine).check_setting_value(name, value).err();
        let help = invalid.map(|InvalidSetting { help }| help.to_string());
        if let Some(help) = help.or_else(|| timezone::check_setting(name, value)) {
            report_invalid_value(name, value, help, &path, findings);
        }
    }
    check_values(settings, path, findings);
}

/// Rejects values that the database cannot parse, or that are out of its range.
fn check_types(
    cluster: &Cluster,
    settings: &BTreeMap<String, String>,
    path: &[&str],
    findings: &ErrorLog,
) {
    for (name, value) in settings {
        let path = [path, &[name]].concat();
        let engine = driver(cluster.engine);
        // `check_settings` has already reported such a value.
        if !findings.is_valid(&path) || engine.check_setting_value(name, value).is_err() {
            continue;
        }

        if let Err(InvalidSetting { help }) =
            engine.check_setting_type(&cluster.version, name, value)
        {
            report_invalid_value(name, value, help.to_string(), &path, findings);
        }
    }
}

fn report_invalid_value(name: &str, value: &str, help: String, path: &[&str], findings: &ErrorLog) {
    let error = StackError::new(format!("invalid value {} for `{name}`", quoted(value)))
        .label(findings.value_span(path), "invalid value")
        .help(help);
    findings.report_conflict(error);
}

/// Rejects setting values that are too long or contain newlines or other control characters,
/// regardless of the engine.
fn check_values(settings: &BTreeMap<String, String>, path: &[&str], findings: &ErrorLog) {
    for (name, value) in settings {
        let mut path = path.to_vec();
        path.push(name);
        if !findings.is_valid(&path) {
            continue;
        }
        if let Some(reason) = invalid_value_reason(value) {
            let error = StackError::new(format!("the value of setting {} {reason}", quoted(name)))
                .label(findings.value_span(&path), "cannot be passed to the database")
                .help("use a value that fits on one line of the database's configuration");
            findings.report_conflict(error);
        }
    }
}

fn invalid_value_reason(value: &str) -> Option<&'static str> {
    if value.chars().any(|c| matches!(c, '\n' | '\r')) {
        return Some("contains a newline");
    }
    if value.chars().any(char::is_control) {
        return Some("contains control characters");
    }
    (value.len() > VALUE_BYTES_MAX).then_some("is longer than 4096 bytes")
}

/// Rejects `metrics` if a setting prevents Prometheus from scraping the members.
pub(super) fn check_metrics(stack: &Stack, findings: &ErrorLog) {
    for cluster in stack.clusters.values().filter(|cluster| cluster.metrics.is_some()) {
        let Some(why) = cluster.pools.values().find_map(|pool| cluster.exporter(pool).err()) else {
            continue;
        };
        let span = findings.key_span(&["cluster", &cluster.name, "metrics"]);
        let error = StackError::new(format!("`metrics` cannot work, because {}", why.reason));
        findings.report_conflict(error.label(span, "conflicts with a setting").help(why.help));
    }
}
