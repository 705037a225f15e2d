//! Creates the KaiwuDB databases that a stack declares, and manages their replica count and
//! retention.
//!
//! A table copies its database's retention when it is created (`create_table.go` of KWDB/KWDB at
//! a5c90efc), so a changed retention applies only to new tables.

use std::collections::BTreeMap;

use super::replicas::ZoneReplicas;
use crate::cluster::{ClusterSpec, DatabaseSpec};
use crate::database_change::{DatabaseChange, DatabaseTarget};
use crate::engine::{DatabaseKeys, ObservedDatabase, ResponseError, Topology, Unsupported};
use crate::kaiwudb::dialect::KaiwudbDialect;
use crate::kaiwudb::replicas::REPLICAS;
use crate::rows::Rows;
use crate::statement::{QuerySpec, Statement};

/// The query that lists databases in the dialects that have only relational databases.
pub(super) const SHOW: QuerySpec = QuerySpec {
    text: "SELECT datname AS object_name, 'CREATE DATABASE' AS statement FROM \
           pg_catalog.pg_database ORDER BY 1",
    columns: &["object_name", "statement"],
};

pub(super) const BUILT_IN: [&str; 3] = ["defaultdb", "postgres", "system"];

pub(super) const MINUTES_PER_DAY: u32 = 24 * 60;

pub(super) const KEYS: DatabaseKeys = DatabaseKeys {
    replicas: Some(REPLICAS),
    inherits_replicas: true,
    groups: None,
    retention_key: Some("retentions"),
    // 1,000 years.
    retention_days: (1, 365_000),
    retention_is_retroactive: false,
    relational: Some("relational"),
    max_name_length: 63,
    reserved_names: &BUILT_IN,
    check_path: None,
    options: &[],
    unsupported_options: &[],
    check: |_| Ok(()),
};

/// Parses the user databases. A database without its own zone has the default replica count.
///
/// # Errors
/// [`ResponseError`] if a name or a statement is missing.
pub(super) fn read(
    rows: &Rows<'_>,
    zones: &ZoneReplicas,
) -> Result<BTreeMap<String, ObservedDatabase>, ResponseError> {
    let (names, statements) = (rows.strings("object_name")?, rows.strings("statement")?);
    let user_databases =
        names.into_iter().zip(statements).filter(|(name, _)| !BUILT_IN.contains(name));
    let seen = |(name, statement): (&str, &str)| {
        let own = zones.databases.get(name).copied();
        let database = ObservedDatabase {
            replicas: own.unwrap_or(zones.default),
            groups: 0,
            keep_days: retention_days(statement),
            is_ready: true,
            inherits_replicas: own.is_none(),
            is_relational: !statement.starts_with("CREATE TS "),
        };
        (name.to_owned(), database)
    };
    Ok(user_databases.map(seen).collect())
}

/// Parses the retention in days from a `CREATE` statement's `LIFETIME 129600 MINUTE`. `None` means
/// that data never expires.
fn retention_days(statement: &str) -> Option<u32> {
    let (_, lifetime) = statement.split_once(" LIFETIME ")?;
    let minutes: u32 = lifetime.split(' ').next()?.parse().ok()?;
    Some(minutes / MINUTES_PER_DAY)
}

/// The database name in a zone target such as `DATABASE sensors`.
pub(super) fn zone_database(target: &str) -> Option<&str> {
    Some(target.strip_prefix("DATABASE ")?.trim_matches('"'))
}

