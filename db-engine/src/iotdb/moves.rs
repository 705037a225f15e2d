//! Region migration between DataNodes with `MIGRATE REGION`, one replica at a time.
//!
//! The statement returns immediately, and `SHOW REGIONS` shows the progress: the new replica is
//! `Adding`, and then the old one is `Removing`, for 20 s even with almost no data. IoTDB may
//! silently roll a migration back (recorded).
//!
//! Migrations cannot place leaders permanently. IoTDB transfers leadership before it removes a
//! leader replica (`RemoveRegionPeerProcedure` in apache/iotdb), and balances leaders automatically
//! (`enable_auto_leader_balance_for_iot_consensus`).
//!
//! A replica is copied from a snapshot, and catches up from the log. The existing replicas retain
//! both until the new one is running (`IoTConsensus.addRemotePeer`), so a migration temporarily
//! uses extra disk space on their members.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::ScaleOut;
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{GroupMove, GroupPolicy, Movement, Topology, Unsupported, host};
use crate::iotdb::{Iotdb, groups, releases};
use crate::statement::Statement;

/// Returns the reason if regions of one of `kinds` (`schema`, `data`) cannot be migrated. IoTDB
/// does not migrate SimpleConsensus regions (`ProcedureManager.regionOperationCommonCheck` in
/// apache/iotdb).
pub(super) fn migration_blocker(
    settings: &BTreeMap<String, String>,
    kinds: &[&str],
) -> Option<String> {
    let is_protocol_setting =
        |name: &str, kind| name == format!("{kind}_region_consensus_protocol_class");
    let found = settings.iter().find(|(name, value)| {
        kinds.iter().any(|kind| is_protocol_setting(name, kind))
            && value.ends_with("SimpleConsensus")
    });
    found.map(|(name, _)| format!("IoTDB cannot migrate regions when `{name}` is SimpleConsensus"))
}

impl Movement for Iotdb {
    fn check_scale_out(
        &self,
        choice: ScaleOut,
        settings: &BTreeMap<String, String>,
        topology: Option<&Topology>,
    ) -> Result<(), Unsupported> {
        if choice == ScaleOut::Migrate
            && let Some(reason) = migration_blocker(settings, &["data"])
        {
            return Err(Unsupported::new(
                reason,
                "use `scale_out = \"none\"`, so that new members store only new data",
            ));
        }
        let is_old =
            |topology: &&Topology| !releases::for_version(&topology.version).migrates_regions;
        let since = releases::first_with(|release| release.migrates_regions);
        match topology.filter(is_old) {
            Some(topology) if choice != ScaleOut::None => Err(Unsupported::new(
                format!("IoTDB {} does not support region migration", topology.version),
                format!(
                    "upgrade the cluster to {since} or later first, or use `scale_out = \"none\"`"
                ),
            )),
            _ => Ok(()),
        }
    }

    fn group_policy(
        &self,
        version: &str,
        settings: &BTreeMap<String, String>,
    ) -> Option<GroupPolicy> {
        Some(groups::policy(version, settings))
    }

    fn raise_group_count(
        &self,
        version: &str,
        database: &str,
        current: u64,
        wanted: u64,
    ) -> Option<DatabaseChange> {
        groups::raise(version, database, current, wanted)
    }

    fn move_group(&self, group: &GroupMove<'_>, reason: &str) -> Vec<DatabaseChange> {
        migrations(group, reason)
    }

    fn limit_migration(
        &self,
        settings: &BTreeMap<String, String>,
        limit: Option<u64>,
    ) -> Option<DatabaseChange> {
        Some(limit_migration(settings, limit))
    }
}

/// The setting that limits how fast a DataNode sends regions, in bytes per second.
const SPEED_LIMIT: &str = "region_migration_speed_limit_bytes_per_second";

/// IoTDB's default speed limit for region migration, 48 MiB/s (`iotdb-system.properties.template`
/// of 2.0.1-beta).
const DEFAULT_SPEED_LIMIT: u64 = 48 << 20;

/// Returns the change that limits the region migration speed, or restores the configured speed if
/// `limit` is `None`. A member keeps the `SET CONFIGURATION` value only until it restarts with its
/// container's settings (recorded with 2.0.7).
fn limit_migration(settings: &BTreeMap<String, String>, limit: Option<u64>) -> DatabaseChange {
    let declared = settings.get(SPEED_LIMIT).and_then(|speed| speed.parse().ok());
    let configured = declared.unwrap_or(DEFAULT_SPEED_LIMIT);
    let speed = limit.map_or(configured, |limit| limit.min(configured));
    let text = format!("SET CONFIGURATION \"{SPEED_LIMIT}\"=\"{speed}\"");
    let (name, title, reason) = match limit {
        Some(_) => {
            ("limit", "limit the region migration speed", "the stack sets `migration_speed`")
        }
        None => {
            ("reset", "restore the region migration speed", "no more regions are being migrated")
        }
    };
    DatabaseChange {
        name: format!("migration/{name}"),
        title: format!("{title}: `{text}`"),
        reason: reason.to_owned(),
        member: None,
        statement: Some(Statement::change(text)),
        condition: DatabaseCondition::Unobservable,
    }
}

/// Returns one change per migrated replica, because IoTDB migrates only one replica of a group at a
/// time.
fn migrations(group: &GroupMove<'_>, reason: &str) -> Vec<DatabaseChange> {
    let GroupMove { group: id, from: sources, to: targets, .. } = *group;
    let mut members: BTreeSet<String> = sources.clone();
    let moves = sources.difference(targets).zip(targets.difference(sources));
    let migration = |(from, to): (&String, &String)| {
        members.remove(from);
        members.insert(to.clone());
        let statement = Statement::change(format!("MIGRATE REGION {id} FROM "))
            .member_id(from)
            .then(" TO ")
            .member_id(to);
        DatabaseChange {
            name: format!("region/{id}/{}", host(to)),
            title: format!("move region {id}"),
            reason: reason.to_owned(),
            member: None,
            statement: Some(if needs_table_dialect(group) {
                statement.with_table_dialect()
            } else {
                statement
            }),
            condition: DatabaseCondition::ReplicasOn { group: id, members: members.clone() },
        }
    };
    moves.map(migration).collect()
}

/// True if `MIGRATE REGION` for this group must be sent in IoTDB's table SQL dialect. For
/// table-model databases, 2.0.1-beta accepts only the tree dialect, and later releases only the
/// table dialect (recorded).
fn needs_table_dialect(group: &GroupMove<'_>) -> bool {
    let is_tree_model = group.database == "root" || group.database.starts_with("root.");
    !is_tree_model && releases::for_version(group.version).migrates_in_table_dialect
}
