//! Parses the engine-specific tables `[cluster.NAME.ENGINE]` and `[cluster.NAME.database.NAME]`, whose keys each engine
//! defines.

mod options;

use db_engine::cluster::{DatabaseSpec, EngineKind, KaiwudbVariant};
use db_engine::drivers::driver;
use db_engine::engine::{CountKey, CountKind, DatabaseKeys, Unsupported};
use tsinfra_model::stack::Cluster;

use crate::findings::ErrorLog;
use crate::keys::engine::{
    DIALECT, {self as keys},
};
use crate::keys::pool::NODES_MAX;
use crate::names;
use crate::reader::{TomlTable, Value};
use crate::syntax::settings;

/// Reads which KaiwuDB variant (`dialect`) a cluster runs. Call this before reading other keys, which depend on the variant.
pub(super) fn read_dialect(table: &TomlTable<'_>, cluster: &mut Cluster, findings: &mut ErrorLog) {
    let dialects = driver(cluster.engine).info().dialects.iter();
    let engine_table = table.get(cluster.engine.as_str(), findings).filter(|_| dialects.len() > 0);
    let Some(value) = engine_table.and_then(|engine_table| engine_table.get(DIALECT, findings))
    else {
        return;
    };
    let words: Vec<(&str, KaiwudbVariant)> = dialects.map(|it| (it.as_str(), *it)).collect();
    // For an unknown value, continue with the closest match, so that later errors use its terms.
    let declared =
        value.keyword(DIALECT, &words, findings).or_else(|| value.nearest_keyword(&words));
    cluster.engine = declared.map_or(cluster.engine, EngineKind::Kaiwudb);
}

/// Reads the tables of the cluster's engine, and rejects those of other engines.
pub(super) fn read(table: &TomlTable<'_>, cluster: &mut Cluster, findings: &mut ErrorLog) {
    let engine = findings.is_valid(&["cluster", &cluster.name, "engine"]).then_some(cluster.engine);
    for engine in EngineKind::known_or_all(engine) {
        read_engine_table(table, cluster, engine, findings);
    }
    // Database keys depend on the engine. With the wrong engine, valid keys would be reported as errors.
    if let Some(engine) = engine {
        read_databases(table, cluster, (engine, driver(engine).info().database_keys), findings);
        reject_other_engines(table, engine, findings);
    }
}

/// Rejects the tables of other engines, and suggests what to write instead.
fn reject_other_engines(table: &TomlTable<'_>, engine: EngineKind, findings: &mut ErrorLog) {
    let mut reject = |key: &'static str, owner: EngineKind, help: String| {
        let Some(value) = table.get(key, findings) else { return };
        let message =
            format!("`{key}` applies to engine `{owner}`, but this cluster uses `{engine}`");
        value.report_invalid(message, "for a different engine", help, findings);
    };
    for other in EngineKind::ALL.into_iter().filter(|it| it.as_str() != engine.as_str()) {
        let help = format!("put engine-specific keys in the cluster's `{engine}` table");
        reject(other.as_str(), other, help);
    }
}

fn read_engine_table(
    table: &TomlTable<'_>,
    cluster: &mut Cluster,
    engine: EngineKind,
    findings: &mut ErrorLog,
) {
    let seed_pool_size = cluster.bootstrap_pool().map_or(0, |pool| pool.nodes);
    let counts = driver(engine).info().engine_counts;
    for count in counts {
        *count_field(cluster, count.kind) = (count.default)(seed_pool_size);
    }
    let insecure = driver(engine).info().insecure_key;
    let engine_table = table.get(engine.as_str(), findings);
    let Some(engine_table) =
        engine_table.and_then(|value| TomlTable::from_value(&value, &keys::keys(engine), findings))
    else {
        return;
    };
    for count in counts {
        let value = engine_table.get(count.key.name, findings);
        if let Some(number) = value.and_then(|value| read_count(&value, &count.key, findings)) {
            *count_field(cluster, count.kind) = number;
        }
    }
    if let Some(value) = insecure.and_then(|key| engine_table.get(key, findings)) {
        cluster.is_insecure = value.boolean(findings).unwrap_or(true);
    }
    if let Some(settings) = engine_table.get("settings", findings) {
        (cluster.settings, cluster.secret_settings) = settings::read(&settings, findings);
    }
}

/// Returns the `Cluster` field that stores the given count: schema replicas, data replicas or metadata quorum size.
fn count_field(cluster: &mut Cluster, kind: CountKind) -> &mut u32 {
    match kind {
        CountKind::SchemaReplicas => &mut cluster.schema_replication,
        CountKind::DataReplicas => &mut cluster.data_replication,
        CountKind::Voters => &mut cluster.voters,
    }
}

