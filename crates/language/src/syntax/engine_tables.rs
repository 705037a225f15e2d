//! Parses the engine-specific tables `[cluster.NAME.ENGINE]` and `[cluster.NAME.database.NAME]`,
//! whose keys each engine defines.

use std::collections::BTreeSet;

use db_engine::cluster::{DatabaseSpec, EngineKind, KaiwudbVariant};
use db_engine::drivers::driver;
use db_engine::engine::{CountKey, CountKind, DatabaseKeys, Unsupported};
use db_engine::kaiwudb::start_flags;
use tsinfra_model::stack::Cluster;
use tsinfra_model::stack::duration::{self, DAY_SECONDS};

use super::settings;
use crate::keys::engine::{self as keys, DIALECT, START_FLAGS};
use crate::keys::{Key, ValueType};
use crate::names;
use crate::reader::{TomlTable, Value};

/// Returns `engine` with the KaiwuDB variant (`dialect`) that the cluster runs. Call this before
/// reading other keys, which depend on the variant.
pub(super) fn read_dialect(table: &TomlTable<'_>, engine: EngineKind) -> EngineKind {
    let dialects = driver(engine).info().dialects;
    let engine_table = table.get(engine.as_str()).filter(|_| !dialects.is_empty());
    let Some(value) = engine_table.and_then(|table| table.get(DIALECT)) else { return engine };
    let words = Vec::from_iter(dialects.iter().map(|dialect| (dialect.as_str(), *dialect)));
    // For an unknown value, continue with the closest match, so that later errors use its terms.
    let dialect = value.keyword(DIALECT, &words).or_else(|| value.nearest_keyword(&words));
    dialect.map_or(engine, EngineKind::Kaiwudb)
}

/// Reads the tables of the cluster's engine, and rejects those of other engines.
pub(super) fn read(table: &TomlTable<'_>, cluster: &mut Cluster) {
    let engine =
        table.findings().is_valid(&["cluster", &cluster.name, "engine"]).then_some(cluster.engine);
    for engine in EngineKind::known_or_all(engine) {
        read_engine_table(table, cluster, engine);
    }
    // Database keys depend on the engine. With the wrong engine, valid keys would be reported as
    // errors.
    if let Some(engine) = engine {
        read_databases(table, cluster, engine);
        reject_other_engines(table, engine);
    }
}

/// Rejects the tables of other engines, and suggests what to write instead.
fn reject_other_engines(table: &TomlTable<'_>, engine: EngineKind) {
    for other in EngineKind::ALL.into_iter().filter(|other| other.as_str() != engine.as_str()) {
        let key = other.as_str();
        let Some(value) = table.get(key) else { continue };
        let message =
            format!("`{key}` applies to engine `{other}`, but this cluster uses `{engine}`");
        let help = format!("put engine-specific keys in the cluster's `{engine}` table");
        value.report_invalid(message, "for a different engine", help);
    }
}

fn read_engine_table(table: &TomlTable<'_>, cluster: &mut Cluster, engine: EngineKind) {
    let seed_pool_size = cluster.bootstrap_pool().map_or(0, |pool| pool.nodes);
    let counts = driver(engine).info().engine_counts;
    for count in counts {
        *count_field(cluster, count.kind) = (count.default)(seed_pool_size);
    }
    let Some(value) = table.get(engine.as_str()) else { return };
    let table = value.table_with(keys::keys(engine));
    for count in counts {
        if let Some(number) = read_count(&table, &count.key) {
            *count_field(cluster, count.kind) = number;
        }
    }
    if let Some(value) = driver(engine).info().insecure_key.and_then(|key| table.get(key)) {
        cluster.is_insecure = value.boolean().unwrap_or(true);
    }
    if let Some(settings) = table.get("settings") {
        (cluster.settings, cluster.secret_settings) = settings::read(&settings);
    }
    if let EngineKind::Kaiwudb(variant) = engine {
        cluster.start_flags = table.read(START_FLAGS, |flags| read_start_flags(flags, variant));
    }
}

