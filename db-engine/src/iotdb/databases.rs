//! Declared databases and their TTL. A name that starts with `root.` uses the tree model, and any
//! other name the table model.
//!
//! The statements and responses were recorded from 2.0.1-beta
//! (`db-engine/tests/pure/recorded/databases.jsonl`).

use std::collections::BTreeMap;

use crate::cluster::{ClusterSpec, DatabaseSpec};
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::database_option::{
    DatabaseOption, MINUTE_MS, OptionKind, OptionValues, TTL, UNLIMITED, format_period, ttl_ms,
};
use crate::engine::{DatabaseKeys, ResponseError, Topology, Unsupported};
use crate::iotdb::queries::{ALL_TTL, DATABASES_DETAILS, TABLE_DATABASES};
use crate::iotdb::releases;
use crate::rows::Rows;
use crate::statement::{Answer, Statement};
use crate::topology::TopologyPart;

/// The longest database name that IoTDB accepts, including `root.`.
const NAME_LENGTH_MAX: usize = 64;

pub(super) const KEYS: DatabaseKeys = DatabaseKeys {
    replicas: None,
    inherits_replicas: true,
    groups: None,
    retention_key: None,
    retention_days: (0, 0),
    retention_is_retroactive: false,
    relational: None,
    max_name_length: NAME_LENGTH_MAX,
    reserved_names: &["information_schema"],
    check_path: Some(check_path),
    options: &[DatabaseOption {
        name: TTL,
        kind: OptionKind::Period(MINUTE_MS, u64::MAX),
        is_alterable: true,
        example: "\"90d\"",
        default: "`INF`",
        description: "The time to live of the database's rows, in days (`d`), hours (`h`) or \
                      minutes (`m`), or `INF` for no limit. A first or shorter TTL on an existing \
                      database causes data loss, and requires `--consent`.",
    }],
    unsupported_options: &[],
    check: |_| Ok(()),
};

pub(super) fn is_tree_model(database: &str) -> bool {
    database.starts_with("root.")
}

/// Validates the name of a tree-model database. Returns `None` for other names.
fn check_path(name: &str) -> Option<Result<(), Unsupported>> {
    let help = "quote a tree-model name, as in `database.\"root.plant\"`. Start each level with a \
                letter, and use only letters, digits and `_`";
    let invalid = |reason: String| Some(Err(Unsupported::new(reason, help)));
    if name == "root" {
        return invalid("`root` is the root of the tree model".to_owned());
    }
    // IoTDB accepts CJK characters too.
    let is_letter = |c: char| c.is_ascii_alphabetic() || ('\u{4E00}'..='\u{9FFF}').contains(&c);
    for level in name.strip_prefix("root.")?.split('.') {
        if let Some(c) = level.chars().find(|c| !is_letter(*c) && !c.is_ascii_digit() && *c != '_')
        {
            return invalid(format!("`{}` is not allowed", c.escape_debug()));
        }
        if !level.starts_with(is_letter) {
            return invalid("each level must start with a letter".to_owned());
        }
        // IoTDB creates `root.time` if the level is quoted, but then fails to set its TTL.
        if ["root", "time", "timestamp"].contains(&level.to_ascii_lowercase().as_str()) {
            let reason = format!("`{level}` is a reserved word in IoTDB");
            return Some(Err(Unsupported::new(reason, "choose a different name")));
        }
    }
    let too_long = format!("must be at most {NAME_LENGTH_MAX} characters");
    Some(if name.chars().count() > NAME_LENGTH_MAX {
        Err(Unsupported::new(too_long, "choose a shorter name"))
    } else {
        Ok(())
    })
}

/// Returns the queries that must follow [`DATABASES_DETAILS`]: the tree model's TTL rules, and the
/// table model's databases.
pub(super) fn statements(version: &str) -> Vec<Statement> {
    let release = releases::for_version(version);
    let rules = release.has_ttl_rules.then(|| Statement::read(ALL_TTL.text));
    let list = if release.sets_max_group_count { DATABASES_DETAILS } else { TABLE_DATABASES };
    let tables = release.has_tables.then(|| Statement::read(list.text).with_table_dialect());
    rules.into_iter().chain(tables).collect()
}

/// Returns each database's maximum number of data region groups, from the same responses as
/// [`read`]. Only scale-out plans use the numbers, so a missing one is not an error.
pub(super) fn group_counts(responses: &[Answer]) -> BTreeMap<String, u64> {
    let counts = |response| {
        let rows = Rows::new(DATABASES_DETAILS, Some(response)).ok()?;
        let counts = rows.column("MaxDataRegionGroupNum", |cell| Some(cell.as_u64())).ok()?;
        let all = rows.strings("Database").ok()?.into_iter().zip(counts);
        Some(Vec::from_iter(all.filter_map(|(name, count)| Some((name.to_owned(), count?)))))
    };
    responses.iter().filter_map(counts).flatten().collect()
}