/// The changes that make the declared databases match the stack. A database without its own zone is
/// assumed to have the cluster's desired replica count.
///
/// # Errors
/// [`Unsupported`] for each database that cannot be changed as declared.
pub(super) fn pending_changes(
    dialect: &KaiwudbDialect,
    cluster: &ClusterSpec,
    topology: &Topology,
) -> Result<Vec<DatabaseChange>, Vec<Unsupported>> {
    let (mut changes, mut refused) = (Vec::new(), Vec::new());
    for (name, wanted) in &cluster.databases {
        let observed = topology.databases.get(name);
        if !wanted.is_relational && !dialect.has_time_series {
            let title = dialect.variant.title();
            refused.push(Unsupported::new(
                format!(
                    "database `{name}` is declared as a time-series database, but the cluster's \
                     `dialect` selects {title}, which supports only relational databases"
                ),
                "set `relational = true`",
            ));
            continue;
        }
        changes.extend(
            observed.is_none().then(|| create_change(name, wanted, cluster.data_replication)),
        );
        let current_replicas = observed
            .filter(|observed| !observed.inherits_replicas)
            .map(|observed| observed.replicas);
        let current_replicas = current_replicas.unwrap_or(cluster.data_replication);
        match alter_changes(name, wanted, observed, current_replicas) {
            Ok(alter_changes) => changes.extend(alter_changes),
            Err(unsupported) => refused.push(unsupported),
        }
    }
    if refused.is_empty() { Ok(changes) } else { Err(refused) }
}

fn create_change(name: &str, wanted: &DatabaseSpec, replicas: u32) -> DatabaseChange {
    let retentions = wanted.retention_days.map(|days| format!(" RETENTIONS {days}d"));
    let text = if wanted.is_relational {
        format!("CREATE DATABASE \"{name}\"")
    } else {
        format!("CREATE TS DATABASE \"{name}\"{}", retentions.unwrap_or_default())
    };
    DatabaseTarget::new(name, replicas, wanted.retention_days).create(Statement::change(text))
}

/// The changes that give an existing or planned database the declared replica count and retention.
fn alter_changes(
    name: &str,
    wanted: &DatabaseSpec,
    observed: Option<&ObservedDatabase>,
    current_replicas: u32,
) -> Result<Vec<DatabaseChange>, Unsupported> {
    if let Some(observed) =
        observed.filter(|observed| observed.is_relational != wanted.is_relational)
    {
        let (is, key) = if observed.is_relational {
            (
                "already exists as a relational database, but the stack declares a time-series \
                 database",
                "true",
            )
        } else {
            (
                "already exists as a time-series database, but the stack declares a relational \
                 database",
                "false",
            )
        };
        return Err(Unsupported::new(
            format!("database `{name}` {is}"),
            format!("set `relational = {key}`, or use a different name for the new database"),
        ));
    }
    let mut changes = Vec::new();
    // A new database starts with the cluster's replica count, which may be reduced.
    if wanted.replicas < current_replicas && observed.is_some() {
        return Err(Unsupported::new(
            format!(
                "database `{name}` has {current_replicas} replicas, and tsinfra does not reduce \
                 the number of replicas"
            ),
            format!(
                "set `replicas = {current_replicas}`, or first run `ALTER DATABASE \"{name}\" \
                 CONFIGURE ZONE USING num_replicas = {}`",
                wanted.replicas
            ),
        ));
    }
    if wanted.replicas != current_replicas {
        let target_replicas = wanted.replicas;
        let text = format!(
            "ALTER DATABASE \"{name}\" CONFIGURE ZONE USING num_replicas = {target_replicas}"
        );
        let target = DatabaseTarget::new(name, target_replicas, None);
        changes.push(target.set_replicas(current_replicas, Statement::change(text)));
    }
    let kept = observed.map(|observed| observed.keep_days);
    if let Some(days) =
        wanted.retention_days.filter(|days| kept.is_some_and(|kept| kept != Some(*days)))
    {
        let text = format!("ALTER TS DATABASE \"{name}\" SET RETENTIONS = {days}d");
        let title =
            format!("set the retention of database `{name}` to {days} days (new tables only)");
        let reason =
            "the stack sets a different retention, which does not apply to existing tables";
        let target = DatabaseTarget::new(name, wanted.replicas, Some(days));
        changes.push(target.change("keep", &title, reason, Statement::change(text)));
    }
    Ok(changes)
}