fn read_start_flags(value: &Value<'_>, variant: KaiwudbVariant) -> Vec<String> {
    if !variant.is_default() {
        let message = format!("`{START_FLAGS}` is not supported for {}", variant.title());
        value.report_invalid(message, "only for dialect `kwdb`", "remove the key");
        return Vec::new();
    }

    let mut flags = Vec::new();
    for item in value.list() {
        let Some(flag) = item.text() else { continue };
        match start_flags::check(&flag) {
            Ok(()) => flags.push(flag),
            Err(Unsupported { reason, help, .. }) => item.report_invalid(reason, "here", help),
        }
    }
    flags
}

/// Returns the `Cluster` field that stores the given count: schema replicas, data replicas or
/// metadata quorum size.
fn count_field(cluster: &mut Cluster, kind: CountKind) -> &mut u32 {
    match kind {
        CountKind::SchemaReplicas => &mut cluster.schema_replication,
        CountKind::DataReplicas => &mut cluster.data_replication,
        CountKind::Voters => &mut cluster.voters,
    }
}

/// Reads a count, such as a replication factor. Reports an error if it is out of range, or is even
/// but must be odd.
fn read_count(table: &TomlTable<'_>, key: &CountKey) -> Option<u32> {
    let value = table.get(key.name)?;
    let number: u32 = value.number(key.range)?;
    if let Some((must_be, help)) = key.odd.filter(|_| number.is_multiple_of(2)) {
        value.report_invalid(format!("`{}` must be {must_be}", key.name), "even number", help);
    }
    Some(number)
}

fn read_databases(table: &TomlTable<'_>, cluster: &mut Cluster, engine: EngineKind) {
    let keys = driver(engine).info().database_keys;
    for (name, value) in table.read("database", Value::named_entries) {
        // A stack can override the defaults of the collector's database.
        let is_collected = cluster.collector().is_some_and(|collector| collector.database == name);
        if let Err(Unsupported { reason, help, .. }) = validate_database_name(&name, engine)
            && !is_collected
        {
            let message = format!("invalid database name {}: {reason}", value.name());
            value.report_invalid(message, "invalid name", help);
        } else if let Some(database) = read_database(&value, cluster, keys) {
            cluster.databases.insert(name, database);
        }
    }
}

fn read_database(
    value: &Value<'_>,
    cluster: &Cluster,
    keys: &DatabaseKeys,
) -> Option<DatabaseSpec> {
    let known = [keys::database_keys(keys), reject_unsupported_options(value, keys)];
    let table = value.table_with(known.concat()).present()?;
    let count = |key: &Option<CountKey>| read_count(&table, key.as_ref()?);
    let inherited_replicas = if keys.inherits_replicas { cluster.data_replication } else { 1 };
    let mut database = DatabaseSpec {
        replicas: count(&keys.replicas).unwrap_or(inherited_replicas),
        groups: count(&keys.groups),
        is_relational: keys.relational.is_some_and(|key| table.flag(key)),
        pools: table.read("pools", read_pools),
        ..DatabaseSpec::default()
    };
    let retention = keys.retention_key.and_then(|key| table.get(key));
    if let Some(value) = retention.as_ref().filter(|_| database.is_relational) {
        let message = format!(
            "{} applies only to time-series databases, but this database is relational",
            value.name()
        );
        value.report_invalid(message, "not supported", "remove the key");
        return Some(database);
    }
    if let Some(value) = retention {
        let (min, max) = keys.retention_days;
        let help = format!("use a whole number of days, such as `3650d`. The maximum is `{max}d`");
        database.retention_days =
            value.parse_scalar("retention period", |text| parse_days(text, min, max), &help);
    }
    read_options(&table, keys, &mut database);
    Some(database)
}