/// Parses the responses to [`DATABASES_DETAILS`] and [`statements`] into each database's options.
///
/// # Errors
/// A response is refused, missing or malformed.
pub fn read(
    responses: &[Answer],
    version: &str,
) -> Result<BTreeMap<String, OptionValues>, ResponseError> {
    let release = releases::for_version(version);
    let options =
        |ms: Option<u64>| ms.map(|ms| (TTL.to_owned(), format_period(ms))).into_iter().collect();
    // The rule for `root.**` always exists, but a user without the privilege gets no rows.
    let rules =
        release.has_ttl_rules.then(|| ttls(&Rows::non_empty(ALL_TTL, responses.get(1))?, "Device"));
    let rules = rules.transpose()?;
    let mut databases = BTreeMap::new();
    let tree = Rows::new(DATABASES_DETAILS, responses.first())?;
    for name in tree.strings("Database")?.into_iter().filter(|name| !name.starts_with("root.__")) {
        databases
            .insert(name.to_owned(), options(rules.as_ref().map(|rules| tree_ttl(rules, name))));
    }
    if release.has_tables {
        let tables = ttls(&Rows::new(TABLE_DATABASES, responses.get(2))?, "Database")?;
        let tables = tables.into_iter().filter(|(name, _)| !KEYS.reserved_names.contains(name));
        databases.extend(tables.map(|(name, ms)| (name.to_owned(), options(Some(ms)))));
    }
    Ok(databases)
}

/// Maps the values of the column `key` to their TTL in milliseconds.
fn ttls<'a>(rows: &Rows<'a>, key: &'static str) -> Result<BTreeMap<&'a str, u64>, ResponseError> {
    let ms = rows.column("TTL(ms)", |value| match value.as_str()? {
        UNLIMITED => Some(u64::MAX),
        number => number.parse().ok(),
    })?;
    Ok(rows.strings(key)?.into_iter().zip(ms).collect())
}

/// Returns the longest TTL that `SET TTL TO database` would replace. That statement sets two rules:
/// one for the devices below the database, and one for a device at the database's own path. A path
/// without a rule inherits the closest `**` rule above it.
fn tree_ttl(rules: &BTreeMap<&str, u64>, database: &str) -> u64 {
    let below = |path: &str| rules.get(format!("{path}.**").as_str()).copied();
    let mut ancestors = database.rmatch_indices('.').filter_map(|(at, _)| database.get(..at));
    let inherited = ancestors.find_map(below).unwrap_or(u64::MAX);
    below(database).unwrap_or(inherited).max(rules.get(database).copied().unwrap_or(inherited))
}

/// Returns the changes that create the declared databases and set their TTL. Returns none while the
/// databases are unknown.
///
/// # Errors
/// Every database that IoTDB cannot provide.
pub(super) fn pending_changes(
    cluster: &ClusterSpec,
    topology: &Topology,
) -> Result<Vec<DatabaseChange>, Vec<Unsupported>> {
    let errors: Vec<Unsupported> = cluster
        .databases
        .iter()
        .filter_map(|(name, wanted)| check(cluster, topology, name, wanted).err())
        .collect();
    if !errors.is_empty() {
        return Err(errors);
    }
    let mut changes = Vec::new();
    let are_known = !topology.unknown.contains_key(&TopologyPart::Databases);
    for (name, wanted) in cluster.databases.iter().filter(|_| are_known) {
        let (current, ttl) = (topology.database_options.get(name), ttl_ms(&wanted.options));
        // If a new database inherits a TTL from a rule above it, the next plan removes that TTL.
        let limit = ttl.filter(|ms| *ms != u64::MAX);
        match current {
            None if is_tree_model(name) => changes.push(create(name, limit)),
            // In the table model, `CREATE DATABASE x WITH (TTL=...)` also expires the tree-model
            // rows below `root.x`.
            None => {
                changes.push(create(name, None));
                changes.extend(limit.map(|ms| set_ttl(name, u64::MAX, ms)));
            }
            // After an upgrade from a release without TTL rules, the next plan can compare the TTL.
            Some(current) => {
                let differing = ttl_ms(current).zip(ttl).filter(|(current, ms)| current != ms);
                changes.extend(differing.map(|(current, ms)| set_ttl(name, current, ms)));
            }
        }
    }
    Ok(changes)
}

