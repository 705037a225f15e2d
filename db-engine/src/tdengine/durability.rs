//! `durability` for TDengine: the write-ahead log options of each database.
//!
//! Only `WAL_LEVEL 2` with `WAL_FSYNC_PERIOD 0` calls fsync before it acknowledges a write
//! (`walFsync` in `source/libs/wal/src/walWrite.c` at 80e229ce). `ALTER DATABASE` changes both
//! options in the running vnodes (`walAlter`).

use std::collections::BTreeMap;

use serde_json::Value;

use crate::cluster::{ClusterSpec, Durability};
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{ResponseError, Topology};
use crate::rows::Rows;
use crate::statement::Statement;

/// The databases that TDengine's own tools create.
const TOOL_DATABASES: [&str; 2] = ["log", "audit"];

/// Returns the write-ahead log options of a database for a durability mode. The `Async` options are
/// TDengine's defaults.
pub(super) fn options(durability: Durability) -> &'static str {
    match durability {
        Durability::Sync => "WAL_LEVEL 2 WAL_FSYNC_PERIOD 0",
        Durability::Async => "WAL_LEVEL 1 WAL_FSYNC_PERIOD 3000",
    }
}

/// Reads each database's durability mode from `ins_databases`. The system databases have no such
/// mode and are omitted.
pub(super) fn read(rows: &Rows<'_>) -> Result<BTreeMap<String, Durability>, ResponseError> {
    let number =
        |value: &Value| if value.is_null() { Some(None) } else { value.as_i64().map(Some) };
    let options = rows.column("wal_level", number)?.into_iter();
    let options = options.zip(rows.column("wal_fsync_period", number)?);
    let mode = |(name, (level, period)): (&str, (Option<i64>, Option<i64>))| {
        let is_sync = (level?, period?) == (2, 0);
        Some((name.to_owned(), if is_sync { Durability::Sync } else { Durability::Async }))
    };
    Ok(rows.strings("name")?.into_iter().zip(options).filter_map(mode).collect())
}

/// Returns the `ALTER DATABASE` change that applies the stack's `durability` to an existing
/// database, if the two differ.
pub(super) fn pending_change(
    cluster: &ClusterSpec,
    topology: &Topology,
    name: &str,
) -> Option<DatabaseChange> {
    let (wanted, observed) = (cluster.durability?, *topology.database_durability.get(name)?);
    let text = format!("ALTER DATABASE `{name}` {}", options(wanted));
    (wanted != observed).then(|| DatabaseChange {
        name: format!("database/{name}/durability"),
        title: format!("set the durability of database `{name}` to {}: {text}", wanted.as_str()),
        reason: format!("its current durability is {}", observed.as_str()),
        member: None,
        statement: Some(Statement::long_running(text)),
        condition: DatabaseCondition::DurabilitySet {
            database: name.to_owned(),
            is_sync: wanted == Durability::Sync,
        },
    })
}

/// Warns about databases that can lose acknowledged rows in a power failure: either the stack has
/// not accepted that risk, or the apply switches them to asynchronous durability.
pub(super) fn warnings(cluster: &ClusterSpec, topology: &Topology) -> Vec<String> {
    let names = |mode: Durability, is_declared: bool| {
        let all = topology.database_durability.iter().filter(|(name, observed)| {
            **observed == mode
                && cluster.databases.contains_key(*name) == is_declared
                && !TOOL_DATABASES.contains(&name.as_str())
        });
        let all: Vec<String> = all.map(|(name, _)| format!("`{name}`")).collect();
        (!all.is_empty()).then(|| all.join(", "))
    };
    let risk = "a power failure can cause data loss in";
    let warning = match cluster.durability {
        None => names(Durability::Async, true).map(|names| {
            format!(
                "{risk} {names}, because writes are acknowledged before they are on disk. Set \
                 `durability = \"sync\"` to prevent this, or `durability = \"async\"` to accept \
                 the risk."
            )
        }),
        Some(Durability::Sync) => names(Durability::Async, false).map(|names| {
            format!(
                "{risk} {names}, because `durability` applies only to databases that the stack \
                 declares. Declare these databases, or run `ALTER DATABASE NAME {}`.",
                options(Durability::Sync)
            )
        }),
        Some(Durability::Async) => names(Durability::Sync, true).map(|names| {
            format!("after this apply, {risk} {names}, because `durability` is \"async\".")
        }),
    };
    warning.into_iter().collect()
}