fn read_pools(value: &Value<'_>) -> BTreeSet<String> {
    let items = value.list();
    if items.is_empty() && value.is_valid() {
        let help = "list at least one pool, or remove the key to use all storage pools";
        value.report_invalid("`pools` is empty", "no pool for the data", help);
    }
    items.iter().filter_map(Value::text).collect()
}

#[derive(Debug, thiserror::Error)]
pub(super) enum DaysError {
    #[error("expected a number of days")]
    Syntax,
    #[error("must be between {min} and {max} days")]
    OutOfRange { min: u32, max: u32 },
}

/// Parses a number of days, with or without a unit.
pub(super) fn parse_days(text: &str, min: u32, max: u32) -> Result<u32, DaysError> {
    let with_unit = || {
        let seconds = duration::parse_unbounded(text).ok()?;
        seconds.is_multiple_of(DAY_SECONDS).then_some(seconds / DAY_SECONDS)
    };
    let days = text.parse().ok().or_else(with_unit).ok_or(DaysError::Syntax)?;
    let days = u32::try_from(days).ok().filter(|days| (min..=max).contains(days));
    days.ok_or(DaysError::OutOfRange { min, max })
}

/// Validates a database name, and rejects the names of built-in databases. The rules are stricter
/// than those of the engines, which accept more characters in quoted names.
pub(super) fn validate_database_name(name: &str, engine: EngineKind) -> Result<(), Unsupported> {
    let keys = driver(engine).info().database_keys;
    if let Some(as_path) = keys.check_path.and_then(|check| check(name)) {
        return as_path;
    }
    let is_reserved = keys.reserved_names.contains(&name);
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let reason = if let Some(c) = name.chars().find(|c| !is_allowed(*c)) {
        format!("`{}` is not allowed", c.escape_debug())
    } else if !name.starts_with(|c: char| c.is_ascii_lowercase()) {
        "must start with a letter".to_owned()
    } else if is_reserved {
        format!("{} reserves this name for a built-in database", engine.title())
    } else if let Err(error) = names::check_length(name, keys.max_name_length) {
        error.to_string()
    } else {
        return Ok(());
    };
    let help = if is_reserved {
        "choose a different name"
    } else {
        "use only `a-z`, `0-9` and `_`, and start with a letter"
    };
    Err(Unsupported::new(reason, help))
}

/// Rejects the options that the engine has but a stack cannot set. Returns their keys, so that they
/// are not reported as unknown.
fn reject_unsupported_options(database: &Value<'_>, keys: &DatabaseKeys) -> Vec<Key> {
    let mut rejected = Vec::new();
    for (name, help) in keys.unsupported_options {
        let Some(value) = database.get(name) else { continue };
        let message = format!("tsinfra does not manage the database option `{name}`");
        value.report_invalid(message, "not supported", *help);
        rejected.push(Key::new(name, ValueType::Any, ""));
    }
    rejected
}

/// Reads the options into `database`, and checks the ones that restrict each other.
fn read_options(table: &TomlTable<'_>, keys: &DatabaseKeys, database: &mut DatabaseSpec) {
    for option in keys.options {
        let Some(value) = table.get(option.name) else { continue };
        let what = format!("`{}` value", option.name);
        let help = format!("for example, use `{} = {}`", option.name, option.example);
        if let Some(canonical) = value.parse_scalar(&what, |text| option.kind.parse(text), &help) {
            database.options.insert(option.name.to_owned(), canonical);
        }
    }
    let Err((conflicting, problem)) = (keys.check)(database) else { return };
    let values: Vec<Value<'_>> = conflicting.iter().filter_map(|name| table.get(name)).collect();
    // An invalid value counted with its default, and has its own error.
    let is_valid = values.iter().all(|value| !table.findings().is_invalid_at(value.path()));
    if let Some(value) = values.first().filter(|_| is_valid) {
        value.report_invalid(problem.reason, "conflicting options", problem.help);
    }
}