fn check(
    cluster: &ClusterSpec,
    topology: &Topology,
    name: &str,
    wanted: &DatabaseSpec,
) -> Result<(), Unsupported> {
    let (version, release) = (&cluster.version, releases::for_version(&cluster.version));
    if !is_tree_model(name) && !release.has_tables {
        return Err(Unsupported::new(
            format!(
                "`{name}` is a table-model database, but IoTDB {version} has only the tree model"
            ),
            format!(
                "name the database `\"root.{name}\"`, or set `version` to {} or later",
                releases::first_with(|row| row.has_tables)
            ),
        ));
    }
    if wanted.options.contains_key(TTL) && !release.has_ttl_rules {
        return Err(Unsupported::new(
            format!("tsinfra cannot manage the TTL of database `{name}` in IoTDB {version}"),
            format!(
                "remove `ttl`, or set `version` to {} or later",
                releases::first_with(|row| row.has_ttl_rules)
            ),
        ));
    }
    let prefix = format!("{name}.");
    let inner = topology
        .database_options
        .range(prefix.clone()..)
        .next()
        .map(|(database, _)| database.as_str());
    let mut outer = name.match_indices('.').filter_map(|(at, _)| name.get(..at)).skip(1);
    let is_database = |path: &&str| {
        topology.database_options.contains_key(*path) || cluster.databases.contains_key(*path)
    };
    let inner = inner.filter(|database| is_tree_model(name) && database.starts_with(&prefix));
    match inner.or_else(|| outer.find(is_database)) {
        None => Ok(()),
        Some(other) => Err(Unsupported::new(
            format!(
                "database `{name}` overlaps database `{other}`, and IoTDB does not allow nested \
                 databases"
            ),
            format!("declare only `{other}`, or choose a path outside it"),
        )),
    }
}

/// Quotes a validated name, so that keywords are valid too.
fn quote(name: &str) -> String {
    match name.strip_prefix("root.") {
        Some(levels) => format!("root.`{}`", levels.replace('.', "`.`")),
        None => format!("\"{name}\""),
    }
}

fn create(name: &str, ttl: Option<u64>) -> DatabaseChange {
    let clause = ttl.map(|ms| format!(" WITH TTL={ms}"));
    let text = format!("CREATE DATABASE {}{}", quote(name), clause.unwrap_or_default());
    let model = if is_tree_model(name) { "tree" } else { "table" };
    let with = ttl.map(|ms| format!(" with TTL {}", format_period(ms))).unwrap_or_default();
    let title = format!("create {model}-model database `{name}`{with}");
    change(name, "create", &title, "the stack declares it and it does not exist", text, ttl)
}

fn set_ttl(name: &str, current: u64, ms: u64) -> DatabaseChange {
    let (path, ttl) = (quote(name), format_period(ms));
    let text = match (is_tree_model(name), ms) {
        (true, u64::MAX) => format!("SET TTL TO {path} INF"),
        (true, _) => format!("SET TTL TO {path} {ms}"),
        (false, u64::MAX) => format!("ALTER DATABASE {path} SET PROPERTIES TTL='INF'"),
        (false, _) => format!("ALTER DATABASE {path} SET PROPERTIES TTL={ms}"),
    };
    let title = match (is_tree_model(name), ms < current) {
        (true, true) => {
            format!(
                "delete all data older than {ttl} from database `{name}`, now and in the future"
            )
        }
        (true, false) => format!("extend the TTL of database `{name}` to {ttl}"),
        (false, _) => format!("set the TTL of new tables in database `{name}` to {ttl}"),
    };
    let reason = format!("the stack sets a different TTL than {}", format_period(current));
    change(name, TTL, &title, &reason, text, Some(ms))
}

fn change(
    name: &str,
    operation: &str,
    title: &str,
    reason: &str,
    text: String,
    ttl: Option<u64>,
) -> DatabaseChange {
    let title = format!("{title}: {text}");
    let statement = Statement::change(text);
    DatabaseChange {
        name: format!("database/{name}/{operation}"),
        title,
        reason: reason.to_owned(),
        member: None,
        statement: Some(if is_tree_model(name) {
            statement
        } else {
            statement.with_table_dialect()
        }),
        condition: DatabaseCondition::OptionsSet {
            database: name.to_owned(),
            options: ttl.map(|ms| (TTL.to_owned(), format_period(ms))).into_iter().collect(),
        },
    }
}

/// Warns if the stack declares databases, but the list of databases is unknown.
pub(super) fn warnings(cluster: &ClusterSpec, topology: &Topology) -> Vec<String> {
    let error = topology.unknown.get(&TopologyPart::Databases);
    error
        .filter(|_| !cluster.databases.is_empty())
        .into_iter()
        .map(|why| {
            format!(
                "this plan does not check the declared databases, because {why}. During an \
                 upgrade from 2.0.10 or earlier, this is expected until the DataNodes have \
                 restarted."
            )
        })
        .collect()
}