/// Reads a count, such as a replication factor. Reports an error if it is out of range, or is even but must be odd.
fn read_count(value: &Value<'_>, key: &CountKey, findings: &mut ErrorLog) -> Option<u32> {
    let max = key.max.unwrap_or(NODES_MAX);
    let number = value.number(i64::from(key.min)..=i64::from(max), key.range, findings)?;
    let number = u32::try_from(number).ok()?;
    if let Some((must_be, help)) = key.odd.filter(|_| number.is_multiple_of(2)) {
        value.report_invalid(
            format!("`{}` must be {must_be}", key.name),
            "even number",
            help,
            findings,
        );
    }
    Some(number)
}

fn read_databases(
    table: &TomlTable<'_>,
    cluster: &mut Cluster,
    (engine, keys): (EngineKind, &DatabaseKeys),
    findings: &mut ErrorLog,
) {
    let Some(databases) = table.get("database", findings) else { return };
    for (name, value) in databases.named_entries(findings) {
        let plain = || {
            let help = if keys.reserved_names.contains(&name.as_str()) {
                "choose a different name"
            } else {
                "use only `a-z`, `0-9` and `_`, and start with a letter"
            };
            validate_database_name(&name, engine, keys)
                .map_err(|reason| Unsupported::new(reason, help))
        };
        if let Err(Unsupported { reason, help }) =
            keys.check_path.and_then(|check| check(&name)).unwrap_or_else(plain)
        {
            let message = format!("invalid database name {}: {reason}", value.name());
            value.report_invalid(message, "invalid name", help, findings);
        } else if let Some(database) = read_database(&value, cluster, keys, findings) {
            cluster.databases.insert(name, database);
        }
    }
}

fn read_database(
    value: &Value<'_>,
    cluster: &Cluster,
    keys: &DatabaseKeys,
    findings: &mut ErrorLog,
) -> Option<DatabaseSpec> {
    let known = [keys::database_keys(keys), options::reject_unsupported(value, keys, findings)];
    let table = TomlTable::from_value(value, &known.concat(), findings)?;
    let replicas = if keys.inherits_replicas { cluster.data_replication } else { 1 };
    let mut database = DatabaseSpec { replicas, ..DatabaseSpec::default() };
    if let Some(key) = &keys.replicas {
        let declared = if keys.inherits_replicas {
            table.get(key.name, findings)
        } else {
            table.require(key.name, &format!("`{} = 3`", key.name), findings)
        };
        database.replicas =
            declared.and_then(|it| read_count(&it, key, findings)).unwrap_or(replicas);
    }
    if let Some(key) = &keys.groups {
        let groups = table.get(key.name, findings);
        database.groups = groups.and_then(|value| read_count(&value, key, findings));
    }
    let relational = keys.relational.and_then(|key| table.get(key, findings));
    database.is_relational = relational.and_then(|value| value.boolean(findings)).unwrap_or(false);
    let retention = keys.retention_key.and_then(|key| table.get(key, findings));
    if let Some(value) = retention.as_ref().filter(|_| database.is_relational) {
        let message = format!(
            "{} applies only to time-series databases, but this database is relational",
            value.name()
        );
        value.report_invalid(message, "not supported", "remove the key", findings);
        return Some(database);
    }
    if let Some(value) = retention {
        let days = |text: &str| days(text, keys.retention_days);
        let (_, max_days) = keys.retention_days;
        let help =
            format!("use a whole number of days, such as `3650d`. The maximum is `{max_days}d`");
        let text = value.validated_scalar(
            "retention period",
            |text| days(text).map(drop),
            &help,
            findings,
        );
        database.retention_days = text.and_then(|text| days(&text).ok());
    }
    options::read(&table, keys, &mut database, findings);
    Some(database)
}

/// Parses a number of days, with or without a unit.
fn days(text: &str, (min_days, max_days): (u32, u32)) -> Result<u32, String> {
    let text = text.to_ascii_lowercase();
    let number = ["days", "day", "d"].iter().find_map(|unit| text.strip_suffix(unit));
    match number.unwrap_or(&text).trim_end().parse::<u32>().ok() {
        None => Err("expected a number of days".to_owned()),
        Some(days) if (min_days..=max_days).contains(&days) => Ok(days),
        Some(_) => Err(format!("must be between {min_days} and {max_days} days")),
    }
}

/// Validates a database name, and rejects the names of built-in databases. The rules are stricter than those of the engines,
/// which accept more characters in quoted names.
fn validate_database_name(
    name: &str,
    engine: EngineKind,
    keys: &DatabaseKeys,
) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    if let Some(c) = name.chars().find(|c| !is_allowed(*c)) {
        return Err(format!("`{}` is not allowed", c.escape_debug()));
    }
    if !name.starts_with(|c: char| c.is_ascii_lowercase()) {
        return Err("must start with a letter".to_owned());
    }
    if keys.reserved_names.contains(&name) {
        return Err(format!("{} reserves this name for a built-in database", engine.title()));
    }
    names::check_length(name, keys.max_name_length)
}
