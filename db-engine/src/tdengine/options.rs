//! The database options of TDengine, apart from `replica`, `vgroups`, `keep` and the options that
//! `durability` sets.
//!
//! Sources, in taosdata/TDengine at 80e229ce (3.3.6.6): `db_options` and `alter_db_option` in
//! `source/libs/parser/inc/sql.y`, the ranges in `include/util/tdef.h`, `checkDatabaseOptions` in
//! `parTranslater.c`, and `mndCheckDbCfg` in `mndDb.c`. Each option has a column of the same name
//! in `ins_databases`. The defaults were recorded from 3.3.7.5.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::cluster::DatabaseSpec;
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::database_option::OptionKind::{Bool, Integer, Keyword, Period};
use crate::engine::database_option::{
    DAY_MS, DatabaseOption, HOUR_MS, OptionKind, OptionValues, period_ms,
};
use crate::engine::{OptionConflict, ResponseError, Topology, Unsupported};
use crate::rows::Rows;
use crate::statement::Statement;

const INT_MAX: i64 = i32::MAX as i64;

const fn alterable(
    name: &'static str,
    kind: OptionKind,
    default: &'static str,
    example: &'static str,
    description: &'static str,
) -> DatabaseOption {
    DatabaseOption { name, kind, is_alterable: true, example, default, description }
}

const fn fixed(
    name: &'static str,
    kind: OptionKind,
    default: &'static str,
    example: &'static str,
    description: &'static str,
) -> DatabaseOption {
    DatabaseOption { is_alterable: false, ..alterable(name, kind, default, example, description) }
}

#[rustfmt::skip]
pub const OPTIONS: [DatabaseOption; 18] = [
    fixed("precision", Keyword(|| vec!["ms", "us", "ns"]), "`ms`", "\"us\"",
        "The unit of the database's timestamps. The value cannot change after the database is \
         created."),
    fixed("duration", Period(HOUR_MS, 3650 * DAY_MS), "`10d`", "\"1d\"",
        "The time span of one data file, at most a third of `keep`. The value cannot change after \
         the database is created."),
    alterable("cachemodel", Keyword(|| vec!["none", "last_row", "last_value", "both"]), "`none`", "\"both\"",
        "Selects which of each table's latest values are cached in memory."),
    alterable("cachesize", Integer(1, 65_536), "`1`", "64",
        "The size of each vnode's cache of latest values, in MB."),
    alterable("buffer", Integer(3, 16_384), "`256`", "64",
        "The size of each vnode's write buffer, in MB."),
    alterable("pages", Integer(64, INT_MAX - 1), "`256`", "1024",
        "The number of pages in each vnode's metadata cache."),
    fixed("pagesize", Integer(1, 16_384), "`4`", "16",
        "The page size of the metadata store, in KB. The value cannot change after the database is \
         created."),
    fixed("tsdb_pagesize", Integer(1, 16_384), "`4`", "16",
        "The page size of the time-series store, in KB. The value cannot change after the database \
         is created."),
    fixed("comp", Integer(0, 2), "`2`", "1",
        "The number of compression stages for data files. The value cannot change after the \
         database is created."),
    alterable("minrows", Integer(10, 1_000_000), "`100`", "200",
        "The minimum number of rows in a file block, at most `maxrows`."),
    fixed("maxrows", Integer(200, 10_000_000), "`4096`", "8192",
        "The maximum number of rows in a file block. The value cannot change after the database is \
         created."),
    alterable("stt_trigger", Integer(1, 16), "`2`", "8",
        "The number of flushed files that triggers a merge."),
    fixed("single_stable", Bool, "`false`", "true",
        "If `true`, the database can hold only one supertable. The value cannot change after the \
         database is created."),
    fixed("table_prefix", Integer(-191, 191), "`0`", "2",
        "The length of the table name prefix that is ignored (if positive) or used alone (if \
         negative) to choose a table's vgroup. The value cannot change after the database is \
         created."),
    fixed("table_suffix", Integer(-191, 191), "`0`", "2",
        "The length of the table name suffix that is ignored (if positive) or used alone (if \
         negative) to choose a table's vgroup. The value cannot change after the database is \
         created."),
    alterable("wal_retention_period", Integer(-1, INT_MAX), "`3600`", "86400",
        "How long WAL files are retained for subscriptions, in seconds. Only a new database \
         accepts `-1` (no limit)."),
    alterable("wal_retention_size", Integer(-1, INT_MAX), "`0`", "1048576",
        "The total size of the WAL files that are retained for subscriptions, in KB. Only a new \
         database accepts `-1`."),
    alterable("keep_time_offset", Integer(0, 23), "`0`", "2",
        "The delay before expired data files are deleted, in hours. The option requires TDengine \
         3.2 or later."),
];

const DURABILITY: &str =
    "remove the key, and set the cluster's `durability` to \"sync\" or \"async\"";
const BY_SQL: &str =
    "remove the key. If your edition has this option, set it with SQL; tsinfra leaves it unchanged";
const NOT_REPORTED: &str =
    "remove the key. TDengine does not report this option, so tsinfra cannot verify it";

/// The options in TDengine's grammar that a stack cannot set, each with the fix.
pub(super) const UNSUPPORTED: [(&str, &str); 16] = [
    ("wal_level", DURABILITY),
    ("wal_fsync_period", DURABILITY),
    ("wal_roll_period", NOT_REPORTED),
    ("wal_segment_size", NOT_REPORTED),
    ("schemaless", NOT_REPORTED),
    ("dnodes", "remove the key. tsinfra moves vgroups between dnodes when pools change"),
    ("encrypt_algorithm", BY_SQL),
    ("compact_interval", BY_SQL),
    ("compact_time_range", BY_SQL),
    ("compact_time_offset", BY_SQL),
    ("s3_chunkpages", BY_SQL),
    ("s3_keeplocal", BY_SQL),
    ("s3_compact", BY_SQL),
    ("ss_chunkpages", BY_SQL),
    ("ss_keeplocal", BY_SQL),
    ("ss_compact", BY_SQL),
];

/// The default of `keep`, in days.
pub(super) const KEEP_DAYS: u32 = 3650;

/// The longest `keep` whose nanosecond timestamps fit in 64 bits, in days (`TSDB_MAX_KEEP_NS`).
pub(super) const KEEP_DAYS_NS_MAX: u32 = 365 * 292;

/// The longest `duration` that `CREATE DATABASE` accepts: a third of the default `S3_KEEPLOCAL`,
/// even without object storage.
pub(super) const NEW_DURATION_MS_MAX: u64 = 365 * DAY_MS / 3;

fn find(name: &str) -> Option<&'static DatabaseOption> {
    OPTIONS.iter().find(|option| option.name == name)
}

/// Checks the options that restrict each other. Omitted options count with their defaults.
///
/// # Errors
/// The keys that conflict, and the problem.
pub(super) fn check(database: &DatabaseSpec) -> Result<(), OptionConflict> {
    let value = |name: &str| {
        let declared = database.options.get(name).map(String::as_str);
        declared.or_else(|| Some(find(name)?.default_value())).unwrap_or_default()
    };
    let number = |name: &str| value(name).parse::<i64>().unwrap_or_default();
    let conflict = |keys, reason: String, help: &str| Err((keys, Unsupported::new(reason, help)));
    let (keep, duration) = (database.retention_days.unwrap_or(KEEP_DAYS), value("duration"));
    if period_ms(duration).is_some_and(|ms| ms > u64::from(keep) * DAY_MS / 3) {
        let reason =
            format!("`keep` ({keep}d) must be at least three times `duration` ({duration})");
        let help = "increase `keep`, or set a shorter `duration` for a new database";
        return conflict(["keep", "duration"], reason, help);
    }
    if value("precision") == "ns" && keep > KEEP_DAYS_NS_MAX {
        let reason = format!("`keep` must be at most {KEEP_DAYS_NS_MAX}d if `precision` is `ns`");
        return conflict(["keep", "precision"], reason, "reduce `keep`");
    }
    let (min, max) = (number("minrows"), number("maxrows"));
    if min > max {
        let reason = format!("`minrows` ({min}) must not exceed `maxrows` ({max})");
        let help = "reduce `minrows`, or set a higher `maxrows` for a new database";
        return conflict(["minrows", "maxrows"], reason, help);
    }
    let (prefix, suffix) = (number("table_prefix"), number("table_suffix"));
    if prefix * suffix < 0 || prefix + suffix > 191 {
        let reason =
            "`table_prefix` and `table_suffix` must have the same sign and a sum of at most 191";
        return conflict(
            ["table_suffix", "table_prefix"],
            reason.to_owned(),
            "change one of the two keys",
        );
    }
    Ok(())
}

/// Formats an option as `CREATE DATABASE` and `ALTER DATABASE` take it.
pub(super) fn clause(option: &DatabaseOption, value: &str) -> String {
    let name = option.name.to_ascii_uppercase();
    match option.kind {
        Keyword(_) => format!("{name} '{value}'"),
        Bool => format!("{name} {}", u8::from(value == "true")),
        Integer(..) | Period(..) => format!("{name} {value}"),
    }
}

fn declared(wanted: &DatabaseSpec) -> impl Iterator<Item = (&'static DatabaseOption, &String)> {
    OPTIONS.iter().filter_map(|option| Some((option, wanted.options.get(option.name)?)))
}

/// Returns the declared options for `CREATE DATABASE`, each after a space.
///
/// # Errors
/// TDengine would reject the statement.
pub(super) fn create_clauses(name: &str, wanted: &DatabaseSpec) -> Result<String, Unsupported> {
    let duration = wanted.options.get("duration").and_then(|period| period_ms(period));
    if duration.is_some_and(|ms| ms > NEW_DURATION_MS_MAX) {
        return Err(Unsupported::new(
            format!(
                "TDengine creates database `{name}` with a `duration` of more than {}d only if \
                 object storage options are set too",
                NEW_DURATION_MS_MAX / DAY_MS
            ),
            "reduce `duration`, or create the database with SQL first",
        ));
    }
    let clauses = declared(wanted).map(|(option, value)| [" ", &clause(option, value)].concat());
    Ok(clauses.collect())
}

/// Reads each database's options from `ins_databases`. Omits the system databases, and the columns
/// that a release lacks.
pub(super) fn read(rows: &Rows<'_>) -> Result<BTreeMap<String, OptionValues>, ResponseError> {
    let names = rows.strings("name")?;
    let mut values = vec![OptionValues::new(); names.len()];
    for option in &OPTIONS {
        let cells = rows.column(option.name, Some).unwrap_or_default();
        for (values, cell) in values.iter_mut().zip(cells).filter(|(_, cell)| !cell.is_null()) {
            let text = cell.as_str().map_or_else(|| cell.to_string(), str::to_owned);
            values.insert(option.name.to_owned(), option.kind.parse(&text).unwrap_or(text));
        }
    }
    let is_system = rows.column("replica", |cell| Some(cell == &Value::Null))?;
    let all = names.into_iter().zip(values).zip(is_system).filter(|(_, is_system)| !is_system);
    Ok(all.map(|((name, values), _)| (name.to_owned(), values)).collect())
}

/// Returns a change for each option of an existing database that differs from the stack, or an
/// error if the option cannot change.
pub(super) fn pending_changes(
    name: &str,
    wanted: &DatabaseSpec,
    topology: &Topology,
) -> Vec<Result<DatabaseChange, Unsupported>> {
    let mut options = topology.database_options.get(name).cloned().unwrap_or_default();
    let differing =
        declared(wanted).filter(|(option, value)| options.get(option.name) != Some(*value));
    let mut changes: Vec<_> = differing
        .map(|(option, value)| alter(name, option, options.get(option.name), value))
        .collect();
    // The stack was validated against the defaults, but an existing database can have other values.
    let keep = topology.databases.get(name).and_then(|database| database.keep_days);
    let keeps_retention = wanted.retention_days.is_none_or(|days| Some(days) == keep);
    if changes.iter().all(Result::is_ok) && !(changes.is_empty() && keeps_retention) {
        options.extend(wanted.options.clone());
        let retention_days = wanted.retention_days.or(keep);
        let result = check(&DatabaseSpec { options, retention_days, ..wanted.clone() });
        changes.extend(result.err().map(|(_, problem)| {
            Err(Unsupported::new(format!("database `{name}`: {}", problem.reason), problem.help))
        }));
    }
    changes
}

fn alter(
    database: &str,
    option: &DatabaseOption,
    current: Option<&String>,
    value: &str,
) -> Result<DatabaseChange, Unsupported> {
    let name = option.name;
    let Some(current) = current else {
        let reason =
            format!("this TDengine release does not report `{name}` for database `{database}`");
        return Err(Unsupported::new(reason, "remove the key"));
    };
    // `ALTER DATABASE` accepts -1 but ignores it (`mndSetDbCfgFromAlterDbReq`).
    if !option.is_alterable || value == "-1" {
        let limit = if option.is_alterable { "to -1 " } else { "" };
        return Err(Unsupported::new(
            format!(
                "database `{database}` has `{name}` {current}, but the stack sets {value}. \
                 TDengine cannot change `{name}` {limit}after the database is created"
            ),
            format!("set `{name}` to `{current}`, or declare a new database and copy the data"),
        ));
    }
    let text = format!("ALTER DATABASE `{database}` {}", clause(option, value));
    Ok(DatabaseChange {
        name: format!("database/{database}/{name}"),
        title: format!("set `{name}` of database `{database}` to {value}: {text}"),
        reason: format!("its current value is {current}"),
        member: None,
        statement: Some(Statement::long_running(text)),
        condition: DatabaseCondition::OptionsSet {
            database: database.to_owned(),
            options: [(name.to_owned(), value.to_owned())].into(),
        },
    })
}
